//! `klog.incomplete` in a log directory: what an unfinished copy into it may have left out, and the logs that a store has lost.
//! Kafka ignores the file.

use std::collections::BTreeMap;
use std::fmt;

use super::checksum_line;

/// The name of the file.
pub(crate) const FILE: &str = "klog.incomplete";

const HEAD: &str = "# Written by klog. A copy into this directory has not finished.\nversion=1\n";
/// The entry of an unfinished restore of a store.
pub(crate) const RESTORE: &str = "the store that klog pull restores";
/// Stands for the entries of a file that cannot be decoded. It belongs to every source.
const UNKNOWN: &str = "logs";
/// Stands in place of the source for a log whose directory a store has lost.
const LOST: u32 = u32::MAX;

/// The names of the unfinished entries of the directory, each with a hash of the path that it is copied from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Incomplete(BTreeMap<String, u32>);

impl Incomplete {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(crate) fn add(&mut self, name: &str, source: u32) {
        self.0.insert(name.replace(['\n', '\r'], " "), source);
    }

    pub(crate) fn add_lost(&mut self, name: &str) {
        self.add(name, LOST);
    }

    /// Moves the entries of lost logs into the result.
    pub(crate) fn take_lost(&mut self) -> Self {
        let mut lost = self.clone();
        lost.0.retain(|_, source| *source == LOST);
        self.0.retain(|_, source| *source != LOST);
        lost
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(&name.replace(['\n', '\r'], " "));
    }

    /// Removes the entries of a source that was copied completely.
    pub(crate) fn remove_source(&mut self, source: u32) {
        self.0.retain(|name, of| *of != source && name != UNKNOWN);
    }

    /// Keeps the entries that `is_wanted` may accept.
    pub(crate) fn retain(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| name == UNKNOWN || is_wanted(name));
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Encodes the file.
    pub(crate) fn write(&self) -> Vec<u8> {
        let lines = self.0.iter().map(|(name, of)| format!("{of:08x} {name}\n"));
        checksum_line::append(&(HEAD.to_owned() + &lines.collect::<Vec<_>>().concat()))
    }

    /// Decodes the file. The result is never empty: a corrupt file, or one of another version, still marks the directory.
    pub(crate) fn parse(content: &[u8]) -> Self {
        let entry = |line: &str| {
            let (source, name) = line.split_once(' ')?;
            Some((name.to_owned(), u32::from_str_radix(source, 16).ok()?))
        };
        let body = String::from_utf8_lossy(checksum_line::verify(content).unwrap_or_default());
        let entries = body
            .strip_prefix(HEAD)
            .and_then(|lines| lines.lines().map(entry).collect::<Option<BTreeMap<_, _>>>())
            .filter(|entries| !entries.is_empty());
        Self(entries.unwrap_or_else(|| [(UNKNOWN.to_owned(), 0)].into()))
    }

    fn write_names(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMED_MAX: usize = 3;
        let named: Vec<_> = self.names().take(NAMED_MAX).collect();
        f.write_str(&named.join(", "))?;
        if self.0.len() > NAMED_MAX {
            write!(f, " and {} more", self.0.len() - NAMED_MAX)?;
        }
        Ok(())
    }
}

impl fmt::Display for Incomplete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains_key(RESTORE) {
            return f.write_str("`klog pull` has not finished restoring this store");
        }
        if self.0.values().all(|source| *source == LOST) {
            f.write_str("the store has lost the directory of ")?;
            self.write_names(f)?;
            return f.write_str(", which klog did not delete; restore a backup, or accept the loss with `klog repair`");
        }
        f.write_str("the directory is an incomplete copy: ")?;
        self.write_names(f)?;
        write!(
            f,
            " may be missing or partial; repeat the copy into it, or delete its {FILE} to accept it as it is"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = include_bytes!("../../tests/data/klog-v1.incomplete");

    #[test]
    fn version_1_is_read_and_written() {
        let mut read = Incomplete::parse(STORED);
        assert_eq!(read.write(), STORED);
        assert!(read.names().eq(["orders-0", "orders-1", "payments-0"]));
        read.remove_source(0x1234_abcd);
        assert!(read.names().eq(["payments-0"]));
    }

    #[test]
    fn a_corrupt_file_marks_the_directory_until_a_whole_copy() {
        for at in 0..STORED.len() {
            let mut read = Incomplete::parse(STORED.get(..at).unwrap());
            read.retain(|_| false);
            assert!(!read.is_empty());
            read.remove_source(7);
            assert!(read.is_empty());
        }
    }
}
