//! Valid arguments for each function, and the status that they should get.

use super::header::{Function, HANDLES, Parameter, growable, uses_store};

/// Functions that answer something else than KLOG_OK when all is well with their arguments.
const ANSWERS: [(&str, &str); 9] = [
    // The group has a member.
    ("klog_store_rename_group", "KLOG_ERR_BUSY"),
    ("klog_manager_open_progress", "KLOG_ERR_END"),
    ("klog_events_poll", "KLOG_ERR_TIMED_OUT"),
    ("klog_waiter_poll", "KLOG_ERR_TIMED_OUT"),
    ("klog_manager_resolve", "KLOG_ERR_INVALID_ARGUMENT"),
    ("klog_log_promote", "KLOG_ERR_INVALID_ARGUMENT"),
    // Nothing was paused.
    ("klog_clean_resume", "KLOG_ERR_INVALID_ARGUMENT"),
    // No cleaner runs.
    ("klog_clean_await", "KLOG_ERR_TIMED_OUT"),
    // The log has no producer.
    ("klog_producer_get", "KLOG_ERR_END"),
];

/// Functions that do not return KLOG_ERR_CLOSED after the close of the manager or the store: what is known stays known.
const ANSWERS_AFTER_CLOSE: [(&str, &str); 3] = [
    ("klog_txn_positions", "KLOG_OK"),
    ("klog_appender_wait", "KLOG_OK"),
    ("klog_appender_flush", "KLOG_OK"),
];

pub(super) fn answer(function: &Function) -> &'static str {
    let known = ANSWERS.iter().find(|(name, _)| *name == function.name);
    known.map_or("KLOG_OK", |(_, answer)| answer)
}

pub(super) fn answer_after_close(function: &Function) -> &'static str {
    let known = ANSWERS_AFTER_CLOSE
        .iter()
        .find(|(name, _)| *name == function.name);
    known.map_or("KLOG_ERR_CLOSED", |(_, answer)| answer)
}

/// A valid argument for a function of the store, or "" for the general one.
fn store_argument(parameter: &Parameter) -> &'static str {
    match (&*parameter.name, &*parameter.of) {
        ("dir" | "target", _) => "second_path",
        ("topic" | "reason" | "id", _) => "\"t\"",
        ("name", _) => "\"u\"",
        ("after", "int64_t") => "-1",
        ("key", _) => "\"key\"",
        ("after", _) => "\"\"",
        ("record", _) => "&later_record",
        ("key_len" | "reason_len" | "id_len" | "name_len" | "count" | "max", "size_t")
        | ("limit", _) => "1",
        ("buf", "const void *") => "packed",
        ("len", _) => "packed_len",
        ("buf", "klog_position *") => "positions",
        ("buf", _) => "large",
        ("cap", _) => "sizeof large",
        ("call", _) => "&one_minute",
        ("delivery" | "deliveries", _) => "&received.delivery",
        (_, "klog_store *") => "&second_store",
        (_, "klog_subscription *") => "&second_subscription",
        (_, "klog_txn *") => "&second_txn",
        _ => "",
    }
}

/// The arguments of a unique send, which needs a queue, and of a send for later. Both take one record.
fn single_send_argument(function: &str, name: &str) -> Option<&'static str> {
    let is_unique = function.contains("send_unique");
    match name {
        _ if !is_unique && !function.contains("send_later") => None,
        "buf" => Some("later_packed"),
        "len" => Some("later_packed_len"),
        "topic" if is_unique => Some("\"q\""),
        _ => None,
    }
}

/// An argument that is in order: by function and name, by name, by type.
#[allow(
    clippy::match_same_arms,
    clippy::too_many_lines,
    reason = "a table, in the order of the functions"
)]
pub(super) fn argument(function: &Function, parameter: &Parameter) -> String {
    let (name, of) = (parameter.name.as_str(), parameter.of.as_str());
    let own = format!("{}.{name}", function.name.trim_start_matches("klog_"));
    let by_place = match own.as_str() {
        "abi_check.abi" => "KLOG_ABI",
        "abi_check.layout_hash_of_header" => "KLOG_LAYOUT_HASH",
        "config_set_topic.key" => "\"retention.ms\"",
        "config_load.properties" => "\"log.retention.ms=5\\n\"",
        "config_load.len" => "KLOG_NTS",
        "manager_set_config.changes" => "broker_changes",
        "log_set_config.overrides" | "log_alter_config.set" => "topic_overrides",
        "log_alter_config.delete_keys" => "\"flush.ms\"",
        "log_alter_config.delete_keys_len" => "KLOG_NTS",
        "events_poll.cancel" => "(klog_cancel){0}",
        "manager_open_progress.dir" => "second_path",
        "append_one.key" | "append_one.value" => "\"value\"",
        "append_one.key_len" | "append_one.value_len" => "5",
        "append_one.timestamp_ms" => "KLOG_TIMESTAMP_NOW",
        "append.count" | "encode.count" | "appender_add.count" => "2",
        "append_many.count" | "append_many_packed.count" | "append_each_packed.count" => "1",
        "write_batch_expect_key.key_len" => "3",
        "write_batch_append.count" => "2",
        "write_batch_append_packed.len" | "append_each_packed.len" => "packed_len",
        "append_many.items" => "&item",
        "append_many_packed.items" => "&packed_item",
        "appender_wait.ticket" => "ticket",
        "cursor_next.cap" | "decode.cap" => "4",
        "topic_cursor_next.cap" | "topic_cursor_next_packed.cap" => "4",
        "topic_cursor_next_packed.size" => "sizeof buf",
        "backup_start_keeping.dir" => "path",
        "backup_start_keeping.target" => "second_path",
        "backup_start_keeping.out" => "&started_job",
        "aborted_txns.upto" => "2",
        "epoch_assign.start_offset" | "epoch_assign.epoch" => "2",
        "high_watermark_set.hw" | "append_marker.producer_id" => "1",
        "high_watermark_raise.hw" | "append_marker_with.producer_id" => "1",
        "cursor_seek_tail.count" => "1",
        "flush.upto_offset" | "truncate_fully.log_start_offset" | "tick.now_ms" => "-1",
        "manager_close.timeout_ms" | "log_move.timeout_ms" => "-1",
        "append_packed.len" | "appender_add_packed.len" | "encode_packed.len" => "packed_len",
        "append_batches.len" | "decode.len" | "decode_packed.len" => "batches_len",
        "meta_create.directory_id" => "(const uint8_t *)\"0123456789abcdef\"",
        "partition_for_key.key_len" | "partition_for_key.partitions" => "3",
        "verify_start.dir" | "backup_start.dir" | "backup_start_with.dir" => "path",
        "verify_start.out" | "backup_start.out" | "backup_start_with.out" => "&started_job",
        "backup_start.target" | "backup_start_with.target" => "second_path",
        "table_get.key" | "table_append_if.key" | "table_append_if_packed.key" => "\"key\"",
        "table_get.key_len" | "table_append_if.key_len" | "table_append_if_packed.key_len" => "3",
        "table_append_if.count" => "2",
        "table_append_if_packed.len" => "packed_len",
        "metrics_read.cap" => "512",
        "metrics_text.cap" | "metrics_list.cap" => "65536",
        _ => "",
    };
    let by_place = if let Some(argument) = single_send_argument(&function.name, name) {
        argument
    } else if ["store_end_offsets.cap", "txn_positions.cap"].contains(&own.as_str()) {
        "sizeof positions / sizeof *positions"
    } else if uses_store(&function.name) {
        store_argument(parameter)
    } else {
        by_place
    };
    if !by_place.is_empty() {
        return by_place.to_owned();
    }
    match (name, of) {
        (_, "klog_manager_options *" | "const klog_manager_options *") => {
            "&manager_options".to_owned()
        }
        ("topic_name" | "group", _) => "\"t\"".to_owned(),
        ("key", _) => "\"log.retention.ms\"".to_owned(),
        ("value", _) => "\"5\"".to_owned(),
        ("expected_offset", _) => "2".to_owned(),
        ("cluster_id", _) => "\"cluster\"".to_owned(),
        (
            "topic_len" | "key_len" | "value_len" | "cluster_id_len" | "dir_len" | "group_len"
            | "target_len",
            _,
        ) => "KLOG_NTS".to_owned(),
        ("records", _) => "records".to_owned(),
        ("packed", _) => "packed".to_owned(),
        ("batches", _) => "batches".to_owned(),
        ("values", _) => "(uint64_t *)large".to_owned(),
        ("buf", "klog_ready *") => "(klog_ready *)large".to_owned(),
        ("buf", "klog_aborted_txn *") => "(klog_aborted_txn *)large".to_owned(),
        ("buf", "klog_segment *") => "(klog_segment *)large".to_owned(),
        ("buf", "char *") => "large".to_owned(),
        ("buf", _) => "buf".to_owned(),
        ("cap", _) if function.name == "klog_aborted_txns" => "16".to_owned(),
        ("cap", _) if function.name == "klog_waiter_poll" => "4".to_owned(),
        ("cap" | "buf_cap", _) => "sizeof buf".to_owned(),
        (_, "klog_log") => "opened_log".to_owned(),
        (_, of) if HANDLES.contains(&of) => of.trim_start_matches("klog_").to_owned(),
        ("err", _) => "&err".to_owned(),
        (_, of) if growable(of).is_some() => format!(
            "&{}",
            of.trim_start_matches("const ")
                .trim_start_matches("klog_")
                .trim_end_matches(" *")
        ),
        (_, of) if of.ends_with('*') => format!("({of})scratch"),
        _ => "0".to_owned(),
    }
}

/// The call with one argument in place of that which is in order.
pub(super) fn call(function: &Function, instead: Option<(&str, &str)>) -> String {
    let arguments: Vec<String> = function
        .parameters
        .iter()
        .map(|parameter| match instead {
            Some((name, argument)) if name == parameter.name => argument.to_owned(),
            _ => argument(function, parameter),
        })
        .collect();
    format!("{}({})", function.name, arguments.join(", "))
}
