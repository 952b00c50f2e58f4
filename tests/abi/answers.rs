//! The typed answers and options for a broker: segments, producers, a rising high watermark, directory ids and the last records.

use std::ffi::CStr;
use std::ptr::{null, null_mut};

use klog::unstable::ffi::append::*;
use klog::unstable::ffi::clean::*;
use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::cursor::*;
use klog::unstable::ffi::log::*;
use klog::unstable::ffi::maintain::*;
use klog::unstable::ffi::manager::*;
use klog::unstable::ffi::offsets::*;
use klog::unstable::ffi::segments::*;
use klog::unstable::ffi::types::*;

use crate::calls::*;

fn append_at(t: klog_log, timestamp: i64) {
    ok(|e| unsafe {
        klog_append_one(
            t,
            null(),
            0,
            b"v".as_ptr().cast(),
            1,
            timestamp,
            null_mut(),
            e,
        )
    });
}

fn open(
    owner: klog_manager,
    topic: &str,
    options: &klog_log_options,
    err: *mut klog_error,
) -> (klog_status, klog_log) {
    let mut log = klog_log { id: 0 };
    let status = unsafe {
        klog_log_open(
            owner,
            topic.as_ptr().cast(),
            topic.len(),
            0,
            options,
            &raw mut log,
            err,
        )
    };
    (status, log)
}

#[test]
fn the_segments_and_their_paths_share_one_buffer() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    for timestamp in [20, 30, 10] {
        append_at(t, timestamp);
    }
    ok(|e| unsafe { klog_roll(t, null_mut(), e) });
    let list = |buffer: &mut [u8]| {
        let (mut count, mut needed) = (7, 0);
        // SAFETY: all pointers are null or writable.
        let status = unsafe {
            klog_segments(
                t,
                buffer.as_mut_ptr().cast(),
                buffer.len(),
                &raw mut count,
                &raw mut needed,
                null_mut(),
            )
        };
        (status, count, needed)
    };
    let (status, count, needed) = list(&mut []);
    assert_eq!((status, count), (KLOG_ERR_BUFFER_TOO_SMALL, 0));
    let mut buffer = vec![0xaa; needed + 1];
    assert_eq!(
        list(&mut buffer[..needed - 1]),
        (KLOG_ERR_BUFFER_TOO_SMALL, 0, needed)
    );
    assert_eq!(list(&mut buffer), (KLOG_OK, 2, needed));
    assert_eq!(buffer[needed], 0xaa);
    for (index, expected) in [(0, 3, 30, 0), (3, 3, -1, 1)].into_iter().enumerate() {
        let entry = &buffer[index * size_of::<klog_segment>()..];
        // SAFETY: the call has written an entry there.
        let found = unsafe { entry.as_ptr().cast::<klog_segment>().read_unaligned() };
        assert_eq!(
            (
                found.base_offset,
                found.end_offset,
                found.max_timestamp_ms,
                found.is_active
            ),
            expected
        );
        let path =
            CStr::from_bytes_until_nul(&buffer[found.path.addr() - buffer.as_ptr().addr()..])
                .unwrap();
        let file = root
            .path()
            .join(format!("t-0/{:020}.log", found.base_offset));
        assert_eq!(
            (path.to_str().ok(), path.count_bytes() as u64),
            (file.to_str(), found.path_len)
        );
        assert_eq!(found.bytes, file.metadata().unwrap().len());
    }
    close(owner);
    assert_eq!(list(&mut buffer).0, KLOG_ERR_CLOSED);
}

#[test]
fn a_producer_shows_its_transaction_until_a_marker_with_options_ends_it() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    append_at(t, 1);
    let mut options = init!(klog_append_options);
    options.flags = KLOG_APPEND_HAS_PRODUCER | KLOG_APPEND_TRANSACTIONAL;
    (options.producer_id, options.producer_epoch) = (7, 2);
    let records = [record(b"k", b"v"); 3];
    ok(|e| unsafe { klog_append(t, records.as_ptr(), 3, &raw const options, null_mut(), e) });
    let state_of = |id| {
        let mut state = init!(klog_producer_state);
        // SAFETY: the struct is writable.
        let status = unsafe { klog_producer_get(t, id, &raw mut state, null_mut()) };
        (
            status,
            [
                state.producer_epoch,
                state.last_sequence,
                state.coordinator_epoch,
            ],
            [state.last_offset, state.txn_first_offset],
        )
    };
    assert_eq!(state_of(7), (KLOG_OK, [2, 2, -1], [3, 1]));
    assert_eq!(state_of(8).0, KLOG_ERR_END);

    // SAFETY: the pointers are null or valid.
    let commit = |epoch, options: &klog_append_options, e| unsafe {
        klog_append_marker_with(t, 7, epoch, 1, 4, options, null_mut(), e)
    };
    refused(KLOG_ERR_INVALID_ARGUMENT, "opts.flags", |e| {
        commit(2, &options, e)
    });
    let mut options = init!(klog_append_options);
    options.compression = KLOG_COMPRESSION_GZIP;
    refused(KLOG_ERR_INVALID_ARGUMENT, "never compressed", |e| {
        commit(2, &options, e)
    });
    options.compression = 0;
    (options.flags, options.leader_epoch) = (KLOG_APPEND_TXN_V2 | KLOG_APPEND_HAS_EPOCH, 9);
    // With version 2, each marker raises the producer epoch.
    refused(KLOG_ERR_INVALID_PRODUCER_EPOCH, "epoch", |e| {
        commit(2, &options, e)
    });
    ok(|e| commit(3, &options, e));
    assert_eq!(state_of(7), (KLOG_OK, [3, -1, 4], [-1, -1]));
    let mut info = init!(klog_log_info);
    ok(|e| unsafe { klog_log_get_info(t, &raw mut info, e) });
    assert_eq!((info.latest_epoch, info.last_stable_offset), (9, 5));

    let (mut cursor, mut position) = (klog_cursor { id: 0 }, 0);
    ok(|e| unsafe { klog_cursor_open(t, 0, null(), &raw mut cursor, e) });
    // SAFETY: the error is writable.
    ok(|e| unsafe { klog_cursor_seek_tail(cursor, 2, e) });
    ok(|e| unsafe { klog_cursor_position(cursor, &raw mut position, e) });
    assert_eq!(position, 2, "the marker is not a record");
    close(owner);
}

#[test]
fn a_raised_high_watermark_never_falls() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let mut options = init!(klog_log_options);
    options.flags = KLOG_LOG_CREATE | KLOG_LOG_MANUAL_HW;
    let t = open(owner, "t", &options, null_mut()).1;
    (0..400).for_each(|_| append_at(t, 1));
    let raise = |log, to, e| {
        let mut now = -1;
        // SAFETY: the pointers are null or writable.
        (
            unsafe { klog_high_watermark_raise(log, to, &raw mut now, e) },
            now,
        )
    };
    std::thread::scope(|scope| {
        for thread in 1..=4 {
            scope.spawn(move || {
                let mut seen = 0;
                for to in (thread..=400).step_by(4) {
                    let (status, now) = raise(t, to, null_mut());
                    assert!(status == KLOG_OK && now >= to.max(seen));
                    seen = now;
                }
            });
        }
    });
    assert_eq!(raise(t, -5, null_mut()), (KLOG_OK, 400));
    refused(KLOG_ERR_INVALID_ARGUMENT, "beyond the end 400", |e| {
        raise(t, 401, e).0
    });
    refused(KLOG_ERR_INVALID_ARGUMENT, "manual", |e| {
        raise(log(owner, "u"), 0, e).0
    });
    close(owner);
}

#[test]
fn a_replica_keeps_its_high_watermark_until_it_is_released() {
    let root = tempfile::tempdir().unwrap();
    let high_watermark = |t| {
        let mut info = init!(klog_log_info);
        ok(|e| unsafe { klog_log_get_info(t, &raw mut info, e) });
        info.high_watermark
    };
    // SAFETY: the pointer is writable.
    let release = |t, e| unsafe { klog_high_watermark_release(t, e) };
    let owner = manager(root.path());
    let mut options = init!(klog_log_options);
    options.flags = KLOG_LOG_CREATE | KLOG_LOG_MANUAL_HW;
    let t = open(owner, "t", &options, null_mut()).1;
    (0..3).for_each(|_| append_at(t, 1));
    ok(|e| unsafe { klog_high_watermark_set(t, 2, null_mut(), e) });
    close(owner);

    let owner = manager(root.path());
    let t = log(owner, "t");
    append_at(t, 1);
    assert_eq!((high_watermark(t), end_offset(t)), (2, 4));
    close(owner);

    let reader = manager_with_flags(root.path(), KLOG_OPEN_READ_ONLY);
    let t = open(reader, "t", &init!(klog_log_options), null_mut()).1;
    assert_eq!(high_watermark(t), 2);
    refused(KLOG_ERR_READ_ONLY, "", |e| release(t, e));
    close(reader);

    let owner = manager(root.path());
    let t = log(owner, "t");
    assert_eq!(high_watermark(t), 2);
    ok(|e| release(t, e));
    assert_eq!(high_watermark(t), 4);
    ok(|e| release(t, e));
    ok(|e| unsafe { klog_manager_close(owner, KLOG_CLOSE_ABANDON, -1, e) });

    let owner = manager(root.path());
    let t = log(owner, "t");
    append_at(t, 1);
    assert_eq!(high_watermark(t), 5);
    close(owner);
}

#[test]
fn a_new_log_is_created_by_directory_id_beside_a_dead_directory() {
    let root = tempfile::tempdir().unwrap();
    let [first, second, dead] = ["first", "second", "dead"].map(|name| root.path().join(name));
    std::fs::create_dir(&first).unwrap();
    std::fs::create_dir(&second).unwrap();
    std::fs::write(&dead, "").unwrap();
    let owner = open_manager(&[&first, &second, &dead], null_mut()).1;
    ok(|e| unsafe { klog_meta_create(owner, 1, c"cluster".as_ptr(), 7, 1, [5; 16].as_ptr(), e) });
    let id_of = |index| {
        let mut id = [9; 16];
        // SAFETY: the id has 16 bytes.
        (
            unsafe { klog_manager_dir_id(owner, index, id.as_mut_ptr(), null_mut()) },
            id,
        )
    };
    assert_eq!(
        [0, 1, 2, 3].map(id_of),
        [
            (KLOG_OK, [0; 16]),
            (KLOG_OK, [5; 16]),
            (KLOG_OK, [0; 16]),
            (KLOG_ERR_END, [9; 16])
        ]
    );
    let id = id_of(1).1;
    let mut options = init!(klog_log_options);
    (options.flags, options.dir, options.dir_len) =
        (KLOG_LOG_CREATE | KLOG_LOG_DIR_ID, id.as_ptr().cast(), 16);
    refused(KLOG_ERR_KAFKA_STORAGE_ERROR, "KLOG_LOG_NEW", |e| {
        open(owner, "t", &options, e).0
    });
    options.flags = KLOG_LOG_NEW | KLOG_LOG_DIR_ID;
    ok(|e| open(owner, "t", &options, e).0);
    assert!(second.join("t-0").is_dir());
    options.dir_len = 15;
    refused(KLOG_ERR_INVALID_ARGUMENT, "16 bytes", |e| {
        open(owner, "u", &options, e).0
    });
    (options.dir, options.dir_len) = (null(), 16);
    refused(KLOG_ERR_NULL_ARGUMENT, "opts.dir", |e| {
        open(owner, "u", &options, e).0
    });
    close(owner);
}

#[test]
fn the_handle_of_a_deleted_log_neither_pauses_nor_resumes_the_next_one() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let old = log(owner, "t");
    ok(|e| unsafe { klog_clean_pause(old, e) });
    ok(|e| unsafe { klog_log_delete(old, 0, e) });
    let new = log(owner, "t");
    refused(KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION, "t-0", |e| unsafe {
        klog_clean_pause(old, e)
    });
    refused(KLOG_ERR_INVALID_ARGUMENT, "not paused", |e| unsafe {
        klog_clean_resume(new, e)
    });
    ok(|e| unsafe { klog_clean_pause(new, e) });
    refused(KLOG_ERR_UNKNOWN_TOPIC_OR_PARTITION, "t-0", |e| unsafe {
        klog_clean_resume(old, e)
    });
    ok(|e| unsafe { klog_clean_resume(new, e) });
    close(owner);
}
