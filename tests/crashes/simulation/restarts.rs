//! Stops and starts the owner.

use std::path::PathBuf;
use std::sync::Arc;

use klog::{Access, ConfigSet, FileSystem, Finding, Manager, ManagerOptions, Resolved};

use super::corruption::{OFFSETS_LOG, describe};
use super::coverage::Milestone;
use super::defaults::check_no_loss_is_reported;
use super::machine::VOLUMES;
use super::model::TOMBSTONE_MS;
use super::observe::Loss;
use super::rules::{Checked, Rule};
use super::script::Mode;
use super::trace;
use super::world::{Outcome, Program, World, partition};

/// No producer expires during a run.
pub(super) const KEEPS_PRODUCERS: (&str, &str) = ("producer.id.expiration.ms", "2000000000");

const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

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
        self.broker_config_with(self.limit.map(u64::cast_signed))
    }

    /// The configuration that states this `klog.dir.max.bytes`.
    pub(super) fn broker_config_with(&self, limit: Option<i64>) -> Arc<Resolved> {
        let mut config = ConfigSet::broker();
        let tombstone_ms = TOMBSTONE_MS.to_string();
        let modes = MODE_KEYS.iter().filter(|(mode, ..)| self.has(*mode));
        for (key, value) in modes.map(|&(_, key, value)| (key, value)).chain([
            ("log.cleaner.delete.retention.ms", tombstone_ms.as_str()),
            ("num.recovery.threads.per.data.dir", "1"),
            KEEPS_PRODUCERS,
        ]) {
            config.set(key, value).unwrap();
        }
        if !self.has(Mode::Defaults) {
            config
                .set("log.cleaner.dedupe.buffer.size", "1048577")
                .unwrap();
            config.set("log.cleaner.io.buffer.size", "16384").unwrap();
        }
        if self.choices.follows_kafka() {
            config.set("klog.defaults", "kafka").unwrap();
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
        let (mut needs_higher_limit, mut accepts_corruption) = (false, false);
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
            self.choices.begin_start();
            let mut options = self.options(fs, &VOLUMES[..2], Access::Own);
            // The operator lifts the limit for one start, so that the quarantine fits.
            let is_lifted = std::mem::take(&mut needs_higher_limit);
            if is_lifted {
                options.config = self.broker_config_with(Some(-1));
                self.owner.bytes_max = [u64::MAX; 2];
            }
            // Every second start relies on the limit that the one before has stored.
            let omits_limit = self
                .stored_limit
                .take()
                .is_some_and(|stored| !is_lifted && self.limit == Some(stored));
            if omits_limit {
                options.config = self.broker_config_with(None);
                self.reach(Milestone::StoredLimit);
            }
            if accepts_corruption {
                let broker = &mut Arc::make_mut(&mut options.config).broker;
                broker.state_on_corruption(klog::unstable::config::OnCorruption::Truncate);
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
                None if !process.is_dead() && !is_lifted => {
                    if !was_disturbed {
                        self.note_trimmed_futures();
                    }
                    let is_pending =
                        |finding: &Finding| finding.text.contains("is not stored for later runs");
                    if !omits_limit && !report.iter().any(is_pending) {
                        self.stored_limit = self.limit;
                    }
                    return Ok(loss);
                }
                Some(e) if self.explains_lack_of_space(&e) && is_quarantine_at_limit(&e) => {
                    needs_higher_limit = true;
                }
                // By default a corrupt log fails. The operator accepts that by truncation, so that the log is a prefix of its model.
                Some(e)
                    if !accepts_corruption
                        && !self.has(Mode::Salvage)
                        && self.explains_corruption(None, &e) =>
                {
                    accepts_corruption = true;
                }
                Some(e) if self.is_phantom_log(&e) => self.remove_recovery_points(&e),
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
        check_no_loss_is_reported(manager.report())?;
        let alarms = manager
            .report()
            .iter()
            .filter(|finding| finding.text.contains("flushed data is corrupt"));
        match alarms
            .map(describe)
            .find(|text| !self.names_corruption(None, text))
        {
            Some(text) => Rule::NoFalseAlarm.broken(format!("the load reports: {text}")),
            None => Ok(()),
        }
    }

    /// The operator removes the checkpoint that has caused the `error`.
    fn remove_recovery_points(&self, error: &klog::Error) {
        let checkpoint = error.path().unwrap().with_file_name(RECOVERY_POINTS);
        self.owner.process.kill();
        self.machine.disk.remove_file(&checkpoint).unwrap();
        self.machine
            .disk
            .sync_dir(checkpoint.parent().unwrap())
            .unwrap();
    }

    /// Whether the error reports the loss of a log that never existed: a flipped letter has made a checkpoint list it.
    fn is_phantom_log(&self, error: &klog::Error) -> bool {
        let is_named = |name: &str| error.path().is_some_and(|path| path.ends_with(name));
        self.corrupt_files
            .iter()
            .any(|file| file == RECOVERY_POINTS)
            && error.message().contains("is missing, although")
            && !is_named(OFFSETS_LOG)
            && !(0..self.logs.len()).any(|log| is_named(&partition(log).to_string()))
    }

    /// Corrupt flushed bytes that cannot be saved fail their partition.
    fn explains_lack_of_space(&self, error: &klog::Error) -> bool {
        error.kind() == klog::ErrorKind::NoSpace && self.names_corruption(None, error.message())
    }
}

fn is_quarantine_at_limit(error: &klog::Error) -> bool {
    let words = ["klog-quarantine", "klog.dir.max.bytes"];
    words.iter().all(|word| error.message().contains(word))
}
