//! The rules of `klog.dir.max.bytes` and `klog.on.full`.

use std::path::Path;

use klog::{Error, ErrorKind};

use super::appends::OVERHEAD_BYTES;
use super::guarantees::{Part, is_at_limit};
use super::machine::{DIR_LIMIT_BYTES, VOLUMES};
use super::model::{Config, Limit};
use super::rules::{Checked, Rule};
use super::script::{Mode, Op};
use super::world::{World, partition, topic_of};

/// Appends may use three quarters of this limit. Below this size, no append with its roll reaches that.
const NEAR_LIMIT_BYTES: u64 = DIR_LIMIT_BYTES * 3 / 4 - 4000;

/// The default `max.message.bytes`.
const BATCH_BYTES_MAX: u64 = 1_048_588;

impl World {
    /// The most bytes that each directory may have from now on. A restore or a power cut may have left more than the limit.
    pub(super) fn bytes_max(&self) -> [u64; 2] {
        [0, 1].map(|dir| match (self.limit, self.machine.du(dir)) {
            (None, _) => u64::MAX,
            (Some(limit), found)
                if found < limit * 3 / 4 || self.has(Mode::FullSize) && found <= limit =>
            {
                limit
            }
            (Some(limit), found) => found + limit / 2,
        })
    }

    pub(super) fn check_limit(&mut self) -> Checked {
        let peaks = self.owner.process.take_peaks();
        for (dir, most) in self
            .owner
            .bytes_max
            .into_iter()
            .enumerate()
            .filter(|(_, most)| *most < u64::MAX)
        {
            let (found, peak) = (self.machine.du(dir), peaks[dir]);
            let (split, rewrite) = (self.split_allowance(dir), self.rewrite_allowance(dir));
            if found > most + split || peak > most + split.max(rewrite) {
                return Rule::SizeLimit.broken(format!(
                    "directory {dir} has {found} bytes and had {peak}, but may have {most}"
                ));
            }
        }
        let mut uncleanable = self.manager().uncleanable().into_iter();
        match uncleanable.find(|(_, e)| matches!(e.kind(), ErrorKind::NoSpace | ErrorKind::LogFull))
        {
            Some((log, e)) => self
                .tolerate(
                    Rule::SizeLimit.broken(format!("lack of space makes {log} uncleanable: {e}")),
                )
                .map(drop),
            None => Ok(()),
        }
    }

    /// Whether this step has a write that may free space in its own thread.
    fn may_free_space(&self) -> bool {
        let writes = |op: &Op| {
            use Op::{Append, Configure, Consume, EndTransaction, Flood, Retry};
            matches!(
                op,
                Op::Write(..)
                    | Op::SecondWriter(..)
                    | Op::Stream(..)
                    | Op::CommitAll
                    | Op::Move(..)
                    | Op::Roll(_)
                    | Op::Compact(..)
                    | Op::Erase(..)
            ) || matches!(
                op,
                Append(..) | Retry(_) | EndTransaction(..) | Flood(_) | Consume(..) | Configure(..)
            )
        };
        self.limit.is_some() && self.running.ops.iter().any(writes)
    }

    /// Whether a write of this step may reach the limit. An atomic one adds its records to each log, and again to the journal.
    fn is_near_limit(&self, dir: usize) -> bool {
        let atomic = self.running.ops.iter().map(|op| match op {
            Op::Write(_, records, ..) | Op::SecondWriter(_, records, _) => {
                (2 * self.logs.len() * records.count) as u64
                    * (records.size as u64 + OVERHEAD_BYTES)
            }
            Op::Move(log, _) => {
                2 * self.machine.disk.bytes_used_below(
                    &Path::new(VOLUMES[1 - dir]).join(partition(*log).to_string()),
                )
            }
            _ => 0,
        });
        self.machine.counted(dir) + atomic.sum::<u64>() >= NEAR_LIMIT_BYTES
    }

    /// What the limit may do to the logs of each directory now.
    pub(super) fn limits(&self) -> [Limit; 2] {
        if self.has(Mode::FullSize) && self.limit.is_some() {
            // `guarantees` checks each deletion.
            return [Limit::Near; 2];
        }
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

    /// Whether a limit, or the configuration of a topic, explains why the running request was refused.
    pub(super) fn explains_refusal(&self, error: &Error) -> bool {
        let parts = &self.running.request.parts;
        let any_part = |is_refused: &dyn Fn(&Part, &Config) -> bool| {
            parts.iter().any(|part| {
                self.configs[topic_of(part.log)]
                    .iter()
                    .any(|config| is_refused(part, config))
            })
        };
        let exceeds = |bytes: u64, config: &Config, key| {
            config
                .0
                .get(key)
                .is_some_and(|most| bytes > most.parse().unwrap())
        };
        let fills_log = |part: &Part, config: &Config| {
            let size = self.log(part.log).map_or(0, |log| log.size_bytes());
            // An operation beside it may have freed space since.
            config.refuses()
                && (exceeds(size + part.bytes, config, "retention.bytes")
                    || self.running.inner_count > 0)
        };
        let is_near = |dir| self.has(Mode::DirLimit) && self.is_near_limit(dir);
        match error.kind() {
            // `guarantees` has confirmed it.
            _ if self.has(Mode::FullSize) && is_at_limit(error) => self.limit.is_some(),
            ErrorKind::InvalidRecord => {
                any_part(&|part, config| part.has_null_key && config.has_policy("compact"))
            }
            ErrorKind::MessageTooLarge => parts.iter().any(|part| part.bytes > BATCH_BYTES_MAX),
            ErrorKind::RecordListTooLarge => any_part(&|part, config| {
                exceeds(part.bytes, config, "internal.segment.bytes")
                    || config.refuses() && exceeds(part.bytes, config, "retention.bytes")
            }),
            ErrorKind::LogFull if !is_at_limit(error) => any_part(&fills_log),
            // A failed move or compaction has removed its files again.
            ErrorKind::LogFull | ErrorKind::NoSpace => {
                error.message().contains("klog.dir.max.bytes")
                    && !matches!(self.running.ops[..], [Op::Consume(..) | Op::Configure(..)])
                    && (parts.is_empty() || is_near(0) || is_near(1))
            }
            _ => false,
        }
    }
}
