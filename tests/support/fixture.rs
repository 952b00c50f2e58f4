//! The archives of `tests/fixtures` and what is expected of them.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use tempfile::TempDir;

use super::tree;

/// Every archive.
pub const NAMES: [&str; 8] = [
    "kafka-3.9.1-clean",
    "kafka-4.4.0-broker",
    "kafka-4.4.0-crash",
    "kafka-4.4.0-mixed",
    "kafka-4.4.0-torn",
    "kafka-4.4.0-torn-checkpoint",
    "kafka-4.4.0-torn-clean",
    "kafka-legacy",
];

/// A log directory from an archive, unpacked with its times; gone when dropped.
pub struct Fixture {
    pub dir: PathBuf,
    _root: TempDir,
}

/// The folder of the archives.
pub fn folder() -> PathBuf {
    Path::new(crate::ROOT).join("tests/fixtures")
}

/// A file in `tests/data`, or else in the folder of the archives.
pub fn path(name: &str) -> PathBuf {
    let data = folder().with_file_name("data").join(name);
    if data.is_file() {
        data
    } else {
        folder().join(name)
    }
}

pub fn extract(name: &str) -> Fixture {
    let root = tree::scratch();
    let archive = fs::File::open(path(&format!("{name}.tar.gz"))).unwrap();
    tar::Archive::new(GzDecoder::new(archive))
        .unpack(root.path())
        .unwrap();
    Fixture {
        dir: root.path().join(name),
        _root: root,
    }
}

/// Kafka's canonical text of an archive.
pub fn expected(name: &str) -> String {
    text(&format!("{name}.expected.txt"))
}

/// A text of the folder, plain or packed.
pub fn text(name: &str) -> String {
    let plain = path(name);
    if plain.is_file() {
        return fs::read_to_string(plain).unwrap();
    }
    let mut text = String::new();
    let packed = fs::File::open(folder().join(format!("{name}.gz"))).unwrap();
    GzDecoder::new(packed).read_to_string(&mut text).unwrap();
    text
}

/// A line of `deviating.txt`: partitions whose text klog does not share with Kafka.
#[derive(Clone, Debug)]
pub struct Deviating {
    /// `torn` or `torn-clean`.
    pub archive: String,
    /// The name without `t-` and `-0`; `*` stands for anything.
    pub pattern: String,
    /// Rows of compatibility.md.
    pub rules: Vec<String>,
}

impl Deviating {
    /// Whether it is about this partition of this archive.
    pub fn covers(&self, archive: &str, partition: &str) -> bool {
        archive == format!("kafka-4.4.0-{}", self.archive)
            && damage_of(partition).is_some_and(|name| matches(&self.pattern, name))
    }
}

/// The name of the damage of a torn partition: `t-NAME-0`.
pub fn damage_of(partition: &str) -> Option<&str> {
    partition.strip_prefix("t-")?.strip_suffix("-0")
}

pub fn deviating() -> Vec<Deviating> {
    let list = fs::read_to_string(folder().join("deviating.txt")).unwrap();
    let lines = list
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty());
    lines
        .map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let [archive, pattern, rules] = fields[..] else {
                panic!("bad line of deviating.txt: {line}")
            };
            Deviating {
                archive: archive.to_owned(),
                pattern: pattern.to_owned(),
                rules: rules.split(',').map(str::to_owned).collect(),
            }
        })
        .collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((front, rest)) => name.strip_prefix(front).is_some_and(|behind| {
            (0..=behind.len()).any(|skipped| {
                behind.is_char_boundary(skipped) && matches(rest, &behind[skipped..])
            })
        }),
    }
}
