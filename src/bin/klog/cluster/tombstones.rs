//! Reports deletions that a copy has missed, because compaction removed their tombstones first.
//!
//! A tombstone stays for at least `delete.retention.ms`. So one can be missing only where offsets are missing, and only if
//! the copy was last complete longer ago than that.

use std::cell::Cell;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;

use klog::unstable::has_kept_tombstones;
use klog::{
    Clock, ControlRecords, CursorOptions, ErrorKind, Log, Offset, SystemClock, TimestampMs,
};

use crate::output::units;

/// The missed deletions of a command. It continues after them, because stopping would bring no tombstone back, but it then
/// exits with 1.
pub(crate) struct Misses {
    /// The option that accepts them, unless it was given.
    option: Option<&'static str>,
    has_failed: Cell<bool>,
}

impl Misses {
    pub(crate) fn new(option: &'static str, only_warns: bool) -> Self {
        Self {
            option: (!only_warns).then_some(option),
            has_failed: Cell::new(false),
        }
    }

    /// Prints at once, because the next run starts after the gap.
    pub(crate) fn report(&self, text: &str) {
        match self.option {
            Some(option) => {
                let kind = ErrorKind::OffsetOutOfRange;
                eprintln!(
                    "klog: {kind}: {text}. The later records are copied; {option} accepts this loss"
                );
                self.has_failed.set(true);
            }
            None => eprintln!("klog: warning: {text}"),
        }
    }

    /// The exit status of a command that would otherwise have `code`.
    pub(crate) fn exit_code(&self, code: ExitCode) -> ExitCode {
        if self.has_failed.get() {
            ExitCode::FAILURE
        } else {
            code
        }
    }
}

/// Whether a tombstone that was appended after `complete_at` may have expired.
pub(crate) fn may_have_expired(complete_at: TimestampMs, delete_retention_ms: i64) -> bool {
    SystemClock.now().0.saturating_sub(complete_at.0) >= delete_retention_ms
}

/// Whether compaction may have removed a tombstone that was appended to a local log after `complete_at`.
pub(crate) fn is_at_risk(log: &Log, complete_at: TimestampMs) -> bool {
    let config = log.config();
    // An application can also choose compaction with a broker key, which is not stored.
    let may_compact = config.cleanup_policy.compact
        || (log.topic_id().is_none() && config.overrides.get("cleanup.policy").is_none());
    may_compact && may_have_expired(complete_at, config.delete_retention_ms)
}

/// Reports if `passed`, which holds no committed record, also lacks markers or aborted records. Returns whether it did.
pub(crate) fn report_local_gap(log: &Arc<Log>, passed: Range<Offset>, misses: &Misses) -> bool {
    let options = CursorOptions {
        control_records: ControlRecords::Show,
        ..CursorOptions::stored()
    };
    let (mut cursor, mut next) = (log.unwatched_cursor(passed.start, options), passed.start);
    while next < passed.end {
        // The pusher's own cursor reports errors.
        let Ok(records) = cursor.next_records(1) else {
            break;
        };
        if records.get(0).is_none_or(|record| record.offset != next) {
            let text = format!(
                "{}: compaction removed offset {next}, and possibly later ones, before it was pushed. The last complete push was longer ago than delete.retention.ms ({}), so tombstones may have expired, and the cluster may keep keys that were deleted here. To be sure, push into an empty topic; to prevent it, raise delete.retention.ms",
                log.partition(),
                units::duration(log.config().delete_retention_ms.unsigned_abs())
            );
            // An earlier release, or a program with `klog.defaults=kafka`, records no removal. So a doubt remains.
            if has_kept_tombstones(log, next) {
                eprintln!("klog: warning: {text}");
            } else {
                misses.report(&text);
            }
            return true;
        }
        next = next.next();
    }
    false
}
