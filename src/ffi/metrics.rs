//! Metrics, and how far an opening is.

use std::ffi::c_char;
use std::path::Path;
use std::sync::Arc;

use super::args::{check_output, check_required, copy_growable, give_array, give_text, path};
use super::constants::*;
use super::guard::{Call, guard};
use super::handles::{self, Access};
use super::manager::{absolute, lines};
use super::types::{
    klog_error, klog_log, klog_manager, klog_metric, klog_open_progress, klog_status,
};
use crate::error::{Error, ErrorKind, Result};
use crate::io::fork::PerProcess;
use crate::io::sync::Mutex;
use crate::log::{Log, escape};
use crate::manager::{DirOpening, LogOpening, OpenProgress};
use crate::service::metrics::{self, METRICS, MetricKind};

/// Describes the metric at index. Returns KLOG_ERR_END after the last one. The strings are static. Later versions add
/// metrics at the end.
///
/// Thread class T0 (thread-safe), cost class C0 (lock-free). out is required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_metric_describe(
    index: u32,
    out: *mut klog_metric,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_metric_describe", err, |_| {
        check_output(out, "out")?;
        let metric = METRICS.get(index as usize).ok_or_else(|| {
            Error::new(ErrorKind::End, format!("there is no metric number {index}"))
        })?;
        copy_growable(
            out,
            klog_metric {
                struct_size: 0,
                r#type: match metric.kind() {
                    MetricKind::Gauge => KLOG_METRIC_GAUGE,
                    MetricKind::Counter => KLOG_METRIC_COUNTER,
                    MetricKind::TimerCount => KLOG_METRIC_TIMER_COUNT,
                    MetricKind::TimerSum => KLOG_METRIC_TIMER_SUM,
                },
                name: metric.c_name().as_ptr(),
                unit: metric.c_unit().as_ptr(),
                help: metric.c_help().as_ptr(),
            },
        );
        Ok(())
    })
}

/// Reads all metrics, in the order of klog_metric_describe, and writes their number to *count. With a log, each value
/// has the narrowest available scope: log, topic, directory or manager. With a null log (id 0), values are summed over
/// the manager, except that RetentionSizeInPercent is the maximum. Lag is that of the slowest group. Returns
/// KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION for a deleted log or one of another manager.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
/// replays __consumer_offsets. values is required unless cap is 0; count and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_metrics_read(
    manager: klog_manager,
    only: klog_log,
    values: *mut u64,
    cap: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_metrics_read", err, |call| {
        let named = named_log(call, only)?;
        let read = handles::with_manager(call, manager, Access::Look, |open| {
            metrics::read(&open.manager, named.as_ref())
        })?;
        give_array(&read, values, cap, count)
    })
}

/// Lists every value with its labels, such as topic, partition and group: the index for klog_metric_describe TAB value,
/// then TAB name TAB text for each label, then LF. Texts are escaped as in klog_manager_report. With a log, lists only
/// the values of its topic and partition; a null log (id 0) lists all. The list can grow between calls.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
/// replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_metrics_list(
    manager: klog_manager,
    only: klog_log,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_metrics_list", err, |call| {
        let named = named_log(call, only)?;
        let samples = handles::with_manager(call, manager, Access::Look, |open| {
            metrics::samples(&open.manager, named.as_ref())
        })?;
        let text = lines(samples.iter().map(|sample| {
            let mut fields = vec![sample.metric.to_string(), sample.value.to_string()];
            for (name, text) in &sample.labels {
                fields.extend([(*name).to_owned(), escape(text)]);
            }
            fields.join("\t")
        }));
        give_text(&text, buf, cap, needed)
    })
}

/// Returns all metrics as text; format must be KLOG_METRICS_OPENMETRICS. *needed is the size including the NUL. The
/// text can grow between calls, so allocate some extra space.
///
/// Thread class T0 (thread-safe), cost class C2 (page cache I/O); C3 (may block on disk I/O) for the first call, which
/// replays __consumer_offsets. buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_metrics_text(
    manager: klog_manager,
    format: u32,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_metrics_text", err, |call| {
        if format != KLOG_METRICS_OPENMETRICS {
            return Err(Error::invalid_argument(format!(
                "format {format} is not a KLOG_METRICS_ constant"
            )));
        }
        let text = handles::with_manager(call, manager, Access::Look, |open| {
            metrics::text(&open.manager)
        })?;
        give_text(&text, buf, cap, needed)
    })
}

/// `None` for the null log.
fn named_log(call: &Call, only: klog_log) -> Result<Option<Arc<Log>>> {
    if only.id == 0 {
        return Ok(None);
    }
    handles::with_log(call, only, Access::Look, |open| {
        Ok(Some(Arc::clone(&open.log)))
    })
}

/// The openings that run in this process. The manager's handle is not there yet, so a directory names its opening.
static OPENINGS: PerProcess<Mutex<Vec<Arc<OpenProgress>>>> = PerProcess::new();

/// An opening that can be looked at, until this is dropped.
pub(crate) struct Opening(Arc<OpenProgress>);

impl Opening {
    pub(crate) fn begin() -> Self {
        let progress = Arc::new(OpenProgress::default());
        OPENINGS.lock().push(Arc::clone(&progress));
        Self(progress)
    }

    pub(crate) fn progress(&self) -> Arc<OpenProgress> {
        Arc::clone(&self.0)
    }

    fn of(dir: &Path) -> Option<DirOpening> {
        let openings = OPENINGS.lock().clone();
        let mut dirs = openings.iter().flat_map(|progress| progress.dirs());
        dirs.find(|opening| opening.path == dir)
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        OPENINGS
            .lock()
            .retain(|progress| !Arc::ptr_eq(progress, &self.0));
    }
}

/// Returns the progress of a klog_manager_open that is running in another thread. dir is the path as it was passed to
/// that call. buf, if given, receives one line per log being loaded: topic-partition TAB thread number TAB segments
/// left TAB bytes to read TAB bytes read LF.
///
/// Returns KLOG_ERR_END if this process is not currently loading the directory.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). dir and out are required; buf may be null with cap 0; needed
/// and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_manager_open_progress(
    dir: *const c_char,
    dir_len: usize,
    out: *mut klog_open_progress,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_manager_open_progress", err, |_| {
        check_output(out, "out")?;
        if cap > 0 {
            check_required(buf, "buf")?;
        }
        let dir = absolute(&path(dir, dir_len, "dir")?)?;
        let opening = Opening::of(&dir).ok_or_else(|| {
            Error::new(
                ErrorKind::End,
                format!("{} is not being opened", dir.display()),
            )
        })?;
        if !(buf.is_null() && cap == 0) {
            give_text(&lines(opening.at_work.iter().map(line)), buf, cap, needed)?;
        }
        copy_growable(
            out,
            klog_open_progress {
                struct_size: 0,
                flags: 0,
                logs_total: opening.logs_total,
                logs_left: opening.logs_left,
                segments_left: opening.segments_left,
                bytes_total: opening.bytes_total,
                bytes_done: opening.bytes_done,
                reserved: [0; 4],
            },
        );
        Ok(())
    })
}

fn line(log: &LogOpening) -> String {
    format!(
        "{}\t{}\t{}\t{}\t{}",
        escape(&log.partition.to_string()),
        log.thread,
        log.segments_left,
        log.bytes_total,
        log.bytes_done
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_opening_is_seen_as_long_as_it_lasts() {
        let opening = Opening::begin();
        let progress = opening.progress();
        let is_seen = || {
            let openings = OPENINGS.lock();
            openings.iter().any(|seen| Arc::ptr_eq(seen, &progress))
        };
        assert!(is_seen());
        assert!(Opening::of(Path::new("/nowhere")).is_none());
        drop(opening);
        assert!(!is_seen());
    }
}
