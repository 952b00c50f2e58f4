//! Recognises a directory that was pushed before, so that it continues as the same source.

use std::collections::BTreeSet;

use klog::unstable::{StoreFile, store_file_of};
use klog::{Error, RealFs, Result, TopicKind};

use super::Pusher;
use super::args::Loss;
use super::store::belonging::{Directory, Relation, restore_advice};
use super::stream::Stream;
use crate::cluster::fingerprint::in_range;
use crate::cluster::ledger::{Entry, Ledger};
use crate::output::terminal::warn_once;

impl Pusher<'_> {
    /// The source of the directory, and why it may not push as that.
    pub(super) fn source(
        &self,
        ledger: &Ledger,
        streams: &[Stream],
    ) -> Result<(String, Option<Error>)> {
        let source = match self.claimed.as_ref().or(self.args.source.as_ref()) {
            Some(source) => source.clone(),
            None => self.default_source(ledger, streams)?,
        };
        let refusal = self.refusal(ledger, &source)?;
        Ok((source, refusal))
    }

    fn default_source(&self, ledger: &Ledger, streams: &[Stream]) -> Result<String> {
        let dir = self.directory()?;
        let is_of_another = |source: &str| {
            matches!(
                dir.relation_to(ledger, source),
                Some(Relation::Trial | Relation::OtherStore)
            )
        };
        let sources: BTreeSet<_> = ledger.entries().map(|entry| entry.source).collect();
        let (others, own): (BTreeSet<_>, _) = sources
            .into_iter()
            .partition(|source| is_of_another(source));
        let is_replaced =
            |source: &&&str| dir.relation_to(ledger, source) == Some(Relation::Replaced);
        let known = recognise(ledger, &own, &dir.log_ids, &self.place, streams)?;
        // A new store in the place of another has probably been started before its restore.
        let is_accepted =
            self.args.continue_after.contains(&Loss::Recreated) || !self.args.resume_at.is_empty();
        let predecessor = ledger.entries().find(|entry| {
            let is_new = || dir.relation_to(ledger, entry.source) == Some(Relation::OtherStore);
            entry.place == self.place && others.contains(entry.source) && !(is_accepted && is_new())
        });
        let found = known
            .or(own.iter().find(is_replaced).copied())
            .or(predecessor.map(|entry| entry.source));
        Ok(found.map_or_else(|| new_name(&dir.log_ids, &self.place), str::to_owned))
    }

    /// Why the directory may not push as `source`.
    pub(super) fn refusal(&self, ledger: &Ledger, source: &str) -> Result<Option<Error>> {
        let relation = self.directory()?.relation_to(ledger, source);
        Ok(relation.and_then(|relation| relation.refusal(&self.args.dir, source)))
    }

    pub(super) fn store_file(&self) -> Result<StoreFile> {
        match crate::store::dir_of(&self.dirs).map(|dir| store_file_of(&RealFs, dir)) {
            Some(Err(e)) if e.is_io() => Err(e),
            // The log ids stand in for a corrupt file.
            file => Ok(file.and_then(Result::ok).unwrap_or_default()),
        }
    }

    pub(super) fn directory(&self) -> Result<Directory> {
        let id_of = |log| Stream::new(log, self.args).ok()?.progress.log_id;
        Ok(Directory {
            file: self.store_file()?,
            log_ids: self.manager.logs().into_iter().filter_map(id_of).collect(),
        })
    }

    /// Why a table may not begin to feed its target: that is in the state of a store with the same keys, and the cluster would compact
    /// the state's values away.
    pub(super) fn rivalry(
        &self,
        ledger: &Ledger,
        source: &str,
        stream: &Stream,
    ) -> Result<Option<Error>> {
        let (topic, target) = (&stream.log.partition().topic, &*stream.target.topic);
        if stream.log.config().kind() != Some(TopicKind::Table) {
            return Ok(None);
        }
        let dir = self.directory()?;
        let is_rival = |entry: &Entry<'_>| match dir.relation_to(ledger, entry.source) {
            Some(Relation::Replaced | Relation::Trial) => true,
            Some(Relation::OtherStore) => {
                entry.place == self.place && !self.args.continue_after.contains(&Loss::Recreated)
            }
            // A backup or a clone, which has other values than those that were pushed.
            Some(Relation::Present) => !stream.continues(entry.progress),
            None => false,
        };
        let mut others = ledger
            .entries()
            .filter(|entry| entry.source != source && entry.target == target);
        let same_topic = |entry: &Entry<'_>| entry.progress.target_id == stream.progress.target_id;
        Ok(others.find(|entry| same_topic(entry) && is_rival(entry)).map(|other| {
            Error::invalid_argument(format!(
                "topic {target} is a table in the state of the source {}, whose values these would replace; pass --rename {topic}=TARGET",
                other.source
            ))
        }))
    }

    /// Before a store's first push, warns if another store's state has the same topics.
    pub(super) fn warn_of_other_state(&self, ledger: &Ledger, source: &str, streams: &[Stream]) {
        if crate::store::dir_of(&self.dirs).is_none() || !ledger.targets_of(source).is_empty() {
            return;
        }
        let is_fed = |target: &str| streams.iter().any(|stream| &*stream.target.topic == target);
        let mut others = ledger
            .entries()
            .filter(|entry| ledger.head_of(entry.source).is_some());
        if let Some(other) = others.find(|entry| is_fed(entry.target) || entry.place == self.place)
        {
            warn_once(
                "other state",
                format_args!(
                    "topic {} belongs to the state of the source {} ({}), and {} is pushed as another store, {source}. {}",
                    other.target,
                    other.source,
                    other.place,
                    self.args.dir.display(),
                    restore_advice(other.source)
                ),
            );
        }
    }
}

/// Two pushers that start together on new logs derive the same name.
fn new_name(log_ids: &BTreeSet<String>, place: &str) -> String {
    let hash = siphasher::sip::SipHasher13::new().hash(place.as_bytes());
    log_ids
        .first()
        .cloned()
        .unwrap_or_else(|| format!("{hash:016x}"))
}

/// Finds the directory at `place` among the `candidates`.
///
/// Log ids survive a move, and the place survives re-creation. Logs without ids are recognised by their last pushed record.
fn recognise<'a>(
    ledger: &'a Ledger,
    candidates: &BTreeSet<&str>,
    log_ids: &BTreeSet<String>,
    place: &str,
    streams: &[Stream],
) -> Result<Option<&'a str>> {
    let has_log = |entry: &Entry<'_>| {
        let progress = entry.progress;
        let replaced = progress
            .lineage
            .iter()
            .flat_map(|lineage| &lineage.replaced);
        progress
            .log_id
            .iter()
            .chain(replaced)
            .any(|id| log_ids.contains(id))
    };
    let has_record = |entry: &Entry<'_>| {
        streams
            .iter()
            .any(|stream| has_last_record(stream, entry) == Some(true))
    };
    let tests: [&dyn Fn(&Entry<'_>) -> bool; 4] = [
        &|entry| has_log(entry) && entry.place == place,
        &has_log,
        &|entry| entry.place == place,
        &has_record,
    ];
    for test in tests {
        let sources: BTreeSet<_> = ledger
            .entries()
            .filter(|entry| candidates.contains(entry.source) && test(entry))
            .map(|entry| entry.source)
            .collect();
        match sources.first() {
            Some(source) if sources.len() == 1 => return Ok(Some(source)),
            Some(_) => {
                return Err(Error::invalid_argument(format!(
                    "these logs were pushed as the sources {sources:?}; choose one with --source"
                )));
            }
            None => {}
        }
    }
    Ok(None)
}

/// For a log that is new to `source`: fails if another source has sent it. Returns a warning if one may have.
pub(super) fn check_others(
    ledger: &Ledger,
    source: &str,
    stream: &Stream,
) -> Result<Option<String>> {
    let (name, target) = (stream.log.partition(), &stream.target.topic);
    let mut warning = None;
    for entry in ledger.entries().filter(|entry| entry.target == &**target) {
        let Entry {
            source: other,
            place,
            progress,
            ..
        } = entry;
        let is_same = match (&stream.progress.log_id, &progress.log_id) {
            _ if progress.last.is_none() => Some(false),
            (Some(own), Some(id)) => Some(own == id),
            _ => has_last_record(stream, &entry),
        };
        match is_same {
            Some(true) => {
                return Err(Error::invalid_argument(format!(
                    "{name} was already pushed to {target} by the source {other}, but the other logs belong to the source {source}. To continue it, push it separately with --source {other}; to send it again, pass --source {source}"
                )));
            }
            Some(false) => {}
            None => {
                warning = Some(format!(
                    "{name} has no log id, and is sent from its start. If it was moved here from {place}, that repeats records; push it with --source {other} instead"
                ));
            }
        }
    }
    Ok(warning)
}

/// Whether `entry` is about a log without an id, and the stream's log holds its last record. Returns `None` if that record
/// was deleted or compacted away.
fn has_last_record(stream: &Stream, entry: &Entry<'_>) -> Option<bool> {
    let Stream { log, target, .. } = stream;
    let last = entry.progress.last.filter(|last| {
        entry.progress.log_id.is_none()
            && last.offset < log.end_offset()
            && entry.target == &*target.topic
            && entry.log == log.partition().to_string()
    });
    let Some(last) = last else { return Some(false) };
    let found = in_range(log, last.offset..last.offset.next()).next();
    match found {
        Some(found) => Some(found.is_ok_and(|found| found == last)),
        None => stream.progress.log_id.is_some().then_some(false),
    }
}
