//! klog's typed answers, in the words of the referee's `segments`, `producer` and `tail`.

use std::sync::Arc;

use klog::{CursorOptions, Isolation, Log, ProducerId, Result};

pub(crate) fn segment_lines(log: &Log) -> Result<String> {
    let mut lines = Vec::new();
    for segment in log.segment_infos()? {
        assert_eq!(segment.path.parent(), Some(&*log.dir()));
        lines.push(format!(
            "base={} end={} bytes={} max_ts={} file={} active={}",
            segment.base_offset,
            segment.end_offset,
            segment.bytes,
            segment.max_timestamp.map_or(-1, |time| time.0),
            segment.path.file_name().unwrap().display(),
            u8::from(segment.is_active)
        ));
    }
    Ok(lines.join("\n"))
}

pub(crate) fn producer_line(log: &Log, id: i64) -> String {
    let Some(producer) = log.producer(ProducerId(id)) else {
        return "none".to_owned();
    };
    // These are the fields of klog_producer_get.
    let state = producer.snapshot_entry(ProducerId(id));
    format!(
        "epoch={} last_seq={} ts={} coordinator_epoch={} txn_first={}",
        state.epoch,
        state.last_sequence,
        state.timestamp,
        state.coordinator_epoch,
        state.txn_first_offset.map_or(-1, |offset| offset.0)
    )
}

pub(crate) fn tail_line(log: &Arc<Log>, count: u64) -> Result<String> {
    let options = CursorOptions {
        isolation: Isolation::LogEnd,
        ..CursorOptions::stored()
    };
    let mut cursor = log.cursor(log.start_offset(), options);
    cursor.seek_to_tail(count)?;
    let mut offsets = Vec::new();
    while let Some(record) = cursor.next_records(1)?.get(0) {
        offsets.push(record.offset.0);
    }
    Ok(format!("{offsets:?}"))
}
