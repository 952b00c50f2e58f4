//! The rules of `klog.dir.max.bytes` and `klog.on.full`.

use klog::{Error, ErrorKind};

use super::appends::OVERHEAD_BYTES;
use super::machine::DIR_LIMIT_BYTES;
use super::model::Limit;
use super::rules::{Checked, Rule};
use super::script::{LOGS, Mode, Op};
use super::world::{World, topic_of};

/// Appends may use three quarters of this limit. Below this size, no append with its roll reaches that.
const NEAR_LIMIT_BYTES: u64 = DIR_LIMIT_BYTES * 3 / 4 - 4000;

impl World {
    /// The most bytes that each directory may have from now on. A restore or a power cut may have left more than the limit.
    pub(super) fn bytes_max(&self) -> [u64; 2] {
        [0, 1].map(
            |dir| match self.has(Mode::DirLimit).then(|| self.machine.du(dir)) {
                None => u64::MAX,
                Some(found) if found < DIR_LIMIT_BYTES * 3 / 4 => DIR_LIMIT_BYTES,
                Some(found) => found + DIR_LIMIT_BYTES / 2,
            },
        )
    }

    pub(super) fn check_limit(&self) -> Checked {
        for (dir, most) in self.owner.bytes_max.into_iter().enumerate() {
            if most < u64::MAX && self.machine.du(dir) > most {
                let found = self.machine.du(dir);
                return Rule::Bounds.broken(format!("directory {dir} has {found} bytes"));
            }
        }
        Ok(())
    }

    /// Whether this step has a write that may free space in its own thread.
    pub(super) fn may_free_space(&self) -> bool {
        let writes = |op: &Op| {
            use Op::{Append, Configure, Consume, EndTransaction, Flood, Retry};
            matches!(op, Op::Write(..))
                || matches!(
                    op,
                    Append(..)
                        | Retry(_)
                        | EndTransaction(..)
                        | Flood(_)
                        | Consume(..)
                        | Configure(..)
                )
        };
        self.has(Mode::DirLimit) && self.running.ops.iter().any(writes)
    }

    /// Whether a write of this step may reach the limit. An atomic one adds its records to each log, and again to the journal.
    fn is_near_limit(&self, dir: usize) -> bool {
        let atomic = self.running.ops.iter().map(|op| match op {
            Op::Write(_, records, ..) => {
                (2 * LOGS * records.count) as u64 * (records.size as u64 + OVERHEAD_BYTES)
            }
            _ => 0,
        });
        self.machine.counted(dir) + atomic.sum::<u64>() >= NEAR_LIMIT_BYTES
    }

    /// What the limit may do to the logs of each directory now.
    pub(super) fn limits(&self) -> [Limit; 2] {
        // These create the offsets log for the commits of other processes, which frees space on a full disk.
        let folds = |op: &Op| matches!(op, Op::Checkpoint | Op::Tick);
        let may_create = self.has(Mode::DirLimit)
            && self.consumers.are_used
            && self.running.ops.iter().any(folds);
        [0, 1].map(|dir| match self.may_free_space() {
            false if may_create => Limit::Far,
            false => Limit::None,
            true if self.is_near_limit(dir) => Limit::Near,
            true => Limit::Far,
        })
    }

    /// Whether a limit explains an error. Only `log` can have met its own.
    pub(super) fn explains_refusal(&self, log: Option<usize>, error: &Error) -> bool {
        let refuses = |log| {
            let mut configs = self.configs[topic_of(log)].iter();
            configs.any(super::model::Config::refuses)
        };
        let is_near = |dir| self.has(Mode::DirLimit) && self.is_near_limit(dir);
        match error.kind() {
            ErrorKind::LogFull if log.is_some_and(refuses) => true,
            // A failed move or compaction has removed its files again.
            ErrorKind::LogFull | ErrorKind::NoSpace => {
                error.message().contains("klog.dir.max.bytes")
                    && !matches!(self.running.ops[..], [Op::Consume(..) | Op::Configure(..)])
                    && (log.is_none() || is_near(0) || is_near(1))
            }
            _ => false,
        }
    }
}
