//! Tables and their conditional appends. The simulation mixes them with all other features.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog::unstable::io::sim::Fault;
use klog::{
    Access, AppendOptions, CancelToken, CleanOptions, ErrorKind, Log, Manager, ManagerOptions,
    MissingDir, Offset, Pass, ProducerId, ProducerStamp, Roll, SimFs, Table, TableOptions,
    TableRecord, TxnMarker, WriteBatch,
};

use crate::support::engine::{Home, NOW, Rec, append, builder, fill, log, rec, t0};

fn compacted() -> Home {
    Home::new()
        .set("cleanup.policy", "compact,delete")
        .set("delete.retention.ms", 1000)
}

fn table_of(log: &Arc<Log>) -> Table {
    log.table(&TableOptions::default()).unwrap()
}

/// Parses `a=1 b`, where `b` is a tombstone.
fn records(time: i64, text: &str) -> Vec<Rec> {
    let parse = |word: &str| match word.split_once('=') {
        Some((key, value)) => rec(time, key, value),
        None => Rec {
            value: None,
            ..rec(time, word, "")
        },
    };
    text.split(' ').map(parse).collect()
}

fn put(log: &Log, text: &str) {
    for record in records(NOW, text) {
        append(log, &[record]);
    }
}

fn begin(log: &Log, producer: i64, base_sequence: i32, text: &str) {
    let producer = Some(ProducerStamp {
        id: ProducerId(producer),
        epoch: 0,
        base_sequence,
        is_transactional: true,
    });
    log.append(
        &mut builder(&records(NOW, text)),
        &AppendOptions {
            producer,
            ..AppendOptions::default()
        },
    )
    .unwrap();
}

fn end(log: &Log, producer: i64, commit: bool) {
    let marker = TxnMarker {
        producer_id: ProducerId(producer),
        producer_epoch: 0,
        commit,
        coordinator_epoch: 0,
    };
    log.append_marker(&marker, &AppendOptions::default())
        .unwrap();
}

/// Compacts until tombstones and markers have expired.
fn expire(home: &Home, manager: &Manager, log: &Arc<Log>) {
    for _ in 0..3 {
        let options = CleanOptions {
            roll: Roll::First,
            first_dirty: Some(log.start_offset()),
            ..CleanOptions::default()
        };
        manager.clean(log, &options).unwrap();
        home.clock.advance(2000);
    }
}

fn show(found: &TableRecord) -> String {
    format!(
        "{}={}",
        found.key().escape_ascii(),
        found.value().escape_ascii()
    )
}

/// One table for each kind of call, so that no call profits from what another has noticed.
struct Tables([Table; 3]);

impl Tables {
    fn of(log: &Arc<Log>) -> Self {
        Self([(); 3].map(|()| table_of(log)))
    }

    #[track_caller]
    fn hold(&self, expected: &str) {
        let expected: Vec<_> = expected.split_whitespace().collect();
        let got = (b'a'..=b'z').filter_map(|key| self.0[0].get(&[key]).unwrap());
        assert_eq!(got.map(|found| show(&found)).collect::<Vec<_>>(), expected);
        assert_eq!(self.0[1].count().unwrap(), expected.len() as u64);
        let mut cursor = self.0[2].cursor().unwrap();
        let mut all: Vec<_> = std::iter::from_fn(|| cursor.next_record().unwrap())
            .map(|found| show(&found))
            .collect();
        all.sort();
        assert_eq!(all, expected);
    }
}

#[test]
fn an_idle_table_follows_every_removal_in_the_owner_and_in_a_reader() {
    let home = compacted();
    let manager = home.open();
    let log = t0(&manager);
    put(&log, "a=1 b=1 c=1 d=1 e=1 f= a=2");
    let (reader, files) = (home.follow(), home.files());
    let both = [
        Tables::of(&log),
        Tables::of(&reader.log(log.partition()).unwrap()),
    ];
    let hold = |expected| {
        reader.refresh().unwrap();
        for tables in &both {
            tables.hold(expected);
        }
    };
    hold("a=2 b=1 c=1 d=1 e=1 f=");
    assert_eq!(home.files(), files);
    put(&log, "c");
    expire(&home, &manager, &log);
    assert!(
        log.cursor(Offset(0), klog::CursorOptions::default())
            .get(Offset(7))
            .unwrap()
            .is_none()
    );
    hold("a=2 b=1 d=1 e=1 f=");
    manager.erase_key(&log, b"d", Pass::Apply, None).unwrap();
    hold("a=2 b=1 e=1 f=");
    manager.delete_records(&log, Offset(2)).unwrap();
    put(&log, "a=3 e");
    hold("a=3 f=");
    manager.truncate_to(&log, Offset(8)).unwrap();
    put(&log, "x=1 y=1");
    hold("a=2 e=1 f= x=1 y=1");
    manager.delete_log(log.partition()).unwrap();
    assert_eq!(
        both[0].0[0].get(b"z").unwrap_err().kind(),
        ErrorKind::UnknownTopicOrPartition
    );
}

#[test]
fn a_refresh_that_stops_halfway_hides_no_key() {
    let (home, mut halfway) = (compacted(), 0);
    for skip in 0..60 {
        let fs = SimFs::new();
        let open = |access, missing_dir| {
            Manager::open(ManagerOptions {
                fs: Arc::new(fs.clone()),
                dirs: vec!["/data".into()],
                access,
                missing_dir,
                ..home.options()
            })
            .unwrap()
        };
        let manager = open(Access::Own, MissingDir::Create);
        let log = t0(&manager);
        put(&log, "a=1 b=1");
        log.roll().unwrap();
        let reader = open(Access::ReadOnly, MissingDir::Refuse);
        let followed = reader.log(log.partition()).unwrap();
        // As after a compaction that has replaced only its first segment so far.
        manager.erase_key(&log, b"a", Pass::Apply, None).unwrap();
        put(&log, "a=2");
        let segments = followed.segments();
        fs.inject(Fault {
            kind: None,
            path_part: "t-0".into(),
            skip,
            times: 1,
            errno: libc::EMFILE,
            stored_bytes: 0,
        });
        let refreshed = reader.refresh_log(&followed);
        fs.clear_faults();
        if !Arc::ptr_eq(&segments, &followed.segments()) {
            halfway += usize::from(refreshed.is_err() && followed.end_offset() < log.end_offset());
            Tables::of(&followed).hold("a=2 b=1");
        }
    }
    assert!(halfway > 0);
}

#[test]
fn compaction_does_not_make_a_current_table_read_the_log_again() {
    let home = compacted();
    let manager = home.open();
    let log = t0(&manager);
    put(&log, "a=1 b=1 a=2 c=1 b");
    let table = table_of(&log);
    expire(&home, &manager, &log);
    let before = log.counts();
    assert_eq!((table.count().unwrap(), log.counts()), (2, before));
    assert_eq!(table.get(b"a").unwrap().unwrap().value(), b"2");
    assert_ne!(log.counts(), before);
}

#[test]
fn an_open_transaction_hides_only_its_own_records() {
    let home = compacted();
    let manager = home.open();
    let log = t0(&manager);
    let tables = Tables::of(&log);
    put(&log, "a=0 d=0");
    begin(&log, 1, 0, "a=1 b=1 c=1 d");
    begin(&log, 2, 0, "a e=2");
    put(&log, "b=3 c");
    tables.hold("a=0 b=3 d=0");
    let refused = put_if(&tables.0[0], &log, "a", Some(0)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidTxnState, "{refused}");
    end(&log, 1, true);
    begin(&log, 1, 4, "b g=1");
    end(&log, 1, false);
    tables.hold("a=1 b=3");
    // The tables never see this marker.
    end(&log, 2, false);
    begin(&log, 2, 2, "f=2");
    end(&log, 2, true);
    expire(&home, &manager, &log);
    tables.hold("a=1 b=3 f=2");
}

#[test]
fn a_topic_table_follows_its_partitions_and_prefers_the_newest_record() {
    let home = compacted();
    let manager = home.open();
    let open = || manager.table("t", &TableOptions::default());
    assert_eq!(
        open().unwrap_err().kind(),
        ErrorKind::UnknownTopicOrPartition
    );
    put(&t0(&manager), "a=0 b=0 c=0 d=0");
    put(&log(&manager, "t2-0"), "z=0");
    let tables = Tables([(); 3].map(|()| open().unwrap()));
    let added = log(&manager, "t-5");
    append(&added, &records(NOW + 1, "a=5 b e=5"));
    append(&added, &records(NOW - 1, "c=5 d"));
    tables.hold("a=5 c=0 d=0 e=5");
    for (name, problem) in [
        ("t-0", "stored in partition 5"),
        ("t2-0", "not part of this table"),
    ] {
        let error = put_if(&tables.0[0], &log(&manager, name), "a", Some(0)).unwrap_err();
        assert!(error.message().contains(problem), "{error}");
    }
    manager.delete_log(added.partition()).unwrap();
    tables.hold("a=0 b=0 c=0 d=0");
    manager.close().unwrap();
    assert_eq!(tables.0[0].get(b"z").unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn no_corrupt_byte_yields_an_absent_key_or_an_older_value() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    put(&log, "a=1");
    let (lagging, from) = (table_of(&log), home.read("0.log").len());
    put(&log, "a=2 b=1");
    let current = table_of(&log);
    // No checksum covers the leader epoch, in bytes 12 to 15.
    for at in (from..from + 12).chain(from + 16..2 * from) {
        home.flip("0.log", at);
        for table in [&lagging, &lagging, &current] {
            assert!(table.get(b"a").unwrap_err().is_corrupt_data(), "byte {at}");
        }
        assert!(lagging.count().is_err() && log.table(&TableOptions::default()).is_err());
        assert!(current.cursor().unwrap().next_record().is_err());
        home.flip("0.log", at);
    }
    assert_eq!(lagging.get(b"a").unwrap().unwrap().value(), b"2");
}

#[test]
fn building_can_be_cancelled_and_limited() {
    let home = Home::new();
    let manager = home.open();
    let (log, token, mut options) = (
        t0(&manager),
        CancelToken::default(),
        TableOptions::default(),
    );
    (options.max_bytes, options.cancel) = (4000, Some(&token));
    fill(&log, 100);
    let table = log.table(&options).unwrap();
    fill(&log, 100);
    for error in [
        table.get(b"k199").unwrap_err(),
        log.table(&options).unwrap_err(),
    ] {
        assert!(
            error.kind() == ErrorKind::Limit
                && error
                    .message()
                    .contains("t-0 has reached its memory limit of 4000"),
            "{error}"
        );
    }
    token.fire();
    assert_eq!(
        log.table(&options).unwrap_err().kind(),
        ErrorKind::Cancelled
    );
    manager.delete_records(&log, Offset(100)).unwrap();
    assert_eq!(table.count().unwrap(), 100);
}

#[test]
fn a_cursor_returns_each_key_once_while_the_keys_change() {
    let home = compacted();
    let manager = home.open();
    let log = t0(&manager);
    put(&log, "a=1 b=1 c=1 d=1");
    let mut cursor = table_of(&log).cursor().unwrap();
    let mut next = || cursor.next_record().unwrap().map(|found| show(&found));
    assert_eq!(next().unwrap(), "a=1");
    put(&log, "a=2 b=2 c e=1");
    expire(&home, &manager, &log);
    assert_eq!(std::iter::from_fn(next).collect::<Vec<_>>(), ["b=2", "d=1"]);
}

fn put_if(table: &Table, log: &Arc<Log>, key: &str, expected: Option<i64>) -> klog::Result<i64> {
    let mut batch = builder(&[rec(NOW, key, "v")]);
    let appended = table.append_if(
        log,
        key.as_bytes(),
        expected.map(Offset),
        &mut batch,
        &AppendOptions::default(),
    );
    appended.map(|done| done.first_offset.0)
}

#[test]
fn a_failed_condition_reports_the_offset_and_appends_nothing() {
    let home = compacted();
    let manager = home.open();
    let log = t0(&manager);
    let table = table_of(&log);
    put(&log, "a=1 a=2 b=1 b");
    for (key, expected, actual) in [
        ("a", None, Some(1)),
        ("a", Some(0), Some(1)),
        ("b", Some(2), None),
        ("b", Some(3), None),
    ] {
        let error = put_if(&table, &log, key, expected).unwrap_err();
        assert_eq!(
            (error.kind(), error.offset()),
            (ErrorKind::KeyMismatch, actual)
        );
    }
    assert_eq!(put_if(&table, &log, "a", Some(1)).unwrap(), 4);
    assert_eq!(put_if(&table, &log, "b", None).unwrap(), 5);
}

#[test]
fn writers_of_different_keys_never_fail_beside_plain_appends_and_compaction() {
    let home = compacted();
    let manager = home.open();
    let log = &t0(&manager);
    let (table, is_done) = (&table_of(log), AtomicBool::new(false));
    let latest: BTreeMap<_, _> = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                put(log, "x=1 y=1 x y");
                expire(&home, &manager, log);
            }
        });
        let write = |key: String| {
            let last = (0..200).fold(None, |expected, _| {
                Some(put_if(table, log, &key, expected).unwrap())
            });
            (key, last)
        };
        let writers: Vec<_> = (0..16)
            .map(|n| scope.spawn(move || write(format!("k{n}"))))
            .collect();
        let ended: Vec<_> = writers
            .into_iter()
            .map(std::thread::ScopedJoinHandle::join)
            .collect();
        is_done.store(true, Ordering::SeqCst);
        ended.into_iter().map(Result::unwrap).collect()
    });
    assert_eq!(table.count().unwrap(), 16);
    for (key, offset) in latest {
        assert_eq!(
            table
                .get(key.as_bytes())
                .unwrap()
                .map(|found| found.offset().0),
            offset
        );
    }
}

#[test]
fn atomic_writes_conflict_only_on_a_shared_key() {
    let home = compacted();
    let manager = home.open();
    let (keys, audit) = (t0(&manager), log(&manager, "audit-0"));
    let table = table_of(&keys);
    let write = |key: &str| {
        let expected = table
            .get(key.as_bytes())
            .unwrap()
            .map(|found| found.offset());
        let mut batch = WriteBatch::new();
        for log in [&keys, &audit] {
            rec(NOW, key, "v").push_to(batch.append(log));
        }
        batch.expect_key(&table, &keys, key.as_bytes(), expected);
        let written = manager.write(&mut batch).inspect_err(|e| {
            assert_eq!(
                (e.kind(), batch.failed_item()),
                (ErrorKind::KeyMismatch, Some(2))
            );
        });
        written.map(|()| expected)
    };
    let work = |thread| {
        let round = |_| {
            write(&format!("k{thread}")).unwrap();
            write("shared").ok()
        };
        (0..30).filter_map(round).collect::<Vec<_>>()
    };
    let replaced: BTreeSet<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..16).map(|n| scope.spawn(move || work(n))).collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });
    // No two writes have replaced the same record, and no failed one has left a record.
    let records = Offset((16 * 30 + replaced.len()).try_into().unwrap());
    assert_eq!((keys.end_offset(), audit.end_offset()), (records, records));
}

#[test]
fn a_topic_with_partitions_on_other_brokers_has_no_table() {
    let fixture = crate::support::fixture::extract("configured-broker");
    let (home, options) = (Home::at(&fixture.dir), TableOptions::default());
    home.follow().table("clicks", &options).unwrap();
    std::fs::remove_dir_all(fixture.dir.join("clicks-2")).unwrap();
    let manager = home.follow();
    let refused = manager.table("clicks", &options).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidPartitions, "{refused}");
}
