//! The frame around records of the metadata topics, and its errors.

use klog::unstable::format::schema::{Bytes, Thrown};

/// A key or a value; a message of an old format may not have room for it.
pub(crate) type Part<'a> = std::result::Result<Option<&'a [u8]>, Thrown>;

/// The type that no record has.
pub(crate) fn unknown_metadata(id: i16) -> Thrown {
    parse_error(format!(
        "org.apache.kafka.common.errors.UnsupportedVersionException: Unknown metadata id {id}"
    ))
}

pub(crate) fn unreadable(id: i16) -> Thrown {
    parse_error(format!("Failed to deserialize record with type {id}"))
}

pub(crate) fn ensure_all_read(left: usize, id: i16) -> std::result::Result<(), Thrown> {
    if left > 0 {
        return Err(parse_error(format!(
            "Found {left} byte(s) of garbage after {id}"
        )));
    }
    Ok(())
}

fn parse_error(message: String) -> Thrown {
    Thrown::new(
        "org.apache.kafka.server.common.serialization.MetadataParseException",
        message,
    )
}

/// What is in front of each record: the version of that itself, which is 1, the type and the version of the record.
pub(crate) fn frame(bytes: &mut Bytes<'_>) -> std::result::Result<(i16, i16), Thrown> {
    let mut number = |what: &str| {
        let value = bytes
            .varint()
            .map_err(|_| parse_error(format!("Error while reading {what}")))?;
        if value > i32::from(i16::MAX) {
            return Err(parse_error(format!("Value for {what} was too large.")));
        }
        // Java cuts off what does not fit.
        let [_, _, high, low] = value.to_be_bytes();
        Ok(i16::from_be_bytes([high, low]))
    };
    match number("frame version")? {
        0 => return Err(parse_error(
            "Could not deserialize metadata record with frame version 0. Note that upgrades from the preview release of KRaft in 2.8 to newer versions are not supported.".into(),
        )),
        1 => {}
        other => return Err(parse_error(format!(
            "Could not deserialize metadata record due to unknown frame version {other}(only frame version 1 is supported)"
        ))),
    }
    Ok((number("type")?, number("version")?))
}
