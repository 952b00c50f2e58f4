//! Prints the warnings of a manager to standard error.

use std::collections::HashSet;
use std::time::Duration;

use klog::{
    Event, EventKind, EventOptions, EventStream, FindingKind, Manager, Result, TopicPartition,
};

/// How many warnings may arise between two calls of [`Warnings::print`]. Further ones are counted.
const PENDING_MAX: usize = 1024;

/// The topics whose configuration the command applies. A manager loads all logs, and warns about all of them.
pub(crate) enum Topics {
    None,
    /// The topic of this partition.
    Of(TopicPartition),
    All,
}

/// The warnings that a manager raises beyond its load report, which each command prints in its own way. Dropping it prints
/// the remaining ones.
pub(crate) struct Warnings {
    stream: EventStream,
    topics: Topics,
    /// The load report, which the stream repeats.
    reported: HashSet<(Option<TopicPartition>, String)>,
    /// The directories that the load report lists as failed.
    offline: Vec<std::path::PathBuf>,
    /// Text that the command prints itself.
    printed: Vec<String>,
}

impl Warnings {
    pub(crate) fn of(manager: &Manager, topics: Topics) -> Result<Self> {
        let report = manager.report();
        let kinds = EventKind::ALL.iter().filter(|kind| kind.is_warning());
        let options = EventOptions {
            kinds: kinds.fold(0, |bits, kind| bits | kind.bit()),
            capacity: report.len() + PENDING_MAX,
            ..EventOptions::default()
        };
        Ok(Self {
            stream: EventStream::open(manager, options)?,
            topics,
            reported: report
                .iter()
                .map(|finding| (finding.partition.clone(), finding.text.clone()))
                .collect(),
            offline: report
                .iter()
                .filter(|finding| {
                    finding.kind == FindingKind::Failed && finding.partition.is_none()
                })
                .map(|finding| finding.dir.clone())
                .collect(),
            printed: Vec::new(),
        })
    }

    /// Omits the warnings that are part of these lines, which the command prints itself.
    pub(crate) fn omit(&mut self, lines: impl IntoIterator<Item = String>) {
        self.printed.extend(lines);
    }

    /// Prints the warnings that have arisen since the last call.
    pub(crate) fn print(&self) {
        while let Ok(events) = self.stream.poll(PENDING_MAX, Some(Duration::ZERO)) {
            for line in events.iter().filter_map(|event| self.line(event)) {
                eprintln!("klog: warning: {line}");
            }
        }
    }

    fn line(&self, event: &Event) -> Option<String> {
        let text = match event.kind {
            EventKind::Lost => {
                return Some(format!("{} more warnings are not listed", event.count?));
            }
            // The operation that failed returns the cause.
            EventKind::DirOffline => {
                let dir = event
                    .dir
                    .as_ref()
                    .filter(|dir| !self.offline.contains(dir))?;
                return Some(format!("the log directory {} went offline", dir.display()));
            }
            // This sums up findings of the load report.
            EventKind::Recovered if event.partition.is_none() && event.count.is_some() => {
                return None;
            }
            _ if self.is_printed(event) => return None,
            EventKind::Config if !self.applies_to(event) => return None,
            _ => event.text.clone(),
        };
        Some(match &event.partition {
            Some(partition) => format!("{partition}: {text}"),
            None => text,
        })
    }

    fn is_printed(&self, event: &Event) -> bool {
        self.reported
            .contains(&(event.partition.clone(), event.text.clone()))
            || self.printed.iter().any(|line| line.contains(&event.text))
    }

    fn applies_to(&self, event: &Event) -> bool {
        match (&event.partition, &self.topics) {
            (None, _) | (_, Topics::All) => true,
            (Some(partition), Topics::Of(own)) => partition.topic == own.topic,
            (Some(_), Topics::None) => false,
        }
    }
}

impl Drop for Warnings {
    fn drop(&mut self) {
        self.print();
    }
}
