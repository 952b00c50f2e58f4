//! Completes or cancels the moves whose last step was interrupted, so that each partition is loaded from one directory. Implements
//! tests/spec/manager.md 9.5.
//!
//! The source directory of such a move still has the *old log*, and a `MoveIntent`: the note that names the new path. The source may have
//! been offline since, so the log may have moved again, or may have been deleted and re-created. The old log is served only if no directory
//! can hold a newer one. That is certain if the copy of its move is still a future log.

use std::path::{Path, PathBuf};
use std::sync::Weak;

use super::planning::{Job, Plan};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::marked_dir_name;
use crate::format::uuid::Uuid;
use crate::log::FindingKind;
use crate::manager::dirs::{LogDir, MoveIntent};
use crate::manager::registry::Registry;
use crate::manager::report::Report;
use crate::manager::topics::stored_log_id;
use crate::manager::{Access, Role};

/// What startup does with the old log of a move.
enum Decision<'a> {
    /// The move has not taken place, or the old log is already gone.
    Cancel,
    /// The log `newer` has replaced the old log.
    Replace { old: &'a Job, newer: &'a Job },
    /// The move has taken place, and the log has since been deleted in the directory `target`.
    Deleted { old: &'a Job, target: &'a LogDir },
    /// The directory `offline` may hold a newer log, so the old log is not served for now.
    Postpone { old: &'a Job, offline: &'a LogDir },
}

/// Whether the copy of a move is still a future log, so that the move has not taken place.
fn is_before_rename(intent: &MoveIntent, jobs: &[Job]) -> bool {
    jobs.iter()
        .any(|job| job.role == Role::Future && intent.has_copy_in(&job.path))
}

impl Plan<'_> {
    /// Settles each interrupted move, and removes the jobs of the old logs that must not be served. A directory in which that fails goes
    /// offline.
    pub(super) fn complete_moves(
        &self,
        dirs: &[LogDir],
        jobs: &mut Vec<Job>,
        registry: &Registry,
        report: &mut Report,
    ) {
        let fail = |index: usize, error, jobs: &mut Vec<Job>, report: &mut Report| {
            jobs.retain(|job| job.dir != index);
            dirs[index].fail(error, report);
        };
        // All intents are read before any is cleared, because each decision depends on the others.
        let mut intents = Vec::new();
        for (index, dir) in dirs.iter().enumerate().filter(|(_, dir)| dir.is_online()) {
            let fs = &*self.options.fs;
            let mut synced = Ok(());
            if self.options.access == Access::Own && dirs.len() > 1 {
                // An intent that an earlier owner has removed must not return after power loss.
                synced = MoveIntent::sync_cleared(fs, dir.path());
            }
            match synced.and_then(|()| MoveIntent::find_all(fs, dir.path())) {
                Ok(found) => intents.extend(found.into_iter().map(|intent| (index, intent))),
                Err(e) => fail(index, e, jobs, report),
            }
        }
        let sources: Vec<&Path> = intents
            .iter()
            .filter(|(_, intent)| !is_before_rename(intent, jobs))
            .map(|(_, intent)| &*intent.from)
            .collect();
        for (index, intent) in intents.iter().filter(|(index, _)| dirs[*index].is_online()) {
            let decision = self.decide(intent, &sources, dirs, jobs);
            let is_served = matches!(decision, Decision::Cancel);
            match self.apply(&decision, intent, &dirs[*index], registry, report) {
                Ok(()) => jobs.retain(|job| is_served || job.path != intent.from),
                Err(e) => fail(*index, e, jobs, report),
            }
        }
    }

    /// Decides what happens to the old log of one move. `sources` are the paths of the old logs of all moves that may have taken place.
    fn decide<'a>(
        &self,
        intent: &MoveIntent,
        sources: &[&Path],
        dirs: &'a [LogDir],
        jobs: &'a [Job],
    ) -> Decision<'a> {
        let current = || jobs.iter().filter(|job| job.role == Role::Current);
        let Some(old) = current().find(|job| job.path == intent.from) else {
            return Decision::Cancel;
        };
        if !sources.contains(&&*old.path) {
            return Decision::Cancel;
        }
        // The log at the target of this move is newer. So is any other log of the partition, unless it is in `sources`, because it may then
        // be outdated itself.
        let replaces_old = |job: &&Job| {
            job.path == intent.to
                || job.partition == old.partition && !sources.contains(&&*job.path)
        };
        if let Some(newer) = current().find(replaces_old) {
            return Decision::Replace { old, newer };
        }
        // A deleted log of this name in another directory shows that the log was deleted after its move. That is trusted only if all
        // directories are online, and if that directory holds no old log itself.
        let mut others = dirs.iter().filter(|dir| !dir.is_parent_of(&old.path));
        if let Some(target) =
            others.find(|dir| self.deletions.has_deleted(dir.path(), &old.partition))
            && dirs.iter().all(LogDir::is_online)
            && !sources.iter().any(|source| target.is_parent_of(source))
        {
            return Decision::Deleted { old, target };
        }
        let mut offline = dirs.iter().filter(|dir| !dir.is_online());
        let target = offline.clone().find(|dir| dir.is_parent_of(&intent.to));
        match target.or_else(|| offline.next()) {
            Some(offline) if self.options.access == Access::Own => {
                Decision::Postpone { old, offline }
            }
            _ => Decision::Cancel,
        }
    }

    /// Carries out a decision and reports it. Clears the intent, unless the decision is postponed.
    fn apply(
        &self,
        decision: &Decision<'_>,
        intent: &MoveIntent,
        dir: &LogDir,
        registry: &Registry,
        report: &mut Report,
    ) -> Result<()> {
        match decision {
            Decision::Cancel => {}
            Decision::Replace { old, newer } => {
                let text = self.remove_old(intent, dir, old, newer)?;
                let subject = (dir.path(), Some(&old.partition));
                report.add(FindingKind::Repaired, subject, text);
            }
            Decision::Deleted { old, target } => {
                // The deleted log may have been an earlier one of this name, so the records are kept.
                let stray = self.keep_as_stray(dir, old)?;
                let text = format!(
                    "it was deleted in {} after its move there; the old copy is kept in {}; remove it if its records are not needed",
                    target.path().display(),
                    stray.display()
                );
                let subject = (dir.path(), Some(&old.partition));
                report.add(FindingKind::Repaired, subject, text);
            }
            Decision::Postpone { old, offline } => {
                let text = format!(
                    "the move of {} was interrupted, and the directory {} is offline and may hold newer records; \
                     open again once it works, or without it if it is lost",
                    old.partition,
                    offline.path().display()
                );
                let error = Error::new(ErrorKind::DirOffline, text);
                old.fail(error, dir.path(), registry, report);
                // The next startup needs the intent in order to decide again.
                intent.keep(&self.deletions);
                return Ok(());
            }
        }
        intent.clear(&*self.options.fs)
    }

    /// Durably renames the old log to `-stray`, so that it is neither loaded nor removed. Returns its new path.
    fn keep_as_stray(&self, dir: &LogDir, old: &Job) -> Result<PathBuf> {
        let name = marked_dir_name(&old.partition, Uuid::random()?, "stray");
        let stray = dir.path().join(name);
        self.options.fs.rename(&old.path, &stray)?;
        dir.sync().map(|()| stray)
    }

    /// Deletes the old log if `newer` is its copy, and otherwise keeps it as a stray. Returns what to report.
    fn remove_old(
        &self,
        intent: &MoveIntent,
        dir: &LogDir,
        old: &Job,
        newer: &Job,
    ) -> Result<String> {
        let (fs, place) = (&*self.options.fs, newer.path.display());
        let ids = [old, newer].map(|job| stored_log_id(fs, &job.path));
        if matches!(ids, [Ok(old_id), Ok(newer_id)] if old_id != newer_id) {
            let stray = self.keep_as_stray(dir, old)?;
            return Ok(format!(
                "its move was interrupted, and {place} is a later log of this name; the earlier one is kept in {}; remove it if its \
                 records are not needed",
                stray.display()
            ));
        }
        // The old directory is renamed to `-delete`, and removed after the usual delay.
        let removed = intent.retire_source(fs, &old.partition)?;
        dir.sync()?;
        self.deletions.schedule(dir, removed, Weak::new());
        Ok(format!(
            "its move to {place} was interrupted, and is now complete"
        ))
    }
}
