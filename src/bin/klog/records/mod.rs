//! Records as lines: the formats that `klog cat` prints and `klog append` reads.
//!
//! Each is lossless: null differs from empty, bytes that are no UTF-8 come back as they were.

mod escape;
mod json;
mod json_input;
mod json_tree;
mod lines;
mod template;
mod text;

use std::io::Write;

use klog::unstable::format::batch::BatchHeader;
use klog::unstable::format::codec::Codec;
use klog::unstable::format::record::{Header, Record};
use klog::{Error, LeaderEpoch, Result, TopicPartition};

pub(crate) use template::Template;

/// The byte-order mark of UTF-8.
const BOM: &[u8] = b"\xef\xbb\xbf";

/// How records are written and read.
#[derive(Clone, Debug)]
pub(crate) enum Format {
    /// `offset TAB timestamp TAB key TAB value [TAB headers]`, escaped.
    Text,
    /// A JSON object a line.
    Json,
    /// As a pattern says.
    Template(Template),
    /// The batches as they are stored.
    Raw,
}

/// A record of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Incoming {
    pub(crate) offset: Option<i64>,
    pub(crate) timestamp: Option<i64>,
    /// Whether the timestamp is that of the append to the log it came from.
    pub(crate) is_append_time: bool,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(crate) codec: Option<Codec>,
    pub(crate) leader_epoch: LeaderEpoch,
}

impl Incoming {
    fn new() -> Self {
        Self {
            offset: None,
            timestamp: None,
            is_append_time: false,
            key: None,
            value: None,
            headers: Vec::new(),
            codec: None,
            leader_epoch: LeaderEpoch::NONE,
        }
    }

    /// Its headers as an append takes them.
    pub(crate) fn headers(&self) -> impl ExactSizeIterator<Item = Header<'_>> + Clone {
        self.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        })
    }

    /// About how many bytes it takes in a batch.
    pub(crate) fn bytes(&self) -> usize {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter();
        let headers: usize = headers.map(|(key, value)| key.len() + len(value) + 4).sum();
        len(&self.key) + len(&self.value) + headers + 16
    }
}

impl Format {
    /// What precedes each record of a partition: its name if `is_named`, and the opening brace of JSON.
    pub(crate) fn prefix(&self, partition: &TopicPartition, is_named: bool) -> String {
        match (self, is_named) {
            (Self::Json, true) => {
                let topic = serde_json::Value::from(&*partition.topic);
                format!(r#"{{"topic":{topic},"partition":{},"#, partition.partition)
            }
            (Self::Json, false) => "{".to_owned(),
            (_, true) => format!("{}\t", partition.to_string().escape_debug()),
            (_, false) => String::new(),
        }
    }

    /// Writes the rest of a record's line, after [`Self::prefix`].
    pub(crate) fn write(
        &self,
        out: &mut impl Write,
        partition: &TopicPartition,
        record: &Record<'_>,
        batch: &BatchHeader,
    ) -> std::io::Result<()> {
        match self {
            Self::Text => text::write(out, record),
            Self::Json => json::write(out, record, batch),
            Self::Template(template) => template.write(out, partition, record),
            Self::Raw => Ok(()),
        }
    }

    /// Reads line `number`, including its line ending. Returns `None` for a blank line that is not a record.
    pub(crate) fn read(&self, line: &[u8], number: u64) -> Result<Option<Incoming>> {
        let template = match self {
            Self::Template(template) => Some(template),
            _ => None,
        };
        let line = lines::content(line, number, template)?;
        let record = match self {
            Self::Text => text::read(line),
            Self::Json => json_input::read(line),
            Self::Template(template) => template.read(line),
            Self::Raw => Err(Error::invalid_argument("raw batches are not line-based")),
        };
        if line.trim_ascii().is_empty() {
            if record.is_err() {
                return Ok(None);
            }
            if !line.is_empty() && !template.is_some_and(Template::is_verbatim) {
                crate::output::terminal::warn_once(
                    "blank line",
                    format_args!(
                        "line {number} has only white space, but matches the template and is stored"
                    ),
                );
            }
        }
        if record.is_ok() && !matches!(self, Self::Json) {
            lines::warn_unless_utf8(line, number);
        }
        record.map(Some)
    }
}

#[inline]
fn write_number(out: &mut impl Write, number: impl itoa::Integer) -> std::io::Result<()> {
    out.write_all(itoa::Buffer::new().format(number).as_bytes())
}

fn number(what: &str, text: &[u8]) -> Result<i64> {
    std::str::from_utf8(text)
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| {
            Error::invalid_argument(format!(
                "the {what} {:?} is not a number",
                String::from_utf8_lossy(text)
            ))
        })
}

/// The key that `cat` prints as `text`, if that is not the text itself.
pub(crate) fn unescaped_key(text: &[u8]) -> Option<Vec<u8>> {
    escape::read(text).ok()?.filter(|key| key != text)
}
