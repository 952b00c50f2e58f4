//! What readers do about corruption that the sweep does not produce.

use klog::{Access, TimeTarget, TimestampMs};

use crate::sample::{BATCH_BYTES, Disk, END, segment};
use crate::shell::run;
use crate::support::engine::{Home, NOW, fill, scan, t0, v2};
use crate::support::random::Random;
use crate::sweep::{all_but, by_cursor, only_log};

#[test]
fn cat_fails_or_skips_and_reports() {
    for (place, stop) in [
        (5, ""),
        (9, ""),
        (100, ""),
        (100, "rm a/.kafka_cleanshutdown a/recovery-point*"),
    ] {
        run(&format!(
            "fill a 0 999; spoil a/t-0/$first.log {place}; {stop}
            fails klog cat a t-0; said $first.log; fails klog cat a t-0 --format raw
            klog cat a t-0 --skip-corrupt --template %v >values 2>out
            resume=$(sed -n 's/.*skipped.*resume at offset //p' out); [ $resume -lt 20 ]; seq $resume 999 | cmp - values
            klog cat a t-0 --skip-corrupt --from @1 --template %v | cmp - values
            mkdir b; klog cat a t-0 --skip-corrupt --format raw | klog append b t-0 --create --format raw
            klog cat b t-0 --template %v | cmp - values"
        ));
    }
    run(
        "fill a 0 99; spoil a/t-0/$first.log $(($(wc -c <a/t-0/$first.log) - 5)); fails klog cat a t-0",
    );
}

#[test]
fn several_destroyed_headers_cost_only_their_batches_and_nested_batches_stay_hidden() {
    let mut random = Random::from_env("headers");
    for _ in 0..50 {
        let disk = Disk::healthy();
        let batches = [random.below(10), random.below(10)];
        disk.edit(&segment(1, "log"), |bytes| {
            for batch in batches {
                bytes[batch * BATCH_BYTES..][..61].copy_from_slice(&random.bytes(61));
            }
        });
        let seen = by_cursor(&only_log(&disk.open("truncate", Access::Own)));
        let mut expected = all_but(&(0..0));
        expected.retain(|offset| !batches.iter().any(|batch| offset / 3 == 10 + *batch as i64));
        assert_eq!(seen.offsets, expected, "{batches:?}");
    }
}

#[test]
fn overlapping_batches_between_gaps_are_both_withheld() {
    let home = Home::new();
    std::fs::create_dir(home.path("")).unwrap();
    // Either 14 became 30, or 52 became 20.
    home.write(
        "0.log",
        [0, 30, 20, 60, 61]
            .map(|base| v2(base, &[("k", "v")]))
            .concat(),
    );
    let home = home.set_broker("klog.on.corruption", "salvage");
    let seen = scan(&t0(&home.follow()), 0)
        .into_iter()
        .map(|found| found.map(|r| r.0).map_err(|e| e.resume_offset()));
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [Ok(0), Err(Some(60)), Ok(60), Ok(61)]
    );
}

#[test]
fn a_lookup_by_time_does_not_return_a_corrupt_offset() {
    let disk = Disk::healthy();
    disk.edit(&segment(1, "log"), |bytes| bytes[2 * BATCH_BYTES + 6] ^= 1);
    let manager = disk.open("truncate", Access::Own);
    let find =
        |offset| only_log(&manager).offset_for_timestamp(TimeTarget::At(TimestampMs(NOW + offset)));
    assert_eq!(find(37).unwrap_err().resume_offset(), Some(39));
    assert_eq!(find(50).unwrap().unwrap().offset.0, 50);
}

#[test]
fn a_flipped_bit_makes_no_lookup_by_time_return_another_record() {
    let mut random = Random::from_env("times");
    for _ in 0..400 {
        let disk = Disk::healthy();
        // A byte of a header, or the timestamp of the first record. Half of the flips are in the last batch, which has the latest time.
        let batch = [random.below(10), 9][random.below(2)];
        let at = batch * BATCH_BYTES + random.below(65);
        let bit = 1 << random.below(8);
        disk.edit(&segment(1, "log"), |bytes| bytes[at] ^= bit);
        let manager = disk.open("salvage", Access::ReadOnly);
        let log = only_log(&manager);
        for offset in 0..END {
            match log.offset_for_timestamp(TimeTarget::At(TimestampMs(NOW + offset))) {
                Ok(found) => assert_eq!(found.unwrap().offset.0, offset, "byte {at}, bit {bit}"),
                Err(e) => assert_eq!(e.position(), Some((at - at % BATCH_BYTES) as u64)),
            }
        }
    }
}

#[test]
fn a_batch_with_a_wrong_size_and_a_wrong_body_costs_only_its_own_records() {
    for batch in 0..6 {
        let disk = Disk::healthy();
        disk.edit(&segment(1, "log"), |bytes| {
            bytes[batch * BATCH_BYTES + 9] ^= 0x10;
            bytes[batch * BATCH_BYTES + 300] ^= 1;
        });
        let seen = by_cursor(&only_log(&disk.open("truncate", Access::Own)));
        let first = 30 + 3 * batch as i64;
        assert_eq!(seen.offsets, all_but(&(first..first + 3)), "batch {batch}");
    }
}

#[test]
fn a_reader_does_not_pass_a_segment_that_was_rolled_and_lost_since_its_last_refresh() {
    let home = Home::new().with_klog_defaults();
    let owner = home.open();
    let log = t0(&owner);
    fill(&log, 2);
    let reader = home.follow();
    for _ in 0..2 {
        log.roll().unwrap();
        fill(&log, 2);
    }
    owner.close().unwrap();
    home.remove("2.log");
    let followed = t0(&reader);
    let failure = reader.refresh_log(&followed).err();
    let failure = failure.or_else(|| scan(&followed, 0).into_iter().find_map(Result::err));
    assert!(failure.unwrap().to_string().contains("offsets 2..3"));
}

#[test]
fn a_group_is_not_sent_back_by_a_corrupt_batch_that_it_has_passed() {
    let home = Home::new().with_klog_defaults();
    let owner = home.open();
    fill(&t0(&owner), 5);
    owner.flush_all().unwrap();
    owner.checkpoint().unwrap();
    let commit_end = || {
        let consumer = klog::Manager::open_consumer(home.options()).unwrap();
        let (log, synced) = (t0(&consumer), klog::WriteDurability::Synced);
        let committed = consumer.commit_offset(&log, "g", log.end_offset(), synced);
        committed.map(|()| log.end_offset().0).unwrap()
    };
    assert_eq!(commit_end(), 5);
    home.flip("0.log", 3 * 72 + 65);
    assert_eq!(commit_end(), 3);
    let position = owner.committed_offset(&t0(&owner), "g").unwrap();
    assert_eq!(position, Some(klog::Offset(5)));
}

#[test]
fn a_refresh_reports_corruption_in_what_the_owner_appended() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 2);
    let reader = home.follow();
    fill(&t0(&owner), 3);
    home.flip("0.log", 3 * 72 + 65);
    reader.refresh_log(&t0(&reader)).unwrap();
    let seen = scan(&t0(&reader), 0)
        .into_iter()
        .map(|found| found.map(|r| r.0).map_err(|e| e.position()));
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [Ok(0), Ok(1), Ok(2), Err(Some(3 * 72))]
    );
}

#[test]
fn stat_counts_the_records_after_a_corrupt_length() {
    run("fill a 0 999; spoil a/t-0/$first.log 9; klog stat a >out
        said \"^log .* records=$(records a t-0 --skip-corrupt) .*unread_batches=1\"");
}
