//! What startup found and repaired.

use std::path::Path;

use super::{DirOpening, OpenCounts, OpenProgress};
use crate::error::{Error, ErrorKind};
use crate::log::{Event, EventKind, Finding, FindingKind, LoadNotes};
use crate::types::{TimestampMs, TopicPartition};

#[derive(Default)]
pub(super) struct Report {
    findings: Vec<Finding>,
    counts: OpenCounts,
    progress: OpenProgress,
}

/// The subject of a finding: a log directory, and possibly a partition in it.
type Subject<'a> = (&'a Path, Option<&'a TopicPartition>);

/// The subject for the log that is stored in `dir`.
pub(super) fn log_in<'a>(dir: &'a Path, partition: &'a TopicPartition) -> Subject<'a> {
    (dir.parent().unwrap_or(dir), Some(partition))
}

impl Report {
    pub(super) fn add(&mut self, kind: FindingKind, subject: Subject<'_>, text: String) {
        self.add_with_status(kind, subject, None, text);
    }

    pub(super) fn extend(&mut self, findings: Vec<Finding>) {
        self.findings.extend(findings);
    }

    pub(super) fn add_failure(&mut self, subject: Subject<'_>, error: &Error) {
        let text = error.message().to_owned();
        self.add_with_status(FindingKind::Failed, subject, Some(error.kind()), text);
    }

    pub(super) fn add_with_status(
        &mut self,
        kind: FindingKind,
        (dir, partition): Subject<'_>,
        status: Option<ErrorKind>,
        text: String,
    ) {
        self.findings.push(Finding {
            kind,
            dir: dir.to_path_buf(),
            partition: partition.cloned(),
            status,
            text,
        });
    }

    /// Adds the counts and the findings from loading one log.
    pub(super) fn add_loaded(&mut self, subject: Subject<'_>, notes: LoadNotes) {
        self.counts.segments_recovered += notes.segments_recovered;
        self.counts.bytes_truncated += notes.bytes_truncated;
        self.counts.indexes_rebuilt += notes.indexes_rebuilt;
        for (kind, text) in notes.notes {
            self.add(kind, subject, text);
        }
    }

    /// Sorts the findings and keeps the final counters.
    pub(super) fn end_loading(&mut self, progress: &OpenProgress) {
        let findings = &mut self.findings;
        findings.sort_by(|a, b| (&a.dir, &a.partition).cmp(&(&b.dir, &b.partition)));
        self.progress = progress.detach();
    }

    pub(super) fn findings(&self) -> &[Finding] {
        &self.findings
    }

    pub(super) fn counts(&self) -> OpenCounts {
        self.counts
    }

    pub(super) fn progress(&self) -> Vec<DirOpening> {
        self.progress.dirs()
    }

    /// The findings as events. The segments that were only scanned share one event for each directory. Omits the offline directories,
    /// because every new listener receives a separate event about each of those.
    pub(super) fn events(&self, time: TimestampMs) -> impl Iterator<Item = Event> {
        let mut events = Vec::new();
        for of_dir in self.findings.chunk_by(|a, b| a.dir == b.dir) {
            let scans = of_dir.iter().filter(|found| found.is_clean_scan()).count();
            if scans > 1 {
                events.push(Event {
                    dir: Some(of_dir[0].dir.clone()),
                    count: Some(scans as u64),
                    text: format!("the last shutdown was not clean; {scans} segments were checked, and are intact"),
                    ..Event::new(EventKind::Recovered, time)
                });
            }
            for found in of_dir {
                let is_offline_dir = found.kind == FindingKind::Failed && found.partition.is_none();
                if !(is_offline_dir || scans > 1 && found.is_clean_scan()) {
                    events.push(Event::of_finding(found, time));
                }
            }
        }
        events.into_iter()
    }
}
