//! The order in which a backup installs its logs.
//!
//! The committed offsets are staged before all other logs and installed after them, so they are never ahead of a record.
//!
//! If a source has had atomic writes, its logs fit together only at one instant. An update then stages all logs first, and
//! installs none unless all are ready. Each changed log is marked as incomplete until it is installed.

use std::collections::BTreeSet;

use super::instant::Bounds;
use super::stage::Staged;
use super::{Run, has_positions, is_gap};
use crate::error::Result;
use crate::format::journal::USED_FILE;
use crate::inspect::view::{holders, partitions};
use crate::io::exists;
use crate::log::FindingKind;
use crate::types::TopicPartition;

/// Staged logs, each with the index of its target.
type Waiting = Vec<(usize, Staged)>;

impl Run<'_> {
    /// Copies the logs. Returns false if they were not read at one instant, so that another round is needed.
    pub(super) fn copy_logs(&mut self) -> Result<bool> {
        let mut waiting = self.stage_logs()?;
        let is_one_instant = self.sources.is_one_instant();
        if self.has_atomic_writes {
            // A history must reach a corrupt batch, because only then does its next update pass it.
            let has_corruption =
                (waiting.iter()).any(|(_, log)| log.corruption.is_some() && !log.layout.is_history);
            if !is_one_instant
                || self.has_failed
                || has_corruption && self.sources.planned.len() > 1
            {
                self.give_up_updates(&mut waiting);
            }
            self.mark_changes(&waiting).inspect_err(|_| {
                for (to, staged) in &waiting {
                    self.targets[*to].discard(&staged.copied.partition);
                }
            })?;
        }
        let (offsets, others): (Waiting, Waiting) =
            waiting.into_iter().partition(|(_, log)| comes_last(log));
        for (to, staged) in others {
            self.install(to, &staged);
        }
        let has_failed = self.has_failed;
        for (to, staged) in offsets {
            if has_failed && !self.is_first_copy(to, &staged) {
                let target = &self.targets[to];
                target.discard(&staged.copied.partition);
                let text = "the committed offsets are not updated, because they may be ahead of a log that failed";
                self.warn(&target.path.clone(), Some(&staged.copied.partition), text);
            } else {
                self.install(to, &staged);
            }
        }
        if self.has_atomic_writes && !self.done.copied.is_empty() {
            self.mark_split(is_one_instant)?;
        }
        Ok(is_one_instant)
    }

    /// Stages all logs, and installs those that need not wait for the others.
    fn stage_logs(&mut self) -> Result<Waiting> {
        let mut waiting = Waiting::new();
        let bounded = self.sources.bounds.iter().flat_map(Bounds::keys);
        let all = self.sources.planned.iter().chain(bounded).cloned();
        let (offsets, mut others): (BTreeSet<_>, BTreeSet<_>) = all.partition(has_positions);
        if self.targets[0].takes_groups {
            for partition in &offsets {
                self.stage_or_copy(partition, &mut waiting)?;
            }
        }
        if self.sources.selection.only.is_empty() && self.sources.bounds.is_none() {
            // The staged positions may rely on records in a log that was created since the start.
            let now = partitions(&*self.sources.fs, &self.sources.selection.dirs)?;
            others.extend(
                now.into_iter()
                    .filter(|partition| !has_positions(partition)),
            );
        }
        for partition in &others {
            self.stage_or_copy(partition, &mut waiting)?;
        }
        Ok(waiting)
    }

    fn stage_or_copy(&mut self, partition: &TopicPartition, waiting: &mut Waiting) -> Result<()> {
        let Some((to, staged)) = self.stage_log(partition) else {
            return Ok(());
        };
        // The first atomic write may come during the backup.
        for dir in &self.sources.selection.dirs {
            self.has_atomic_writes =
                self.has_atomic_writes || exists(&*self.sources.fs, &dir.join(USED_FILE))?;
        }
        if comes_last(&staged) || self.has_atomic_writes && !self.is_first_copy(to, &staged) {
            waiting.push((to, staged));
        } else {
            self.install(to, &staged);
        }
        Ok(())
    }

    /// Whether the target lacks the log, and already says that it is incomplete.
    fn is_first_copy(&self, to: usize, staged: &Staged) -> bool {
        staged.is_new && staged.replaces.is_none() && self.targets[to].is_incomplete()
    }

    /// Leaves the logs that the targets have in their old state.
    fn give_up_updates(&mut self, waiting: &mut Waiting) {
        let is_update = |(to, staged): &mut (usize, Staged)| !self.is_first_copy(*to, staged);
        let updates: Waiting = waiting.extract_if(.., is_update).collect();
        for (to, staged) in &updates {
            let partition = &staged.copied.partition;
            self.targets[*to].discard(partition);
            if let Some(error) = &staged.corruption {
                self.fail(*to, Some(partition), error);
            }
        }
        if let Some((to, _)) = updates.first().filter(|_| self.has_failed) {
            let text = "no log is updated, because an atomic write may include a log that failed; \
                        to update the others all the same, name their topics";
            self.warn(&self.targets[*to].path.clone(), None, text);
        }
    }

    fn mark_changes(&mut self, waiting: &Waiting) -> Result<()> {
        for (index, target) in self.targets.iter_mut().enumerate() {
            crate::log::note_atomic_writes(&*target.fs, &target.path)?;
            let changed = waiting
                .iter()
                .filter(|(to, log)| *to == index && !log.layout.is_unchanged());
            target.mark_incomplete(
                changed.map(|(_, log)| (log.copied.partition.to_string(), log.source)),
            )?;
        }
        Ok(())
    }

    /// Marks the logs that do not fit the installed ones: those that have failed, or all if they end at different instants.
    fn mark_split(&mut self, is_one_instant: bool) -> Result<()> {
        let findings = self.done.findings.iter();
        let failed = findings.filter(|found| found.kind == FindingKind::Failed && !is_gap(found));
        let copied = self.done.copied.iter().filter(|_| !is_one_instant);
        let split = (failed.filter_map(|found| found.partition.as_ref()))
            .chain(copied.map(|log| &log.partition));
        let mut names = vec![Vec::new(); self.targets.len()];
        for partition in split {
            let from = holders(&*self.sources.fs, &self.sources.selection.dirs, partition)?;
            let from = from.first().copied().unwrap_or(0);
            names[self.target_for(from, partition)]
                .push((partition.to_string(), self.sources.dirs[from].hash));
        }
        let mut targets = self.targets.iter_mut().zip(names);
        targets.try_for_each(|(target, names)| target.mark_incomplete(names))
    }
}

/// In a restore the positions move back, which must precede the records.
fn comes_last(staged: &Staged) -> bool {
    has_positions(&staged.copied.partition) && !staged.overwrites
}
