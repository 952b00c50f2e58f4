//! Resolves the directories and the topic or partition names of a command line.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use klog::unstable::config::{BrokerConfig, Purpose};
use klog::unstable::format::names::{
    CLUSTER_METADATA_TOPIC, DirKind, check_topic, classify_dir, parse_topic_partition,
};
use klog::unstable::inspect::Selection;
use klog::unstable::io::{read_file, read_stream};
use klog::{ConfigSet, Error, ErrorKind, FileSystem, RealFs, Resolved, Result, TopicPartition};
use parking_lot::Mutex;

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Splits a list in the form of `log.dirs`. A comma in the name of an existing directory does not separate.
pub(crate) fn split(typed: &Path) -> Vec<PathBuf> {
    let has_comma = |path: &&Path| path.as_os_str().as_bytes().contains(&b',');
    let parts = typed
        .as_os_str()
        .as_bytes()
        .split(|byte| *byte == b',')
        .map(<[u8]>::trim_ascii);
    let dirs: Vec<PathBuf> = parts
        .filter(|part| !part.is_empty())
        .map(|part| OsStr::from_bytes(part).into())
        .collect();
    if dirs.is_empty() || !has_comma(&typed) || typed.ancestors().filter(has_comma).any(exists) {
        return vec![typed.to_owned()];
    }
    dirs
}

pub(crate) fn exists(path: &Path) -> bool {
    RealFs.stat(path).is_ok()
}

fn is_among(dir: &Path, dirs: &[PathBuf]) -> bool {
    let resolved = |dir: &Path| RealFs.canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    dirs.iter().any(|other| resolved(other) == resolved(dir))
}

/// Reads properties files for their directories, without printing warnings.
pub(crate) fn broker_config(files: &[PathBuf]) -> Result<BrokerConfig> {
    let mut set = ConfigSet::broker_for(Purpose::Report);
    for path in files {
        set.load_properties(&read_properties(path)?)
            .map_err(|e| e.context(path.display()))?;
    }
    Ok(set.resolve()?.broker)
}

pub(crate) fn read_properties(path: &Path) -> Result<Vec<u8>> {
    read_input(path, "properties")
}

/// Reads a file or a pipe that an option names. A command may need it more than once, so a pipe's content is kept.
pub(crate) fn read_input(path: &Path, kind: &str) -> Result<Vec<u8>> {
    const PIPE_BYTES_MAX: u64 = 4 << 20;
    static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPES.lock();
    if let Some(content) = pipes.get(path) {
        return Ok(content.clone());
    }
    if let Some(content) = read_stream(path, PIPE_BYTES_MAX)? {
        pipes.insert(path.to_owned(), content.clone());
        return Ok(content);
    }
    read_file(&RealFs, path)?.ok_or_else(|| {
        Error::new(
            ErrorKind::KafkaStorage,
            format!("the {kind} file {} does not exist", path.display()),
        )
    })
}

/// The directories in `typed`, and the `metadata.log.dir` of the properties files.
pub(crate) fn with_metadata_dir(typed: &Path, properties: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut dirs = split(typed);
    let metadata = broker_config(properties)?
        .metadata_log_dir
        .filter(|dir| !is_among(dir, &dirs));
    dirs.extend(metadata);
    Ok(dirs)
}

/// The partitions that the directories hold.
pub(crate) fn partitions(dirs: &[PathBuf]) -> Result<BTreeSet<TopicPartition>> {
    let mut found = BTreeSet::new();
    for dir in dirs {
        // Its error for a missing directory is that of the other commands.
        let fs = klog::unstable::inspect::Selection::in_dir(dir, None)
            .narrow(&(std::sync::Arc::new(RealFs) as _))?;
        for entry in fs.list(dir)? {
            if let DirKind::Log(partition) = classify_dir(&entry.name) {
                found.insert(partition);
            }
        }
    }
    Ok(found)
}

/// The directory that holds a partition.
pub(crate) fn holder<'a>(dirs: &'a [PathBuf], partition: &TopicPartition) -> Option<&'a PathBuf> {
    dirs.iter()
        .find(|dir| exists(&dir.join(partition.to_string())))
}

/// Fails if `dirs` are only some of `log.dirs`, and another of those holds one of the partitions.
pub(crate) fn check_not_elsewhere(
    dirs: &[PathBuf],
    partitions: &[TopicPartition],
    config: &Resolved,
) -> Result<()> {
    let all = config.broker.log_dirs.iter().flatten().cloned();
    let (named, others): (Vec<_>, Vec<_>) = all.partition(|dir| is_among(dir, dirs));
    for partition in partitions.iter().filter(|_| !named.is_empty()) {
        if let Some(other) = holder(&others, partition) {
            return Err(Error::invalid_argument(format!(
                "{partition} is stored in {}, and a broker does not start with two copies; name that directory, or all of log.dirs separated by commas",
                other.display()
            )));
        }
    }
    Ok(())
}

/// Fails for the KRaft metadata log, which no command creates or changes. Call it before opening a directory.
pub(crate) fn check_changeable(topic: &str) -> Result<()> {
    if topic != CLUSTER_METADATA_TOPIC {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::InvalidTopic,
        format!(
            "{topic} is the KRaft metadata log, which only Kafka may create or change; name another topic, or read it with \
             `klog dump-log --cluster-metadata-decoder`"
        ),
    ))
}

/// Warns before a partition is created that the broker's metadata knows, but `dirs` do not hold.
pub(crate) fn warn_if_known(dirs: Vec<PathBuf>, partition: &TopicPartition, config: &Resolved) {
    if holder(&dirs, partition).is_none()
        && Selection::new(dirs, Vec::new())
            .other_replicas(&RealFs, config, partition)
            .is_some()
    {
        eprintln!(
            "klog: warning: the cluster already has {partition}; if it is in another of this broker's log.dirs, remove the new copy, or the broker will not start"
        );
    }
}

/// The partitions of the offsets topic that the directories hold.
pub(crate) fn offsets_logs(dirs: &[PathBuf]) -> Result<Vec<TopicPartition>> {
    let all = partitions(dirs)?.into_iter();
    Ok(all.filter(|log| &*log.topic == OFFSETS_TOPIC).collect())
}

/// The name of a partition or of a topic. If both exist, it means the partition.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: String,
    partition: Option<TopicPartition>,
}

impl Name {
    pub(crate) fn parse(text: &str) -> std::result::Result<Self, String> {
        let partition = parse_topic_partition(text);
        if partition.is_none() && check_topic(text).is_err() {
            return Err(format!(
                "{text:?} is neither a topic nor of the form TOPIC-PARTITION, as in orders-0"
            ));
        }
        Ok(Self {
            text: text.to_owned(),
            partition,
        })
    }

    /// Parses a name that can only be that of a topic.
    pub(crate) fn topic(text: &str) -> std::result::Result<Self, String> {
        check_topic(text).map_err(|e| e.to_string())?;
        Ok(Self {
            text: text.to_owned(),
            partition: None,
        })
    }

    /// Fails if the name may stand for the KRaft metadata log.
    pub(crate) fn check_changeable(&self) -> Result<()> {
        check_changeable(&self.text)?;
        self.partition
            .as_ref()
            .map_or(Ok(()), |named| check_changeable(&named.topic))
    }

    /// The partition that the name may stand for.
    pub(crate) fn as_partition(&self) -> &[TopicPartition] {
        self.partition.as_slice()
    }

    /// Whether the name, resolved to `selection`, is that of a topic.
    pub(crate) fn is_topic(&self, selection: &Selection) -> bool {
        selection.only != self.as_partition()
    }
}

/// Selects the named logs of the directories, or all logs without names. The selected partitions are sorted.
pub(crate) fn logs(dirs: Vec<PathBuf>, names: &[Name]) -> Result<Selection> {
    let mut all = partitions(&dirs)?;
    // A topic that has lost a partition must not look whole. The command reports why that partition does not load.
    for dir in &dirs {
        all.extend(klog::unstable::lost_logs(&RealFs, &dirs, dir)?);
    }
    let mut only = BTreeSet::new();
    for name in names {
        // A topic may have partitions on any disk.
        if !name
            .partition
            .as_ref()
            .is_some_and(|partition| all.contains(partition))
        {
            klog::unstable::check_all_named(&RealFs, &dirs)?;
        }
        let of_topic: Vec<_> = all
            .iter()
            .filter(|known| *known.topic == name.text)
            .cloned()
            .collect();
        match &name.partition {
            // The command reports a partition that does not exist.
            Some(partition) if of_topic.is_empty() || all.contains(partition) => {
                only.insert(partition.clone());
            }
            None if of_topic.is_empty() => {
                let text = format!(
                    "there is no topic{} {}; `klog ls` lists the logs",
                    if parse_topic_partition(&name.text).is_some() {
                        ""
                    } else {
                        " or partition"
                    },
                    name.text
                );
                return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
            }
            _ => only.extend(of_topic),
        }
    }
    Ok(Selection::new(dirs, only.into_iter().collect()))
}
