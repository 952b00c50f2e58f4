//! Stops and starts the owner, and corrupts its files in between.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::format::batch::Batch;
use klog::io::OpenMode;
use klog::{Access, ConfigSet, FileSystem, Manager, ManagerOptions, Resolved};

use super::machine::VOLUMES;
use super::model::TOMBSTONE_MS;
use super::observe::Loss;
use super::rules::{Checked, Rule};
use super::script::Mode;
use super::trace;
use super::world::{Outcome, Program, World, partition};

const MODE_KEYS: [(Mode, &str, &str); 8] = [
    (Mode::MappedAppends, "klog.append.mmap", "true"),
    (Mode::OnRoll, "klog.retention.on.roll", "true"),
    (Mode::Salvage, "klog.on.corruption", "salvage"),
    (Mode::Mmap, "klog.read.mmap", "true"),
    (Mode::FewFiles, "klog.max.open.files", "8"),
    (Mode::DeferRolls, "klog.roll.defer.min.bytes", "0"),
    (Mode::RollByTime, "log.roll.ms", "60000"),
    (Mode::NoDeleteDelay, "log.segment.delete.delay.ms", "0"),
];

impl World {
    pub(super) fn broker_config(&self) -> Arc<Resolved> {
        self.broker_config_with(self.limit)
    }

    pub(super) fn broker_config_with(&self, limit: Option<u64>) -> Arc<Resolved> {
        let mut config = ConfigSet::broker();
        let tombstone_ms = TOMBSTONE_MS.to_string();
        let modes = MODE_KEYS.iter().filter(|(mode, ..)| self.has(*mode));
        for (key, value) in modes.map(|&(_, key, value)| (key, value)).chain([
            ("log.cleaner.delete.retention.ms", tombstone_ms.as_str()),
            ("num.recovery.threads.per.data.dir", "1"),
            ("producer.id.expiration.ms", "2000000000"),
        ]) {
            config.set(key, value).unwrap();
        }
        if !self.has(Mode::Defaults) {
            config
                .set("log.cleaner.dedupe.buffer.size", "1048577")
                .unwrap();
            config.set("log.cleaner.io.buffer.size", "16384").unwrap();
        }
        if let Some(limit) = limit {
            config
                .set("klog.dir.max.bytes", &limit.to_string())
                .unwrap();
        }
        Arc::new(config.resolve().unwrap())
    }

    /// The options to open `dirs` without threads, so that a seed always gives the same order of calls.
    pub(super) fn options(
        &self,
        fs: Arc<dyn FileSystem>,
        dirs: &[&str],
        access: Access,
    ) -> ManagerOptions {
        let dirs = dirs.iter().map(PathBuf::from).collect();
        ManagerOptions {
            fs,
            access,
            clock: self.clock.clone(),
            recovery_threads: Some(0),
            ..ManagerOptions::new(dirs, self.broker_config())
        }
    }

    /// Shuts the owner down, and returns whether that was clean. The step ends with its restart.
    pub(super) fn close(&mut self) -> Checked<bool> {
        let closed = self.owner_call(Manager::close, |world, e| {
            world.explains_corruption(None, e)
        })?;
        self.owner.process.kill();
        let is_clean = matches!(closed, Outcome::Done(()));
        for model in self.logs.iter_mut().flatten().filter(|_| is_clean) {
            model.set_durable_below(model.end);
        }
        Ok(is_clean)
    }

    /// Ends the owner's process, and releases its files.
    pub(super) fn stop(&mut self) {
        self.readers.drop_owner_cursors();
        if let Some(manager) = self.owner.manager.take() {
            if !self.owner.process.is_dead() {
                // It was told to reopen, so closing may fail.
                let _ = manager.close();
            }
            manager.abandon();
        }
        self.owner.process.kill();
    }

    /// Starts the owner, again if a fault hits it meanwhile, and checks what it finds.
    pub(super) fn restart(&mut self) -> Checked {
        let loss = self.start()?;
        self.observe(loss)
    }

    pub(super) fn start(&mut self) -> Checked<Loss> {
        let (mut loss, mut report) = (Loss::Memory, Vec::new());
        let mut needs_higher_limit = false;
        loop {
            self.stop();
            if self.machine.take_has_failed_sync() {
                loss = Loss::Unsynced;
            }
            if let Some(disk) = self.after_power_cut.take() {
                self.machine.boot(disk);
                loss = Loss::Unsynced;
            }
            let (process, fs) = self.machine.spawn();
            if self.limit.is_some() {
                self.machine.measure(&process);
            }
            self.owner = Program {
                bytes_max: self.bytes_max(),
                process: Arc::clone(&process),
                ..Program::default()
            };
            let mut options = self.options(fs, &VOLUMES[..2], Access::Own);
            // The operator lifts the limit for one start, so that the quarantine fits.
            let is_lifted = std::mem::take(&mut needs_higher_limit);
            if is_lifted {
                options.config = self.broker_config_with(None);
                self.owner.bytes_max = [u64::MAX; 2];
            }
            let inner_count = self.running.inner_count;
            let opened = self.call(&process, || Manager::open(options))?;
            let was_disturbed = self.running.inner_count > inner_count;
            let failure = match opened {
                Ok(manager) => {
                    for finding in manager.report() {
                        trace::line(format_args!("  reported: {}", finding.text));
                    }
                    self.check_report(&manager)?;
                    report.extend_from_slice(manager.report());
                    self.owner.report.clone_from(&report);
                    let logs = manager.failed_logs().into_iter().map(|log| log.error);
                    let dirs = manager.dirs().into_iter().filter_map(|dir| dir.failure);
                    // A topic whose configuration could not be read is frozen until the next open.
                    if was_disturbed && manager.report().iter().any(|f| f.text.contains("os error"))
                    {
                        process.kill();
                    }
                    self.owner.manager = Some(Arc::new(manager));
                    logs.chain(dirs).next()
                }
                Err(e) => Some(e),
            };
            match failure {
                None if !process.is_dead() && !is_lifted => return Ok(loss),
                Some(e) if self.explains_lack_of_space(&e) && is_quarantine_at_limit(&e) => {
                    needs_higher_limit = true;
                }
                Some(e) if !was_disturbed => {
                    if !self.explains_lack_of_space(&e) {
                        self.tolerate(Rule::Progress.broken(format!("opening fails: {e:?}")))?;
                    }
                    if !self.machine.is_limited() {
                        return Rule::Progress.broken(format!("it stays closed: {e:?}"));
                    }
                    self.machine.enlarge();
                }
                _ => process.kill(),
            }
        }
    }

    /// A crash can tear only the bytes that were not flushed.
    fn check_report(&self, manager: &Manager) -> Checked {
        let mut texts = manager.report().iter().map(|finding| &finding.text);
        match texts.find(|text| text.contains("flushed data is corrupt")) {
            Some(text) if !self.has_corruption(None) => {
                Rule::NoFalseAlarm.broken(format!("the load reports: {text}"))
            }
            _ => Ok(()),
        }
    }

    /// Corrupt flushed bytes that cannot be saved fail their partition.
    fn explains_lack_of_space(&self, error: &klog::Error) -> bool {
        error.kind() == klog::ErrorKind::NoSpace && self.has_corruption(None)
    }

    pub(super) fn corrupt(&mut self, log: usize, percent: usize, kill: bool) -> Checked {
        let (name, start) = match self.logs.get(log) {
            _ if self.has_corruption((log < self.logs.len()).then_some(log)) => return Ok(()),
            Some(Some(model)) => (partition(log).to_string(), model.start),
            Some(None) => return Ok(()),
            None => ("__consumer_offsets-0".to_owned(), 0),
        };
        let is_clean = !kill && self.close()?;
        self.owner.process.kill();
        self.stop();
        let disk = self.machine.disk.clone();
        disk.sync_all();
        let mut batches = Vec::new();
        for (dir, volume) in VOLUMES[..2].iter().enumerate() {
            let files = disk.files_below(&Path::new(volume).join(&name));
            let is_segment = |path: &Path| path.extension().is_some_and(|suffix| suffix == "log");
            for (path, bytes) in files.into_iter().filter(|(path, _)| is_segment(path)) {
                let mut at = 0;
                while let Ok(batch) = Batch::new(first_batch(&bytes[at..])) {
                    let header = *batch.header();
                    at += header.size_bytes as usize;
                    if !header.attributes.is_control() && header.base_offset.0 >= start {
                        batches.push((dir, path.clone(), at - 1, bytes[at - 1], header));
                    }
                }
            }
        }
        let chosen = batches.len().saturating_sub(1) * percent / 100;
        let Some((dir, path, at, byte, header)) = batches.get(chosen) else {
            return Ok(());
        };
        let file = disk.open(path, OpenMode::ReadWrite).unwrap();
        file.write_at(&[byte ^ 0x10], *at as u64).unwrap();
        file.sync().unwrap();
        if let Some(Some(model)) = self.logs.get_mut(log) {
            let offsets = header.base_offset.0..=header.last_offset.0;
            for (_, entry) in model.entries.range_mut(offsets) {
                entry.is_corrupt = true;
            }
            model.producers.clear();
        } else {
            self.has_corrupt_offsets = true;
        }
        if is_clean && self.run_verify(*dir)?.1.is_ok() {
            return Rule::Verify.broken(format!("it passes the corrupt {}", path.display()));
        }
        Ok(())
    }
}

fn is_quarantine_at_limit(error: &klog::Error) -> bool {
    let words = ["klog-quarantine", "klog.dir.max.bytes"];
    words.iter().all(|word| error.message().contains(word))
}

/// The first batch in `bytes`, or nothing.
fn first_batch(bytes: &[u8]) -> &[u8] {
    let length = bytes
        .get(8..12)
        .map(|b| u32::from_be_bytes(b.try_into().unwrap()));
    let batch = length.and_then(|length| bytes.get(..12 + length as usize));
    batch.unwrap_or_default()
}
