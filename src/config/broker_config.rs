//! What a manager reads of the broker keys, and the checks across them.
//!
//! Implements config.md 5.10 and 6.1-6.7, and the refusals of cleaner.md 3.11.

use std::path::{Path, PathBuf};

use super::broker_keys as keys;
use super::choices::{OnCorruption, UnmanagedTopics};
use super::log_config::unsigned;
use super::rules::ManagerRules;
use super::set::ConfigWarning;
use super::topic_keys;
use super::values::Values;
use crate::error::{Error, ErrorKind, Result};

/// Memory of an offset map that one key takes: 16 bytes of hash and 8 of offset.
const MAP_SLOT_BYTES: u64 = 24;
/// What each cleaner thread's share of the map memory must exceed.
const MIN_MAP_BYTES: i64 = 1_048_576;

/// What the broker keys say, apart from the topic defaults. [`Default`] is Kafka's. Durations are milliseconds.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "each is a key of its own")]
pub struct BrokerConfig {
    /// `log.dirs`, else `log.dir`, in this order; `None` if neither was given, so that whoever opens the directories
    /// names them.
    pub log_dirs: Option<Vec<PathBuf>>,
    /// `cordoned.log.dirs`.
    pub cordoned_log_dirs: CordonedDirs,
    /// `metadata.log.dir`; `None` is the first of the directories.
    pub metadata_log_dir: Option<PathBuf>,
    /// `num.recovery.threads.per.data.dir`; at least 1.
    pub num_recovery_threads_per_data_dir: u32,
    /// `background.threads`; at least 1.
    pub background_threads: u32,
    /// `log.initial.task.delay.ms`.
    pub initial_task_delay_ms: i64,
    /// `log.retention.check.interval.ms`; at least 1.
    pub retention_check_interval_ms: i64,
    /// Whether that key is set. Otherwise the logs' rules may shorten the interval.
    pub(crate) has_retention_check_interval: bool,
    /// `log.flush.scheduler.interval.ms`. Kafka has no lower bound for it.
    pub flush_scheduler_interval_ms: i64,
    /// Whether that key is set. Otherwise `flush.ms` is scheduled from the first unflushed append.
    pub(crate) has_flush_scheduler_interval: bool,
    /// `log.flush.offset.checkpoint.interval.ms`; 0 runs the task once.
    pub flush_offset_checkpoint_interval_ms: i64,
    /// `log.flush.start.offset.checkpoint.interval.ms`; 0 runs the task once.
    pub flush_start_offset_checkpoint_interval_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`. Kafka has no lower bound for it.
    pub replica_high_watermark_checkpoint_interval_ms: i64,
    /// What the cleaner needs.
    pub cleaner: CleanerConfig,
    /// `producer.id.expiration.ms`; at least 1.
    pub producer_id_expiration_ms: i64,
    /// `producer.id.expiration.check.interval.ms`; at least 1.
    pub producer_id_expiration_check_interval_ms: i64,
    /// `transaction.max.timeout.ms`; at least 1.
    pub transaction_max_timeout_ms: i64,
    /// Whether `klog.defaults` is `kafka`.
    pub(crate) follows_kafka: bool,
    /// Whether retention applies a broker's built-in 7 days to its partitions, given its properties. Only `klog retain` sets it.
    #[doc(hidden)]
    pub retains_as_broker: bool,
    /// `klog.max.open.files`; `None` takes the bound from the process's limit of descriptors.
    pub max_open_files: Option<u32>,
    /// `klog.unmanaged.topics`.
    pub unmanaged_topics: UnmanagedTopics,
    /// `klog.verify.on.open`.
    pub verify_on_open: bool,
    /// `klog.on.corruption`.
    pub on_corruption: OnCorruption,
    /// Whether `klog.on.corruption` is stated. Otherwise the directory of a store is recovered as the store does.
    pub(crate) states_on_corruption: bool,
    /// Whether a read-only log continues after a corrupt range, as with `salvage`, although no loss is accepted.
    pub(crate) reads_past_corruption: bool,
    /// `klog.retention.on.roll`, if it is stated.
    pub retention_on_roll: Option<bool>,
    /// `klog.dir.max.bytes`; `None` is no limit.
    pub dir_max_bytes: Option<u64>,
    /// Whether the limit that a directory has stored applies, because `klog.dir.max.bytes` is not stated.
    #[doc(hidden)]
    pub uses_stored_limit: bool,
    /// Whether `dir_max_bytes` replaces the limit that a directory has stored, because that key is stated.
    #[doc(hidden)]
    pub stores_limit: bool,
    pub(crate) rules: ManagerRules,
    /// The size of the smallest volume that holds a store. The segments of its topics follow that as they follow a limit.
    pub(crate) store_volume_bytes: Option<u64>,
    /// `klog.roll.max.unsynced.segments`.
    pub roll_max_unsynced_segments: u32,
    /// `klog.roll.defer.min.bytes`.
    pub roll_defer_min_bytes: u32,
    /// `klog.index.cache.bytes`.
    pub index_cache_bytes: u32,
    /// `klog.read.mmap`.
    pub read_mmap: bool,
    /// `klog.append.mmap`.
    pub append_mmap: bool,
}

/// The keys of the cleaner, for all of its threads together.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct CleanerConfig {
    /// `log.cleaner.enable`.
    pub enable: bool,
    /// `log.cleaner.threads`; at least 1 where the cleaner is on.
    pub threads: u32,
    /// `log.cleaner.dedupe.buffer.size`.
    pub dedupe_buffer_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`; above 0, up to 1.
    pub io_buffer_load_factor: f64,
    /// `log.cleaner.io.buffer.size`.
    pub io_buffer_bytes: u32,
    /// `log.cleaner.io.max.bytes.per.second`. Kafka has no bounds for it.
    pub io_max_bytes_per_second: f64,
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: i64,
    /// `message.max.bytes`. The cleaner does not use it: its buffers grow to the size of a stored batch.
    pub max_message_bytes: u32,
}

/// Which directories get no new partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CordonedDirs {
    /// Every one.
    All,
    /// These, spelled as in the configuration; as a rule none.
    These(Vec<PathBuf>),
}

impl Default for BrokerConfig {
    fn default() -> Self {
        Self::read(&Values::default())
    }
}

impl BrokerConfig {
    /// Reads values that passed [`check_across_keys`].
    pub(super) fn read(values: &Values) -> Self {
        let log_dir = || {
            values
                .get(keys::LOG_DIR.def.name)
                .map(|_| values.read(&keys::LOG_DIR))
        };
        let max_open_files = unsigned(values.read(&keys::MAX_OPEN_FILES));
        let unmanaged_topics = values.read(&keys::UNMANAGED_TOPICS);
        Self {
            log_dirs: values.read(&keys::LOG_DIRS).or_else(log_dir).map(paths),
            cordoned_log_dirs: CordonedDirs::read(values),
            metadata_log_dir: values.read(&keys::METADATA_LOG_DIR).map(PathBuf::from),
            num_recovery_threads_per_data_dir: unsigned(values.read(&keys::RECOVERY_THREADS)),
            background_threads: unsigned(values.read(&keys::BACKGROUND_THREADS)),
            initial_task_delay_ms: values.read(&keys::INITIAL_TASK_DELAY_MS),
            retention_check_interval_ms: values.read(&keys::RETENTION_CHECK_INTERVAL_MS),
            has_retention_check_interval: values.has(&keys::RETENTION_CHECK_INTERVAL_MS),
            flush_scheduler_interval_ms: values.read(&keys::FLUSH_SCHEDULER_INTERVAL_MS),
            has_flush_scheduler_interval: values
                .get(keys::FLUSH_SCHEDULER_INTERVAL_MS.def.name)
                .is_some(),
            flush_offset_checkpoint_interval_ms: values
                .read(&keys::FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS)
                .into(),
            flush_start_offset_checkpoint_interval_ms: values
                .read(&keys::FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS)
                .into(),
            replica_high_watermark_checkpoint_interval_ms: values
                .read(&keys::HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS),
            cleaner: CleanerConfig::read(values),
            producer_id_expiration_ms: values.read(&keys::PRODUCER_ID_EXPIRATION_MS).into(),
            producer_id_expiration_check_interval_ms: values
                .read(&keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS)
                .into(),
            transaction_max_timeout_ms: values.read(&keys::TRANSACTION_MAX_TIMEOUT_MS).into(),
            follows_kafka: values.read(&keys::DEFAULTS) == "kafka",
            retains_as_broker: false,
            max_open_files: (max_open_files > 0).then_some(max_open_files),
            unmanaged_topics: UnmanagedTopics::from_name(&unmanaged_topics).unwrap_or_default(),
            verify_on_open: values.read(&keys::VERIFY_ON_OPEN),
            retention_on_roll: values
                .has(&keys::RETENTION_ON_ROLL)
                .then(|| values.read(&keys::RETENTION_ON_ROLL)),
            dir_max_bytes: u64::try_from(values.read(&keys::DIR_MAX_BYTES)).ok(),
            uses_stored_limit: !values.has(&keys::DIR_MAX_BYTES),
            stores_limit: values.has(&keys::DIR_MAX_BYTES),
            rules: ManagerRules::default(),
            store_volume_bytes: None,
            roll_max_unsynced_segments: values
                .read(&keys::ROLL_MAX_UNSYNCED_SEGMENTS)
                .unsigned_abs(),
            roll_defer_min_bytes: values.read(&keys::ROLL_DEFER_MIN_BYTES).unsigned_abs(),
            index_cache_bytes: unsigned(values.read(&keys::INDEX_CACHE_BYTES)),
            read_mmap: values.read(&keys::READ_MMAP),
            append_mmap: values.read(&keys::APPEND_MMAP),
            reads_past_corruption: false,
            states_on_corruption: values.has(&keys::ON_CORRUPTION),
            on_corruption: OnCorruption::from_name(&values.read(&keys::ON_CORRUPTION))
                .unwrap_or_default(),
        }
    }

    /// Whether a store runs the manager.
    pub(crate) fn is_run_by_store(&self) -> bool {
        self.rules == ManagerRules::STORE
    }

    /// `klog.on.corruption`, unless each log has its default.
    pub(crate) fn stated_on_corruption(&self) -> Option<OnCorruption> {
        let is_stated = self.states_on_corruption || self.on_corruption != OnCorruption::default();
        is_stated.then_some(self.on_corruption)
    }

    /// States `klog.on.corruption`, for a tool that needs one policy for all logs.
    #[doc(hidden)]
    pub fn state_on_corruption(&mut self, policy: OnCorruption) {
        self.on_corruption = policy;
        self.states_on_corruption = true;
    }

    /// Makes a tool that must not free space neither obey a directory's size limit nor change it.
    #[doc(hidden)]
    pub fn ignore_dir_limit(&mut self) {
        self.dir_max_bytes = None;
        self.uses_stored_limit = false;
        self.stores_limit = false;
    }

    /// Whether no new log is to be put into a directory (manager.md 3.3). Paths count from the working directory.
    #[must_use]
    pub fn is_cordoned(&self, dir: &Path) -> bool {
        match &self.cordoned_log_dirs {
            CordonedDirs::All => true,
            CordonedDirs::These(dirs) => dirs.iter().any(|cordoned| is_same(cordoned, dir)),
        }
    }

    /// Checks the directories that are going to be opened against the configuration. Whoever names the directories
    /// himself calls this; those of `log.dirs` have been checked.
    ///
    /// # Errors
    /// `InvalidConfig` if there are none (config.md 6.4), or `cordoned.log.dirs` names one that is not among them
    /// (6.7). Directories are compared as they are spelled.
    pub fn check_dirs(&self, dirs: &[PathBuf]) -> Result<()> {
        if dirs.is_empty() {
            return Err(refused(
                "At least one log directory must be defined via log.dirs or log.dir.",
            ));
        }
        let CordonedDirs::These(cordoned) = &self.cordoned_log_dirs else {
            return Ok(());
        };
        let is_spelled = |dir: &PathBuf| {
            dirs.iter()
                .any(|known| known.as_os_str() == dir.as_os_str())
        };
        let missing: Vec<_> = cordoned
            .iter()
            .filter(|dir| !is_spelled(dir))
            .map(|dir| dir.display().to_string())
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(refused(format!(
            "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {}",
            missing.join(", ")
        )))
    }
}

/// Whether two paths are spelled alike, seen from the working directory.
fn is_same(a: &Path, b: &Path) -> bool {
    a.as_os_str() == b.as_os_str()
        || matches!((std::path::absolute(a), std::path::absolute(b)), (Ok(a), Ok(b)) if a == b)
}

impl CordonedDirs {
    fn read(values: &Values) -> Self {
        let dirs = values.read(&keys::CORDONED_LOG_DIRS);
        if dirs.iter().any(|dir| dir == "*") {
            Self::All
        } else {
            Self::These(paths(dirs))
        }
    }
}

impl CleanerConfig {
    fn read(values: &Values) -> Self {
        Self {
            enable: values.read(&keys::CLEANER_ENABLE),
            threads: unsigned(values.read(&keys::CLEANER_THREADS)),
            dedupe_buffer_bytes: u64::try_from(values.read(&keys::CLEANER_DEDUPE_BUFFER_SIZE))
                .unwrap_or(0),
            io_buffer_load_factor: values.read(&keys::CLEANER_IO_BUFFER_LOAD_FACTOR),
            io_buffer_bytes: unsigned(values.read(&keys::CLEANER_IO_BUFFER_SIZE)),
            io_max_bytes_per_second: values.read(&keys::CLEANER_IO_MAX_BYTES_PER_SECOND),
            backoff_ms: values.read(&keys::CLEANER_BACKOFF_MS),
            max_message_bytes: unsigned(values.read(&keys::MESSAGE_MAX_BYTES)),
        }
    }

    /// Bytes of one thread's offset map, which never exceeds 2147483647 (config.md 2.3).
    #[must_use]
    pub fn map_bytes_per_thread(&self) -> u32 {
        u32::try_from(self.share_of_map_memory())
            .map_or(i32::MAX.unsigned_abs(), |b| b.min(i32::MAX.unsigned_abs()))
    }

    /// Keys that one thread's offset map has room for (config.md 5.10).
    #[must_use]
    pub fn map_slots_per_thread(&self) -> u64 {
        u64::from(self.map_bytes_per_thread()) / MAP_SLOT_BYTES
    }

    /// Bytes of one thread's read buffer, and of its write buffer (config.md 2.3).
    #[must_use]
    pub fn io_buffer_bytes_per_thread(&self) -> u32 {
        self.io_buffer_bytes / self.threads.max(1) / 2
    }

    fn share_of_map_memory(&self) -> u64 {
        self.dedupe_buffer_bytes / u64::from(self.threads.max(1))
    }

    /// If memory is left unused because a thread's map cannot be that large.
    pub(super) fn warning(&self) -> Option<ConfigWarning> {
        let (threads, share) = (self.threads, self.share_of_map_memory());
        let key = keys::CLEANER_DEDUPE_BUFFER_SIZE.def.name;
        (share > i32::MAX.unsigned_abs().into()).then(|| ConfigWarning {
            line: None,
            key: key.to_string(),
            text: format!(
                "{key} has {share} bytes for each of {threads} cleaner threads; they use 2147483647"
            ),
        })
    }
}

/// The checks of config.md 6 that concern broker keys, in its order. `topic` holds what the broker values give as topic
/// defaults, not yet checked.
pub(super) fn check_across_keys(broker: &Values, topic: &Values) -> Result<()> {
    if topic.read(&topic_keys::SEGMENT_MS) < 1 {
        return Err(refused("log.roll.ms must be greater than or equal to 1"));
    }
    if topic.read(&topic_keys::SEGMENT_JITTER_MS) < 0 {
        return Err(refused(
            "log.roll.jitter.ms must be greater than or equal to 0",
        ));
    }
    if topic.read(&topic_keys::RETENTION_MS) == 0 {
        return Err(refused(
            "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
        ));
    }
    check_cleaner(broker)?;
    let cordoned = broker.read(&keys::CORDONED_LOG_DIRS);
    if cordoned.len() > 1 && cordoned.iter().any(|dir| dir == "*") {
        return Err(refused(
            "When cordoned.log.dirs is set to *, it must not contain other values",
        ));
    }
    // 6.4 cannot fail here, since log.dirs and log.dir need an item to be set at all.
    let config = BrokerConfig::read(broker);
    config
        .log_dirs
        .as_deref()
        .map_or(Ok(()), |dirs| config.check_dirs(dirs))
}

/// config.md 6.5, with klog's answers to what 4.4.0 divides by zero or never ends on.
fn check_cleaner(broker: &Values) -> Result<()> {
    let threads = i64::from(broker.read(&keys::CLEANER_THREADS));
    if threads == 0 {
        return if broker.read(&keys::CLEANER_ENABLE) {
            Err(refused(
                "log.cleaner.threads must be at least 1 unless log.cleaner.enable is false",
            ))
        } else {
            Ok(())
        };
    }
    if broker.read(&keys::CLEANER_DEDUPE_BUFFER_SIZE) / threads <= MIN_MAP_BYTES {
        return Err(refused(
            "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
        ));
    }
    let cleaner = CleanerConfig::read(broker);
    let slots = u32::try_from(cleaner.map_slots_per_thread()).unwrap_or(u32::MAX);
    // cleaner.md 3.11: with room for no key a pass would end where it began.
    if f64::from(slots) * cleaner.io_buffer_load_factor <= 1.0 {
        return Err(refused(format!(
            "log.cleaner.io.buffer.load.factor must let an offset map of {slots} slots hold more than one key"
        )));
    }
    Ok(())
}

fn paths(dirs: Vec<String>) -> Vec<PathBuf> {
    dirs.into_iter().map(PathBuf::from).collect()
}

fn refused(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, text)
}
