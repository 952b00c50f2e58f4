//! Corrupts one place of a log at a time and runs every consumer. `KLOG_SWEEP=all` tries every combination; by default
//! each header bit is tried at one seeded place.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::support::copying::copy;
use klog::unstable::format::batches::Batches;
use klog::unstable::format::decoder::RecordDecoder;
use klog::unstable::inspect::Selection;
use klog::unstable::repair::{Method, apply};
use klog::{
    Access, CleanOptions, CursorOptions, Error, FileSystem, FindingKind, Log, Manager, Offset,
    ReadOptions,
};

use crate::sample::{
    BATCH_BYTES, BATCHES, DIR, Disk, END, SEGMENT_WIDTH, WIDTH, segment, settings, value,
};
use crate::support::random::Random;

const HEADER_BITS: usize = 61 * 8;

#[derive(Clone, Copy, Debug)]
enum Harm {
    Bit(usize),
    /// 4096 zeros from this byte of the batch on.
    Page(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stop {
    Clean,
    Unclean,
    /// Unclean, and the index of the corrupt segment is missing, so that it is recovered.
    NoIndex,
}

#[derive(Clone, Copy, Debug)]
struct Trial {
    harm: Harm,
    segment: usize,
    batch: usize,
    stop: Stop,
}

impl Trial {
    /// Returns the disk, and the offsets of the batches that were changed.
    fn prepare(self) -> (Disk, Range<i64>) {
        let disk = Disk::healthy();
        let path = segment(self.segment, "log");
        let before = disk.read(&path);
        let start = self.batch * BATCH_BYTES;
        disk.edit(&path, |bytes| match self.harm {
            Harm::Bit(bit) => bytes[start + bit / 8] ^= 1 << (bit % 8),
            Harm::Page(from) => bytes[start + from..before.len().min(start + from + 4096)].fill(0),
        });
        if self.stop != Stop::Clean {
            disk.crash(END);
        }
        if self.stop == Stop::NoIndex {
            disk.0.remove_file(&segment(self.segment, "index")).unwrap();
        }
        let last = disk
            .read(&path)
            .iter()
            .zip(&before)
            .rposition(|(a, b)| a != b)
            .unwrap()
            / BATCH_BYTES;
        let offset = |batch: usize| self.segment as i64 * SEGMENT_WIDTH + batch as i64 * WIDTH;
        (disk, offset(self.batch)..offset(last + 1))
    }

    fn run(self) {
        let (disk, hit) = self.prepare();
        if matches!(self.harm, Harm::Bit(96..128)) {
            // Nothing covers the leader epoch. The records are unharmed.
            let seen = by_cursor(&only_log(&disk.open("truncate", Access::Own)));
            return assert_eq!((seen.offsets, seen.errors.len()), ((0..END).collect(), 0));
        }
        self.check_read_only(&disk, &hit);
        self.check_inspection(&disk, &hit);
        for policy in ["truncate", "fail", "salvage"] {
            check_owner(&disk.copy(), &hit, policy);
        }
    }

    fn check_read_only(self, disk: &Disk, hit: &Range<i64>) {
        let manager = disk.open("salvage", Access::ReadOnly);
        let log = only_log(&manager);
        let reads = [
            by_fetch(&log, 1, false),
            by_fetch(&log, 2500, true),
            by_fetch(&log, 1 << 20, false),
        ];
        for (i, seen) in reads.into_iter().chain([by_cursor(&log)]).enumerate() {
            assert_eq!(seen.offsets, all_but(hit), "reader {i}: {:?}", seen.errors);
            let [error] = &seen.errors[..] else {
                panic!("reader {i}: {:?}", seen.errors)
            };
            assert_eq!(error.path(), Some(&*segment(self.segment, "log")));
            assert_eq!(error.position(), Some((self.batch * BATCH_BYTES) as u64));
            assert_eq!(
                (error.offset(), error.resume_offset()),
                (Some(hit.start), Some(hit.end))
            );
        }
        for offset in (hit.start - 4..hit.end + 8).filter(|offset| *offset < END) {
            let mut cursor = log.cursor(Offset(offset), CursorOptions::default());
            let first = cursor
                .next_records(1)
                .map(|records| records.get(0).unwrap().value.unwrap().to_vec());
            assert_eq!(
                first.ok(),
                (!hit.contains(&offset)).then(|| value(offset)),
                "seek to {offset}"
            );
        }
        let seen = by_cursor(&only_log(&disk.open("truncate", Access::ReadOnly)));
        assert_eq!(seen.errors.len(), 1);
        assert_eq!(
            seen.offsets,
            all_but(&(hit.start..seen.errors[0].resume_offset().unwrap_or(END)))
        );
    }

    fn check_inspection(self, disk: &Disk, hit: &Range<i64>) {
        let (dir, config) = (Path::new(DIR), settings("truncate").config());
        let verdict = Selection::in_dir(dir, None).verify(&*disk.0).unwrap();
        let place = (
            segment(self.segment, "log"),
            Some((self.batch * BATCH_BYTES) as u64),
        );
        assert!(
            verdict.is_damaged()
                && verdict
                    .flaws
                    .iter()
                    .any(|f| (f.path.clone(), f.position) == place),
            "{verdict:?}"
        );

        let (fs, backup) = (disk.copy().fs(), Path::new("/backup"));
        let (_, findings) = copy(&fs, dir, backup, &[], &config).unwrap();
        assert!(
            findings
                .iter()
                .any(|f| f.kind == FindingKind::Failed && f.text.contains("corrupt batch")),
            "{findings:?}"
        );
        let copied = by_cursor(&only_log(
            &Selection::in_dir(backup, &[]).open(&fs, &config).unwrap(),
        ));
        assert_eq!(
            (copied.offsets, copied.errors.len()),
            ((0..hit.start).collect(), 0)
        );

        for (method, lost) in [
            (Method::Truncate, hit.start..END),
            (Method::Salvage, hit.clone()),
        ] {
            let disk = disk.copy();
            let (done, costs) =
                apply(&disk.fs(), dir, &[], &config, Path::new("/q"), method).unwrap();
            assert!(!done.left.is_damaged(), "{method:?}: {:?}", done.left);
            let stated = costs
                .first()
                .map(|cost| (cost.truncate_records as i64, cost.salvage_records as i64));
            assert!(
                stated.is_none_or(|stated| stated == (END - hit.start, hit.end - hit.start)),
                "{costs:?}"
            );
            let manager = disk.open("fail", Access::Own);
            let seen = by_cursor(&only_log(&manager));
            // Without a cost, the header was restored.
            assert_eq!(
                (seen.offsets, seen.errors.len()),
                (all_but(&stated.map_or(0..0, |_| lost)), 0)
            );
            assert!(method == Method::Truncate || only_log(&manager).end_offset().0 == END);
            disk.assert_keeps_all_but(hit);
        }
    }
}

#[test]
fn a_repair_cuts_garbage_after_the_last_batch_of_any_segment() {
    let config = settings("truncate").config();
    let garbage = [
        vec![b'!'],
        vec![b'!'; 500],
        [vec![0; 100_000], vec![b'!']].concat(),
    ];
    for (index, tail) in (0..3).flat_map(|index| garbage.iter().map(move |tail| (index, tail))) {
        let disk = Disk::healthy();
        disk.edit(&segment(index, "log"), |bytes| bytes.extend(tail));
        let quarantine = Path::new("/q");
        let outcome = apply(
            &disk.fs(),
            Path::new(DIR),
            &[],
            &config,
            quarantine,
            Method::Salvage,
        );
        let (done, _) = outcome.unwrap();
        assert!(!done.left.is_damaged(), "{:?}", done.left);
        let restarted = Disk(Arc::new(disk.0.after_power_cut(1)));
        let seen = by_cursor(&only_log(&restarted.open("fail", Access::Own)));
        assert_eq!((seen.offsets, seen.errors.len()), ((0..END).collect(), 0));
        let saved = disk.0.files_below(quarantine);
        assert!(saved.iter().any(|(_, bytes)| bytes == tail), "{index}");
    }
}

fn check_owner(disk: &Disk, hit: &Range<i64>, policy: &str) {
    let segments = || [0, 1, 2].map(|i| disk.read(&segment(i, "log")));
    let before = segments();
    let manager = disk.open(policy, Access::Own);
    let report = manager.report();
    let is_reported = report
        .iter()
        .any(|f| f.text.contains("corrupt batch") && f.kind != FindingKind::Ignored);
    assert!(policy != "fail" || segments() == before);
    if manager.logs().is_empty() {
        return assert!(policy == "fail" && is_reported, "{report:?}");
    }
    let log = only_log(&manager);
    let seen = by_cursor(&log);
    assert_eq!(
        seen.errors.len(),
        usize::from(!is_reported),
        "{policy}: {report:?}"
    );
    if is_reported && policy == "truncate" {
        assert!(
            report
                .iter()
                .any(|f| f.text.contains("flushed data is corrupt")),
            "{report:?}"
        );
        assert_eq!(
            seen.offsets,
            all_but(&(hit.start..(hit.start / SEGMENT_WIDTH + 1) * SEGMENT_WIDTH))
        );
    } else {
        assert_eq!(
            (&seen.offsets, log.end_offset().0),
            (&all_but(hit), END),
            "{policy}"
        );
    }
    disk.assert_keeps_all_but(hit);
    // All keys differ, so the cleaner has nothing to remove.
    let cleaned = manager.clean(
        &log,
        &CleanOptions {
            map_bytes: Some(1 << 14),
            ..CleanOptions::default()
        },
    );
    assert_eq!(
        cleaned.is_err(),
        !is_reported && hit.start < 2 * SEGMENT_WIDTH,
        "{cleaned:?}"
    );
    assert_eq!(by_cursor(&log).offsets, seen.offsets);
}

pub(crate) fn only_log(manager: &Manager) -> Arc<Log> {
    manager
        .logs()
        .pop()
        .unwrap_or_else(|| panic!("{:?}", manager.report()))
}

pub(crate) fn all_but(lost: &Range<i64>) -> Vec<i64> {
    (0..END).filter(|offset| !lost.contains(offset)).collect()
}

#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) offsets: Vec<i64>,
    pub(crate) errors: Vec<Error>,
}

impl Seen {
    fn record(&mut self, offset: Offset, found: Option<&[u8]>) {
        assert!(
            found == Some(&value(offset.0)),
            "a wrong record at offset {offset}"
        );
        self.offsets.push(offset.0);
    }

    fn error(&mut self, error: Error) {
        assert!(
            error.is_corrupt_data() && self.errors.len() < 30,
            "{error:?}"
        );
        self.errors.push(error);
    }
}

pub(crate) fn by_cursor(log: &Arc<Log>) -> Seen {
    let mut seen = Seen::default();
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    loop {
        match cursor.next_records(7) {
            Ok(records) if records.is_empty() => return seen,
            Ok(records) => records
                .iter()
                .for_each(|record| seen.record(record.offset, record.value)),
            Err(error) => seen.error(error),
        }
    }
}

/// Reads or views encoded batches and decodes them, as a consumer does.
fn by_fetch(log: &Log, max_bytes: usize, is_view: bool) -> Seen {
    let options = ReadOptions {
        max_bytes,
        ..ReadOptions::default()
    };
    let (mut seen, mut decoder, mut next) = (Seen::default(), RecordDecoder::new(), Offset::ZERO);
    let mut buffer = vec![0; BATCHES * BATCH_BYTES];
    while next < log.end_offset() {
        let fetched = if is_view {
            log.view(next, &options)
                .map(|view| (view.bytes().to_vec(), view.next_offset()))
        } else {
            log.read(next, &mut buffer, &options)
                .map(|read| (buffer[..read.bytes].to_vec(), read.next_offset))
        };
        let decoded = fetched.and_then(|(bytes, after)| {
            let mut batches = Batches::new(&bytes);
            while let Some(batch) = batches
                .next_batch()
                .map_err(|_| log.check_batch_at(next).unwrap_err())?
            {
                decoder.begin(&batch).unwrap();
                while let Some(record) = decoder.next(&batch).unwrap() {
                    seen.record(record.offset, record.value);
                }
                next = batch.header().last_offset.next();
            }
            Ok(after)
        });
        next = decoded.unwrap_or_else(|error| {
            seen.error(error.clone());
            Offset(error.resume_offset().unwrap())
        });
    }
    seen
}

#[test]
fn every_record_is_delivered_or_reported_and_no_intact_batch_vanishes() {
    let mut random = Random::from_env("sweep");
    let is_full = std::env::var("KLOG_SWEEP").is_ok_and(|extent| extent == "all");
    let mut harms: Vec<Harm> = (0..HEADER_BITS).map(Harm::Bit).collect();
    harms.extend(
        (0..16).map(|_| Harm::Bit(HEADER_BITS + random.below(BATCH_BYTES * 8 - HEADER_BITS))),
    );
    harms.extend([0, 7, 10, 16, 20, 40, 70, 100, 500, 1000].map(Harm::Page));
    let mut trials = Vec::new();
    for harm in harms {
        let mut places = Vec::new();
        // Batch 4 has an index entry.
        for (segment, batch) in [1, 2]
            .into_iter()
            .flat_map(|s| [0, 4, 5, BATCHES - 1].map(|b| (s, b)))
        {
            places.extend(
                [Stop::Clean, Stop::Unclean, Stop::NoIndex].map(|stop| Trial {
                    harm,
                    segment,
                    batch,
                    stop,
                }),
            );
        }
        trials.extend(if is_full {
            places
        } else {
            vec![*random.pick(&places)]
        });
    }
    let fails = |trial: &&Trial| {
        std::panic::catch_unwind(|| trial.run())
            .inspect_err(|_| eprintln!("in {trial:?}"))
            .is_err()
    };
    let failed: Vec<_> = trials.iter().filter(fails).take(8).collect();
    assert!(failed.is_empty(), "{failed:?}");
    println!("{} trials", trials.len());
}
