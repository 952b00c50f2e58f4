//! The store: the values that its calls return, and the ones that they refuse.

use std::ffi::{CStr, c_char};
use std::ptr::{null, null_mut};

use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::store::{
    jobs::*, keys::*, lifecycle::*, subscription::*, topic::*, transaction::*,
};
use klog::unstable::ffi::types::*;

use crate::calls::*;

const JOBS: *const c_char = c"jobs".as_ptr();
const USERS: *const c_char = c"users".as_ptr();
const MAIL: *const c_char = c"mail".as_ptr();
const KEY: &CStr = c"k";

fn within(timeout_ms: i64, flags: u32) -> klog_call {
    klog_call {
        timeout_ms,
        cancel: klog_cancel { id: 0 },
        flags,
        reserved: 0,
    }
}

fn message() -> klog_message {
    // SAFETY: integers and pointers, for which zero is a value.
    unsafe { std::mem::zeroed() }
}

/// Runs a test with a worker of the queue `jobs`, in the owner and in a client.
fn with_worker(test: impl Fn(klog_store, klog_subscription)) {
    for used in 0..2 {
        let root = tempfile::tempdir().unwrap();
        let (dir, mut options) = (root.path().to_str().unwrap(), init!(klog_store_options));
        options.flags = KLOG_STORE_EVENTS;
        let mut stores = [klog_store { id: 0 }; 2];
        for store in &mut stores {
            ok(|e| unsafe {
                klog_store_open(
                    dir.as_ptr().cast(),
                    dir.len(),
                    &raw const options,
                    null(),
                    store,
                    e,
                )
            });
        }
        for (topic, kind) in [(JOBS, KLOG_TOPIC_QUEUE), (USERS, KLOG_TOPIC_TABLE)] {
            ok(|e| unsafe {
                klog_store_declare(stores[used], topic, NTS, kind, null(), null(), e)
            });
        }
        let (mut options, mut worker) =
            (init!(klog_subscribe_options), klog_subscription { id: 0 });
        options.flags = KLOG_SUBSCRIBE_WORK;
        ok(|e| unsafe {
            klog_store_subscribe(
                stores[used],
                JOBS,
                NTS,
                MAIL,
                NTS,
                &raw const options,
                null(),
                &raw mut worker,
                e,
            )
        });
        test(stores[used], worker);
        assert_eq!(klog_subscription_close(worker), KLOG_OK);
        for store in stores {
            ok(|e| unsafe { klog_store_close(store, e) });
        }
    }
}

fn send(store: klog_store, topic: *const c_char, value: &[u8]) {
    ok(|e| unsafe {
        klog_store_send(
            store,
            topic,
            NTS,
            &record(KEY.to_bytes(), value),
            1,
            null(),
            null_mut(),
            e,
        )
    });
}

fn receive(worker: klog_subscription) -> klog_delivery {
    let mut job = message();
    ok(|e| unsafe {
        klog_subscription_receive(worker, &within(60_000, 0), &raw mut job, 1, null_mut(), e)
    });
    job.delivery
}

fn status(store: klog_store) -> String {
    let mut lines = [0; 1000];
    ok(|e| unsafe { klog_store_status(store, null(), lines.as_mut_ptr(), 1000, null_mut(), e) });
    text(&lines)
}

#[test]
fn a_conflict_keeps_the_job_and_a_commit_finishes_it_once() {
    with_worker(|store, worker| {
        send(store, JOBS, b"v");
        let (job, mut txn, mut found) = (receive(worker), klog_txn { id: 0 }, message());
        ok(|e| unsafe { klog_txn_begin(store, &raw mut txn, e) });
        for (len, outcome) in [
            (0, KLOG_ERR_KEY_MISMATCH),
            (5, KLOG_OK),
            (3, KLOG_ERR_NOT_HELD),
        ] {
            ok(|e| unsafe {
                klog_txn_get(
                    txn,
                    USERS,
                    NTS,
                    KEY.as_ptr().cast(),
                    1,
                    null(),
                    &raw mut found,
                    e,
                )
            });
            assert_eq!(
                (found.record.value_len, found.record.value.is_null()),
                (len, len == 0)
            );
            if len == 0 {
                send(store, USERS, b"other");
            }
            ok(|e| unsafe {
                klog_txn_send(txn, USERS, NTS, &record(KEY.to_bytes(), b"own"), 1, e)
            });
            ok(|e| unsafe { klog_txn_ack(txn, &raw const job, e) });
            assert_eq!(
                unsafe { klog_txn_commit(txn, 0, null(), null_mut()) },
                outcome
            );
        }
        assert_eq!(klog_txn_close(txn), KLOG_OK);
    });
}

#[test]
fn a_record_is_announced_and_outlasts_a_small_buffer() {
    with_worker(|store, worker| {
        let (mut job, mut buf) = (message().delivery, [0; 1000]);
        let (out, to) = (&raw mut job, buf.as_mut_ptr());
        let take = |call, cap, e| unsafe {
            klog_subscription_receive_packed(worker, &raw const call, out, 1, to.cast(), cap, e)
        };
        refused(KLOG_ERR_TIMED_OUT, "", |e| take(within(0, 0), 1000, e));
        refused(KLOG_ERR_WOULD_BLOCK, "", |e| {
            take(within(-1, KLOG_CALL_NOTIFY), 1000, e)
        });
        send(store, JOBS, &[7; 500]);
        ok(|e| unsafe { klog_store_events(store, &within(60_000, 0), to, 1000, null_mut(), e) });
        assert_eq!(text(&buf), "records\tjobs\n");
        let needed = refused(KLOG_ERR_BUFFER_TOO_SMALL, "but it has 100", |e| {
            take(within(0, 0), 100, e)
        })
        .position;
        ok(|e| take(within(0, 0), needed as usize, e));
        assert_eq!(job.attempt, 1);
    });
}

#[test]
fn a_job_is_revoked_by_an_operator_and_not_by_its_own_answer() {
    with_worker(|store, worker| {
        let is_revoked = |job: &klog_delivery| {
            let mut revoked = 9;
            ok(|e| unsafe { klog_store_is_revoked(store, job, null(), &raw mut revoked, e) });
            revoked
        };
        send(store, JOBS, b"v");
        let job = receive(worker);
        assert_eq!(is_revoked(&job), 0);
        let mut filter = init!(klog_job_filter);
        (filter.group, filter.state) = (MAIL, KLOG_JOBS_RUNNING);
        ok(|e| unsafe {
            klog_store_retry_jobs(store, JOBS, NTS, &raw const filter, null(), null_mut(), e)
        });
        assert_eq!(is_revoked(&job), 1);
        let (first, job) = (job, receive(worker));
        assert_eq!([is_revoked(&first), is_revoked(&job)], [1, 0]);
        ok(|e| unsafe {
            klog_store_nack(
                store,
                &raw const job,
                KLOG_NACK_IN_SHUTDOWN,
                0,
                MAIL,
                NTS,
                null(),
                e,
            )
        });
        assert_eq!([is_revoked(&first), is_revoked(&job)], [1, 0]);
    });
}

#[test]
fn a_flag_of_the_call_reverses_scans_and_reads_of_a_key() {
    with_worker(|store, _| {
        let history = c"events".as_ptr();
        ok(|e| unsafe {
            klog_store_declare(store, history, NTS, KLOG_TOPIC_HISTORY, null(), null(), e)
        });
        for key in [b"k", b"z", b"k", b"k", b"a"] {
            ok(|e| unsafe {
                klog_store_send(
                    store,
                    history,
                    NTS,
                    &record(key, b"v"),
                    1,
                    null(),
                    null_mut(),
                    e,
                )
            });
        }
        let (call, mut out, mut count) = (within(60_000, KLOG_CALL_REVERSE), [message(); 4], 0);
        let offsets = |found: &[klog_message]| -> Vec<_> {
            found.iter().map(|one| one.record.offset).collect()
        };
        ok(|e| unsafe {
            klog_store_scan(
                store,
                history,
                NTS,
                null(),
                &raw const call,
                out.as_mut_ptr(),
                4,
                &raw mut count,
                e,
            )
        });
        assert_eq!(offsets(&out[..count]), [1, 3, 4]);
        for (before, expected) in [(i64::MAX, &[3, 2, 0][..]), (3, &[2, 0]), (0, &[])] {
            let (key, to) = (KEY.as_ptr().cast(), out.as_mut_ptr());
            ok(|e| unsafe {
                klog_store_read_key(
                    store,
                    history,
                    NTS,
                    key,
                    1,
                    before,
                    &raw const call,
                    to,
                    4,
                    &raw mut count,
                    e,
                )
            });
            assert_eq!(offsets(&out[..count]), expected);
        }
    });
}

#[test]
fn invalid_values_are_named_and_leave_the_job_held() {
    with_worker(|store, worker| {
        send(store, JOBS, b"v");
        let job = receive(worker);
        let invalid = |part, call: &dyn Fn(*mut klog_error) -> klog_status| {
            refused(KLOG_ERR_INVALID_ARGUMENT, part, call)
        };
        let nack = |how, delay_ms, e| unsafe {
            klog_store_nack(store, &raw const job, how, delay_ms, MAIL, NTS, null(), e)
        };
        let mut options = init!(klog_topic_options);
        options.max_bytes = -2;
        invalid("max_bytes", &|e| unsafe {
            klog_store_declare(store, JOBS, NTS, 0, &raw const options, null(), e)
        });
        invalid("kind", &|e| unsafe {
            klog_store_declare(store, JOBS, NTS, 9, null(), null(), e)
        });
        invalid("timeout", &|e| unsafe {
            klog_store_ack(store, &raw const job, &within(-2, 0), e)
        });
        invalid("acknowledged", &|e| unsafe {
            klog_store_ack(store, &message().delivery, null(), e)
        });
        invalid("how", &|e| nack(9, 0, e));
        invalid("delay", &|e| nack(KLOG_NACK_POSTPONE, -2, e));
        invalid("delay", &|e| unsafe {
            klog_store_nack(
                store,
                &raw const job,
                KLOG_NACK_POSTPONE,
                -1,
                MAIL,
                0,
                null(),
                e,
            )
        });
        assert!(status(store).contains("group\tjobs\tmail\t1\t1\t0\t1\t0\t0\t"));
        ok(|e| nack(KLOG_NACK_REJECT, 0, e));
        let mut count = 0;
        ok(|e| unsafe {
            klog_store_requeue(store, JOBS, NTS, MAIL, NTS, null(), &raw mut count, e)
        });
        assert_eq!((count, receive(worker).attempt), (1, 1));
    });
}

#[test]
fn a_schedule_is_listed_made_early_and_cancelled() {
    with_worker(|store, worker| {
        let mut when = init!(klog_when);
        when.kind = KLOG_WHEN_CRON;
        when.id = c"daily".as_ptr();
        when.expression = c"0 7 1 1 *".as_ptr();
        let job = record(KEY.to_bytes(), b"v");
        let send_later = |when: &klog_when, replaced, e| unsafe {
            klog_store_send_later(store, JOBS, NTS, &raw const job, when, null(), replaced, e)
        };
        for expected in [0, 1] {
            let mut replaced = 9;
            ok(|e| send_later(&when, &raw mut replaced, e));
            assert_eq!(replaced, expected);
        }
        when.kind = KLOG_WHEN_EVERY;
        refused(KLOG_ERR_INVALID_ARGUMENT, "exactly one", |e| {
            send_later(&when, null_mut(), e)
        });

        let mut filter = init!(klog_job_filter);
        filter.id = when.id;
        let mut count = 0;
        ok(|e| unsafe {
            klog_store_retry_jobs(
                store,
                JOBS,
                NTS,
                &raw const filter,
                null(),
                &raw mut count,
                e,
            )
        });
        assert_eq!((count, receive(worker).attempt), (1, 1));
        let mut lines = [0; 200];
        ok(|e| unsafe {
            klog_store_list_jobs(
                store,
                JOBS,
                NTS,
                null(),
                null(),
                9,
                null(),
                lines.as_mut_ptr(),
                200,
                null_mut(),
                e,
            )
        });
        let line = text(&lines);
        assert!(
            line.starts_with("job\tdaily\tscheduled\t6b\t76\t0\t"),
            "{line}"
        );
        assert!(line.ends_with("\t-1\t\t0 7 1 1 * UTC\n"), "{line}");
        let mut cancelled = 0;
        ok(|e| unsafe {
            klog_store_cancel_send(
                store,
                JOBS,
                NTS,
                when.id,
                NTS,
                null(),
                &raw mut cancelled,
                e,
            )
        });
        assert_eq!(cancelled, 1);
    });
}
