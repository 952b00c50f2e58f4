//! A *timer*: a send that a store makes later. It is a record in a compacted topic of klog's own.
//!
//! The key is the target topic, `/` and the id. The record has the headers of the send, and its timestamp is when it was set. A
//! tombstone ends a timer. The value is the version byte 1 and these fields. Numbers are varlongs, and bytes follow their length,
//! which is -1 for null.
//!
//! | Field | Content |
//! |---|---|
//! | Due time | Milliseconds since 1970 |
//! | Rule | 0 for a time; 1 and a delay; 2 and an interval; 3, a cron expression and a time zone |
//! | Key, value | Those of the send |
//!
//! The header `klog.unique`, with a null value, marks a unique send. It is not a header of the send.
//!
//! While it has a provisional time (`store/owner/clock.rs`), a timer has the version byte 2 and two more fields before the others:
//! when its due time was computed, and the provisional time. A timer with another version or an invalid value is kept and reported,
//! and does not fire.

use std::time::Duration;

use super::varint::{read_varlong, write_varlong};
use crate::error::{Error, ErrorKind, Result};
use crate::types::TimestampMs;

pub(crate) const TOPIC: &str = "__klog_timers";
const VERSION: u8 = 1;
/// Only a timer with a [`Provisional`] time has this version.
const PROVISIONAL_VERSION: u8 = 2;
/// The header that marks a unique send.
const UNIQUE_HEADER: &[u8] = b"klog.unique";

type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// When a store makes a send. Times follow the wall clock, in whole milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum When {
    /// Once, after this delay.
    After(Duration),
    /// Once, at this time.
    At(TimestampMs),
    /// A schedule: first after this interval, and then each time that it has passed again.
    Every(Duration),
    /// A schedule: at the times of a cron expression, such as `30 7 * * MON-FRI`, in a time zone, such as `Europe/Berlin`.
    /// Sunday is 0 or 7.
    Cron(String, String),
}

impl When {
    pub(crate) fn is_schedule(&self) -> bool {
        matches!(self, Self::Every(_) | Self::Cron(..))
    }
}

/// The value of a timer's record. That record has the headers of the send, and its timestamp tells when the timer was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Timer<'a> {
    pub(crate) due_ms: i64,
    pub(crate) provisional: Option<Provisional>,
    pub(crate) when: When,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
}

/// A second due time, which counts while the clock shows less than it did when the first was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Provisional {
    /// When the first due time was computed.
    pub(crate) original_ms: i64,
    pub(crate) due_ms: i64,
}

pub(crate) fn write_key(topic: &str, id: &str) -> Vec<u8> {
    [topic, "/", id].concat().into_bytes()
}

/// Returns the topic that gets the send, and the timer's id.
pub(crate) fn parse_key(key: &[u8]) -> Option<(&str, &str)> {
    str::from_utf8(key).ok()?.split_once('/')
}

/// Whether the headers of a timer's record mark a unique send.
pub(crate) fn is_unique(headers: &Headers) -> bool {
    headers.iter().any(|(name, _)| name == UNIQUE_HEADER)
}

/// Removes the mark, which is no header of the send. Returns whether there was one.
pub(crate) fn take_unique(headers: &mut Headers) -> bool {
    let marks = headers.extract_if(.., |(name, _)| name == UNIQUE_HEADER);
    marks.count() > 0
}

/// Adds or removes the mark.
pub(crate) fn set_unique(headers: &mut Headers, is_unique: bool) {
    take_unique(headers);
    headers.extend(is_unique.then(|| (UNIQUE_HEADER.to_vec(), None)));
}

/// Rounds up, so that a timer is never early.
pub(crate) fn whole_ms(length: Duration) -> i64 {
    let length_ms = length.as_nanos().div_ceil(1_000_000);
    length_ms.try_into().unwrap_or(i64::MAX)
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    let len = bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    write_varlong(out, len);
    out.extend_from_slice(bytes.unwrap_or_default());
}

struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn long(&mut self) -> Option<i64> {
        let (value, len) = read_varlong(self.0).ok()?;
        self.0.split_off(..len).map(|_| value)
    }

    fn length(&mut self) -> Option<Duration> {
        self.long()?.try_into().ok().map(Duration::from_millis)
    }

    #[expect(clippy::option_option, reason = "a field is invalid, null or present")]
    fn bytes(&mut self) -> Option<Option<&'a [u8]>> {
        match self.long()? {
            -1 => Some(None),
            len => self.0.split_off(..len.try_into().ok()?).map(Some),
        }
    }

    fn text(&mut self) -> Option<String> {
        str::from_utf8(self.bytes()??).ok().map(str::to_owned)
    }

    fn time(&mut self) -> Option<i64> {
        self.long().filter(|time_ms| *time_ms >= 0)
    }

    fn timer_with_provisional(&mut self) -> Option<Timer<'a>> {
        let provisional = Some(Provisional {
            original_ms: self.time()?,
            due_ms: self.time()?,
        });
        self.timer().map(|timer| Timer {
            provisional,
            ..timer
        })
    }

    fn timer(&mut self) -> Option<Timer<'a>> {
        let due_ms = self.time()?;
        let when = match self.long()? {
            0 => When::At(TimestampMs(due_ms)),
            1 => When::After(self.length()?),
            2 => When::Every(self.length().filter(|length| !length.is_zero())?),
            3 => When::Cron(self.text()?, self.text()?),
            _ => return None,
        };
        let timer = Timer {
            due_ms,
            provisional: None,
            when,
            key: self.bytes()?,
            value: self.bytes()?,
        };
        self.0.is_empty().then_some(timer)
    }
}

impl<'a> Timer<'a> {
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        if let Some(provisional) = self.provisional {
            out = vec![PROVISIONAL_VERSION];
            write_varlong(&mut out, provisional.original_ms);
            write_varlong(&mut out, provisional.due_ms);
        }
        write_varlong(&mut out, self.due_ms);
        match &self.when {
            When::At(_) => write_varlong(&mut out, 0),
            When::After(delay) => {
                write_varlong(&mut out, 1);
                write_varlong(&mut out, whole_ms(*delay));
            }
            When::Every(interval) => {
                write_varlong(&mut out, 2);
                write_varlong(&mut out, whole_ms(*interval));
            }
            When::Cron(expression, zone) => {
                write_varlong(&mut out, 3);
                put_bytes(&mut out, Some(expression.as_bytes()));
                put_bytes(&mut out, Some(zone.as_bytes()));
            }
        }
        put_bytes(&mut out, self.key);
        put_bytes(&mut out, self.value);
        out
    }

    /// Fails with CORRUPT_STATE, or with UNSUPPORTED if a later release wrote it.
    pub(crate) fn parse(value: &'a [u8]) -> Result<Self> {
        match value {
            [VERSION, rest @ ..] => Fields(rest).timer(),
            [PROVISIONAL_VERSION, rest @ ..] => Fields(rest).timer_with_provisional(),
            [later @ 3..=u8::MAX, ..] => {
                let text = format!("it has version {later}; use the release of klog that wrote it");
                return Err(Error::new(ErrorKind::Unsupported, text));
            }
            _ => None,
        }
        .ok_or_else(|| Error::new(ErrorKind::CorruptState, "it is not a valid timer"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_keep_their_bytes() {
        let cases: [(When, &[u8]); 4] = [
            (When::At(TimestampMs(64)), b"\x00"),
            (When::After(Duration::from_millis(3)), b"\x02\x06"),
            (When::Every(Duration::from_millis(4)), b"\x04\x08"),
            (
                When::Cron("@daily".into(), "UTC".into()),
                b"\x06\x0c@daily\x06UTC",
            ),
        ];
        for (when, rule) in cases {
            let timer = Timer {
                due_ms: 64,
                provisional: None,
                when,
                key: None,
                value: Some(b"v"),
            };
            let bytes = [b"\x01\x80\x01", rule, b"\x01\x02v"].concat();
            assert_eq!(timer.write(), bytes);
            assert_eq!(Timer::parse(&bytes).unwrap(), timer);
            let provisional = Some(Provisional {
                original_ms: 5,
                due_ms: 1,
            });
            let timer = Timer {
                provisional,
                ..timer
            };
            let longer = [b"\x02\x0a\x02", &bytes[1..]].concat();
            assert_eq!(timer.write(), longer);
            assert_eq!(Timer::parse(&longer).unwrap(), timer);
            for torn in 0..bytes.len() {
                let error = Timer::parse(&bytes[..torn]).unwrap_err();
                assert_eq!(error.kind(), ErrorKind::CorruptState);
            }
        }
        let later = Timer::parse(&[3]).unwrap_err();
        assert_eq!(later.kind(), ErrorKind::Unsupported);
        assert_eq!(parse_key(&write_key("jobs", "a/b")), Some(("jobs", "a/b")));
    }
}
