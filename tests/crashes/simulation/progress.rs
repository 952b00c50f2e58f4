//! The end of every run: faults stop, consumers catch up, every call succeeds, and resources return to their bounds.

use std::path::Path;

use klog::{FileSystem, TopicPartition};

use super::machine::{VOLUMES, clear};
use super::rules::{Checked, Rule};
use super::script::{Act, CURSORS, GROUPS, LOGS, Mode, Op, Records, Via};
use super::world::World;

/// How often a call is tried, with upkeep in between.
const ATTEMPTS: usize = 3;
/// An emptied log keeps its active segment, and the offsets log a compacted one beside it.
const SEGMENTS_MAX: usize = 2;
/// This many commits make a close compact the offsets log.
const COMMITS_MAX: usize = 2000;
/// A segment has up to four files.
const OPEN_FILES_MAX: usize = (LOGS + 1) * SEGMENTS_MAX * 4;

const ONE_RECORD: Records = Records {
    count: 1,
    key: 0,
    size: 10,
    age_ms: 0,
};

impl World {
    pub(super) fn check_progress(&mut self) -> Checked {
        self.consumers.kill_all();
        for op in [Op::Free, Op::Descriptors(true), Op::Compare] {
            self.step(op)?;
        }
        for log in 0..self.logs.len() {
            if self.logs[log]
                .as_ref()
                .is_some_and(super::model::LogModel::has_corruption)
            {
                self.insist(Op::Delete(log))?;
            }
            if log < LOGS {
                self.catch_up(log)?;
            }
        }
        if self.has(Mode::ShortEnd) {
            return Ok(());
        }
        // The rest takes a hundred steps for three logs.
        let logs = self.logs.len().min(LOGS);
        self.delete_from(logs)?;
        // What a program does about a full disk.
        for log in 0..logs {
            self.insist(Op::Configure(log, "retention.bytes", "800"))?;
            self.insist(Op::Configure(log, "preallocate", "false"))?;
            self.insist(Op::DeleteRecords(log, 100))?;
            self.insist(Op::Retain(log))?;
        }
        self.clear_backup();
        // The other runs end without a journal.
        if self.has_written_atomically {
            self.insist(Op::Write(0, ONE_RECORD, Some(0), false))?;
            self.insist(Op::Write(1 % logs, ONE_RECORD, Some(1 % logs), false))?;
            self.delete_from(logs)?;
            (0..logs).try_for_each(|log| self.insist(Op::DeleteRecords(log, 100)))?;
        }
        for log in 0..logs {
            for op in [
                Op::Append(log, ONE_RECORD, Via::Builder, true),
                Op::EndTransaction(log, 1, true),
                Op::EndTransaction(log, 2, false),
                Op::Move(log, None),
                Op::Configure(log, "cleanup.policy", "compact,delete"),
                Op::Compact(log, true),
                Op::Append(log, ONE_RECORD, Via::Idempotent, false),
                Op::Flush(log),
            ] {
                self.insist(op)?;
            }
            if self.consumers.are_used {
                self.insist(Op::Consumer(log, 0, Act::PollAndCommit(1, true)))?;
                self.consumers.kill_all();
            }
            self.catch_up(log)?;
            self.insist(Op::DeleteRecords(log, 100))?;
        }
        self.check_size_bound(0)?;
        self.commit_until_compacted()?;
        self.run_upkeep()?;
        self.run_upkeep()?;
        for op in [
            Op::Checkpoint,
            Op::Backup(0, false),
            Op::Backup(1, false),
            Op::Verify(0),
            Op::Verify(1),
        ] {
            self.insist(op)?;
        }
        self.check_bounds()
    }

    fn delete_from(&mut self, first: usize) -> Checked {
        for log in first..self.logs.len() {
            if self.logs[log].is_some() {
                self.insist(Op::Delete(log))?;
            }
        }
        Ok(())
    }

    fn catch_up(&mut self, log: usize) -> Checked {
        for group in 0..GROUPS.len() {
            self.insist(Op::Consume(log, group, usize::MAX, false))?;
        }
        for op in self.table_queries(log) {
            self.insist(op)?;
        }
        for cursor in 0..CURSORS {
            self.insist(Op::Read(log, cursor, 1000))?;
            self.insist(Op::Follow(log, cursor, 1000, true))?;
        }
        Ok(())
    }

    /// A compaction of the offsets log that has failed leaves a segment, until more commits make the next one due.
    fn commit_until_compacted(&mut self) -> Checked {
        let manager = self.manager();
        let Ok(offsets) = manager.log(&TopicPartition::new("__consumer_offsets", 0)) else {
            return Ok(());
        };
        for _ in 0..COMMITS_MAX {
            if offsets.segments().len() <= self.offsets_segments_max() || self.has_corrupt_offsets {
                return Ok(());
            }
            self.insist(Op::Consume(0, 0, usize::MAX, false))?;
        }
        self.step(Op::Restart)
    }

    /// Compaction merges segments only if they fit in one beforehand. Under the limit a segment has 2,048 bytes, of which the
    /// obsolete commits may take three quarters.
    fn offsets_segments_max(&self) -> usize {
        SEGMENTS_MAX + usize::from(self.has(Mode::DirLimit))
    }

    /// What an operator does after looking at the bytes.
    fn remove_quarantines(&self) {
        let disk = &self.machine.disk;
        for volume in &VOLUMES[..2] {
            for log in disk.list(Path::new(volume)).unwrap() {
                let dir = Path::new(volume).join(log.name).join("klog-quarantine");
                if disk.stat(&dir).is_ok() {
                    clear(disk, &dir);
                }
            }
        }
    }

    /// What an operator does if the copy of an interrupted move leaves no space for another move.
    fn give_up_moves(&self) {
        let manager = self.manager();
        for log in manager.logs() {
            // After a failure the next attempt fails too.
            let _ = manager.move_log(&log, log.dir().parent().unwrap(), || Ok(()));
        }
    }

    fn run_upkeep(&mut self) -> Checked {
        (0..self.logs.len().min(LOGS)).try_for_each(|log| self.step(Op::Retain(log)))?;
        self.step(Op::Wait(700_000))?;
        self.step(Op::Tick)?;
        // On a real disk a thread releases the removed files of an idle read-only manager. Here a refresh does.
        self.followed(0).map(drop)
    }

    /// Repeats an operation until it succeeds.
    pub(super) fn insist(&mut self, op: Op) -> Checked {
        let mut errors = Vec::new();
        while errors.len() < ATTEMPTS {
            self.step(op)?;
            match self.running.refusal.take() {
                Some(e) if !self.explains_corruption(None, &e) => errors.push(e),
                _ => return Ok(()),
            }
            self.remove_quarantines();
            if matches!(op, Op::Move(..)) {
                self.give_up_moves();
            }
            if !matches!(op, Op::Read(..) | Op::Follow(..)) {
                self.run_upkeep()?;
            }
        }
        let files = self.machine.disk.files_below(Path::new("/"));
        let mut largest: Vec<_> = files
            .iter()
            .map(|(path, bytes)| (bytes.len(), path))
            .collect();
        largest.sort_by(|a, b| b.cmp(a));
        largest.truncate(8);
        let error = errors.last().unwrap();
        let text = format!("{op:?} keeps failing: {error:?}; the largest files are {largest:?}");
        self.tolerate(Rule::Progress.broken(text))?;
        self.machine.enlarge();
        self.step(op)
    }

    fn check_bounds(&mut self) -> Checked {
        let disk = self.machine.disk.clone();
        let mut problems = Vec::new();
        self.followed(0)?;
        let dirs = VOLUMES[..2].iter().map(Path::new);
        let files: Vec<_> = dirs.flat_map(|dir| disk.files_below(dir)).collect();
        let mut segments = std::collections::BTreeMap::<_, usize>::new();
        for (path, _) in &files {
            let name = path.to_string_lossy();
            let marks = [".deleted", ".cleaned", ".swap", "-delete/", "-future/"];
            let is_roll_marker = name.contains(&i64::MAX.to_string());
            if let Some(mark) = marks
                .iter()
                .find(|mark| name.contains(*mark) && !is_roll_marker)
            {
                let ticks = if self.has(Mode::Ticks) {
                    "with"
                } else {
                    "without"
                };
                problems.push(format!("{ticks} ticks, a {mark} file is left: {name}"));
            } else if path.extension().is_some_and(|suffix| suffix == "log") {
                *segments.entry(path.parent().unwrap()).or_default() += 1;
            }
        }
        // The loop above misses a future log without files.
        for entry in VOLUMES[..2]
            .iter()
            .flat_map(|dir| disk.list(Path::new(dir)).unwrap())
        {
            if entry.name.to_string_lossy().ends_with("-future") {
                problems.push(format!("{} is left", entry.name.display()));
            }
        }
        // A corrupt offsets log is not compacted until it has been repaired.
        segments
            .retain(|dir, _| !(self.has_corrupt_offsets && dir.ends_with("__consumer_offsets-0")));
        let most = |dir: &Path| {
            if dir.ends_with("__consumer_offsets-0") {
                self.offsets_segments_max()
            } else {
                SEGMENTS_MAX
            }
        };
        for (dir, count) in segments.into_iter().filter(|(dir, n)| *n > most(dir)) {
            problems.push(format!("{} has {count} segments", dir.display()));
        }
        let named: usize = files.iter().map(|(_, bytes)| bytes.len()).sum();
        let removed_bytes =
            |world: &Self| world.machine.bytes_used(0) + world.machine.bytes_used(1) - named as u64;
        let with_follower = removed_bytes(self);
        self.readers.stop_follower();
        if removed_bytes(self) < with_follower {
            problems.push("the follower keeps removed files open".to_owned());
        }
        if removed_bytes(self) > 0 {
            problems.push(format!(
                "the owner keeps removed files open: {:?}",
                disk.open_files()
            ));
        }
        if disk.open_files().len() > OPEN_FILES_MAX && problems.is_empty() {
            problems.push(format!("too many files are open: {:?}", disk.open_files()));
        }
        let handles = self.manager().logs();
        self.close()?;
        if !disk.open_files().is_empty() {
            problems.push("the handles of a closed manager keep files open".to_owned());
        }
        drop(handles);
        self.stop();
        if !disk.open_files().is_empty() {
            problems.push(format!("files stay open for good: {:?}", disk.open_files()));
        }
        for problem in problems {
            self.tolerate(Rule::Bounds.broken(problem))?;
        }
        Ok(())
    }
}
