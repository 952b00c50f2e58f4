//! Panics inside of the library, which are statuses outside.

use std::ptr::{null, null_mut};

use klog::unstable::ffi::append::*;
use klog::unstable::ffi::appender::*;
use klog::unstable::ffi::cancel::*;
use klog::unstable::ffi::clean::*;
use klog::unstable::ffi::codec::*;
use klog::unstable::ffi::config::*;
use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::cursor::*;
use klog::unstable::ffi::events::*;
use klog::unstable::ffi::get::*;
use klog::unstable::ffi::groups::*;
use klog::unstable::ffi::job::*;
use klog::unstable::ffi::log::*;
use klog::unstable::ffi::maintain::*;
use klog::unstable::ffi::manager::*;
use klog::unstable::ffi::many::*;
use klog::unstable::ffi::metrics::*;
use klog::unstable::ffi::moving::*;
use klog::unstable::ffi::offsets::*;
use klog::unstable::ffi::read::*;
use klog::unstable::ffi::segments::*;
use klog::unstable::ffi::store::{
    jobs::*, keys::*, lifecycle::*, subscription::*, topic::*, transaction::*, unique::*,
};
use klog::unstable::ffi::table::*;
use klog::unstable::ffi::topic_config::*;
use klog::unstable::ffi::topic_cursor::*;
use klog::unstable::ffi::truncate::*;
use klog::unstable::ffi::types::*;
use klog::unstable::ffi::view::*;
use klog::unstable::ffi::wait::*;
use klog::unstable::ffi::write::*;

use crate::calls::*;

use klog::unstable::ffi::testing::panic_in;

const TABLE: klog_table = klog_table { id: 0 };
const TOPIC_CURSOR: klog_topic_cursor = klog_topic_cursor { id: 0 };
const NO_TOKEN: klog_cancel = klog_cancel { id: 0 };
const TABLE_CURSOR: klog_table_cursor = klog_table_cursor { id: 0 };

// The hook is one for the process: these run one after the other.
static ONE_AT_A_TIME: std::sync::Mutex<()> = std::sync::Mutex::new(());

const BATCH: klog_write_batch = klog_write_batch { id: 0 };

#[test]
fn hc44_a_a_panic_in_every_function_is_a_status_and_poisons_what_it_worked_on() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let source = ["ffi", "ffi/store"].into_iter().flat_map(|dir| {
        std::fs::read_dir(format!("{}/src/{dir}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    });
    let mut exported = Vec::new();
    let mut guarded = Vec::new();
    // The other directories hold structs, no functions.
    let files = source
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file());
    for path in files {
        let text = std::fs::read_to_string(path).unwrap();
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            if line == "#[unsafe(no_mangle)]" {
                let name = lines
                    .by_ref()
                    .find(|l| l.contains("extern \"C\" fn"))
                    .unwrap();
                let name = name
                    .split("fn ")
                    .nth(1)
                    .unwrap()
                    .split('(')
                    .next()
                    .unwrap()
                    .to_owned();
                exported.push(name);
            }
            if let Some(rest) = line.trim().strip_prefix("guard(\"") {
                guarded.push(rest.split('"').next().unwrap().to_owned());
            }
        }
    }
    // Those that cannot fail are not guarded.
    let infallible = [
        "klog_version_number",
        "klog_version_string",
        "klog_features",
        "klog_status_name",
        "klog_kafka_error_name",
        // Called in signal handlers, where a guard may not run; it stores one atomic.
        "klog_cancel_fire",
    ];
    exported
        .retain(|name| !infallible.contains(&name.as_str()) && !name.starts_with("klog_testing_"));
    guarded.retain(|name| !name.starts_with("klog_testing_"));
    exported.sort();
    guarded.sort();
    assert_eq!(
        exported, guarded,
        "every export is guarded under its own name"
    );
    assert!(exported.len() >= 30, "{}", exported.len());

    for name in &exported {
        let root = tempfile::tempdir().unwrap();
        let owner = manager(root.path());
        let t = log(owner, "t");
        ok(|e| unsafe { klog_append_one(t, null(), 0, null(), 0, 1, null_mut(), e) });
        ok(|e| unsafe { klog_roll(t, null_mut(), e) });
        panic_in(name);
        let status = call_by_name(name, owner, t);
        assert_eq!(status.0, KLOG_ERR_PANIC, "{name}: {}", status.1);
        // The process lives, the next calls work, nothing waits for ever.
        let mut end = 0;
        assert_eq!(
            unsafe { klog_log_end_offset(t, &raw mut end) },
            KLOG_OK,
            "{name}"
        );
        let _ = unsafe { klog_manager_close(owner, 0, -1, null_mut()) };
        close(manager(root.path()));
    }
}

#[allow(clippy::too_many_lines, reason = "a line a function")]
/// Calls a function with arguments that are as good as needed to reach its guard.
fn call_by_name(name: &str, owner: klog_manager, t: klog_log) -> (klog_status, String) {
    let mut c = klog_config { id: 0 };
    let mut m = klog_manager { id: 0 };
    let mut l = klog_log { id: 0 };
    let mut cur = klog_cursor { id: 0 };
    let mut view = klog_view { id: 0 };
    let mut view_info = init!(klog_view_info);
    let mut info = init!(klog_manager_info);
    let mut log_info = init!(klog_log_info);
    let mut found = init!(klog_timestamp_offset);
    let mut read = init!(klog_read_result);
    let mut epoch = init!(klog_epoch_offset);
    let mut cleaning = init!(klog_clean_progress);
    let mut metric = init!(klog_metric);
    let mut progress = init!(klog_open_progress);
    let mut events = klog_events { id: 0 };
    let mut waiter = klog_waiter { id: 0 };
    let mut appender = klog_appender { id: 0 };
    let never = klog_cancel { id: 0 };
    let mut end = 0;
    let (status, message, _) = call(|e| match name {
        "klog_abi_check" => unsafe { klog::unstable::ffi::version::klog_abi_check(0, 0, e) },
        "klog_config_create" => unsafe { klog_config_create(0, &raw mut c, e) },
        "klog_config_set" => unsafe { klog_config_set(c, null(), 0, null(), 0, e) },
        "klog_config_set_topic" => unsafe {
            klog_config_set_topic(c, null(), 0, null(), 0, null(), 0, e)
        },
        "klog_config_load" => unsafe { klog_config_load(c, null(), 0, e) },
        "klog_config_get" => unsafe { klog_config_get(c, null(), 0, null_mut(), 0, null_mut(), e) },
        "klog_config_describe" => unsafe { klog_config_describe(0, null_mut(), 0, null_mut(), e) },
        "klog_config_close" => klog_config_close(c),
        "klog_manager_open" => unsafe { klog_manager_open(null(), &raw mut m, e) },
        "klog_manager_refresh" => unsafe { klog_manager_refresh(owner, t, e) },
        "klog_manager_get_info" => unsafe { klog_manager_get_info(owner, &raw mut info, e) },
        "klog_manager_report" => unsafe {
            klog_manager_report(owner, null_mut(), 0, null_mut(), e)
        },
        "klog_manager_list" => unsafe { klog_manager_list(owner, null_mut(), 0, null_mut(), e) },
        "klog_manager_dir_info" => unsafe {
            klog_manager_dir_info(owner, 0, null_mut(), 0, null_mut(), null_mut(), e)
        },
        "klog_manager_close" => unsafe { klog_manager_close(owner, 0, -1, e) },
        "klog_flush_all" => unsafe { klog_flush_all(owner, 0, e) },
        "klog_checkpoint" => unsafe { klog_checkpoint(owner, 0, e) },
        "klog_log_open" => unsafe { klog_log_open(owner, null(), 0, 0, null(), &raw mut l, e) },
        "klog_log_end_offset" => unsafe { klog_log_end_offset(t, &raw mut end) },
        "klog_log_get_info" => unsafe { klog_log_get_info(t, &raw mut log_info, e) },
        "klog_log_close" => klog_log_close(l),
        "klog_offset_for_timestamp" => unsafe {
            klog_offset_for_timestamp(t, 0, &raw mut found, e)
        },
        "klog_flush" => unsafe { klog_flush(t, -1, 0, e) },
        "klog_roll" => unsafe { klog_roll(t, null_mut(), e) },
        "klog_append" => unsafe { klog_append(t, null(), 0, null(), null_mut(), e) },
        "klog_append_packed" => unsafe { klog_append_packed(t, null(), 0, null(), null_mut(), e) },
        "klog_append_each_packed" => unsafe {
            klog_append_each_packed(t, null(), 0, null(), null_mut(), 0, e)
        },
        "klog_append_batches" => unsafe {
            klog_append_batches(t, null(), 0, null(), null_mut(), e)
        },
        "klog_append_one" => unsafe { klog_append_one(t, null(), 0, null(), 0, 0, null_mut(), e) },
        "klog_read" => unsafe { klog_read(t, 0, null(), null_mut(), 0, &raw mut read, e) },
        "klog_cursor_open" => unsafe { klog_cursor_open(t, 0, null(), &raw mut cur, e) },
        "klog_cursor_next" => unsafe { klog_cursor_next(cur, null_mut(), 0, &raw mut read, e) },
        "klog_cursor_next_packed" => unsafe {
            klog_cursor_next_packed(cur, null_mut(), 0, &raw mut read, e)
        },
        "klog_cursor_seek" => unsafe { klog_cursor_seek(cur, 0, e) },
        "klog_cursor_close" => klog_cursor_close(cur),
        "klog_view_open" => unsafe {
            klog_view_open(t, 0, null(), &raw mut view, &raw mut view_info, e)
        },
        "klog_view_close" => klog_view_close(view),
        "klog_decode" => unsafe {
            klog_decode(null(), 0, 0, null_mut(), 0, null_mut(), 0, &raw mut read, e)
        },
        "klog_decode_packed" => unsafe {
            klog_decode_packed(null(), 0, 0, null_mut(), 0, &raw mut read, e)
        },
        "klog_encode" => unsafe { klog_encode(null(), 0, null(), 0, null_mut(), 0, null_mut(), e) },
        "klog_encode_packed" => unsafe {
            klog_encode_packed(null(), 0, null(), 0, null_mut(), 0, null_mut(), e)
        },
        "klog_append_marker" => unsafe { klog_append_marker(t, 1, 0, 1, 0, null_mut(), e) },
        "klog_offset_for_epoch" => unsafe { klog_offset_for_epoch(t, 0, &raw mut epoch, e) },
        "klog_epoch_assign" => unsafe { klog_epoch_assign(t, 0, 0, e) },
        "klog_high_watermark_set" => unsafe { klog_high_watermark_set(t, 0, null_mut(), e) },
        "klog_delete_records" => unsafe { klog_delete_records(t, 0, null_mut(), e) },
        "klog_producers" => unsafe { klog_producers(t, null_mut(), 0, null_mut(), e) },
        "klog_aborted_txns" => unsafe { klog_aborted_txns(t, 0, 0, null_mut(), 0, null_mut(), e) },
        "klog_truncate_to" => unsafe { klog_truncate_to(t, 0, null_mut(), e) },
        // SAFETY: `e` is writable.
        "klog_truncate_exactly" => unsafe { klog_truncate_exactly(t, 0, null_mut(), e) },
        "klog_truncate_fully" => unsafe { klog_truncate_fully(t, 0, -1, e) },
        "klog_retain" => unsafe { klog_retain(owner, klog_log { id: 0 }, 0, null_mut(), e) },
        "klog_log_delete" => unsafe { klog_log_delete(t, 0, e) },
        "klog_meta_create" => unsafe { klog_meta_create(owner, 0, null(), 0, 0, null(), e) },
        "klog_log_retry" => unsafe { klog_log_retry(owner, null(), 0, 0, e) },
        "klog_wait_for_space" => unsafe { klog_wait_for_space(t, 0, 0, klog_cancel { id: 0 }, e) },
        "klog_log_move" => unsafe { klog_log_move(t, 0, -1, klog_cancel { id: 0 }, e) },
        "klog_manager_resolve" => unsafe { klog_manager_resolve(owner, null(), 0, 0, 0, e) },
        "klog_log_promote" => unsafe { klog_log_promote(owner, null(), 0, 0, e) },
        "klog_manager_set_config" => unsafe { klog_manager_set_config(owner, c, e) },
        "klog_log_set_config" => unsafe { klog_log_set_config(t, c, e) },
        "klog_log_alter_config" => unsafe { klog_log_alter_config(t, c, null(), 0, e) },
        "klog_log_describe_config" => unsafe {
            klog_log_describe_config(t, null_mut(), 0, null_mut(), e)
        },
        "klog_cancel_close" => klog_cancel_close(klog_cancel { id: 0 }),
        "klog_cancel_create" => unsafe { klog_cancel_create(null_mut(), e) },
        "klog_tick" => unsafe { klog_tick(owner, -1, 0, null_mut(), e) },
        "klog_clean" => unsafe { klog_clean(owner, klog_log { id: 0 }, null(), null_mut(), e) },
        "klog_clean_get_progress" => unsafe { klog_clean_get_progress(t, &raw mut cleaning, e) },
        "klog_clean_pause" => unsafe { klog_clean_pause(t, e) },
        "klog_clean_resume" => unsafe { klog_clean_resume(t, e) },
        "klog_clean_await" => unsafe { klog_clean_await(t, 0, 0, klog_cancel { id: 0 }, e) },
        "klog_metric_describe" => unsafe { klog_metric_describe(0, &raw mut metric, e) },
        "klog_metrics_read" => unsafe {
            klog_metrics_read(owner, klog_log { id: 0 }, null_mut(), 0, null_mut(), e)
        },
        "klog_metrics_list" => unsafe { klog_metrics_list(owner, t, null_mut(), 0, null_mut(), e) },
        "klog_metrics_text" => unsafe { klog_metrics_text(owner, 0, null_mut(), 0, null_mut(), e) },
        "klog_manager_open_progress" => unsafe {
            klog_manager_open_progress(null(), 0, &raw mut progress, null_mut(), 0, null_mut(), e)
        },
        "klog_events_open" => unsafe {
            klog_events_open(owner, 0, 0, &raw mut events, null_mut(), e)
        },
        "klog_events_poll" => unsafe {
            klog_events_poll(events, null_mut(), 0, null_mut(), 0, never, e)
        },
        "klog_events_close" => klog_events_close(events),
        "klog_wait" => unsafe { klog_wait(t, null(), null_mut(), e) },
        "klog_waiter_open" => unsafe { klog_waiter_open(owner, &raw mut waiter, null_mut(), e) },
        "klog_waiter_arm" => unsafe { klog_waiter_arm(waiter, t, null(), 0, e) },
        "klog_waiter_poll" => unsafe { klog_waiter_poll(waiter, null_mut(), 0, null_mut(), 0, e) },
        "klog_waiter_close" => klog_waiter_close(waiter),
        "klog_append_many" => unsafe { klog_append_many(owner, null_mut(), 0, null(), e) },
        "klog_append_many_packed" => unsafe {
            klog_append_many_packed(owner, null_mut(), 0, null(), e)
        },
        "klog_appender_open" => unsafe { klog_appender_open(t, null(), &raw mut appender, e) },
        "klog_appender_add" => unsafe { klog_appender_add(appender, null(), 0, 0, null_mut(), e) },
        "klog_appender_add_packed" => unsafe {
            klog_appender_add_packed(appender, null(), 0, 0, null_mut(), e)
        },
        "klog_appender_wait" => unsafe { klog_appender_wait(appender, 0, 0, never, null_mut(), e) },
        "klog_appender_flush" => unsafe { klog_appender_flush(appender, 0, e) },
        "klog_appender_close" => unsafe { klog_appender_close(appender, 0, e) },
        "klog_cursor_position" => unsafe { klog_cursor_position(cur, null_mut(), e) },
        "klog_cursor_skipped" => unsafe { klog_cursor_skipped(cur, null_mut(), e) },
        "klog_cursor_get" => unsafe { klog_cursor_get(cur, 0, null_mut(), e) },
        // SAFETY: the pointers are null, or a valid klog_error.
        "klog_get" => unsafe { klog_get(t, 0, 0, null_mut(), 0, null_mut(), null_mut(), e) },
        // SAFETY: as above.
        "klog_segments" => unsafe { klog_segments(t, null_mut(), 0, null_mut(), null_mut(), e) },
        // SAFETY: as above.
        "klog_producer_get" => unsafe { klog_producer_get(t, 0, null_mut(), e) },
        // SAFETY: as above.
        "klog_high_watermark_raise" => unsafe { klog_high_watermark_raise(t, 0, null_mut(), e) },
        // SAFETY: as above.
        "klog_high_watermark_release" => unsafe { klog_high_watermark_release(t, e) },
        // SAFETY: as above.
        "klog_append_marker_with" => unsafe {
            klog_append_marker_with(t, 0, 0, 0, 0, null(), null_mut(), e)
        },
        // SAFETY: as above.
        "klog_manager_dir_id" => unsafe { klog_manager_dir_id(owner, 0, null_mut(), e) },
        // SAFETY: as above.
        "klog_cursor_seek_tail" => unsafe { klog_cursor_seek_tail(cur, 1, e) },
        "klog_cursor_resume" => unsafe {
            klog_cursor_resume(t, null(), 0, 0, null(), null_mut(), e)
        },
        "klog_group_commit" => unsafe { klog_group_commit(t, null(), 0, 0, 0, e) },
        "klog_group_fetch" => unsafe { klog_group_fetch(t, null(), 0, null_mut(), e) },
        "klog_group_delete" => unsafe { klog_group_delete(t, null(), 0, e) },
        "klog_write_batch_open" => unsafe { klog_write_batch_open(owner, null_mut(), e) },
        "klog_write_batch_append" => unsafe { klog_write_batch_append(BATCH, t, null(), 0, e) },
        "klog_write_batch_append_packed" => unsafe {
            klog_write_batch_append_packed(BATCH, t, null(), 0, e)
        },
        "klog_write_batch_commit_offset" => unsafe {
            klog_write_batch_commit_offset(BATCH, t, null(), 0, 0, e)
        },
        "klog_write_batch_expect_end" => unsafe { klog_write_batch_expect_end(BATCH, t, 0, e) },
        "klog_write_batch_expect_key" => unsafe {
            klog_write_batch_expect_key(BATCH, TABLE, t, null(), 0, 0, e)
        },
        "klog_write" => unsafe { klog_write(BATCH, null_mut(), e) },
        "klog_write_batch_result" => unsafe { klog_write_batch_result(BATCH, 0, null_mut(), e) },
        "klog_write_batch_clear" => unsafe { klog_write_batch_clear(BATCH, e) },
        "klog_write_batch_close" => klog_write_batch_close(BATCH),
        "klog_group_list" => unsafe { klog_group_list(owner, null_mut(), 0, null_mut(), e) },
        "klog_partition_for_key" => unsafe { klog_partition_for_key(null(), 0, 1, null_mut(), e) },
        "klog_table_open" => unsafe { klog_table_open(owner, null(), 0, 0, null(), null_mut(), e) },
        "klog_table_get" => unsafe {
            klog_table_get(TABLE, null(), 0, null_mut(), 0, null_mut(), null_mut(), e)
        },
        "klog_table_count" => unsafe { klog_table_count(TABLE, null_mut(), e) },
        "klog_table_append_if" => unsafe {
            klog_table_append_if(TABLE, t, null(), 0, 0, null(), 0, null(), null_mut(), e)
        },
        "klog_table_append_if_packed" => unsafe {
            klog_table_append_if_packed(TABLE, t, null(), 0, 0, null(), 0, null(), null_mut(), e)
        },
        "klog_table_close" => klog_table_close(TABLE),
        "klog_table_cursor_open" => unsafe { klog_table_cursor_open(TABLE, null_mut(), e) },
        "klog_table_cursor_next" => unsafe {
            klog_table_cursor_next(TABLE_CURSOR, null_mut(), 0, null_mut(), null_mut(), e)
        },
        "klog_table_cursor_close" => klog_table_cursor_close(TABLE_CURSOR),
        "klog_topic_cursor_open" => unsafe {
            klog_topic_cursor_open(owner, null(), 0, null(), null_mut(), null_mut(), e)
        },
        "klog_topic_cursor_next" => unsafe {
            klog_topic_cursor_next(
                TOPIC_CURSOR,
                null_mut(),
                null_mut(),
                0,
                null_mut(),
                0,
                NO_TOKEN,
                e,
            )
        },
        "klog_topic_cursor_next_packed" => unsafe {
            klog_topic_cursor_next_packed(
                TOPIC_CURSOR,
                null_mut(),
                0,
                null_mut(),
                0,
                null_mut(),
                0,
                NO_TOKEN,
                e,
            )
        },
        "klog_topic_cursor_commit" => unsafe { klog_topic_cursor_commit(TOPIC_CURSOR, 0, e) },
        "klog_topic_cursor_close" => klog_topic_cursor_close(TOPIC_CURSOR),
        "klog_backup_start_keeping" => unsafe {
            klog_backup_start_keeping(null(), 0, null(), 0, 0, 0, null(), 0, null_mut(), e)
        },
        "klog_verify_start" => unsafe { klog_verify_start(null(), 0, null_mut(), e) },
        "klog_backup_start_with" => unsafe {
            klog_backup_start_with(null(), 0, null(), 0, 0, null_mut(), e)
        },
        "klog_backup_start" => unsafe { klog_backup_start(null(), 0, null(), 0, null_mut(), e) },
        "klog_job_wait" => unsafe { klog_job_wait(klog_job { id: 0 }, 0, null_mut(), e) },
        "klog_job_report" => unsafe {
            klog_job_report(klog_job { id: 0 }, null_mut(), 0, null_mut(), e)
        },
        "klog_job_close" => klog_job_close(klog_job { id: 0 }),
        other => call_store_by_name(other, e),
    });
    (status, message)
}

#[allow(clippy::too_many_lines, reason = "a table of calls")]
fn call_store_by_name(name: &str, e: *mut klog_error) -> klog_status {
    let (store, subscription, txn) = (
        klog_store { id: 0 },
        klog_subscription { id: 0 },
        klog_txn { id: 0 },
    );
    match name {
        "klog_store_open" => unsafe { klog_store_open(null(), 0, null(), null(), null_mut(), e) },
        "klog_store_close" => unsafe { klog_store_close(store, e) },
        "klog_store_events" => unsafe {
            klog_store_events(store, null(), null_mut(), 0, null_mut(), e)
        },
        "klog_store_fd" => unsafe { klog_store_fd(store, null_mut(), e) },
        "klog_store_status" => unsafe {
            klog_store_status(store, null(), null_mut(), 0, null_mut(), e)
        },
        "klog_store_metrics" => unsafe {
            klog_store_metrics(store, null(), null_mut(), 0, null_mut(), e)
        },
        "klog_store_backup" => unsafe { klog_store_backup(store, null(), 0, 0, null(), e) },
        "klog_store_verify" => unsafe { klog_store_verify(store, null(), e) },
        "klog_store_declare" => unsafe {
            klog_store_declare(store, null(), 0, 0, null(), null(), e)
        },
        "klog_store_send" => unsafe {
            klog_store_send(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_send_packed" => unsafe {
            klog_store_send_packed(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_get" => unsafe {
            klog_store_get(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_get_packed" => unsafe {
            klog_store_get_packed(
                store,
                null(),
                0,
                null(),
                0,
                null(),
                null_mut(),
                null_mut(),
                0,
                e,
            )
        },
        "klog_store_delete_topic" => unsafe {
            klog_store_delete_topic(store, null(), 0, null(), e)
        },
        "klog_store_delete_group" => unsafe {
            klog_store_delete_group(store, null(), 0, null(), 0, null(), e)
        },
        "klog_store_requeue" => unsafe {
            klog_store_requeue(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_subscribe" => unsafe {
            klog_store_subscribe(store, null(), 0, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_subscription_receive" => unsafe {
            klog_subscription_receive(subscription, null(), null_mut(), 0, null_mut(), e)
        },
        "klog_subscription_receive_packed" => unsafe {
            klog_subscription_receive_packed(subscription, null(), null_mut(), 0, null_mut(), 0, e)
        },
        "klog_subscription_ack_and_receive" => unsafe {
            klog_subscription_ack_and_receive(subscription, null(), 0, null_mut(), null_mut(), e)
        },
        "klog_subscription_ack_and_receive_packed" => unsafe {
            klog_subscription_ack_and_receive_packed(
                subscription,
                null(),
                0,
                null_mut(),
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_subscription_close" => klog_subscription_close(subscription),
        "klog_store_ack" => unsafe { klog_store_ack(store, null(), null(), e) },
        "klog_store_ack_many" => unsafe { klog_store_ack_many(store, null(), 0, null(), e) },
        "klog_store_is_revoked" => unsafe {
            klog_store_is_revoked(store, null(), null(), null_mut(), e)
        },
        "klog_store_nack" => unsafe { klog_store_nack(store, null(), 0, 0, null(), 0, null(), e) },
        "klog_txn_begin" => unsafe { klog_txn_begin(store, null_mut(), e) },
        "klog_txn_get" => unsafe { klog_txn_get(txn, null(), 0, null(), 0, null(), null_mut(), e) },
        "klog_txn_get_packed" => unsafe {
            klog_txn_get_packed(
                txn,
                null(),
                0,
                null(),
                0,
                null(),
                null_mut(),
                null_mut(),
                0,
                e,
            )
        },
        "klog_txn_send" => unsafe { klog_txn_send(txn, null(), 0, null(), 0, e) },
        "klog_txn_send_packed" => unsafe { klog_txn_send_packed(txn, null(), 0, null(), 0, e) },
        "klog_txn_ack" => unsafe { klog_txn_ack(txn, null(), e) },
        "klog_txn_commit" => unsafe { klog_txn_commit(txn, 0, null(), e) },
        "klog_txn_close" => klog_txn_close(txn),
        other => call_jobs_by_name(other, e),
    }
}

fn call_jobs_by_name(name: &str, e: *mut klog_error) -> klog_status {
    let store = klog_store { id: 0 };
    let txn = klog_txn { id: 0 };
    match name {
        "klog_store_send_unique" => unsafe {
            klog_store_send_unique(store, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_store_send_unique_packed" => unsafe {
            klog_store_send_unique_packed(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_send_later" => unsafe {
            klog_store_send_later(store, null(), 0, null(), null(), null(), null_mut(), e)
        },
        "klog_store_send_later_packed" => unsafe {
            klog_store_send_later_packed(store, null(), 0, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_store_cancel_send" => unsafe {
            klog_store_cancel_send(store, null(), 0, null(), 0, null(), null_mut(), e)
        },
        "klog_store_list_jobs" => unsafe {
            klog_store_list_jobs(
                store,
                null(),
                0,
                null(),
                null(),
                0,
                null(),
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_store_retry_jobs" => unsafe {
            klog_store_retry_jobs(store, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_store_discard_jobs" => unsafe {
            klog_store_discard_jobs(store, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_store_pause_group" => unsafe {
            klog_store_pause_group(store, null(), 0, null(), 0, 0, null(), e)
        },
        "klog_store_rename_group" => unsafe {
            klog_store_rename_group(store, null(), 0, null(), 0, null(), 0, null(), e)
        },
        "klog_txn_send_unique" => unsafe { klog_txn_send_unique(txn, null(), 0, null(), e) },
        "klog_txn_send_unique_packed" => unsafe {
            klog_txn_send_unique_packed(txn, null(), 0, null(), 0, e)
        },
        "klog_txn_send_later" => unsafe {
            klog_txn_send_later(txn, null(), 0, null(), null(), null(), null_mut(), e)
        },
        "klog_txn_send_later_packed" => unsafe {
            klog_txn_send_later_packed(txn, null(), 0, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_txn_cancel_send" => unsafe {
            klog_txn_cancel_send(txn, null(), 0, null(), 0, null(), null_mut(), e)
        },
        other => call_waits_by_name(other, e),
    }
}

fn call_waits_by_name(name: &str, e: *mut klog_error) -> klog_status {
    let store = klog_store { id: 0 };
    match name {
        "klog_store_wait_for_key" => unsafe {
            klog_store_wait_for_key(store, null(), 0, null(), 0, -1, 0, null(), null_mut(), e)
        },
        "klog_store_wait_for_key_packed" => unsafe {
            klog_store_wait_for_key_packed(
                store,
                null(),
                0,
                null(),
                0,
                -1,
                0,
                null(),
                null_mut(),
                null_mut(),
                0,
                e,
            )
        },
        "klog_store_end_wait" => unsafe { klog_store_end_wait(store, 1, e) },
        other => call_keys_by_name(other, e),
    }
}

#[allow(clippy::too_many_lines, reason = "a table of calls")]
fn call_keys_by_name(name: &str, e: *mut klog_error) -> klog_status {
    let store = klog_store { id: 0 };
    let txn = klog_txn { id: 0 };
    match name {
        "klog_store_scan" => unsafe {
            klog_store_scan(
                store,
                null(),
                0,
                null(),
                null(),
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_store_scan_packed" => unsafe {
            klog_store_scan_packed(
                store,
                null(),
                0,
                null(),
                null(),
                null_mut(),
                0,
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_store_count_keys" => unsafe {
            klog_store_count_keys(store, null(), 0, null(), null(), null_mut(), e)
        },
        "klog_store_read_key" => unsafe {
            klog_store_read_key(
                store,
                null(),
                0,
                null(),
                0,
                0,
                null(),
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_store_read_key_packed" => unsafe {
            klog_store_read_key_packed(
                store,
                null(),
                0,
                null(),
                0,
                0,
                null(),
                null_mut(),
                0,
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_txn_read_key" => unsafe {
            klog_txn_read_key(
                txn,
                null(),
                0,
                null(),
                0,
                0,
                null(),
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_txn_read_key_packed" => unsafe {
            klog_txn_read_key_packed(
                txn,
                null(),
                0,
                null(),
                0,
                0,
                null(),
                null_mut(),
                0,
                null_mut(),
                0,
                null_mut(),
                e,
            )
        },
        "klog_store_end_offsets" => unsafe {
            klog_store_end_offsets(store, null(), 0, null(), null_mut(), 0, null_mut(), e)
        },
        "klog_txn_positions" => unsafe { klog_txn_positions(txn, null_mut(), 0, null_mut(), e) },
        other => panic!("no call of {other} here"),
    }
}

#[test]
fn a_call_on_another_thread_does_not_take_the_panic() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let flush_nothing = || unsafe { klog_flush_all(klog_manager { id: 0 }, 0, null_mut()) };
    panic_in("klog_flush_all");
    let on_other_thread = std::thread::spawn(flush_nothing).join().unwrap();
    assert_ne!(on_other_thread, KLOG_ERR_PANIC);
    assert_eq!(flush_nothing(), KLOG_ERR_PANIC);
}

#[test]
fn hc44_a_a_poisoned_manager_takes_no_changes_and_leaves_no_clean_marker() {
    let _alone = ONE_AT_A_TIME.lock().unwrap();
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    ok(|e| unsafe { klog_append_one(t, null(), 0, b"kept".as_ptr().cast(), 4, 1, null_mut(), e) });
    ok(|e| unsafe { klog_roll(t, null_mut(), e) });
    panic_in("klog_append: inside");
    let one = record(b"k", b"v");
    let err = refused(KLOG_ERR_PANIC, "klog_append", |e| unsafe {
        klog_append(t, &raw const one, 1, null(), null_mut(), e)
    });
    assert_ne!(err.flags & KLOG_ERRF_FATAL, 0);
    refused(KLOG_ERR_POISONED, "close it", |e| unsafe {
        klog_append(t, &raw const one, 1, null(), null_mut(), e)
    });
    refused(KLOG_ERR_POISONED, "close it", |e| unsafe {
        klog_flush_all(owner, 0, e)
    });
    let mut buf = [0u8; 200];
    let mut read = init!(klog_read_result);
    ok(|e| unsafe {
        klog_read(
            t,
            0,
            null(),
            buf.as_mut_ptr().cast(),
            buf.len(),
            &raw mut read,
            e,
        )
    });
    assert_eq!(read.batches, 1, "rolled data can still be read");
    close(owner);
    assert!(!root.path().join(".kafka_cleanshutdown").exists());
    let again = manager(root.path());
    let t = log(again, "t");
    assert_eq!(end_offset(t), 1);
    close(again);
    assert!(root.path().join(".kafka_cleanshutdown").exists());
}
