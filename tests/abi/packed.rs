//! The packed forms that only bindings use: several batches in one append, and records that are read in place.

use std::ptr::{null, null_mut};

use klog::unstable::ffi::append::*;
use klog::unstable::ffi::constants::*;
use klog::unstable::ffi::cursor::*;
use klog::unstable::ffi::read::*;
use klog::unstable::ffi::truncate::*;
use klog::unstable::ffi::types::*;
use klog_test_support::engine::{NOW, Rec, rec};
use klog_test_support::random::{Random, any_records};

use crate::calls::*;

const IN_PLACE: u8 = 32;

/// Writes a packed buffer as docs/reference/format.md describes it.
fn pack(records: &[Rec]) -> Vec<u8> {
    let len_of = |bytes: &[u8]| (bytes.len() as u32).to_le_bytes();
    let mut buffer = vec![0; 32];
    for record in records {
        let mut headers = Vec::new();
        for (name, value) in &record.headers {
            headers.extend(len_of(name.as_bytes()));
            headers.extend(value.as_deref().map_or([0xff; 4], len_of));
            headers.extend(name.as_bytes());
            headers.extend(value.as_deref().unwrap_or_default());
        }
        let key = record.key.as_deref().unwrap_or_default();
        let value = record.value.as_deref().unwrap_or_default();
        let mut entry = [&[0; 48], key, value, &headers].concat();
        entry.resize(entry.len().next_multiple_of(8), 0);
        let entry_len = len_of(&entry);
        entry[..4].copy_from_slice(&entry_len);
        entry[4] = 1;
        entry[5] = u8::from(record.key.is_some()) + 2 * u8::from(record.value.is_some());
        entry[16..24].copy_from_slice(&record.ts.max(1).to_le_bytes());
        entry[24..28].copy_from_slice(&len_of(key));
        entry[28..32].copy_from_slice(&len_of(value));
        entry[32..36].copy_from_slice(&len_of(&headers));
        entry[36..40].copy_from_slice(&(record.headers.len() as u32).to_le_bytes());
        entry[44..48].fill(0xff);
        buffer.extend(entry);
    }
    let total = buffer.len() as u64;
    buffer[..4].copy_from_slice(b"KPR1");
    buffer[4..8].copy_from_slice(&[1, 0, 32, 0]);
    buffer[8..12].copy_from_slice(&(records.len() as u32).to_le_bytes());
    buffer[16..24].fill(0xff);
    buffer[24..32].copy_from_slice(&total.to_le_bytes());
    buffer
}

/// Returns each record of a packed buffer in the usual form, and how many were in place.
fn unpack(buffer: &[u8]) -> (Vec<Vec<u8>>, usize) {
    let u32_at = |at: usize| u32::from_le_bytes(buffer[at..at + 4].try_into().unwrap()) as usize;
    let (mut records, mut in_place_count) = (Vec::new(), 0);
    let mut at = 32;
    for _ in 0..u32_at(8) {
        let entry_at = at;
        at += u32_at(at);
        if buffer[entry_at + 4] != 1 {
            continue;
        }
        let [key_len, value_len, headers_len] = [24, 28, 32].map(|field| u32_at(entry_at + field));
        let body_at = entry_at + 48;
        let mut record = buffer[entry_at + 4..body_at].to_vec();
        if record[1] & IN_PLACE == 0 {
            record.extend(&buffer[body_at..][..key_len + value_len + headers_len]);
        } else {
            in_place_count += 1;
            record[1] -= IN_PLACE;
            record.extend(&buffer[u32_at(body_at)..][..key_len]);
            record.extend(&buffer[u32_at(body_at + 4)..][..value_len]);
            record.extend(&buffer[body_at + 8..][..headers_len]);
        }
        records.push(record);
    }
    assert_eq!(at, buffer.len());
    (records, in_place_count)
}

fn append(t: klog_log, records: &[Rec], options: &klog_append_options) -> klog_append_result {
    let (packed, mut result) = (pack(records), init!(klog_append_result));
    let (at, len) = (packed.as_ptr().cast(), packed.len());
    ok(|e| unsafe { klog_append_packed(t, at, len, options, &raw mut result, e) });
    result
}

fn append_each(
    t: klog_log,
    packed: &[u8],
    options: &klog_append_options,
    results: &mut [klog_append_result],
    err: *mut klog_error,
) -> klog_status {
    let (at, len, count) = (packed.as_ptr().cast(), packed.len(), results.len());
    unsafe { klog_append_each_packed(t, at, len, options, results.as_mut_ptr(), count, err) }
}

fn stored_batches(t: klog_log) -> Vec<u8> {
    let (mut buffer, mut read) = (vec![0u8; 1 << 20], init!(klog_read_result));
    let (at, cap) = (buffer.as_mut_ptr().cast(), buffer.len());
    ok(|e| unsafe { klog_read(t, 0, null(), at, cap, &raw mut read, e) });
    assert_eq!(read.next_offset, end_offset(t));
    buffer.truncate(read.bytes as usize);
    buffer
}

#[test]
fn appending_each_buffer_stores_and_returns_what_separate_appends_do() {
    let mut random =
        Random::from_env("appending_each_buffer_stores_and_returns_what_separate_appends_do");
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let (together, apart) = (log(owner, "together"), log(owner, "apart"));
    let facts = |r: &klog_append_result| {
        let offsets = (r.first_offset, r.last_offset);
        (offsets, r.records, r.bytes_appended, r.max_timestamp)
    };
    for _ in 0..60 {
        let mut options = init!(klog_append_options);
        options.compression = *random.pick(&[KLOG_COMPRESSION_CONFIG, KLOG_COMPRESSION_LZ4]);
        let count = 1 + random.below(12);
        let batches: Vec<Vec<Rec>> = (0..count).map(|_| any_records(&mut random)).collect();
        let packed: Vec<u8> = batches.iter().flat_map(|records| pack(records)).collect();
        let mut results = vec![init!(klog_append_result); count];
        ok(|e| append_each(together, &packed, &options, &mut results, e));
        for (records, result) in batches.iter().zip(&results) {
            assert_eq!(facts(result), facts(&append(apart, records, &options)));
        }
    }
    assert_eq!(stored_batches(together), stored_batches(apart));
    close(owner);
}

#[test]
fn one_bad_buffer_or_option_appends_none_of_them() {
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    let good = pack(&[rec(NOW, "k", "v")]);
    let too_large = pack(&[rec(NOW, "k", &"v".repeat(2 << 20))]);
    let mut results = [init!(klog_append_result); 2];
    let mut options = init!(klog_append_options);
    for (second, status) in [
        (too_large, KLOG_ERR_MESSAGE_TOO_LARGE),
        (pack(&[]), KLOG_ERR_INVALID_ARGUMENT),
        (good[..good.len() - 8].to_vec(), KLOG_ERR_INVALID_ARGUMENT),
        (Vec::new(), KLOG_ERR_INVALID_ARGUMENT),
        (good.repeat(2), KLOG_ERR_INVALID_ARGUMENT),
    ] {
        let packed = [good.clone(), second].concat();
        refused(status, "", |e| {
            append_each(t, &packed, &options, &mut results, e)
        });
    }
    let packed = good.repeat(2);
    for flags in [
        KLOG_APPEND_HAS_PRODUCER,
        KLOG_APPEND_NONBLOCK,
        KLOG_APPEND_IF_LOG_END,
    ] {
        options.flags = flags;
        refused(KLOG_ERR_INVALID_ARGUMENT, "", |e| {
            append_each(t, &packed, &options, &mut results, e)
        });
    }
    options.flags = 0;
    refused(KLOG_ERR_INVALID_ARGUMENT, "at least one", |e| {
        append_each(t, &packed, &options, &mut results[..0], e)
    });
    results[1].struct_size = 0;
    refused(KLOG_ERR_STRUCT_SIZE, "struct_size", |e| {
        append_each(t, &packed, &options, &mut results, e)
    });
    assert_eq!(end_offset(t), 0);
    close(owner);
}

/// Reads to the log end. Returns the records, and how many were in place.
fn read_all(cursor: klog_cursor, random: &mut Random) -> (Vec<Vec<u8>>, usize) {
    let (mut all, mut in_place_count) = (Vec::new(), 0);
    loop {
        let mut buffer = vec![0xa5u8; *random.pick(&[6000, 20_000, 100_000])];
        let mut read = init!(klog_read_result);
        let (at, cap) = (buffer.as_mut_ptr().cast(), buffer.len());
        match call(|e| unsafe { klog_cursor_next_packed(cursor, at, cap, &raw mut read, e) }) {
            (KLOG_ERR_END, ..) => return (all, in_place_count),
            (status, message, _) => assert_eq!(status, KLOG_OK, "{message}"),
        }
        let (records, count) = unpack(&buffer[..read.bytes as usize]);
        assert_eq!(records.len() as u32, read.records);
        all.extend(records);
        in_place_count += count;
    }
}

#[test]
fn records_that_are_read_in_place_equal_those_that_are_copied() {
    let mut random = Random::from_env("records_that_are_read_in_place_equal_those_that_are_copied");
    let root = tempfile::tempdir().unwrap();
    let owner = manager(root.path());
    let t = log(owner, "t");
    let cursors = [0, KLOG_READ_IN_PLACE].map(|flags| {
        let (mut options, mut cursor) = (init!(klog_read_options), klog_cursor { id: 0 });
        options.flags = flags;
        ok(|e| unsafe { klog_cursor_open(t, 0, &raw const options, &raw mut cursor, e) });
        cursor
    });
    let mut in_place_total = 0;
    for _ in 0..60 {
        let mut batch_starts = Vec::new();
        for _ in 0..=random.below(150) {
            let mut records = any_records(&mut random);
            let len = random.below(4000);
            records[0].value = Some(random.bytes(len));
            let mut options = init!(klog_append_options);
            if random.once_in(60) {
                options.compression = KLOG_COMPRESSION_LZ4;
            }
            batch_starts.push(append(t, &records, &options).first_offset);
        }
        match random.below(4) {
            0 => ok(|e| unsafe { klog_truncate_to(t, *random.pick(&batch_starts), null_mut(), e) }),
            1 => {
                let offset = random.between(batch_starts[0] - 50, end_offset(t)).max(0);
                for cursor in cursors {
                    ok(|e| unsafe { klog_cursor_seek(cursor, offset, e) });
                }
            }
            _ => {}
        }
        let [copied, in_place] = cursors.map(|cursor| read_all(cursor, &mut random));
        assert!(copied.0 == in_place.0, "the records differ");
        assert_eq!(copied.1, 0);
        in_place_total += in_place.1;
    }
    assert!(in_place_total > 500, "{in_place_total}");
    close(owner);
}
