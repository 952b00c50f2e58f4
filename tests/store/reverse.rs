//! Reverse scans and reads return the forward result reversed, at about the same cost.

use klog::TopicKind::{self, History, Table};
use klog::store::{
    Delivery, KeyRange, Message, Position, Setting, SimProcess, StoreOptions, Topic,
};
use klog::unstable::admin;
use klog::{Access, CleanOptions, ErrorKind, Offset, Roll, SimFs};

use crate::key_index::{index_files, machine};
use crate::keys::{count, events};
use crate::setup::*;
use crate::support::random::Random;

const KEYS: usize = 3000;
const MAX_AGE_MS: i64 = 100_000;

/// Some keys are the start of others, and some have the bytes that the index escapes or uses in its bounds.
fn key(number: usize) -> Vec<u8> {
    let suffix: &[u8] = [&b""[..], b"\0", b"\0\0", b"\xff"][number % 4];
    [format!("{:06}", number / 4).as_bytes(), suffix].concat()
}

fn any_range(random: &mut Random) -> KeyRange {
    let mut bound = |odds| random.once_in(odds).then(|| key(random.below(KEYS)));
    let (prefix, start, end) = (bound(4), bound(3), bound(3));
    let mut range = KeyRange::prefix(prefix.unwrap_or_default());
    range.prefix.truncate(4 + random.below(4));
    (range.start, range.end) = (start, end);
    range
}

/// Compares each page that `read` returns for a limit, after the last record so far, with the `forward` result.
#[track_caller]
fn assert_reversed(
    random: &mut Random,
    mut forward: Vec<Delivery>,
    mut read: impl FnMut(Option<&Delivery>, usize) -> klog::Result<Vec<Delivery>>,
) {
    let mut last = None;
    loop {
        let longest = *random.pick(&[3, 100, 3000]);
        let limit = 1 + random.below(longest);
        let page = read(last.as_ref(), limit).unwrap();
        let expected = forward.drain(forward.len().saturating_sub(limit)..).rev();
        assert_eq!(page, expected.collect::<Vec<_>>(), "after {last:?}");
        if page.len() < limit {
            return;
        }
        last = page.last().cloned();
    }
}

fn compare_scan(random: &mut Random, topic: &Topic) {
    let mut range = any_range(random);
    // Each direction must use the gaps that the other has found.
    if random.once_in(2) {
        topic.scan_reverse(&range, usize::MAX, NOW).unwrap();
    }
    let mut forward = topic.scan(&range, usize::MAX, NOW).unwrap();
    if random.once_in(3) {
        range.after = Some(key(random.below(KEYS)));
        forward.retain(|one| one.key < range.after);
    }
    assert_reversed(random, forward, |last, limit| {
        if let Some(last) = last {
            range.after.clone_from(&last.key);
        }
        topic.scan_reverse(&range, limit, NOW)
    });
}

fn compare_read(random: &mut Random, history: &Topic, key: &[u8]) {
    let mut forward = events(history, key);
    let mut before = Offset::MAX;
    if let Some(latest) = forward.last().filter(|_| random.once_in(3)) {
        before = Offset(random.between(0, latest.offset.0 + 1));
        forward.retain(|one| one.offset < before);
    }
    assert_reversed(random, forward, |last, limit| {
        history.read_key_reverse(key, last.map_or(before, |last| last.offset), limit, NOW)
    });
}

fn send_in_batches(
    process: &SimProcess,
    topic: &Topic,
    records: impl Iterator<Item = Message>,
    batch: usize,
) {
    for records in records.collect::<Vec<_>>().chunks(batch) {
        topic.send_all(records.to_vec(), NOW).unwrap();
        process.tick();
    }
}

/// Compacts the table of a store that is closed.
fn compact(sim: &Sim) {
    let manager = sim.manager(Access::Own, &[]);
    let options = with(|options: &mut CleanOptions<'_>| {
        options.roll = Roll::First;
        options.min_dirty_ratio = Some(0.0);
    });
    for log in manager
        .logs()
        .iter()
        .filter(|log| &*log.partition().topic == "t")
    {
        manager.clean(log, &options).unwrap();
    }
    manager.close().unwrap();
}

fn run_seeded(random: &mut Random, kind: TopicKind, partitions: u32) {
    let mut sim = machine(SimFs::new());
    let mut owner = sim.start();
    let topic = declare(owner.store(), "t", kind, |options| {
        options.partitions = Some(partitions);
        if kind == History {
            options.max_age_ms = Setting::Limit(MAX_AGE_MS.unsigned_abs());
        } else {
            // The owner then compacts it beside the lookups.
            options.max_bytes = Setting::Limit(3 << 20);
        }
    });
    assert_eq!(count(&topic.unwrap()), 0);
    let hot = key(KEYS / 2);
    let mut has_had_runs = false;
    for step in 0..60 {
        let topic = owner.store().named("t");
        let first = random.below(KEYS);
        let longest = *random.pick(&[3, 100, KEYS]);
        let keys = (first..KEYS.min(first + 1 + random.below(longest))).map(key);
        let put = |key| Message::new(key, format!("{step:100}"));
        match if step == 0 { 0 } else { random.below(12) } {
            0 => send_in_batches(&owner, &topic, (0..KEYS).map(key).map(put), 200),
            1 | 2 => send_in_batches(
                &owner,
                &topic,
                keys.step_by(1 + random.below(90)).map(put),
                200,
            ),
            3 | 4 => send_in_batches(&owner, &topic, keys.map(|_| put(hot.clone())), 200),
            5 => sim.clock.advance(MAX_AGE_MS / 3),
            6 if kind == History => {
                let halved = |end: Position| Position {
                    offset: Offset(end.offset.0 / 2),
                    ..end
                };
                let ends = topic.end_offsets(NOW).unwrap().into_iter();
                admin::delete_records(&topic, ends.map(halved).collect()).unwrap();
            }
            choice @ (6 | 7) => {
                if choice == 6 || random.once_in(2) {
                    owner.store().close().unwrap();
                }
                sim = machine(sim.fs.after_kill());
                if choice == 6 {
                    compact(&sim);
                }
                owner = sim.start();
            }
            _ => send_in_batches(&owner, &topic, keys.map(Message::tombstone), 200),
        }
        has_had_runs |= !index_files(&sim).is_empty();
        let read_only = random.once_in(4);
        let other = sim.start_with(with(|options: &mut StoreOptions| {
            options.read_only = read_only;
        }));
        let topic = random.pick(&[&owner, &other]).store().named("t");
        compare_scan(random, &topic);
        if kind == History {
            compare_read(random, &topic, &hot);
            compare_read(random, &topic, &key(first));
        }
    }
    assert!(has_had_runs);
}

#[test]
fn reverse_pages_are_the_forward_result_reversed() {
    let mut random = Random::from_env("reverse");
    for (kind, partitions) in [(Table, 1), (Table, 3), (History, 1), (History, 2)] {
        run_seeded(&mut random, kind, partitions);
    }
}

/// Long keys make the sections of a run short, and the longest get sections of one block.
#[test]
fn reverse_reads_cross_sections_and_pages() {
    both(|store, _| {
        let mut random = Random::from_env("reverse sections");
        let history = store.topic("h", History).unwrap();
        let padded = |number: usize| {
            let len = if number == 7 { 20_000 } else { 5000 };
            [key(number), vec![b'x'; len]].concat()
        };
        let numbers = (0..2400).map(|at| [at, 7, 1000, at][at % 4]);
        for numbers in numbers.collect::<Vec<_>>().chunks(100) {
            let records = numbers
                .iter()
                .map(|number| Message::new(padded(*number), "v"));
            history.send_all(records.collect(), NOW).unwrap();
        }
        for _ in 0..3 {
            compare_scan(&mut random, &history);
            compare_read(&mut random, &history, &padded(7));
            compare_read(&mut random, &history, &padded(1000));
        }
    });
}

/// The bytes that a lookup of ten records reads, and those records.
fn cost(sim: &Sim, lookup: impl FnOnce() -> klog::Result<Vec<Delivery>>) -> (u64, String) {
    let before = sim.fs.counts().bytes_read;
    let records = lookup().unwrap();
    assert_eq!(records.len(), 10);
    (sim.fs.counts().bytes_read - before, texts(&records[..1]))
}

/// Fills a topic, and looks it up in a new owner, which has only the index files.
fn compare_costs(
    kind: TopicKind,
    records: impl Iterator<Item = Message>,
    first_ten: impl Fn(&Topic) -> klog::Result<Vec<Delivery>>,
    last_ten: impl Fn(&Topic) -> klog::Result<Vec<Delivery>>,
) -> [String; 2] {
    let mut sim = Sim::new();
    sim.machine.set_index_tail_bytes(500_000);
    let process = sim.start();
    let topic = process.store().topic("t", kind).unwrap();
    assert_eq!(count(&topic), 0);
    send_in_batches(&process, &topic, records, 5000);
    process.store().close().unwrap();
    let process = sim.start();
    let topic = process.store().named("t");
    topic.get("", NOW).unwrap();
    let (reverse, last) = cost(&sim, || last_ten(&topic));
    // That has loaded lists of blocks, which the forward lookup must load too.
    process.store().close().unwrap();
    let process = sim.start();
    let topic = process.store().named("t");
    topic.get("", NOW).unwrap();
    let (forward, first) = cost(&sim, || first_ten(&topic));
    println!("{kind}: {forward} bytes forward, {reverse} in reverse");
    // The entries of 100,000 records take 4 MB.
    assert!(
        forward.max(reverse) < 60_000,
        "{forward} and {reverse} bytes"
    );
    assert!(reverse < 4 * forward, "{forward} and {reverse} bytes");
    [first, last]
}

fn compare_costs_of_scans(records: impl Iterator<Item = Message>) -> [String; 2] {
    let all = KeyRange::default();
    compare_costs(
        Table,
        records,
        |table| table.scan(&all, 10, NOW),
        |table| table.scan_reverse(&all, 10, NOW),
    )
}

fn row(number: usize) -> Message {
    Message::new(key(number), number.to_string())
}

#[test]
fn the_last_ten_keys_cost_as_little_as_the_first_ten() {
    // The prime spreads each run over all keys.
    let rows = (0..100_000).map(|step| row(step * 104_729 % 100_000));
    assert_eq!(compare_costs_of_scans(rows), ["0", "99999"]);
}

#[test]
fn the_last_ten_keys_cost_little_behind_200_000_deleted_ones() {
    let deleted = (100..200_100).map(|number| Message::tombstone(key(number)));
    let changes = (0..200_100).map(row).chain(deleted);
    assert_eq!(compare_costs_of_scans(changes), ["0", "99"]);
}

#[test]
fn the_last_ten_records_of_a_key_cost_as_little_as_the_first_ten() {
    let ends = compare_costs(
        History,
        (0..100_000).map(|number| Message::new("k", number.to_string())),
        |history| history.read_key("k", Offset::ZERO, 10, NOW),
        |history| history.read_key_reverse("k", Offset::MAX, 10, NOW),
    );
    assert_eq!(ends, ["0", "99999"]);
}

#[test]
fn a_reverse_read_is_a_condition_of_its_transaction() {
    both(|store, _| {
        let history = store.topic("h", History).unwrap();
        send(&history, "k1 k2 k3");
        let mut seen = Vec::new();
        let update = store.update(&soon(), |tx| {
            // The latest record is not among these.
            seen.push(texts(&tx.read_key_reverse(
                &history,
                "k",
                Offset(2),
                9,
                NOW,
            )?));
            if seen.len() == 1 {
                send(&history, "k4");
            }
            tx.send(&history, "result", "v")
        });
        update.unwrap();
        assert_eq!(seen, ["k2 k1", "k2 k1"]);
        let negative = history.read_key_reverse("k", Offset(-1), 1, NOW);
        fails(negative, ErrorKind::InvalidArgument, "at the latest record");
    });
}

#[test]
fn a_reverse_lookup_ignores_a_send_that_waits_for_its_sync() {
    let sim = Sim::new();
    let process = sim.start();
    let history = process.store().topic("h", History).unwrap();
    send(&history, "a1 a2 b1");
    let changes = vec![
        Message::new("a", "a3"),
        Message::tombstone("b"),
        Message::new("c", "c1"),
    ];
    let sender = || history.send_all(changes, NOW).unwrap();
    sim.gate.hold([sender], || {
        let scanned = history.scan_reverse(&KeyRange::default(), 9, NOW);
        assert_eq!(texts(&scanned.unwrap()), "b1 a2");
        let read = history.read_key_reverse("a", Offset::MAX, 9, NOW);
        assert_eq!(texts(&read.unwrap()), "a2 a1");
        assert!(sim.gate.is_holding());
    });
}

#[test]
fn a_reverse_read_syncs_the_deferred_send_that_it_returns_first() {
    let sim = Sim::new();
    let owner = sim.start();
    let history = owner.store().topic("h", History).unwrap();
    send(&history, "k1");
    let deferring = sim.start_with(with(|options: &mut StoreOptions| options.defer_sync = true));
    send(&deferring.store().named("h"), "k2");
    let read = history.read_key_reverse("k", Offset::MAX, 9, NOW);
    assert_eq!(texts(&read.unwrap()), "k2 k1");
    for seed in 0..8 {
        let restarted = sim.with_disk(sim.fs.after_power_cut(seed)).start();
        assert_eq!(texts(&events(&restarted.store().named("h"), "k")), "k1 k2");
    }
}
