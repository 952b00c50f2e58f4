//! Converts the records of a store from and to their C and packed forms.

use std::ffi::c_void;

use super::lent::{self, Slot};
use crate::error::{Error, ErrorKind, Result};
use crate::ffi::append::checked_record;
use crate::ffi::args::{array, array_mut, buffer, bytes};
use crate::ffi::types::*;
use crate::format::packed::{HEAD_BYTES, PackedReader, PackedWriter};
use crate::format::record::Record;
use crate::keys::{Page, PageSize};
use crate::store::{Delivery, Message, Position, Token, page_size};
use crate::types::TimestampMs;

/// KLOG_TIMESTAMP_NOW.
const NOW: TimestampMs = TimestampMs(i64::MIN);

pub(super) fn from_array(records: *const klog_record, count: usize) -> Result<Vec<Message>> {
    let convert = |(index, record)| {
        let (time, [key, value], headers) = checked_record(record, index, NOW)?;
        Ok(Message::copy_of(
            key,
            value,
            headers,
            (time != NOW).then_some(time.0),
        ))
    };
    array(records, count, "records")?
        .iter()
        .enumerate()
        .map(convert)
        .collect()
}

pub(super) fn from_packed(buf: *const c_void, len: usize) -> Result<Vec<Message>> {
    let (mut reader, mut all) = (PackedReader::new(bytes(buf, len, "buf")?)?, Vec::new());
    while let Some(record) = reader.next_record()? {
        let time = Some(record.timestamp.0).filter(|time| ![0, NOW.0].contains(time));
        all.push(Message::copy_of(
            record.key,
            record.value,
            record.headers,
            time,
        ));
    }
    Ok(all)
}

pub(super) fn token(delivery: *const klog_delivery) -> Result<Token> {
    Ok(Token::from_words(
        array(delivery, 1, "delivery")?
            .first()
            .map_or([0; 4], |delivery| delivery.token),
    ))
}

pub(super) fn describe(delivery: &Delivery) -> klog_delivery {
    klog_delivery {
        token: delivery.token.to_words(),
        missed: delivery.missed,
        partition: delivery.partition,
        attempt: delivery.attempt,
    }
}

pub(super) fn as_record<'a>(delivery: &'a Delivery, scratch: &'a mut Vec<u8>) -> Record<'a> {
    let time = TimestampMs(delivery.timestamp.unwrap_or(-1));
    Record::compose(
        delivery.offset,
        time,
        [delivery.key.as_deref(), delivery.value.as_deref()],
        delivery.header_refs(),
        scratch,
    )
}

/// Packs as many as fit, and returns their number. Fails with BUFFER_TOO_SMALL if not even the first does.
pub(super) fn pack(
    all: &[Delivery],
    out: &mut [klog_delivery],
    buffer: &mut [u8],
) -> Result<usize> {
    let (mut count, mut scratch, cap) = (0, Vec::new(), buffer.len());
    if let Some(mut writer) = PackedWriter::new(buffer, -1) {
        for (place, delivery) in out.iter_mut().zip(all) {
            if !writer.push(&as_record(delivery, &mut scratch)) {
                break;
            }
            (*place, count) = (describe(delivery), count + 1);
        }
        let _ = writer.finish();
    }
    match all.first().filter(|_| count == 0) {
        Some(first) => {
            let needed = HEAD_BYTES + PackedWriter::entry_bytes(&as_record(first, &mut scratch));
            Err(Error::new(
                ErrorKind::BufferTooSmall,
                format!("the record needs a buffer of {needed} bytes, but it has {cap}"),
            )
            .at_position(needed as u64))
        }
        None => Ok(count),
    }
}

pub(super) fn give_found(
    out: *mut klog_message,
    get: impl FnOnce() -> Result<Option<Delivery>>,
) -> Result<()> {
    let out = array_mut(out, 1, "out")?;
    let found = get()?.unwrap_or_else(|| Delivery::unstored(Message::default()));
    lent::give(Slot::Found, vec![found], out);
    Ok(())
}

pub(super) fn pack_found(
    out: *mut klog_delivery,
    buf: *mut c_void,
    cap: usize,
    get: impl FnOnce() -> Result<Option<Delivery>>,
) -> Result<()> {
    let (out, buffer) = (array_mut(out, 1, "out")?, buffer(buf, cap, "buf")?);
    pack(
        &[get()?.unwrap_or_else(|| Delivery::unstored(Message::default()))],
        out,
        buffer,
    )
    .map(drop)
}

pub(super) fn give_listed(
    out: *mut klog_message,
    max: usize,
    count: *mut usize,
    list: impl FnOnce() -> Result<Vec<Delivery>>,
) -> Result<()> {
    let count = array_mut(count, 1, "count")?;
    count.fill(0);
    let out = array_mut(out, max, "out")?;
    let all = list()?;
    count.fill(all.len());
    lent::give(Slot::Listed, all, out);
    Ok(())
}

pub(super) fn pack_page(
    out: *mut klog_delivery,
    max: usize,
    buf: *mut c_void,
    cap: usize,
    more: *mut u32,
    read: impl FnOnce(PageSize) -> Result<Page<Delivery>>,
) -> Result<()> {
    let more = array_mut(more, 1, "more")?;
    let out = array_mut(out, max, "out")?;
    let buffer = buffer(buf, cap, "buf")?;
    let page = read(page_size(max, cap)?)?;
    if page.records.is_empty() && cap < HEAD_BYTES {
        let text = format!("an empty page needs a buffer of {HEAD_BYTES} bytes, but it has {cap}");
        return Err(Error::new(ErrorKind::BufferTooSmall, text).at_position(HEAD_BYTES as u64));
    }
    let count = pack(&page.records, out, buffer)?;
    more.fill((!page.is_last || count < page.records.len()).into());
    Ok(())
}

pub(super) fn position(at: Position) -> klog_position {
    klog_position {
        offset: at.offset.0,
        partition: at.partition,
        reserved: 0,
    }
}

pub(super) fn give_positions(
    all: &[Position],
    buf: *mut klog_position,
    cap: usize,
    count: *mut usize,
) -> Result<()> {
    let all: Vec<_> = all.iter().copied().map(position).collect();
    crate::ffi::args::give_array(&all, buf, cap, count)
}
