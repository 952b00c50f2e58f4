//! Receiving and acknowledging the records of a store.

use std::ffi::{c_char, c_void};
use std::time::Duration;

use super::jobs::give;
use super::{lent, records, waiting, with_store};
use crate::error::{Error, Result};
use crate::ffi::args;
use crate::ffi::config::put_handle;
use crate::ffi::constants::*;
use crate::ffi::guard::guard;
use crate::ffi::handles::{self, Kind, Removed};
use crate::ffi::types::*;
use crate::store::{Nack, Retries, Start, SubscribeOptions, Subscription, Token};
use crate::types::{Offset, TimestampMs};

/// Subscribes to a whole topic from the position of group, which is created if necessary. A group has one active member,
/// which receives each partition in order; the others wait until it leaves. With KLOG_SUBSCRIBE_WORK all members receive
/// records, and a group cannot be used both ways at once (KLOG_ERR_BUSY). An empty group gives a plain reader, which
/// acknowledges nothing.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). topic, group and out are required; opts, call and err are
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_subscribe(
    store: klog_store,
    topic: *const c_char,
    topic_len: usize,
    group: *const c_char,
    group_len: usize,
    opts: *const klog_subscribe_options,
    call: *const klog_call,
    out: *mut klog_subscription,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_subscribe", err, |_| {
        args::check_required(out, "out")?;
        let opened = with_store(store, call, |store, patience| {
            let group =
                Some(args::text(group, group_len, "group")?).filter(|group| !group.is_empty());
            let opened = store.named(args::topic(topic, topic_len)?).subscribe_with(
                group,
                &subscribe_options(&args::read_input(opts)?)?,
                patience,
            )?;
            handles::add_opaque(Kind::Subscription, opened).map(|id| klog_subscription { id })
        });
        put_handle(out, opened, klog_subscription { id: 0 })
    })
}

fn duration(ms: i64, name: &str) -> Result<Duration> {
    u64::try_from(ms)
        .map(Duration::from_millis)
        .map_err(|_| Error::invalid_argument(format!("{name} is {ms} ms; it must not be negative")))
}

fn subscribe_options(given: &klog_subscribe_options) -> Result<SubscribeOptions> {
    args::check_flags(
        given.flags,
        KLOG_SUBSCRIBE_WORK | KLOG_SUBSCRIBE_STOP_AT_END | KLOG_SUBSCRIBE_SKIP_CORRUPT,
        "opts.flags",
    )?;
    args::check_reserved(&given.reserved, "opts")?;
    let time_limit =
        Some(duration(given.time_limit_ms, "the time limit")?).filter(|limit| !limit.is_zero());
    let mut retries = Retries {
        time_limit,
        ..Retries::default()
    };
    if given.attempts > 0 {
        retries.attempts = given.attempts;
    }
    if given.delay_count > 0 {
        let delays = args::array(
            given.delays_ms,
            args::size(given.delay_count, "opts.delay_count")?,
            "opts.delays_ms",
        )?;
        retries.delays = delays
            .iter()
            .map(|ms| duration(*ms, "a delay"))
            .collect::<Result<_>>()?;
    }
    let has = |flag| given.flags & flag != 0;
    if !has(KLOG_SUBSCRIBE_WORK) && retries != Retries::default() {
        return Err(Error::invalid_argument(
            "attempts, delays and a time limit apply only to work, not to a subscription in order",
        ));
    }
    let start = match (given.start, given.start_at) {
        (KLOG_START_EARLIEST, 0) => Start::Earliest,
        (KLOG_START_LATEST, 0) => Start::Latest,
        (KLOG_START_OFFSET, at) => Start::Offset(Offset(at)),
        (KLOG_START_TIME, at) => Start::Time(TimestampMs(at)),
        (start, at) => {
            return Err(Error::invalid_argument(format!(
                "start {start} is not a KLOG_START_ constant that takes start_at={at}"
            )));
        }
    };
    Ok(SubscribeOptions {
        start,
        work: has(KLOG_SUBSCRIBE_WORK).then_some(retries),
        stop_at_end: has(KLOG_SUBSCRIBE_STOP_AT_END),
        skip_corrupt: has(KLOG_SUBSCRIBE_SKIP_CORRUPT),
    })
}

fn with_subscription<T>(
    handle: klog_subscription,
    work: impl FnOnce(&Subscription) -> Result<T>,
) -> Result<T> {
    handles::with_opaque(Kind::Subscription, handle.id, work)
}

/// Waits for a record, and returns 1 to max of them. A subscription in order reads ahead, so max can be 1. Each record that
/// a worker receives starts an attempt.
///
/// The pointers are valid until this thread's next klog_subscription_receive returns, or the thread ends. Those of a
/// worker also stay valid, for any thread, until the record is answered or klog_subscription_close is called. An answer is
/// an acknowledgement, a nack that ends this record's attempt, or the commit of a transaction that acknowledges it. One that
/// returns KLOG_ERR_NOT_HELD counts too, except for a commit with several acknowledgements. Beyond 256 MiB of
/// unanswered records, a subscription drops those that it has kept for longer than its time limit.
///
/// Returns KLOG_ERR_TIMED_OUT without a record, and KLOG_ERR_END with KLOG_SUBSCRIBE_STOP_AT_END. count may be omitted if
/// max is 1.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). out is required; call, count and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_subscription_receive(
    subscription: klog_subscription,
    call: *const klog_call,
    out: *mut klog_message,
    max: usize,
    count: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_subscription_receive", err, |_| {
        let count = args::array_mut(count, usize::from(max > 1 || !count.is_null()), "count")?;
        count.fill(0);
        let out = args::array_mut(out, max, "out")?;
        let given = args::array(call, usize::from(!call.is_null()), "call")?;
        let receive = match given {
            [call] if call.flags & KLOG_CALL_READ_AHEAD != 0 => Subscription::receive_ahead,
            _ => Subscription::receive_many,
        };
        with_subscription(subscription, |open| {
            let all = waiting(call, |patience| receive(open, max, patience))?;
            count.fill(all.len());
            lent::give_received(open, all, out);
            Ok(())
        })
    })
}

/// As klog_subscription_receive, but writes a packed buffer, and for each of its records an entry of out. Records that do
/// not fit stay for the next call. With KLOG_ERR_BUFFER_TOO_SMALL, err->position is the size needed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). out and buf are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_subscription_receive_packed(
    subscription: klog_subscription,
    call: *const klog_call,
    out: *mut klog_delivery,
    max: usize,
    buf: *mut c_void,
    cap: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_subscription_receive_packed", err, |_| {
        let (out, buffer) = (
            args::array_mut(out, max, "out")?,
            args::buffer(buf, cap, "buf")?,
        );
        with_subscription(subscription, |open| {
            waiting(call, |patience| {
                open.receive_with(max, patience, &mut |ready| {
                    let count = records::pack(ready.make_contiguous(), out, buffer)?;
                    ready.drain(..count);
                    Ok(())
                })
            })
        })
    })
}

/// Acknowledges count jobs of a worker, and receives up to as many, as far as they can start at once. That takes one request and
/// one write, which the threads of this subscription share. received gets their number; call klog_subscription_receive for
/// the rest. The pointers are valid as if that had returned them.
///
/// It waits for the owner and fails as klog_store_ack_many does with a null call, and then receives nothing. Once the cancel
/// token of the subscription's latest receive is fired, it only acknowledges. deliveries may point into out.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). deliveries, out and received are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_subscription_ack_and_receive(
    subscription: klog_subscription,
    deliveries: *const klog_delivery,
    count: usize,
    out: *mut klog_message,
    received: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_subscription_ack_and_receive", err, |_| {
        let received = args::array_mut(received, 1, "received")?;
        received.fill(0);
        let tokens = tokens(deliveries, count)?;
        let out = args::array_mut(out, count, "out")?;
        with_subscription(subscription, |open| {
            let jobs = open.ack_and_receive(&tokens)?;
            received.fill(jobs.len());
            lent::give_received(open, jobs, out);
            Ok(())
        })
    })
}

/// As klog_subscription_ack_and_receive, but writes a packed buffer unless received is 0. Jobs that do not fit stay for the next
/// receives.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). deliveries, out, buf and received are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_subscription_ack_and_receive_packed(
    subscription: klog_subscription,
    deliveries: *const klog_delivery,
    count: usize,
    out: *mut klog_delivery,
    buf: *mut c_void,
    cap: usize,
    received: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_subscription_ack_and_receive_packed", err, |_| {
        let received = args::array_mut(received, 1, "received")?;
        received.fill(0);
        let tokens = tokens(deliveries, count)?;
        let (out, buffer) = (
            args::array_mut(out, count, "out")?,
            args::buffer(buf, cap, "buf")?,
        );
        with_subscription(subscription, |open| {
            let mut jobs = open.ack_and_receive(&tokens)?;
            // The acknowledgements have succeeded, so a small buffer is left for the next receive to report.
            let packed = records::pack(&jobs, out, buffer).unwrap_or(0);
            open.put_back(jobs.split_off(packed));
            received.fill(packed);
            Ok(())
        })
    })
}

fn tokens(deliveries: *const klog_delivery, count: usize) -> Result<Vec<Token>> {
    let all = args::array(deliveries, count, "deliveries")?.iter();
    Ok(all.map(|one| Token::from_words(one.token)).collect())
}

/// Leaves the group. Records that are not acknowledged are delivered again, at no cost of an attempt. Waiting calls
/// return KLOG_ERR_CLOSED.
///
/// Thread class T0 (thread-safe), cost class C3 (may block on disk I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_subscription_close(subscription: klog_subscription) -> klog_status {
    guard("klog_subscription_close", std::ptr::null_mut(), |_| {
        if let Removed::Own(taken) = handles::remove(Kind::Subscription, subscription.id)? {
            taken.object().opaque::<Subscription>()?.close();
        }
        Ok(())
    })
}

/// Acknowledges a record. In a subscription in order this covers the earlier records of its partition. It survives a
/// crash, is synced within 100 ms, and can be repeated. Returns KLOG_ERR_NOT_HELD if the record will be delivered again,
/// because its time limit has passed or its group was reset, and KLOG_ERR_CLOSED if its subscription is closed.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). delivery is required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_ack(
    store: klog_store,
    delivery: *const klog_delivery,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_ack", err, |_| {
        with_store(store, call, |store, patience| {
            store.ack(records::token(delivery)?, patience)
        })
    })
}

/// Acknowledges count records, on all their partitions. For a subscription in order that takes one step for each partition.
/// It is not atomic: after KLOG_ERR_NOT_HELD the other records are acknowledged, and after another error only some may be.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). deliveries is required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_ack_many(
    store: klog_store,
    deliveries: *const klog_delivery,
    count: usize,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_ack_many", err, |_| {
        with_store(store, call, |store, patience| {
            store.ack_many(tokens(deliveries, count)?, patience)
        })
    })
}

/// Ends a worker's attempt without acknowledging the record. how is a KLOG_NACK_ constant. reason goes into the dead
/// letter, and may be empty. delay_ms is for KLOG_NACK_POSTPONE, and otherwise 0. Returns KLOG_ERR_NOT_HELD if the
/// attempt has already ended.
///
/// After a write of the job has failed for lack of space, postpone it with a delay_ms of -1 and the error's text as the
/// reason. The store then chooses the delay, warns, and reports the group as blocked.
///
/// A rejected job, or one without a further attempt, becomes a dead letter in the topic TOPIC.dead.GROUP. It has the
/// additional headers klog.topic, klog.partition, klog.offset, klog.attempts and klog.error.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). delivery and reason are required; call and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_nack(
    store: klog_store,
    delivery: *const klog_delivery,
    how: u32,
    delay_ms: i64,
    reason: *const c_char,
    reason_len: usize,
    call: *const klog_call,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_nack", err, |_| {
        with_store(store, call, |store, patience| {
            let reason = String::from_utf8_lossy(args::text_bytes(reason, reason_len, "reason")?)
                .into_owned();
            let nack = match (how, delay_ms) {
                (KLOG_NACK_RETRY, 0) => Nack::Retry(reason),
                (KLOG_NACK_REJECT, 0) => Nack::Reject(reason),
                (KLOG_NACK_ABANDON, 0) => {
                    return store.abandon(records::token(delivery)?.member(), reason, patience);
                }
                (KLOG_NACK_IN_SHUTDOWN, 0) => {
                    return store.retry_in_shutdown(records::token(delivery)?, reason, patience);
                }
                (KLOG_NACK_SPARE, 0) => {
                    return store.spare_attempt(records::token(delivery)?, patience);
                }
                (KLOG_NACK_POSTPONE, -1) if !reason.is_empty() => Nack::AwaitSpace(reason),
                (KLOG_NACK_POSTPONE, _) => Nack::Postpone(duration(delay_ms, "the delay")?),
                _ => {
                    return Err(Error::invalid_argument(format!(
                        "how {how} is not a KLOG_NACK_ constant that takes delay_ms={delay_ms}"
                    )));
                }
            };
            store.nack(records::token(delivery)?, nack, patience)
        })
    })
}

/// Asks whether a job was taken from its worker, as by klog_store_retry_jobs or klog_store_discard_jobs, so that a long
/// handler can stop. revoked receives 1 or 0. It is 0 once the worker has answered the job, and from a second before its time
/// limit on.
///
/// From the time limit on, pass KLOG_CALL_IN_HANDLER. revoked is then 1 once the attempt is over for any reason. That may be
/// later than by the caller's clock, because the time in which the owner could not answer does not count.
///
/// Thread class T0 (thread-safe), cost class C4 (may wait). delivery is required; call, revoked and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_store_is_revoked(
    store: klog_store,
    delivery: *const klog_delivery,
    call: *const klog_call,
    revoked: *mut u32,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_store_is_revoked", err, |_| {
        with_store(store, call, |store, patience| {
            give(revoked, "revoked", || {
                let token = records::token(delivery)?;
                if patience.is_in_handler() {
                    store.has_ended(token, patience)
                } else {
                    store.is_revoked(token, patience)
                }
            })
        })
    })
}
