//! Flips bits in the files of a stopped owner, and decides which errors that explains.

use std::path::{Path, PathBuf};

use klog::unstable::format::batch::Batch;
use klog::unstable::io::OpenMode;
use klog::{Error, FileSystem, Finding};

use super::machine::VOLUMES;
use super::model::LogModel;
use super::observe::Loss;
use super::rules::{Checked, Rule};
use super::script::{Op, Target};
use super::trace;
use super::world::{World, partition, topic_of};

pub(super) const OFFSETS_LOG: &str = "__consumer_offsets-0";

/// The text of a finding, with its log.
pub(super) fn describe(finding: &Finding) -> String {
    match &finding.partition {
        Some(log) => format!("{log}: {}", finding.text),
        None => finding.text.clone(),
    }
}

pub(super) fn names(text: &str, log: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_')
        .any(|word| word == log)
}

/// The first batch in `bytes`, or nothing.
fn first_batch(bytes: &[u8]) -> &[u8] {
    let length = bytes
        .get(8..12)
        .map(|b| u32::from_be_bytes(b.try_into().unwrap()));
    let batch = length.and_then(|length| bytes.get(..12 + length as usize));
    batch.unwrap_or_default()
}

fn at_percent<T>(items: &[T], percent: usize) -> Option<&T> {
    items.get(items.len().saturating_sub(1) * percent / 100)
}

impl World {
    /// Whether a log has had a corrupt batch during this step.
    pub(super) fn has_corruption(&self, log: usize) -> bool {
        self.doubts[log].was_corrupt
            || self.logs[log]
                .as_ref()
                .is_some_and(LogModel::has_corruption)
    }

    /// Whether `text` names something corrupt: the offsets log, a file, or the given log, which is any log for `None`.
    pub(super) fn names_corruption(&self, log: Option<usize>, text: &str) -> bool {
        let mut logs = log.map_or(0..self.logs.len(), |log| log..log + 1);
        logs.any(|log| self.has_corruption(log) && names(text, &partition(log).to_string()))
            || self.has_corrupt_offsets && names(text, OFFSETS_LOG)
            || self
                .corrupt_files
                .iter()
                .any(|file| file.split('/').all(|part| text.contains(part)))
    }

    pub(super) fn explains_corruption(&self, log: Option<usize>, error: &Error) -> bool {
        let is_journal = error.message().contains("may lack synced writes");
        (error.is_corrupt_data() || is_journal) && self.names_corruption(log, &format!("{error:?}"))
    }

    /// Stops the owner and syncs the disk. Returns whether the shutdown was clean.
    fn stop_for_flip(&mut self, kill: bool) -> Checked<bool> {
        let is_clean = !kill && self.close()?;
        self.owner.process.kill();
        self.stop();
        self.machine.disk.sync_all();
        Ok(is_clean)
    }

    fn flip_bit(&self, path: &Path, at: usize, bit: u8) {
        trace::line(format_args!(
            "  flips {bit:#x} at {at} of {}",
            path.display()
        ));
        let (file, mut byte) = (
            self.machine.disk.open(path, OpenMode::ReadWrite).unwrap(),
            [0],
        );
        file.read_at(&mut byte, at as u64).unwrap();
        file.write_at(&[byte[0] ^ bit], at as u64).unwrap();
        file.sync().unwrap();
    }

    /// Flips a bit at a percentage of the bytes of the files below `dir` whose names end in `suffix`.
    fn flip_in(&self, dir: &Path, suffix: &str, percent: usize) -> Option<PathBuf> {
        let files = self.machine.disk.files_below(dir);
        let files = files.iter().filter(|(path, _)| {
            path.parent() == Some(dir) && path.to_string_lossy().ends_with(suffix)
        });
        let used = |bytes: &[u8]| {
            bytes
                .iter()
                .rposition(|&byte| byte != 0)
                .map_or(0, |last| last + 1)
        };
        let places: Vec<_> = files
            .flat_map(|(path, bytes)| (0..used(bytes)).map(move |at| (path, at)))
            .collect();
        let &(path, at) = at_percent(&places, percent)?;
        // Kafka's checkpoints have no checksum, so no reader could notice another digit. This bit makes it a letter.
        self.flip_bit(path, at, 0x40);
        Some(path.clone())
    }

    /// Flips a bit in this byte of a batch, or else in the last byte of one that has readable records.
    pub(super) fn corrupt(
        &mut self,
        log: usize,
        byte: Option<usize>,
        percent: usize,
        kill: bool,
    ) -> Checked {
        let (name, start) = match self.logs.get(log) {
            Some(Some(model)) if !self.has_corruption(log) && !model.has_corrupt_file => {
                (partition(log).to_string(), model.start)
            }
            None if !self.has_corrupt_offsets => (OFFSETS_LOG.to_owned(), 0),
            _ => return Ok(()),
        };
        let is_clean = self.stop_for_flip(kill)?;
        let mut batches = Vec::new();
        for (dir, volume) in VOLUMES[..2].iter().enumerate() {
            let files = self
                .machine
                .disk
                .files_below(&Path::new(volume).join(&name));
            let is_segment = |path: &Path| path.extension().is_some_and(|suffix| suffix == "log");
            for (path, bytes) in files.into_iter().filter(|(path, _)| is_segment(path)) {
                let mut at = 0;
                while let Ok(batch) = Batch::new(first_batch(&bytes[at..])) {
                    let (header, size) = (*batch.header(), batch.header().size_bytes as usize);
                    if byte.is_some()
                        || !header.attributes.is_control() && header.base_offset.0 >= start
                    {
                        batches.push((
                            dir,
                            path.clone(),
                            at + byte.unwrap_or(size).min(size - 1),
                            header,
                        ));
                    }
                    at += size;
                }
            }
        }
        let Some((dir, path, at, header)) = at_percent(&batches, percent) else {
            return Ok(());
        };
        if let Some(Some(model)) = self.logs.get_mut(log) {
            for (_, entry) in model
                .entries
                .range_mut(header.base_offset.0..=header.last_offset.0)
            {
                entry.is_corrupt = true;
            }
            if !model.has_corruption() {
                // The batch only fills a gap.
                return Ok(());
            }
            model.producers.clear();
        } else {
            self.has_corrupt_offsets = true;
        }
        self.flip_bit(path, *at, 0x10);
        if is_clean
            && !self
                .run_verify(*dir)?
                .1
                .is_err_and(|e| names(e.message(), &name))
        {
            return Rule::Verify.broken(format!("it passes the corrupt {}", path.display()));
        }
        Ok(())
    }

    pub(super) fn flip(
        &mut self,
        log: usize,
        target: Target,
        percent: usize,
        kill: bool,
    ) -> Checked {
        match target {
            Target::Batch(byte) => self.corrupt(log, Some(byte), percent, kill),
            _ if self.logs[log].is_none() || self.has_corruption(log) => Ok(()),
            Target::LogFile(suffix) => self.corrupt_log_file(log, suffix, percent, kill),
            Target::Checkpoint(name) => {
                let dir = self.model(log).dir;
                self.corrupt_checkpoint(dir, name, percent, kill)
            }
            Target::Journal(seed) => {
                let dir = self.model(log).dir;
                self.corrupt_journal(dir, seed, percent)
            }
        }
    }

    /// No such file holds a record, so none may be lost. A group may have to read some again.
    fn corrupt_log_file(
        &mut self,
        log: usize,
        suffix: &str,
        percent: usize,
        kill: bool,
    ) -> Checked {
        let dir = self.log(log)?.dir();
        self.stop_for_flip(kill)?;
        let Some(path) = self.flip_in(&dir, suffix, percent) else {
            return Ok(());
        };
        self.corrupt_files.push(format!(
            "{}/{}",
            partition(log),
            path.file_name().unwrap().display()
        ));
        self.model(log).has_corrupt_file = true;
        self.model(log).has_lost_writers |= suffix == "klog.writers";
        if [".group", "klog.writers"].contains(&suffix) {
            self.model(log).lower_commits(0);
            self.note_removal(log, -1);
        }
        let loss = self.start()?;
        if suffix == "klog.properties" {
            self.restate_config(topic_of(log))?;
        }
        self.observe(loss)
    }

    fn corrupt_checkpoint(
        &mut self,
        dir: usize,
        name: &str,
        percent: usize,
        kill: bool,
    ) -> Checked {
        self.stop_for_flip(kill)?;
        if self
            .flip_in(Path::new(VOLUMES[dir]), name, percent)
            .is_none()
        {
            return Ok(());
        }
        self.corrupt_files.push(name.to_owned());
        self.backups.note_removal();
        for log in (0..self.logs.len()).filter(|_| name.starts_with("log-start")) {
            // As in Kafka, each log then starts with its first segment.
            if let Some(model) = self.logs[log].as_mut().filter(|model| model.dir == dir) {
                model.deletable_below = model.deletable_below.max(model.start);
                model.lowest_start = 0;
            }
        }
        Ok(())
    }

    /// Acknowledged writes may be lost only if the load report names the journal.
    fn corrupt_journal(&mut self, dir: usize, seed: u64, percent: usize) -> Checked {
        let flushed: Vec<_> = (0..self.logs.len())
            .map(|log| self.log(log).map_or(0, |log| log.recovery_point().0))
            .collect();
        self.inject(Op::PowerCut(seed));
        self.stop();
        self.machine.boot(self.after_power_cut.take().unwrap());
        let volume = Path::new(VOLUMES[dir]);
        let is_flipped = self.flip_in(volume, "klog.journal", percent).is_some();
        let known = self.corrupt_files.len();
        if is_flipped {
            self.corrupt_files.push("klog.journal".to_owned());
            self.has_salvaged_journal |= self.has(super::script::Mode::Salvage);
        }
        self.start()?;
        self.corrupt_files.truncate(known);
        if is_flipped
            && self
                .owner
                .report
                .iter()
                .any(|finding| finding.text.contains("journal"))
        {
            for (model, flushed) in self.logs.iter_mut().zip(flushed) {
                let Some(model) = model else { continue };
                model.lower_commits(0);
                if model.dir == dir {
                    model.durable_below = model.durable_below.min(Some(flushed));
                }
            }
            self.corrupt_files.push("klog.journal.rejected".to_owned());
        }
        self.observe(Loss::Unsynced)
    }
}
