//! The arguments that several verbs share.

use std::path::PathBuf;

use klog::TopicPartition;
use klog::unstable::format::codec::Codec;
use klog::unstable::format::names::parse_topic_partition;

use super::values;
use crate::records::{Format, Template};
use crate::select::{self, Name};

/// A directory and how it is read.
#[derive(Debug, clap::Args)]
pub(crate) struct DirArgs {
    /// The log directory, or several separated by commas. If it is omitted, --properties supplies log.dirs.
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The configuration.
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

impl DirArgs {
    pub(crate) fn dirs(&self) -> Vec<PathBuf> {
        select::split(&self.dir)
    }
}

/// A partition or a whole topic.
#[derive(Debug, clap::Args)]
pub(crate) struct TopicArgs {
    #[command(flatten)]
    pub(crate) dir: DirArgs,
    /// The partition, e.g. orders-0, or the topic, e.g. orders.
    #[arg(value_name = "TOPIC-PARTITION", value_parser = Name::parse)]
    pub(crate) name: Name,
}

/// The directory of a broker.
#[derive(Debug, clap::Args)]
pub(crate) struct BrokerArgs {
    /// The broker's log directory, or several separated by commas.
    #[arg(value_name = "BROKER-DIR")]
    pub(crate) dir: PathBuf,
    /// The configuration.
    #[command(flatten)]
    pub(crate) config: ConfigArgs,
}

/// Configuration by Kafka's keys.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// Set a broker key, a topic key for the named partition, or a topic key for TOPIC.
    #[arg(long = "config", value_name = "[TOPIC:]KEY=VALUE")]
    pub(crate) pairs: Vec<String>,
    /// Read a server.properties file or pipe; `topic.NAME.KEY` lines set topic keys.
    #[arg(long, value_name = "FILE")]
    pub(crate) properties: Vec<PathBuf>,
}

/// How records are written or read.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatArgs {
    /// Use this record format.
    #[arg(
        long,
        value_name = "FORMAT",
        default_value = "text",
        conflicts_with = "template"
    )]
    format: FormatName,
    /// Use this line format: %k key, %v value, %h headers (escaped); %K, %V verbatim; %o offset, %T timestamp,
    /// %t topic, %p partition.
    #[arg(long, value_name = "TEMPLATE")]
    template: Option<String>,
}

impl FormatArgs {
    /// The format that is meant.
    pub(crate) fn resolve(&self) -> klog::Result<Format> {
        if let Some(template) = &self.template {
            return Template::parse(template).map(Format::Template);
        }
        Ok(match self.format {
            FormatName::Text => Format::Text,
            FormatName::Json => Format::Json,
            FormatName::Raw => Format::Raw,
        })
    }
}

/// Names of formats.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum FormatName {
    /// `offset TAB timestamp TAB key TAB value [TAB headers]`; control characters and invalid UTF-8 as \xNN, null as
    /// \N.
    Text,
    /// One JSON object per line; invalid UTF-8 is base64, in a field whose name ends in _base64.
    Json,
    /// The batches as they are stored.
    Raw,
}

/// Names of codecs.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum CodecName {
    /// Not compressed.
    None,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl From<CodecName> for Codec {
    fn from(name: CodecName) -> Self {
        match name {
            CodecName::None => Self::None,
            CodecName::Gzip => Self::Gzip,
            CodecName::Snappy => Self::Snappy,
            CodecName::Lz4 => Self::Lz4,
            CodecName::Zstd => Self::Zstd,
        }
    }
}

/// A place in a log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    /// The first record.
    Start,
    /// Behind the last one.
    End,
    /// An offset.
    Offset(i64),
    /// So many offsets before the end.
    BeforeEnd(i64),
    /// The first record at or after a time, in ms since 1970.
    Time(i64),
}

pub(crate) fn parse_place(text: &str) -> Result<Place, String> {
    let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = |digits: &str| digits.parse().map_err(|e| format!("invalid offset: {e}"));
    match (text, text.split_at_checked(1)) {
        ("start" | "earliest" | "beginning", _) => Ok(Place::Start),
        ("end" | "latest", _) => Ok(Place::End),
        (_, Some(("-", digits))) if is_number(digits) => number(digits).map(Place::BeforeEnd),
        (_, Some(("+", digits))) if is_number(digits) => Err("an offset has no sign".to_owned()),
        _ if is_number(text) => number(text).map(Place::Offset),
        _ => values::time(text).map(Place::Time).map_err(|e| {
            if text.starts_with('@') {
                e
            } else {
                format!("{e} after @; or an offset, start, end or -N")
            }
        }),
    }
}

pub(crate) fn parse_partition(text: &str) -> Result<TopicPartition, String> {
    parse_topic_partition(text)
        .ok_or_else(|| format!("{text:?} is not of the form TOPIC-PARTITION, as in orders-0"))
}
