//! Kafka's metrics of storage, in the order of manager.md 14, and then klog's own.

use std::ffi::CStr;

use super::MetricKind::{Counter, Gauge, TimerCount, TimerSum};
use super::Together::{Max, Sum};
use super::{Metric, MetricKind, Source};

const NONE: &CStr = c"";
const BYTES: &CStr = c"bytes";
const PERCENT: &CStr = c"percent";
const SECONDS: &CStr = c"seconds";
const MS: &CStr = c"milliseconds";

const fn row(
    name: &'static CStr,
    kind: MetricKind,
    unit: &'static CStr,
    source: Source,
    help: &'static CStr,
) -> Metric {
    Metric {
        name,
        kind,
        unit,
        help,
        source,
    }
}

/// A record offset, which is never negative.
fn offset(offset: crate::types::Offset) -> u64 {
    u64::try_from(offset.0).unwrap_or(0)
}

/// Every metric. The order is that of their values; new ones come at the end of it.
pub static METRICS: &[Metric] = &[
    row(
        c"kafka.log:type=LogManager,name=OfflineLogDirectoryCount",
        Gauge,
        NONE,
        Source::Manager(|stats| stats.dirs.iter().filter(|dir| dir.is_offline).count() as u64),
        c"Log directories that are offline after an I/O error.",
    ),
    row(
        c"kafka.log:type=LogManager,name=CordonedLogDirectoryCount",
        Gauge,
        NONE,
        Source::Manager(|stats| stats.dirs.iter().filter(|dir| dir.is_cordoned).count() as u64),
        c"Log directories that cordoned.log.dirs names.",
    ),
    row(
        c"kafka.log:type=LogManager,name=LogDirectoryOffline",
        Gauge,
        NONE,
        Source::Dir("logDirectory", |dir| u64::from(dir.is_offline)),
        c"Whether the log directory is offline.",
    ),
    row(
        c"kafka.log:type=LogManager,name=LogDirectoryCordoned",
        Gauge,
        NONE,
        Source::Dir("logDirectory", |dir| u64::from(dir.is_cordoned)),
        c"Whether cordoned.log.dirs names the log directory.",
    ),
    row(
        c"kafka.log:type=LogManager,name=remainingLogsToRecover",
        Gauge,
        NONE,
        Source::Dir("dir", |dir| dir.opening.logs_left),
        c"Logs that are not loaded yet; 0 once the manager is open.",
    ),
    row(
        c"kafka.log:type=LogManager,name=remainingSegmentsToRecover",
        Gauge,
        NONE,
        Source::Loading,
        c"Segments left to recover in the log that a thread is loading.",
    ),
    row(
        c"kafka.log:type=Log,name=NumLogSegments",
        Gauge,
        NONE,
        Source::Log(|log| log.segments().len() as u64, Sum),
        c"Segments of the log.",
    ),
    row(
        c"kafka.log:type=Log,name=LogStartOffset",
        Gauge,
        NONE,
        Source::Log(|log| offset(log.start_offset()), Sum),
        c"The first offset that can be read.",
    ),
    row(
        c"kafka.log:type=Log,name=LogEndOffset",
        Gauge,
        NONE,
        Source::Log(|log| offset(log.end_offset()), Sum),
        c"The next offset to be assigned.",
    ),
    row(
        c"kafka.log:type=Log,name=Size",
        Gauge,
        BYTES,
        Source::Log(crate::log::Log::size_bytes, Sum),
        c"Bytes of all segments of the log.",
    ),
    row(
        c"kafka.log:type=Log,name=RetentionSizeInPercent",
        Gauge,
        PERCENT,
        Source::Log(crate::log::Log::retention_size_percent, Max),
        c"Log size as a percentage of retention.bytes after the last retention pass; 0 before it, or without a limit.",
    ),
    row(
        c"kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs",
        TimerCount,
        MS,
        Source::Flush(|flushes| flushes.count),
        c"Flushes of segments, and how long they take.",
    ),
    row(
        c"kafka.log:type=LogFlushStats,name=LogFlushRateAndTimeMs,attribute=Sum",
        TimerSum,
        MS,
        Source::Flush(|flushes| flushes.total_ns / 1_000_000),
        c"Total duration of segment flushes.",
    ),
    row(
        c"kafka.log:type=LogCleaner,name=max-buffer-utilization-percent",
        Gauge,
        PERCENT,
        Source::Cleaner(|cleaner| cleaner.max_buffer_utilization_percent),
        c"Highest offset map utilization in the last cleaner runs.",
    ),
    row(
        c"kafka.log:type=LogCleaner,name=max-clean-time-secs",
        Gauge,
        SECONDS,
        Source::Cleaner(|cleaner| cleaner.max_clean_time_secs),
        c"Longest duration of the last cleaner runs.",
    ),
    row(
        c"kafka.log:type=LogCleaner,name=max-compaction-delay-secs",
        Gauge,
        SECONDS,
        Source::Cleaner(|cleaner| cleaner.max_compaction_delay_secs),
        c"Longest delay beyond max.compaction.lag.ms in the last cleaner runs.",
    ),
    row(
        c"kafka.log:type=LogCleaner,name=cleaner-recopy-percent",
        Gauge,
        PERCENT,
        Source::Cleaner(|cleaner| cleaner.recopy_percent),
        c"Bytes written as a percentage of bytes read in the last cleaner runs.",
    ),
    row(
        c"kafka.log:type=LogCleaner,name=DeadThreadCount",
        Gauge,
        NONE,
        Source::Cleaner(|cleaner| cleaner.dead_threads),
        c"Cleaner threads that died of an internal error.",
    ),
    row(
        c"kafka.log:type=LogCleanerManager,name=uncleanable-partitions-count",
        Gauge,
        NONE,
        Source::DirtyDir(|dir| dir.partitions),
        c"Logs marked uncleanable.",
    ),
    row(
        c"kafka.log:type=LogCleanerManager,name=uncleanable-bytes",
        Gauge,
        BYTES,
        Source::DirtyDir(|dir| dir.bytes),
        c"Dirty bytes in logs marked uncleanable.",
    ),
    row(
        c"kafka.log:type=LogCleanerManager,name=max-dirty-percent",
        Gauge,
        PERCENT,
        Source::Cleaner(|cleaner| cleaner.max_dirty_percent),
        c"Dirty percentage of the dirtiest log at the last selection.",
    ),
    row(
        c"kafka.log:type=LogCleanerManager,name=time-since-last-run-ms",
        Gauge,
        MS,
        Source::Cleaner(|cleaner| cleaner.time_since_last_run_ms),
        c"Time since the cleaner last looked for a log to compact.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec",
        Counter,
        NONE,
        Source::Topic(|counts| counts.messages_in),
        c"Records appended as leader.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec",
        Counter,
        BYTES,
        Source::Topic(|counts| counts.bytes_in),
        c"Bytes appended as leader, as received.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec",
        Counter,
        BYTES,
        Source::Topic(|counts| counts.bytes_out),
        c"Bytes of batches that were read.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=BytesRejectedPerSec",
        Counter,
        BYTES,
        Source::Topic(|counts| counts.bytes_rejected),
        c"Bytes of appends that were refused because a batch was larger than max.message.bytes.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=NoKeyCompactedTopicRecordsPerSec",
        Counter,
        NONE,
        Source::AllTopics(|counts| counts.no_key_records),
        c"Records without a key that were refused for a compacted topic.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=InvalidMagicNumberRecordsPerSec",
        Counter,
        NONE,
        Source::AllTopics(|counts| counts.invalid_magic_records),
        c"Records and batches rejected for an inconsistent magic number.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=InvalidMessageCrcRecordsPerSec",
        Counter,
        NONE,
        Source::AllTopics(|counts| counts.invalid_checksum_records),
        c"Records and batches that were refused for their checksum.",
    ),
    row(
        c"kafka.server:type=BrokerTopicMetrics,name=InvalidOffsetOrSequenceRecordsPerSec",
        Counter,
        NONE,
        Source::AllTopics(|counts| counts.invalid_offset_or_sequence_records),
        c"Batches that were refused for their offsets, their count of records or their sequence.",
    ),
    row(
        c"klog:type=Group,name=Lag",
        Gauge,
        NONE,
        Source::Lag,
        c"The log end offset minus the committed offset of a consumer group.",
    ),
    row(
        c"klog:type=Log,name=UnreadRecordsDeleted",
        Counter,
        NONE,
        Source::Log(|log| log.counts().unread_records_deleted, Sum),
        c"Offsets that were deleted before a group in klog.retention.groups had committed past them.",
    ),
];
