//! Applies the verdict on the logs whose whole partition directory is gone (`src/log/verdict.rs`).
//!
//! The corruption policy decides whether such a log fails to load, is only reported, or is created again without its records.

use std::path::PathBuf;

use super::planning::Plan;
use crate::config::OnCorruption;
use crate::error::{Error, ErrorKind, Result};
use crate::log::verdict::{Damage, Policy, REMEDIES, Verdict};
use crate::log::{CorruptionRules, Custody, FindingKind};
use crate::manager::dirs::{LogDir, accept_missing_logs, recreate_lost_log};
use crate::manager::report::Report;
use crate::manager::{Access, FailedLog, HighWatermarks, Role};
use crate::types::Offset;

impl Plan<'_> {
    /// Reads the checkpoints of the directories, and looks for the logs that they list but that are gone. Returns those that must be
    /// registered as failed. A directory goes offline if it cannot be read or searched.
    pub(super) fn read_checkpoints(
        &self,
        dirs: &mut [LogDir],
        rules: &CorruptionRules,
        report: &mut Report,
    ) -> Vec<FailedLog> {
        for dir in dirs.iter_mut().filter(|dir| dir.is_online()) {
            if let Err(e) = dir.read_checkpoints(&*self.options.fs, report) {
                dir.fail(e, report);
            }
        }
        let mut failed = Vec::new();
        for dir in &*dirs {
            // The search lists the other directories too. If one of them fails, it is repeated without that one.
            while dir.is_online() {
                let online = dirs.iter().filter(|dir| dir.is_online());
                let paths: Vec<_> = online.clone().map(|dir| dir.path().to_owned()).collect();
                match self.check_lost_logs(dir, &paths, rules, report) {
                    Ok(lost) => {
                        failed.extend(lost);
                        break;
                    }
                    Err(e) => {
                        let culprit = online.clone().find(|other| e.path() == Some(other.path()));
                        culprit.unwrap_or(dir).fail(e, report);
                    }
                }
            }
        }
        failed
    }

    /// Applies the corruption policy to each lost log of `dir`, and returns those that must fail. `dirs` are the online directories.
    ///
    /// If the policy accepts a loss, the log gets an empty directory. Loading then restores its log end offset, or truncates it if it is a
    /// replica.
    fn check_lost_logs(
        &self,
        dir: &LogDir,
        dirs: &[PathBuf],
        rules: &CorruptionRules,
        report: &mut Report,
    ) -> Result<Vec<FailedLog>> {
        let (options, fs) = (self.options, &*self.options.fs);
        let are_replicas = options.high_watermarks == HighWatermarks::FromCheckpoint;
        let mut failed = Vec::new();
        for partition in dir.lost_logs(dirs)? {
            let path = dir.partition_path(&partition);
            let rules = rules.of_log(&path);
            // A log is *spared* if this command must not change it, because it works on other logs. That holds for any log that is still
            // lost during a repair, which has already accepted the losses of the logs that it works on.
            let is_spared = rules.is_spared || matches!(rules.custody, Custody::Repair);
            // `stated` is the value of `klog.on.corruption`, if that is set.
            let policy = match rules.stated {
                _ if is_spared => Policy::Fail,
                None if options.config.broker.follows_kafka => Policy::Kafka,
                None | Some(OnCorruption::Fail) => Policy::Fail,
                stated => Policy::of(
                    stated,
                    options.config.log_config(&partition.topic),
                    are_replicas || dir.lists_replica(&partition),
                ),
            };
            let end = dir.checkpoints().stored(&partition).recovery_point;
            let mut text = format!(
                "{} is missing, although klog did not delete it",
                path.display()
            );
            if end > Offset::ZERO {
                text = format!("{text}; it had the offsets up to {}", end + -1);
            }
            let verdict = policy.verdict(Damage::Missing);
            if verdict == Verdict::Fail {
                let kind = if rules.is_spared {
                    ErrorKind::Cancelled
                } else {
                    ErrorKind::CorruptState
                };
                let error = Error::new(kind, format!("{text}; {REMEDIES}")).in_file(&path);
                failed.push(FailedLog {
                    error: error.in_partition(partition.partition),
                    partition,
                    role: Role::Current,
                    dir: path,
                });
                continue;
            }
            if verdict != Verdict::Warn && options.access == Access::Own {
                recreate_lost_log(fs, dir.path(), &partition)?;
                // Only `klog.incomplete` is updated. The recovery point stays, because loading takes the log end offset from it.
                let mut unchanged = dir.checkpoints().recovery_points().clone();
                accept_missing_logs(fs, dir.path(), &mut unchanged, &|log| *log == partition)?;
            }
            report.add(FindingKind::Ignored, (dir.path(), Some(&partition)), text);
        }
        Ok(failed)
    }
}
