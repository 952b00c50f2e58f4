//! Tests of one segment, mostly on a simulated disk: appends, lookups, recovery, and the bytes of its indexes.
//!
//! A prefix in a test name is the rule that the test checks: `log_md_14_1` is in tests/spec/log.md, `hc11` in tests/spec/hard-cases.md
//! and `d20` in docs/reference/compatibility.md. An index interval of 0 gives every batch but the first an index entry.

use std::path::Path;
use std::sync::Arc;

use super::*;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::goldens::{T, unhex};
use crate::format::offset_index::OffsetEntry;
use crate::format::time_index::TimeEntry;
use crate::format::txn_index::AbortedTxn;
use crate::io::{OpenMode, SimFs, read_file};

mod look_ups;

const OPTIONS: SegmentOptions = SegmentOptions {
    index_interval_bytes: 4096,
    index_bytes_max: 10 * 1024 * 1024,
};

/// A recovery sink that ignores all batches.
struct NoopSink;

impl RecoverySink for NoopSink {
    fn batch(
        &mut self,
        _: &BatchHeader,
        _: Option<&Batch<'_>>,
    ) -> crate::Result<Option<AbortedTxn>> {
        Ok(None)
    }
}

/// Builds a batch of `records` records with the key `kk`. Their timestamps increase by one and end at `max`.
fn batch(base: i64, records: i64, max: i64, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for i in 0..records {
        let ts = TimestampMs((max - (records - 1 - i)).max(0));
        builder
            .push(
                ts,
                Some(b"kk"),
                Some(&vec![b'v'; value_bytes]),
                [].into_iter(),
            )
            .unwrap();
    }
    let options = BatchOptions {
        base_offset: Offset(base),
        ..BatchOptions::default()
    };
    builder.finish(&options).unwrap().to_vec()
}

/// Creates a simulated disk with one partition directory. Returns the disk, the same disk as a file system, and the directory.
fn sim() -> (SimFs, Arc<dyn FileSystem>, Arc<Path>) {
    let sim = SimFs::new();
    sim.create_dir(Path::new("/t-0")).unwrap();
    (sim.clone(), Arc::new(sim), Path::new("/t-0").into())
}

/// Creates an empty segment with the base offset `base`, without preallocation.
fn writer(
    fs: &Arc<dyn FileSystem>,
    dir: &Arc<Path>,
    base: i64,
    options: SegmentOptions,
) -> SegmentWriter {
    Segment::create(fs, dir, Offset(base), options, None, TimestampMs(0)).unwrap()
}

fn close(mut writer: SegmentWriter) -> Arc<Segment> {
    writer.finish().unwrap();
    writer.close()
}

fn append(writer: &mut SegmentWriter, batches: &[Vec<u8>]) {
    let headers: Vec<_> = batches
        .iter()
        .map(|b| *Batch::new(b).unwrap().header())
        .collect();
    writer.store(&batches.concat()).unwrap();
    writer.commit(&headers);
}

/// Reads a file of the partition directory.
fn file(fs: &dyn FileSystem, name: &str) -> Option<Vec<u8>> {
    read_file(fs, &Path::new("/t-0").join(name)).unwrap()
}

/// Returns the offset index as pairs of an offset and a position.
fn offsets(segment: &Segment) -> Vec<(i64, u32)> {
    let entries = segment.with_indexes(|i| i.offset_entries()).unwrap();
    entries
        .into_iter()
        .map(|OffsetEntry { offset, position }| (offset.0, position))
        .collect()
}

/// Returns the time index as pairs of a timestamp and an offset.
fn times(segment: &Segment) -> Vec<(i64, i64)> {
    let entries = segment.with_indexes(|i| i.time_entries()).unwrap();
    entries
        .into_iter()
        .map(|TimeEntry { timestamp, offset }| (timestamp.0, offset.0))
        .collect()
}

#[test]
fn g_segment_single_appends_write_the_same_index_files_as_kafka() {
    let (_, fs, dir) = sim();
    let mut w = writer(
        &fs,
        &dir,
        1000,
        SegmentOptions {
            index_interval_bytes: 146,
            ..OPTIONS
        },
    );
    // The appends from which Kafka wrote the expected index bytes below: base offset, last offset, size, max timestamp. `T` is a fixed
    // timestamp.
    for (base, last, size, max) in [
        (1000, 1000, 73, T),
        (1001, 1001, 73, T + 5),
        (1002, 1002, 73, T + 5),
        (1003, 1003, 73, T + 3),
        (1004, 1005, 85, T + 10),
        (1006, 1006, 73, T + 9),
        (1007, 1007, 73, T + 20),
        (1008, 1008, 73, T + 1),
    ] {
        let records = last - base + 1;
        // Find the value size that gives the batch the required size.
        let bytes = (0..40)
            .map(|n| batch(base, records, max, n))
            .find(|b| b.len() == size)
            .unwrap();
        append(&mut w, &[bytes]);
    }
    let segment = close(w);
    assert_eq!(
        file(&*fs, "00000000000000001000.index").unwrap(),
        unhex("00000003000000db0000000600000179")
    );
    assert_eq!(
        file(&*fs, "00000000000000001000.timeindex").unwrap(),
        unhex("0000018bcfe56805000000010000018bcfe5680a000000050000018bcfe5681400000007")
    );
    assert_eq!(
        segment.max_timestamp().unwrap(),
        MaxTimestamp {
            timestamp: TimestampMs(T + 20),
            offset: Offset(1007)
        }
    );
    // Recovery writes the same index bytes as a writer that was never restarted.
    let again = Segment::open(&fs, &dir, Offset(1000), *segment.options(), TimestampMs(0)).unwrap();
    again.recover(&mut NoopSink).unwrap().0.finish().unwrap();
    assert_eq!(
        file(&*fs, "00000000000000001000.index").unwrap(),
        unhex("00000003000000db0000000600000179")
    );
}

/// Builds a batch of five records and 116 bytes, as in tests/spec/log.md 14. `base` is its base offset, and `max` its max timestamp.
/// Consecutive batches thus start at the positions 0, 116, 232, 348 and so on.
fn five(base: i64, max: i64) -> Vec<u8> {
    let built = batch(base, 5, max, 2);
    assert_eq!(built.len(), 116, "the size in tests/spec/log.md 14");
    built
}

#[test]
fn log_md_14_1_one_append_of_several_batches_writes_several_entries() {
    let (_, fs, dir) = sim();
    let mut w = writer(
        &fs,
        &dir,
        0,
        SegmentOptions {
            index_interval_bytes: 100,
            ..OPTIONS
        },
    );
    append(
        &mut w,
        &[five(0, 1000), five(5, 1001), five(10, 1002), five(15, 1003)],
    );
    assert_eq!(offsets(w.segment()), [(9, 116), (14, 232), (19, 348)]);
    assert_eq!(times(w.segment()), [(1001, 9), (1002, 14), (1003, 19)]);
}

#[test]
fn log_md_14_2_and_d20_a_full_index_stays_full_and_the_append_succeeds() {
    let (_, fs, dir) = sim();
    let mut w = writer(
        &fs,
        &dir,
        0,
        SegmentOptions {
            index_interval_bytes: 100,
            // Space for 6 offset entries, and for 4 time entries, of which the last is reserved.
            index_bytes_max: 48,
        },
    );
    let batches: Vec<_> = (0..12).map(|i| five(5 * i, 1000 + i)).collect();
    append(&mut w, &batches);
    assert_eq!(w.segment().size_bytes(), 1392);
    assert_eq!(offsets(w.segment()).len(), 6);
    assert_eq!(times(w.segment()).len(), 3);
    assert!(w.is_index_full());
    let segment = close(w);
    assert_eq!(
        times(&segment).last(),
        Some(&(1011, 59)),
        "closing adds the final entry in the reserved slot"
    );
    assert_eq!(
        segment
            .translate(Offset(57), 1392)
            .unwrap()
            .unwrap()
            .base_offset,
        Offset(55)
    );
}

#[test]
fn translate_finds_the_batch_that_holds_an_offset_or_the_next_one() {
    let (_, fs, dir) = sim();
    let mut w = writer(
        &fs,
        &dir,
        0,
        SegmentOptions {
            index_interval_bytes: 0,
            ..OPTIONS
        },
    );
    append(&mut w, &[five(0, 1), five(10, 2), five(20, 3)]);
    let segment = close(w);
    let at = |o| {
        segment
            .translate(Offset(o), 348)
            .unwrap()
            .map(|b| (b.base_offset.0, b.position))
    };
    assert_eq!(at(0), Some((0, 0)));
    assert_eq!(at(4), Some((0, 0)));
    assert_eq!(at(5), Some((10, 116)), "a gap resolves to the next batch");
    assert_eq!(at(24), Some((20, 232)));
    assert_eq!(at(25), None);
    assert_eq!(
        segment.translate(Offset(20), 300).unwrap(),
        None,
        "a batch that ends beyond the given position is not returned"
    );
    assert_eq!(segment.read_next_offset().unwrap(), Offset(25));
}

#[test]
fn hc11_a_corrupt_index_is_rebuilt_before_it_is_used() {
    let (_, fs, dir) = sim();
    let mut w = writer(
        &fs,
        &dir,
        0,
        SegmentOptions {
            index_interval_bytes: 0,
            ..OPTIONS
        },
    );
    append(&mut w, &[five(0, 1), five(5, 2), five(10, 3), five(15, 4)]);
    let options = *w.segment().options();
    close(w);
    let good = file(&*fs, "00000000000000000000.index").unwrap();
    let good_times = file(&*fs, "00000000000000000000.timeindex").unwrap();
    // Three entries, each a relative offset and a position of 4 bytes: (9, 116), (14, 232), (19, 348). The segment has 464 bytes.
    assert_eq!(good.len(), 24);
    // The last position is far beyond the end of the segment.
    let mut position = good.clone();
    position[20..24].copy_from_slice(&1_000_000u32.to_be_bytes());
    // The first offset is above the second.
    let mut unsorted = good.clone();
    unsorted[3] = 20;
    // The last position is 256 + 232, just beyond the end of the segment.
    let mut past_end = good.clone();
    past_end[23] = 232;
    // The first offset is negative.
    let mut negative = good.clone();
    negative[0] = 0x80;
    for corrupt in [
        position,
        unsorted,
        past_end,
        negative,
        // Only zeros, and a partial entry at the end.
        vec![0; 32],
        [good.clone(), vec![1; 3]].concat(),
    ] {
        let path = segment_path("00000000000000000000.index");
        write_all(&*fs, &path, &corrupt);
        let segment = Segment::open(&fs, &dir, Offset(0), options, TimestampMs(0)).unwrap();
        assert_eq!(
            segment.check_index_files().unwrap(),
            open::IndexFiles::Wrong,
            "{corrupt:?}"
        );
        assert_eq!(segment.read_next_offset().unwrap(), Offset(20));
        assert_eq!(
            file(&*fs, "00000000000000000000.index").unwrap(),
            good,
            "{corrupt:?}"
        );
    }
    // A time entry has 12 bytes, and starts with a timestamp of 8. Make the third timestamp larger than that of its batch.
    let mut later = good_times.clone();
    later[24 + 7] += 1;
    // No entry, one or two zero entries, a partial entry, and the wrong timestamp.
    for corrupt in [&[], &[0; 12][..], &[0; 24], &good_times[..13], &later] {
        let path = segment_path("00000000000000000000.timeindex");
        write_all(&*fs, &path, corrupt);
        let segment = Segment::open(&fs, &dir, Offset(0), options, TimestampMs(0)).unwrap();
        assert_eq!(
            segment.check_index_files().unwrap(),
            open::IndexFiles::Wrong
        );
        segment.rebuild_indexes().unwrap();
        assert_eq!(times(&segment), [(2, 9), (3, 14), (4, 19)]);
    }
}

fn segment_path(name: &str) -> std::path::PathBuf {
    Path::new("/t-0").join(name)
}

fn write_all(fs: &dyn FileSystem, path: &Path, content: &[u8]) {
    let file = fs.open(path, OpenMode::Truncate).unwrap();
    if !content.is_empty() {
        file.write_at(content, 0).unwrap();
    }
}

#[test]
fn recovery_truncates_before_the_first_invalid_batch() {
    let (_, fs, dir) = sim();
    let good = [five(0, 1), five(5, 2), five(10, 3)].concat();
    let flip = |at: usize| {
        let mut bytes = good.clone();
        bytes[at] ^= 1;
        bytes
    };
    // The contents of the `.log` file, and the number of bytes that recovery keeps.
    let cases: Vec<(Vec<u8>, u64)> = vec![
        (good.clone(), 348),
        // A flipped bit in the records of the second batch, in its size field, and in the records of the third batch.
        (flip(120 + 60), 116),
        (flip(116 + 11), 116),
        (flip(300), 232),
        // The third batch is incomplete.
        (good[..347].to_vec(), 232),
        (good[..240].to_vec(), 232),
        // Zeros or garbage follow the last batch.
        ([good.clone(), vec![0; 4096]].concat(), 348),
        ([good.clone(), vec![7; 5]].concat(), 348),
        // A decreasing offset ends the log, regardless of the index interval (tests/spec/hard-cases.md HC13).
        ([good.clone(), five(2, 9)].concat(), 348),
        ([good.clone(), five(10, 9)].concat(), 348),
        // An offset gap is legal.
        ([good.clone(), five(100, 9)].concat(), 464),
    ];
    for (bytes, kept) in cases {
        for interval in [0, 4096] {
            write_all(&*fs, &segment_path("00000000000000000000.log"), &bytes);
            let options = SegmentOptions {
                index_interval_bytes: interval,
                ..OPTIONS
            };
            let segment = Segment::open(&fs, &dir, Offset(0), options, TimestampMs(0)).unwrap();
            let (mut writer, recovery) = segment.recover(&mut NoopSink).unwrap();
            assert_eq!(
                file(&*fs, "00000000000000000000.log").unwrap(),
                bytes,
                "the file must not be truncated before finish"
            );
            writer.finish().unwrap();
            assert_eq!(writer.segment().size_bytes(), kept);
            assert_eq!(recovery.truncated_bytes, bytes.len() as u64 - kept);
            assert_eq!(recovery.reason.is_some(), recovery.truncated_bytes > 0);
            assert_eq!(
                file(&*fs, "00000000000000000000.log").unwrap(),
                bytes[..kept as usize]
            );
        }
    }
}

#[test]
fn hc22_an_io_error_in_recovery_truncates_nothing() {
    let (disk, fs, dir) = sim();
    let bytes = [five(0, 1), five(5, 2)].concat();
    write_all(&*fs, &segment_path("00000000000000000000.log"), &bytes);
    disk.inject(crate::io::sim::Fault::once(
        crate::io::sim::OpKind::Read,
        ".log",
        libc::EIO,
    ));
    let segment = Segment::open(&fs, &dir, Offset(0), OPTIONS, TimestampMs(0)).unwrap();
    assert!(segment.recover(&mut NoopSink).is_err());
    assert_eq!(file(&*fs, "00000000000000000000.log").unwrap(), bytes);
}

#[test]
fn hc12_bytes_after_the_last_batch_are_detected() {
    let (_, fs, dir) = sim();
    let good = [five(0, 1), five(5, 2)].concat();
    // The number of zeros after the last batch. Kafka ignores up to 17 trailing bytes, and rejects more (tests/spec/records.md 2.14).
    for (tail, is_valid) in [
        (0, true),
        (1, false),
        (10, false),
        (17, false),
        (18, false),
        (100, false),
    ] {
        write_all(
            &*fs,
            &segment_path("00000000000000000000.log"),
            &[good.clone(), vec![0; tail]].concat(),
        );
        let segment = Segment::open(&fs, &dir, Offset(0), OPTIONS, TimestampMs(0)).unwrap();
        segment.rebuild_indexes().unwrap();
        assert_eq!(
            segment.check_tail(Offset::NONE).unwrap().is_ok(),
            is_valid,
            "{tail}"
        );
    }
}

#[test]
fn hc42_b_an_index_truncated_by_another_process_changes_no_answer() {
    let dir = tempfile::tempdir().unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(crate::io::RealFs);
    let path: Arc<Path> = dir.path().into();
    let mut w = writer(
        &fs,
        &path,
        0,
        SegmentOptions {
            index_interval_bytes: 0,
            ..OPTIONS
        },
    );
    // Enough batches that the index files are not read whole.
    let batches: Vec<_> = (0..2000).map(|i| five(5 * i, 1000 + i)).collect();
    append(&mut w, &batches);
    let size = w.segment().size_bytes();
    let segment = close(w);
    assert!(segment.translate(Offset(9000), size).unwrap().is_some());
    for name in [
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
    ] {
        fs.open(&dir.path().join(name), OpenMode::ReadWrite)
            .unwrap()
            .set_len(0)
            .unwrap();
    }
    let batch = segment.translate(Offset(9000), size).unwrap().unwrap();
    assert_eq!(batch.base_offset, Offset(9000));
    let found = segment.find_by_timestamp(TimestampMs(2500), Offset(0), size, 1000);
    assert_eq!(found.unwrap().unwrap().offset, Offset(7504));
    // The `.log` file is read with pread, so its truncation causes an error.
    fs.open(
        &dir.path().join("00000000000000000000.log"),
        OpenMode::ReadWrite,
    )
    .unwrap()
    .set_len(0)
    .unwrap();
    let mut scan = BatchScan::new(Arc::clone(segment.file()), 0..size);
    assert!(scan.next_batch().is_err());
}

#[test]
fn hc42_c_appends_add_entries_to_existing_empty_index_files() {
    let (_, fs, dir) = sim();
    for end in ["log", "index", "timeindex"] {
        write_all(
            &*fs,
            &segment_path(&format!("00000000000000000000.{end}")),
            &[],
        );
    }
    let options = SegmentOptions {
        index_interval_bytes: 0,
        ..OPTIONS
    };
    let segment = Segment::open(&fs, &dir, Offset(0), options, TimestampMs(0)).unwrap();
    let mut w = segment.into_writer().unwrap();
    append(&mut w, &[five(0, 1), five(5, 2)]);
    close(w);
    // Each file has exactly one entry.
    assert_eq!(file(&*fs, "00000000000000000000.index").unwrap().len(), 8);
    assert_eq!(
        file(&*fs, "00000000000000000000.timeindex").unwrap().len(),
        12
    );
}

#[test]
fn log_md_2_14_a_lookup_finds_the_first_record_at_or_after_a_timestamp() {
    let (_, fs, dir) = sim();
    let mut w = writer(&fs, &dir, 0, OPTIONS);
    // The records have the timestamps 100-104, 200-204 and 150-154.
    append(&mut w, &[five(0, 104), five(5, 204), five(10, 154)]);
    let segment = w.segment();
    // Returns the timestamp and offset of the first record at or after the offset `start` with a timestamp of at least `t`.
    let find = |t, start| {
        segment
            .find_by_timestamp(TimestampMs(t), Offset(start), 348, 1000)
            .unwrap()
            .map(|r| (r.timestamp.0, r.offset.0))
    };
    assert_eq!(find(0, 0), Some((100, 0)));
    assert_eq!(find(103, 0), Some((103, 3)));
    assert_eq!(find(105, 0), Some((200, 5)));
    assert_eq!(find(105, 8), Some((203, 8)));
    assert_eq!(find(205, 0), None);
    assert_eq!(find(152, 10), Some((152, 12)));
}

#[test]
fn zero_filling_loses_no_synced_byte_on_power_loss_and_stops_after_finish() {
    let (disk, fs, dir) = sim();
    let mut w =
        Segment::create(&fs, &dir, Offset(0), OPTIONS, Some(1 << 20), TimestampMs(0)).unwrap();
    let name = "00000000000000000000.log";
    disk.sync_all();
    disk.record_moments();
    // The disk records its state at each change (a *moment*). A power cut at any moment must leave all synced bytes.
    let (writes, mut synced) = (disk.counts().writes, Vec::new());
    for n in 0..30 {
        let bytes = batch(n, 1, T, 10_000);
        append(&mut w, std::slice::from_ref(&bytes));
        w.segment().file().sync().unwrap();
        for moment in disk.take_moments() {
            let left = file(&moment.after_power_cut(n as u64), name).unwrap();
            assert!(left.starts_with(&synced), "{n}");
        }
        disk.record_moments();
        synced.extend(bytes);
    }
    assert_eq!(
        disk.counts().writes - writes,
        30 + 2,
        "30 appends, and 2 writes of 256 KiB of zeros"
    );
    w.finish().unwrap();
    // `finish` has removed the preallocated space, so later appends write no zeros.
    (30..60).for_each(|n| append(&mut w, &[batch(n, 1, T, 10_000)]));
    assert_eq!(w.segment().file().len().unwrap(), w.segment().size_bytes());
}
