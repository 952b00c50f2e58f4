//! An unchecked view and a get from a kept batch skip work, and must still return what the full work returns.

use std::sync::Arc;

use klog::unstable::format::codec::Codec;
use klog::{
    AppendOptions, CleanOptions, Cursor, CursorOptions, ErrorKind, FirstBatch, Isolation, Log,
    Manager, Offset, ReadCut, ReadOptions, Roll,
};

use crate::support::engine::{Home, NOW, Rec, builder, fill, offsets, rec, t0};
use crate::support::producing::step;
use crate::support::random::Random;

const ISOLATIONS: [Isolation; 3] = [
    Isolation::LogEnd,
    Isolation::HighWatermark,
    Isolation::TxnCommitted,
];

/// A compacted log that changes at random, in every way that adds, hides or removes records.
struct Changing {
    manager: Manager,
    log: Arc<Log>,
    random: Random,
    /// Makes each value and each transaction's producer unique.
    serial: i64,
    open_txn: Option<i64>,
}

impl Changing {
    fn home(index_interval: usize) -> Home {
        Home::new()
            .set("cleanup.policy", "compact,delete")
            .set("internal.segment.bytes", 20_000)
            .set("index.interval.bytes", index_interval)
    }

    fn new(home: &Home, random: Random) -> Self {
        let manager = home.open();
        let log = t0(&manager);
        log.leave_high_watermark_to_caller().unwrap();
        Self {
            manager,
            log,
            random,
            serial: 0,
            open_txn: None,
        }
    }

    /// Returns an offset from the log start offset to the log end offset.
    fn any_offset(&mut self) -> Offset {
        let start = self.log.start_offset().0;
        Offset(self.random.between(start, self.log.end_offset().0 + 1))
    }

    fn append(&mut self) {
        let count = *self.random.pick(&[1, 1, 2, 7, 40]);
        let mut records: Vec<Rec> = Vec::new();
        for _ in 0..count {
            self.serial += 1;
            let key = self.random.below(300).to_string();
            records.push(rec(NOW, &key, &self.serial.to_string()));
        }
        let options = AppendOptions {
            codec: Some(*self.random.pick(&[Codec::None, Codec::None, Codec::Lz4])),
            ..AppendOptions::default()
        };
        self.log.append(&mut builder(&records), &options).unwrap();
    }

    fn begin_or_end_transaction(&mut self) {
        self.serial += 1;
        let text = match self.open_txn.take() {
            Some(producer) => format!("{} {producer}/0 0", self.random.pick(&["A", "C"])),
            None => format!("T {}/0 0+5", self.open_txn.insert(self.serial)),
        };
        step(&text).append(&self.log).unwrap();
    }

    fn change(&mut self) {
        let offset = self.any_offset();
        let end = self.log.end_offset();
        match self.random.below(24) {
            0 => {
                let options = CleanOptions {
                    roll: Roll::First,
                    ..CleanOptions::default()
                };
                self.manager.clean(&self.log, &options).unwrap();
            }
            1 if self.open_txn.is_none() => {
                let target = offset.max(end + -20);
                self.manager.truncate_to(&self.log, target).unwrap();
            }
            2 => {
                let before = offset.min(self.log.start_offset() + 5);
                let before = before.min(self.log.high_watermark());
                self.manager.delete_records(&self.log, before).unwrap();
            }
            3 | 4 => drop(self.log.set_high_watermark(offset).unwrap()),
            5..10 => drop(self.log.set_high_watermark(end).unwrap()),
            10..13 => self.begin_or_end_transaction(),
            _ => self.append(),
        }
    }
}

/// The offset and value of a record, or the kind of an error.
type Found = Result<Option<(Offset, Vec<u8>)>, ErrorKind>;

fn get(cursor: &mut Cursor, offset: Offset) -> Found {
    let record = cursor.get(offset).map_err(|e| e.kind())?;
    Ok(record.map(|record| (record.offset, record.value.unwrap().to_vec())))
}

fn next(cursor: &mut Cursor) -> Found {
    let record = cursor.next_records(1).map_err(|e| e.kind())?.get(0);
    Ok(record.map(|record| (record.offset, record.value.unwrap().to_vec())))
}

#[test]
fn a_get_with_a_used_cursor_equals_a_get_with_a_new_one() {
    let mut seeds = Random::from_env("a_get_with_a_used_cursor_equals_a_get_with_a_new_one");
    for isolation in ISOLATIONS {
        let home = Changing::home(500);
        let mut world = Changing::new(&home, Random::new(seeds.u64()));
        let options = CursorOptions {
            isolation,
            ..CursorOptions::default()
        };
        let mut used = world.log.cursor(Offset::ZERO, options);
        let mut offset = Offset::ZERO;
        let mut found_count = 0;
        for _ in 0..6000 {
            if world.random.once_in(6) {
                world.change();
            }
            // Most changes happen near the two ends, so the gets often start there.
            offset = match world.random.below(30) {
                0 => world.any_offset(),
                1 => world.log.start_offset(),
                2 => (world.log.end_offset() + -10).max(Offset::ZERO),
                3..18 => offset + 1,
                _ => (offset + world.random.between(-2, 3)).max(Offset::ZERO),
            };
            let mut new = world.log.cursor(Offset::ZERO, options);
            let expected = get(&mut new, offset);
            assert_eq!(get(&mut used, offset), expected, "{isolation:?} {offset}");
            found_count += usize::from(matches!(expected, Ok(Some(_))));
            if world.random.once_in(5) {
                for _ in 0..3 {
                    assert_eq!(next(&mut used), next(&mut new), "{isolation:?} {offset}");
                }
            }
        }
        assert!(found_count > 200, "{isolation:?}: {found_count}");
    }
}

#[test]
fn a_get_in_a_read_only_log_sees_that_its_batch_was_replaced() {
    let home = Home::new();
    let owner = home.open();
    let write = |value| {
        let records = [rec(NOW, "a", value), rec(NOW, "b", value)];
        let options = AppendOptions::default();
        t0(&owner).append(&mut builder(&records), &options).unwrap();
    };
    write("old");
    let reader = home.follow();
    let mut cursor = t0(&reader).cursor(Offset::ZERO, CursorOptions::default());
    let found = |offset, value: &str| Ok(Some((Offset(offset), value.into())));
    assert_eq!(get(&mut cursor, Offset(0)), found(0, "old"));
    owner.truncate_to(&t0(&owner), Offset::ZERO).unwrap();
    write("new");
    assert_eq!(get(&mut cursor, Offset(1)), found(1, "new"));
}

#[test]
fn an_unchecked_view_of_an_intact_log_has_the_bytes_of_a_checked_one() {
    let mut seeds =
        Random::from_env("an_unchecked_view_of_an_intact_log_has_the_bytes_of_a_checked_one");
    for index_interval in [0, 300, 4096] {
        let home = Changing::home(index_interval);
        let mut world = Changing::new(&home, Random::new(seeds.u64()));
        for _ in 0..400 {
            world.change();
            for _ in 0..8 {
                let start = world.any_offset();
                let random = &mut world.random;
                let options = ReadOptions {
                    max_bytes: random.below(12_000),
                    first_batch: *random.pick(&[FirstBatch::Always, FirstBatch::IfItFits]),
                    isolation: *random.pick(&ISOLATIONS),
                    cut: *random.pick(&[ReadCut::BehindBatch, ReadCut::AtMaxBytes]),
                };
                compare_views(&world.log, start, &options);
            }
        }
    }
}

fn compare_views(log: &Log, start: Offset, options: &ReadOptions) {
    let checked = log.view(start, options).unwrap();
    let unchecked = log.view_unchecked(start, options).unwrap();
    let case = format!("{start} {options:?}");
    assert!(unchecked.bytes() == checked.bytes(), "{case}");
    assert_eq!(unchecked.position(), checked.position(), "{case}");
    assert_eq!(unchecked.first_offset(), checked.first_offset(), "{case}");
    assert_eq!(unchecked.is_first_larger(), checked.is_first_larger());
    if unchecked.next_offset() != checked.next_offset() {
        // It may also pass a gap, but neither a batch nor the end of the readable offsets.
        let following = log.view(checked.next_offset(), &ReadOptions::default());
        let following = following.unwrap().first_offset();
        assert_eq!(unchecked.next_offset(), following, "{case}");
        assert!(following < unchecked.readable_upto(), "{case}");
    }
}

#[test]
fn an_unchecked_view_passes_corruption_except_at_its_ends() {
    const SEGMENT: &str = "00000000000000000000.log";
    let home = Home::new().set("index.interval.bytes", 200);
    let manager = home.open();
    let log = t0(&manager);
    fill(&log, 60);
    let all = ReadOptions::default();
    let position_of = |offset| log.view(Offset(offset), &all).unwrap().position();
    let positions: Vec<u64> = (0..60).map(position_of).collect();
    // Flips a bit in the length field of a batch, or restores it.
    let flip = |offset: usize| home.flip(SEGMENT, usize::try_from(positions[offset]).unwrap() + 9);

    flip(20);
    assert_eq!(log.view(Offset(0), &all).unwrap().next_offset(), Offset(20));
    let view = log.view_unchecked(Offset(0), &all).unwrap();
    assert_eq!(view.next_offset(), Offset(60));
    assert_eq!(view.bytes(), home.read(SEGMENT));
    let error = log.view_unchecked(Offset(20), &all).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CorruptMessage);
    assert_eq!(error.resume_offset(), Some(21));
    flip(20);

    // A view never ends at a position that only a corrupt header supports.
    for corrupt in 55..60 {
        flip(corrupt);
        let view = log.view_unchecked(Offset(0), &all).unwrap();
        let next = usize::try_from(view.next_offset().0).unwrap();
        let end = positions.get(next).copied().unwrap_or(log.size_bytes());
        assert_eq!(view.bytes().len() as u64, end, "{corrupt}");
        assert!(next == corrupt || (next == 60 && corrupt < 59), "{corrupt}");
        flip(corrupt);
    }
    assert_eq!(offsets(&log, 0).len(), 60);
}

#[test]
fn an_unchecked_view_ignores_an_index_entry_that_the_log_contradicts() {
    let home = Home::new().set("index.interval.bytes", 200);
    let manager = home.open();
    fill(&t0(&manager), 60);
    t0(&manager).roll().unwrap();
    manager.close().unwrap();
    // The sixth entry stays in order, but no longer points to the start of a batch.
    let name = "00000000000000000000.index";
    let mut index = home.read(name);
    index[5 * 8 + 7] ^= 8;
    home.write(name, index);
    let manager = home.open();
    for max_bytes in 100..3000 {
        let options = ReadOptions {
            max_bytes,
            ..ReadOptions::default()
        };
        compare_views(&t0(&manager), Offset::ZERO, &options);
    }
}
