//! Compares lookups by offset and by timestamp with a linear scan, and counts the reads that they take.
//!
//! The helpers come from the parent module. The last argument of `find_by_timestamp`, 1000, limits the size of a decompressed record,
//! and has no effect here.

use proptest::prelude::*;

use super::*;

/// `index.interval.bytes`.
const INTERVAL: u64 = 400;

fn options() -> SegmentOptions {
    SegmentOptions {
        index_interval_bytes: INTERVAL,
        ..OPTIONS
    }
}

/// Builds one batch for each shape: the record count, the size of each value, the offset gap before the batch, and its max timestamp.
fn batches(shapes: &[(i64, usize, i64, i64)]) -> Vec<Vec<u8>> {
    let mut next = 0;
    let build = |&(records, value_bytes, gap, time): &(i64, usize, i64, i64)| {
        let base = next + gap;
        next = base + records;
        batch(base, records, time, value_bytes)
    };
    shapes.iter().map(build).collect()
}

fn closed_or_not(writer: SegmentWriter, is_closed: bool) -> Arc<Segment> {
    if is_closed {
        close(writer)
    } else {
        writer.segment().clone()
    }
}

proptest! {
    #[test]
    fn a_lookup_finds_the_same_as_a_linear_scan(
        // The value sizes give batches that are smaller than the index interval, near it, and larger.
        shapes in proptest::collection::vec(
            (1i64..6, prop_oneof![0usize..20, 100usize..130, 200usize..1000], prop_oneof![4 => Just(0i64), 1 => 1i64..9], 20i64..90),
            1..40,
        ),
        is_closed in any::<bool>(),
        buffer_bytes in 0usize..3000,
        end in any::<prop::sample::Index>(),
    ) {
        let (_, fs, dir) = sim();
        let mut w = writer(&fs, &dir, 0, options());
        let appended = batches(&shapes);
        append(&mut w, &appended);
        let segment = closed_or_not(w, is_closed);
        // The lookups may read only the first `visible` batches.
        let visible = end.index(appended.len() + 1);
        let end: usize = appended.iter().take(visible).map(Vec::len).sum();
        let bytes = appended.concat();
        let last = appended.last().map_or(0, |b| Batch::new(b).unwrap().header().last_offset.0);
        let mut places = Vec::new();
        let mut at = 0;
        for batch in &appended[..visible] {
            places.push((at, Batch::new(batch).unwrap()));
            at += batch.len();
        }
        // Look up every offset, and two beyond the end.
        for target in 0..=last + 2 {
            let expected = places.iter().find(|(_, b)| b.header().last_offset.0 >= target);
            let mut ahead = vec![0; buffer_bytes];
            let found = segment.translate_reading(Offset(target), end as u64, &mut ahead).unwrap();
            let batch = found.map(|(batch, _)| batch);
            prop_assert_eq!(segment.translate(Offset(target), end as u64).unwrap(), batch);
            prop_assert_eq!(batch.map(|b| b.position), expected.map(|&(at, _)| at as u64));
            if let Some((batch, held)) = found {
                let from = usize::try_from(batch.position).unwrap();
                prop_assert!(held <= end - from);
                prop_assert_eq!(&ahead[..held], &bytes[from..from + held]);
                prop_assert_eq!(Some(batch.last_offset), expected.map(|(_, b)| b.header().last_offset));
                prop_assert_eq!(Some(batch.base_offset), expected.map(|(_, b)| b.header().base_offset));
            }
        }
        // Look up timestamps from below the smallest to above the largest.
        for time in 10..95 {
            for start in [0, last / 2, last] {
                let all = appended[..visible].iter().flat_map(|bytes| {
                    let header = *Batch::new(bytes).unwrap().header();
                    let count = i64::from(header.record_count);
                    (0..count).map(move |i| {
                        let at = (header.max_timestamp.0 - (count - 1 - i)).max(0);
                        (at, header.base_offset.0 + i)
                    })
                });
                let expected = all.into_iter().find(|&(at, offset)| at >= time && offset >= start);
                let found = segment.find_by_timestamp(TimestampMs(time), Offset(start), end as u64, 1000).unwrap();
                prop_assert_eq!(found.map(|r| (r.timestamp.0, r.offset.0)), expected, "{} from {}", time, start);
            }
        }
    }
}

#[test]
fn a_lookup_of_a_batch_larger_than_the_index_interval_takes_one_read() {
    let (disk, fs, dir) = sim();
    let mut w = writer(&fs, &dir, 0, options());
    // 20 batches of five records with values of 300 bytes, and with the max timestamps 100, 200 and so on.
    let shapes: Vec<_> = (0..20).map(|i| (5, 300, 0, 100 * (i + 1))).collect();
    append(&mut w, &batches(&shapes));
    let segment = w.segment();
    let end = segment.size_bytes();
    let mut buffer = [0; 4096];
    // Start at the third batch. The first has no index entry, so a lookup cannot tell that the second follows it directly.
    for offset in 10..100 {
        let before = disk.counts().reads;
        let (batch, held) = segment
            .translate_reading(Offset(offset), end, &mut buffer)
            .unwrap()
            .unwrap();
        assert_eq!(held, batch.size_bytes as usize, "the whole batch was read");
        let found = segment
            .find_by_timestamp(TimestampMs(100 * (offset / 5 + 1)), Offset(0), end, 1000)
            .unwrap();
        // The lookup was for the max timestamp of the batch, which belongs to its last record.
        assert_eq!(found.map(|r| r.offset.0), Some(offset / 5 * 5 + 4));
        assert_eq!(disk.counts().reads - before, 2, "one read per lookup");
    }
}

#[test]
fn a_lookup_among_small_batches_takes_one_read() {
    let (disk, fs, dir) = sim();
    let mut w = writer(&fs, &dir, 0, options());
    // 200 batches of one record with a value of 10 bytes.
    append(&mut w, &batches(&vec![(1, 10, 0, 50); 200]));
    let segment = w.segment();
    for offset in 0..200 {
        let before = disk.counts().reads;
        let found = segment
            .translate(Offset(offset), segment.size_bytes())
            .unwrap();
        assert_eq!(found.map(|b| b.base_offset), Some(Offset(offset)));
        assert_eq!(disk.counts().reads - before, 1);
    }
}

#[test]
fn lookups_stay_correct_if_another_process_rewrites_an_unmapped_index() {
    let (_, fs, dir) = sim();
    // Without memory mappings, a large index is read page by page, and a checksum detects a page that has changed.
    let fs: Arc<dyn FileSystem> = Arc::new(crate::io::UnmappedFs::new(fs));
    let mut w = writer(&fs, &dir, 0, options());
    // 1000 batches that are each larger than the index interval, so that the index is too large to be read whole.
    append(&mut w, &batches(&vec![(1, 500, 0, 50); 1000]));
    let segment = close(w);
    let before = offsets(&segment);
    let path = segment.path(SegmentFileKind::OffsetIndex);
    let index = fs.open(&path, OpenMode::ReadWrite).unwrap();
    // Point each entry at the batch after its own. The index is then wrong, but still sorted.
    for (i, pair) in before.windows(2).enumerate() {
        let position = pair[1].1.to_be_bytes();
        // An entry has 8 bytes, and its position is in the last 4.
        index.write_at(&position, 8 * i as u64 + 4).unwrap();
    }
    for offset in (0..1000).map(Offset) {
        let found = segment.translate(offset, segment.size_bytes()).unwrap();
        assert_eq!(found.map(|b| b.base_offset), Some(offset));
    }
    assert_eq!(offsets(&segment), before);
}

/// The timestamps are spread evenly, clustered at the start of the batch's time range, or clustered at its end.
#[test]
fn a_timestamp_lookup_is_always_correct_and_reads_one_batch() {
    let times: [fn(i64) -> i64; 3] = [|i| 10 * i, |i| if i < 99 { i } else { 990 }, |i| 891 + i];
    for (case, time_of) in times.into_iter().enumerate() {
        let (disk, fs, dir) = sim();
        let mut w = writer(&fs, &dir, 0, OPTIONS);
        // Ten batches of 100 records. Each batch covers one second.
        let time = |offset: i64| TimestampMs(offset / 100 * 1000 + time_of(offset % 100));
        for base in (0..1000).step_by(100) {
            let mut builder = BatchBuilder::new();
            for offset in base..base + 100 {
                builder
                    .push(time(offset), None, Some(&[7; 100]), [].into_iter())
                    .unwrap();
            }
            let options = BatchOptions {
                base_offset: Offset(base),
                ..BatchOptions::default()
            };
            append(&mut w, &[builder.finish(&options).unwrap().to_vec()]);
        }
        let (end, before) = (w.segment().size_bytes(), disk.counts());
        // 800 lookups, from the third batch on. The first batch has no index entry.
        for offset in 200..1000 {
            let found = w
                .segment()
                .find_by_timestamp(time(offset), Offset(0), end, 1000);
            assert_eq!(found.unwrap().map(|r| r.offset.0), Some(offset), "{case}");
        }
        // The CRC covers the whole batch, of which the segment has ten.
        let bytes = (disk.counts().bytes_read - before.bytes_read) / 800;
        assert!(disk.counts().reads - before.reads <= 800, "{case}");
        assert!(bytes <= end / 10 + end / 1000, "{case}: {bytes}");
    }
}
