//! Sends for later, single jobs, and the pausing and renaming of groups.

use std::ffi::{c_char, c_void};
use std::time::Duration;

use super::transaction::with_txn;
use super::{records, waiting, with_store};
use crate::error::{Error, Result};
use crate::ffi::args;
use crate::ffi::constants::*;
use crate::ffi::guard::guard;
use crate::ffi::types::*;
use crate::service::Patience;
use crate::store::{JobFilter, JobState, Message, Topic, Transaction, When};
use crate::types::TimestampMs;

fn optional_text(text: *const c_char, name: &str) -> Result<Option<String>> {
    let read = || args::text(text, args::NTS, name).map(str::to_owned);
    (!text.is_null()).then(read).transpose()
}

/// What a `klog_when` states.
struct Later {
    when: When,
    id: Option<String>,
    is_unique: bool,
}

impl Later {
    fn send(self, topic: &Topic, record: Message, patience: &Patience<'_>) -> Result<bool> {
        let send = if self.is_unique {
            Topic::send_later_unique
        } else {
            Topic::send_later
        };
        send(topic, record, self.when, self.id.as_deref(), patience)
    }
}

fn read_when(when: *const klog_when) -> Result<Later> {
    args::check_required(when, "when")?;
    let given = args::read_input(when)?;
    args::check_reserved(&given.reserved, "when")?;
    let length = || {
        let negative = |_| {
            Error::invalid_argument(format!(
                "the delay or interval is {} ms; it cannot be negative",
                given.ms
            ))
        };
        given
            .ms
            .try_into()
            .map(Duration::from_millis)
            .map_err(negative)
    };
    let cron = optional_text(given.expression, "when.expression")?;
    let zone = optional_text(given.zone, "when.zone")?;
    let rule = match (given.kind & !KLOG_WHEN_UNIQUE, cron, zone) {
        (KLOG_WHEN_AFTER, None, None) => When::After(length()?),
        (KLOG_WHEN_AT, None, None) => When::At(TimestampMs(given.ms)),
        (KLOG_WHEN_EVERY, None, None) => When::Every(length()?),
        (KLOG_WHEN_CRON, Some(cron), zone) if given.ms == 0 => {
            When::Cron(cron, zone.unwrap_or_else(|| "UTC".to_owned()))
        }
        _ => {
            return Err(Error::invalid_argument(
                "state exactly one of a delay, a time, an interval, and a cron expression; only that has a time zone",
            ));
        }
    };
    Ok(Later {
        when: rule,
        id: optional_text(given.id, "when.id")?,
        is_unique: given.kind & KLOG_WHEN_UNIQUE != 0,
    })
}

fn read_filter(filter: *const klog_job_filter) -> Result<JobFilter> {
    let given = args::read_input(filter)?;
    args::check_reserved(&given.reserved, "filter")?;
    let state = match given.state {
        KLOG_JOBS_ANY => None,
        KLOG_JOBS_SCHEDULED => Some(JobState::Scheduled),
        KLOG_JOBS_WAITING => Some(JobState::Waiting),
        KLOG_JOBS_RUNNING => Some(JobState::Running),
        KLOG_JOBS_DELAYED => Some(JobState::Delayed),
        KLOG_JOBS_DEAD => Some(JobState::Dead),
        state => {
            let text = format!("filter.state {state} is not a KLOG_JOBS_ constant");
            return Err(Error::invalid_argument(text));
        }
    };
    let key_len = args::size(given.key_len, "filter.key_len")?;
    let key = args::bytes(given.key, key_len, "filter.key")?;
    Ok(JobFilter {
        group: optional_text(given.group, "filter.group")?,
        state,
        key: (!given.key.is_null()).then(|| key.to_vec()),
        id: optional_text(given.id, "filter.id")?,
    })
}

pub(super) fn only(mut records: Vec<Message>) -> Result<Message> {
    let count = records.len();
    let record = records.pop().filter(|_| count == 1);
    record.ok_or_else(|| Error::invalid_argument(format!("this send takes 1 record, not {count}")))
}

/// Runs `work`, and writes its result to a nullable pointer.
pub(super) fn give<T: Copy, R: Into<T>>(
    out: *mut T,
    name: &str,
    work: impl FnOnce() -> Result<R>,
) -> Result<()> {
    let out = args::array_mut(out, usize::from(!out.is_null()), name)?;
    work().map(|result| out.fill(result.into()))
}

fn with_topic(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    call: *const klog_call,
    work: impl FnOnce(&Topic, &Patience<'_>) -> Result<()>,
) -> Result<()> {
    with_store(store, call, |store, patience| {
        work(&store.named(args::topic(topic, topic_len)?), patience)
    })
}

/// Durably stores a send that the store makes later, exactly once and never early, or a schedule that repeats it. With
/// when->id it replaces the pending send of that id in this topic; replaced receives 1 if there was one, and otherwise 0.
/// Declare a schedule at each start: it keeps its next time unless its rule has changed.
///
/// The record must have no timestamp. The call waits and fails as klog_store_send does, and waits for its
/// sync even with KLOG_STORE_DEFER_SYNC.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, record and when are required; call, replaced and err
/// are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send_later(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    record: *const klog_record,
    when: *const klog_when,
    call: *const klog_call,
    replaced: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send_later", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            args::check_required(record, "record")?;
            let record = only(records::from_array(record, 1)?)?;
            let later = read_when(when)?;
            give(replaced, "replaced", || later.send(topic, record, patience))
        })
    })
}

/// As klog_store_send_later, for a packed buffer with one record.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, buf and when are required; call, replaced and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_send_later_packed(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    when: *const klog_when,
    call: *const klog_call,
    replaced: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_send_later_packed", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            let later = read_when(when)?;
            let record = only(records::from_packed(buf, len)?)?;
            give(replaced, "replaced", || later.send(topic, record, patience))
        })
    })
}

/// Durably cancels a send for later, or a schedule. cancelled receives 1, or 0 if none of this id is pending: it is too
/// late.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and id are required; call, cancelled and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_cancel_send(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    id: *const c_char,
    id_len: usize,
    call: *const klog_call,
    cancelled: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_cancel_send", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            let id = args::text(id, id_len, "id")?;
            give(cancelled, "cancelled", || topic.cancel_send(id, patience))
        })
    })
}

fn add_later(
    txn: klog_txn,
    topic: Result<&str>,
    records: Result<Vec<Message>>,
    when: *const klog_when,
    call: *const klog_call,
) -> Result<bool> {
    with_txn(txn, |txn| {
        let topic = txn.topic(topic?);
        let later = read_when(when)?;
        let record = only(records?)?;
        let send = if later.is_unique {
            Transaction::send_later_unique
        } else {
            Transaction::send_later
        };
        waiting(call, |patience| {
            send(
                txn,
                &topic,
                record,
                later.when,
                later.id.as_deref(),
                patience,
            )
        })
    })
}

/// Adds a send for later, as for klog_store_send_later. The commit checks it. With an id, the commit returns
/// KLOG_ERR_KEY_MISMATCH if replaced no longer holds by then.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, record and when are required; call, replaced
/// and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send_later(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    record: *const klog_record,
    when: *const klog_when,
    call: *const klog_call,
    replaced: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send_later", err, |_| {
        let topic = args::topic(topic, topic_len);
        let records = records::from_array(record, 1);
        give(replaced, "replaced", || {
            add_later(txn, topic, records, when, call)
        })
    })
}

/// As klog_txn_send_later, for a packed buffer with one record.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic, buf and when are required; call, replaced and
/// err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_send_later_packed(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    buf: *const c_void,
    len: usize,
    when: *const klog_when,
    call: *const klog_call,
    replaced: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_send_later_packed", err, |_| {
        let topic = args::topic(topic, topic_len);
        let records = records::from_packed(buf, len);
        give(replaced, "replaced", || {
            add_later(txn, topic, records, when, call)
        })
    })
}

/// Adds a cancellation, as for klog_store_cancel_send. The commit returns KLOG_ERR_KEY_MISMATCH if cancelled no longer
/// holds by then, for example because the send was made.
///
/// Thread class T1 (one thread at a time), cost class C4 (may wait). topic and id are required; call, cancelled and err
/// are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_txn_cancel_send(
    txn: klog_txn,
    topic: *const c_char,
    topic_len: usize,
    id: *const c_char,
    id_len: usize,
    call: *const klog_call,
    cancelled: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_txn_cancel_send", err, |_| {
        with_txn(txn, |txn| {
            let topic = txn.topic(args::topic(topic, topic_len)?);
            let id = args::text(id, id_len, "id")?;
            waiting(call, |patience| {
                give(cancelled, "cancelled", || {
                    txn.cancel_send(&topic, id, patience)
                })
            })
        })
    })
}

/// Lists up to limit jobs, as lines in the form of klog_store_events. A group's jobs come by partition and offset, and
/// then its dead letters. Scheduled sends come by due time. -1 means none. Later releases may add lines and trailing
/// fields. The text can grow between two calls.
///
/// - "job", id, state ("scheduled", "waiting", "running", "delayed" or "dead"), key, the first 1,024 bytes of the value,
///   attempts, due time in ms since 1970, the process id of the holder, last error (or empty), the rule of a schedule (or
///   empty). Key and value are hexadecimal, or "-" for null.
/// - "next", what to pass as after to get the following page. The last page lacks this line.
///
/// after is NUL-terminated. Thread class T0 (thread-safe), cost class C4 (may wait). topic is required; buf may be null
/// with cap 0; filter, after, call, needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_list_jobs(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    filter: *const klog_job_filter,
    after: *const c_char,
    limit: u32,
    call: *const klog_call,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_list_jobs", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            let after = optional_text(after, "after")?.filter(|after| !after.is_empty());
            let page = topic.list_jobs(
                &read_filter(filter)?,
                after.as_deref(),
                limit as usize,
                patience,
            )?;
            args::give_text(&page.to_string(), buf, cap, needed)
        })
    })
}

/// Durably makes the selected jobs due now. A scheduled send is made, a delayed job stops waiting, and a dead one gets new
/// attempts. The filter needs a state, a key or an id. A schedule is affected only by its id, and a running job by its id
/// or state. count receives their number.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and filter are required; call, count and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_retry_jobs(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    filter: *const klog_job_filter,
    call: *const klog_call,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_retry_jobs", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            args::check_required(filter, "filter")?;
            give(count, "count", || {
                topic.retry_jobs(&read_filter(filter)?, patience)
            })
        })
    })
}

/// Durably finishes jobs without running them. It selects them as klog_store_retry_jobs does, and also waiting ones. It
/// does not stop a running handler. count receives their number.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and filter are required; call, count and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_discard_jobs(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    filter: *const klog_job_filter,
    call: *const klog_call,
    count: *mut u64,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_discard_jobs", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            args::check_required(filter, "filter")?;
            give(count, "count", || {
                topic.discard_jobs(&read_filter(filter)?, patience)
            })
        })
    })
}

/// Durably stops the deliveries to a group, or resumes them if paused is 0. Its members can still answer the records that
/// they have.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic and group are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_pause_group(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    group: *const c_char,
    group_len: usize,
    paused: u32,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_pause_group", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            let group = args::text(group, group_len, "group")?;
            if paused == 0 {
                topic.resume_group(group, patience)
            } else {
                topic.pause_group(group, patience)
            }
        })
    })
}

/// Gives a group another name, with its offsets, jobs and dead letters. Returns KLOG_ERR_BUSY while it has members. After
/// a crash, repeat the call.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, group and name are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_rename_group(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    group: *const c_char,
    group_len: usize,
    name: *const c_char,
    name_len: usize,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_rename_group", err, |_| {
        with_topic(store, topic, topic_len, call, |topic, patience| {
            let group = args::text(group, group_len, "group")?;
            topic.rename_group(group, args::text(name, name_len, "name")?, patience)
        })
    })
}
