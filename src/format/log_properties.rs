//! `klog.properties` in a partition directory: the log's id and its topic's overrides. Kafka ignores the file.
//!
//! The text is a Java properties file. Its last line holds the CRC-32C of all bytes before it, so a truncated or
//! altered file is never mistaken for a different configuration.

use super::checksum_line;
use super::uuid::Uuid;
use crate::config::{Declared, TopicKind, TopicSettings, parse_properties};
use crate::error::{Error, ErrorKind, Result};
use crate::types::{Offset, TimestampMs};

/// The name of the file.
pub(crate) const FILE: &str = "klog.properties";
/// Its name in a new log until the first flush. Only under this name can a power cut leave it incomplete.
pub(crate) const NEW_FILE: &str = "klog.properties.new";

const VERSION: &str = "1";
const OVERRIDE: &str = "override.";
const MANAGER_KEY: &str = "manager.";

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LogProperties {
    /// A random id, present if klog created the log.
    pub(crate) log_id: Option<Uuid>,
    /// Whether its program moves its high watermark.
    pub(crate) is_replica: bool,
    /// Present once compaction has removed a tombstone.
    pub(crate) removed_tombstones: Option<RemovedTombstones>,
    /// Present once something was stated for the topic.
    pub(crate) topic: Option<StoredTopic>,
}

/// The part that all partitions of a topic share.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredTopic {
    /// Random. Revisions are comparable only under the same id.
    pub(crate) id: Uuid,
    /// Rises with each change. 0 marks a placeholder for settings that were lost.
    pub(crate) revision: u64,
    pub(crate) settings: TopicSettings,
}

/// The latest removal of tombstones from a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemovedTombstones {
    /// No removed tombstone had a higher offset.
    pub(crate) last_offset: Offset,
    /// Commits up to this time preceded the removal. It rises with each removal, whatever the clock does.
    pub(crate) time: TimestampMs,
    /// The values that the tombstones had deleted were gone by this time, so only a reader that began earlier can have one. `None`
    /// while they may still be readable, because an erasure or the update of a copy removes them together with their tombstones.
    pub(crate) values_gone_at: Option<TimestampMs>,
}

impl RemovedTombstones {
    /// The earliest time of anything that follows the removal.
    pub(crate) fn first_later_time(self) -> TimestampMs {
        TimestampMs(self.time.0.saturating_add(1))
    }

    /// Whether the erasure or update that removes the tombstones is still running, or was interrupted.
    pub(crate) fn is_unfinished(self) -> bool {
        self.values_gone_at.is_none()
    }

    /// Whether the deleted values may still have been readable at `time`.
    pub(crate) fn had_values_at(self, time: TimestampMs) -> bool {
        self.values_gone_at.is_none_or(|gone_at| time < gone_at)
    }

    fn parse(text: &str) -> Option<Self> {
        let (last_offset, times) = text.split_once('@')?;
        let (time, values_gone_at) = match times.split_once(',') {
            Some((time, earlier)) => (time, Some(TimestampMs(earlier.parse().ok()?))),
            None => (times, None),
        };
        Some(Self {
            last_offset: Offset(last_offset.parse().ok()?),
            time: TimestampMs(time.parse().ok()?),
            values_gone_at,
        })
    }
}

/// Encodes the file.
pub(crate) fn write(properties: &LogProperties) -> Vec<u8> {
    let mut lines = vec![
        "# Written by klog. Change it with `klog config`.".to_owned(),
        format!("version={VERSION}"),
    ];
    lines.extend(properties.log_id.map(|id| format!("log.id={id}")));
    if properties.is_replica {
        lines.push("high.watermark=manual".to_owned());
    }
    if let Some(removed) = properties.removed_tombstones {
        let line = format!(
            "tombstones.removed={}@{}",
            removed.last_offset, removed.time.0
        );
        lines.push(match removed.values_gone_at {
            Some(earlier) => format!("{line},{}", earlier.0),
            None => line,
        });
    }
    if let Some(StoredTopic {
        id,
        revision,
        settings,
    }) = &properties.topic
    {
        lines.push(format!("config.id={id}"));
        lines.push(format!("config.revision={revision}"));
        if let Some(Declared { kind, partitions }) = settings.declared {
            lines.push(format!("store.kind={kind}"));
            lines.push(format!("store.partitions={partitions}"));
        }
        if !settings.store_groups.is_empty() {
            let groups = escape(&settings.store_groups.join(","));
            lines.push(format!("store.groups={groups}"));
        }
        for (prefix, set) in [
            (OVERRIDE, &settings.overrides),
            (MANAGER_KEY, &settings.manager_keys),
        ] {
            let line = |key| Some(format!("{prefix}{key}={}", escape(&set.get(key)?)));
            lines.extend(set.keys().filter_map(line));
        }
    }
    checksum_line::append(&(lines.join("\n") + "\n"))
}

/// Escapes a value, which may hold the names of groups.
fn escape(value: &str) -> String {
    let escaped = value.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    escaped.collect()
}

/// The log id of a corrupt file. The checksum locates one flipped bit; after worse corruption the id's line may still be intact.
pub(crate) fn salvage_log_id(content: &[u8]) -> Option<Uuid> {
    /// The id is in the third line.
    const HEAD_BYTES: usize = 128;
    let mut repaired = content.to_vec();
    for bit in 0..8 * content.len().min(HEAD_BYTES) {
        *repaired.get_mut(bit / 8)? ^= 1 << (bit % 8);
        if let Ok(properties) = parse(&repaired) {
            return properties.log_id;
        }
        *repaired.get_mut(bit / 8)? ^= 1 << (bit % 8);
    }
    let text = String::from_utf8_lossy(content);
    let id = text.lines().find_map(|line| line.strip_prefix("log.id="))?;
    Uuid::parse(id).ok()
}

/// Whether a corrupt file still has a part of a replica's line. Losing the mark would commit all its records.
pub(crate) fn salvage_is_replica(content: &[u8]) -> bool {
    let text = String::from_utf8_lossy(content);
    text.contains("high.watermark") || text.contains("=manual\n")
}

/// Decodes the file. Fails with CORRUPT_STATE if it is corrupt, and with UNSUPPORTED if a later release wrote it.
pub(crate) fn parse(content: &[u8]) -> Result<LogProperties> {
    let corrupt = |what: &str| Error::new(ErrorKind::CorruptState, what);
    let later = |what: String| {
        Error::new(
            ErrorKind::Unsupported,
            format!("{what}; use the release of klog that wrote it"),
        )
    };
    let body = checksum_line::verify(content)?;
    let lines = parse_properties(body).map_err(|e| corrupt(e.message()))?;
    let get = |key: &str| {
        lines
            .iter()
            .find(|line| line.key == key)
            .map(|line| line.value.as_str())
    };
    let uuid = |key| {
        get(key)
            .map(Uuid::parse)
            .transpose()
            .map_err(|e| corrupt(e.message()))
    };
    match get("version") {
        Some(VERSION) => {}
        Some(other) => {
            return Err(later(format!(
                "unknown version {other:?}, expected {VERSION}"
            )));
        }
        None => return Err(corrupt("the version is missing")),
    }
    let mut settings = TopicSettings::default();
    if let Some(name) = get("store.kind") {
        let kind = TopicKind::from_name(name)
            .ok_or_else(|| later(format!("unknown store.kind {name:?}")))?;
        let partitions = get("store.partitions")
            .and_then(|count| count.parse().ok())
            .ok_or_else(|| corrupt("store.partitions is missing or invalid"))?;
        settings.declared = Some(Declared { kind, partitions });
        let groups = get("store.groups").unwrap_or_default();
        settings.store_groups = groups.split_terminator(',').map(str::to_owned).collect();
    }
    for (prefix, set) in [
        (OVERRIDE, &mut settings.overrides),
        (MANAGER_KEY, &mut settings.manager_keys),
    ] {
        for line in &lines {
            if let Some(key) = line.key.strip_prefix(prefix)
                && !matches!(set.set_recorded(key, &line.value), Ok(true))
            {
                return Err(later(format!("unknown key or value in line {}", line.line)));
            }
        }
    }
    // Up to 0.8.0, these flags suspended an inherited limit. With the scope `default` that was only Kafka's 7 days.
    if get("protected.age") == Some("true") && get("protected.age.scope") != Some("default") {
        settings.overrides.lift_age_limit();
    }
    if get("protected.size") == Some("true") {
        settings.overrides.lift_size_limit();
    }
    let topic = match (uuid("config.id")?, get("config.revision").map(str::parse)) {
        (Some(id), Some(Ok(revision))) => Some(StoredTopic {
            id,
            revision,
            settings,
        }),
        (None, None) if settings.overrides.is_empty() => None,
        _ => {
            return Err(corrupt(
                "config.id or config.revision is missing or invalid",
            ));
        }
    };
    Ok(LogProperties {
        log_id: uuid("log.id")?,
        is_replica: get("high.watermark") == Some("manual"),
        removed_tombstones: get("tombstones.removed").and_then(RemovedTombstones::parse),
        topic,
    })
}
