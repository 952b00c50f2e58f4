//! `--apply` does what the plan said and no more, also in crashed and corrupt directories.

use std::collections::BTreeSet;
use std::fs;

use klog::{Offset, WriteDurability};

use crate::support::command::{Run, klog};
use crate::support::engine::{Home, NOW, append, fill, log, rec, t0};
use crate::support::random::Random;
use crate::support::tree;

const LOGS: [&str; 3] = ["t-0", "t-1", "u-0"];
/// The offset of the group `mail` in each log.
const COMMITTED: i64 = 2;

/// Runs a command line on the directory, which becomes its second word.
pub(crate) fn run(home: &Home, line: &str) -> Run {
    let mut words: Vec<_> = line.split_whitespace().collect();
    words.insert(1, home.dir.to_str().unwrap());
    klog(words)
}

/// The log, offset and key of each intact record.
fn records(home: &Home) -> BTreeSet<(String, i64, String)> {
    let text = ["t", "u"].map(|topic| {
        run(
            home,
            &format!("cat {topic} --skip-corrupt --template %t-%p,%o,%k"),
        )
        .stdout
    });
    let parse = |line: &str| {
        let fields: Vec<_> = line.split(',').collect();
        (
            fields[0].to_owned(),
            fields[1].parse().unwrap(),
            fields[2].to_owned(),
        )
    };
    text.concat().lines().map(parse).collect()
}

/// The seed chooses between a clean shutdown and a crash, and which log has a corrupt or torn segment.
fn seeded(seed: usize, random: &mut Random) -> Home {
    let home = Home::new();
    let manager = home.open();
    for name in LOGS {
        let log = log(&manager, name);
        for batch in 0..12 {
            if batch < 8 && random.once_in(3) {
                log.roll().unwrap();
            }
            let records: Vec<_> = (0..=random.below(2))
                .map(|_| rec(NOW + batch, &format!("k{}", random.below(4)), "value"))
                .collect();
            append(&log, &records);
        }
        manager
            .commit_offset(&log, "mail", Offset(COMMITTED), WriteDurability::PageCache)
            .unwrap();
    }
    let victim = log(&manager, ["u-0", "t-0"][seed % 2]);
    let base = victim.segments().last().unwrap().base_offset().0;
    let path = victim.dir().join(format!("{base:020}.log"));
    manager.close().unwrap();
    let mut bytes = fs::read(&path).unwrap();
    match seed % 6 {
        0..4 => bytes[61 + random.below(10)] ^= 1,
        4 => {}
        _ => bytes.extend(random.bytes(9)),
    }
    fs::write(path, bytes).unwrap();
    if !(2..5).contains(&(seed % 6)) {
        home.forget_marker();
    }
    home
}

/// The number after `before` in the first line that has it and names the log.
fn number(text: &str, log: &str, before: &str) -> Option<i64> {
    let mut lines = text.lines().filter(|line| line.contains(log));
    let rest = lines.find_map(|line| line.split_once(before))?.1;
    rest.split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

/// Checks the offsets and keys that a log has `lost` of those that it `had`.
fn check(line: &str, plan: &Run, name: &str, had: &[(i64, &str)], lost: &[(i64, &str)]) {
    let said = |before| number(&plan.stdout, name, before);
    let recovered =
        number(&plan.stderr, name, "recovery first deletes offsets ").unwrap_or(i64::MAX);
    let planned = |is_planned: &dyn Fn(i64, &str) -> bool| {
        let all = had.iter().copied();
        all.filter(|(offset, key)| *offset >= recovered || is_planned(*offset, key))
            .collect::<Vec<_>>()
    };
    let count = i64::try_from(
        lost.iter()
            .filter(|(offset, _)| *offset < recovered)
            .count(),
    )
    .unwrap();
    let difference = |from, less| said(from).unwrap_or(0) - said(less).unwrap_or(0);
    match line.split(' ').next().unwrap() {
        "erase" => {
            assert_eq!(count, said("records=").unwrap_or(0));
            assert_eq!(lost, planned(&|_, key| count > 0 && key == "k1"));
        }
        "clean" => assert_eq!(count, difference(" read=", " written=")),
        "repair" if !line.contains("--truncate") => assert_eq!(count, 0),
        "repair" => assert_eq!(count, difference("truncate_records=", "salvage_records=")),
        verb => {
            let range = said(" start=").unwrap_or(0)..said(" end=").unwrap_or(i64::MAX);
            let is_deleted = verb == "delete-topic" && said(" end=").is_some();
            assert_eq!(
                lost,
                planned(&|offset, _| is_deleted || !range.contains(&offset))
            );
            let mut unread = lost
                .iter()
                .filter(|(offset, _)| (COMMITTED..recovered).contains(offset));
            if let Some((first, _)) = unread.next() {
                let named = number(&plan.stderr, name, "group mail loses the unread offsets ");
                assert!(named.is_some_and(|named| named <= *first));
            }
        }
    }
}

#[test]
fn each_verb_removes_exactly_the_records_in_its_plan() {
    let mut removing = BTreeSet::new();
    for seed in 0..std::env::var("KLOG_SEEDS").map_or(6, |count| count.parse().unwrap()) {
        let mut random = Random::new(seed as u64);
        let original = seeded(seed, &mut random);
        let (before, files, at) = (
            records(&original),
            tree::content(&original.dir),
            random.below(8),
        );
        let lines = [
            format!("delete-records t --before {at}"),
            format!("truncate t-0 --at {at}"),
            "delete-topic t".to_owned(),
            "erase t --key k1".to_owned(),
            "repair t".to_owned(),
            "repair t --truncate".to_owned(),
            format!(
                "retain --config t:retention.ms={} --now-ms {} --dry-run",
                at + 1,
                NOW + 12
            ),
            "clean t --config cleanup.policy=compact --map-bytes 64K --dry-run".to_owned(),
            "groups --group mail --reset-offsets --topic t --to-latest".to_owned(),
            "delete-records t --before 99".to_owned(),
            "clean t --dry-run".to_owned(),
        ];
        for (index, line) in lines.iter().enumerate() {
            let home = original.copied();
            let plan = run(&home, line);
            assert!(tree::content(&home.dir) == files, "{line}");
            let applying = line
                .strip_suffix("--dry-run")
                .map_or_else(|| format!("{line} --apply"), str::to_owned);
            let done = run(&home, &applying);
            println!("seed {seed}: {line}\n{plan:?}\n{done:?}");
            assert!(done.code == plan.code && done.stdout.starts_with(&plan.stdout));
            let after = records(&home);
            assert!(after.is_subset(&before));
            if plan.code != 0 && plan.stdout.is_empty() {
                assert_eq!(after, before);
                continue;
            }
            for name in LOGS {
                let had = before.iter().filter(|record| record.0 == name);
                let lost: Vec<_> = had
                    .clone()
                    .filter(|record| !after.contains(record))
                    .map(|(_, offset, key)| (*offset, &**key))
                    .collect();
                let had: Vec<_> = had.map(|(_, offset, key)| (*offset, &**key)).collect();
                assert!(name != "u-0" || lost.is_empty());
                check(line, &plan, name, &had, &lost);
                removing.extend(lost.first().map(|_| index));
            }
        }
    }
    // A default repair removes no intact record.
    assert_eq!(Vec::from_iter(removing), [0, 1, 2, 3, 5, 6, 7]);
}

#[test]
fn a_verb_without_a_plan_truncates_no_other_log_either() {
    let home = seeded(0, &mut Random::new(0));
    let before = records(&home);
    for line in ["append t-0", "config t --set retention.ms=-1"] {
        assert_eq!(run(&home, line).code, 0);
        assert_eq!(records(&home), before, "{line}");
    }
    assert_eq!(run(&home, "recover").code, 1);
    assert_eq!(records(&home), before);
    assert_eq!(
        run(&home, "recover --config klog.on.corruption=truncate").code,
        0
    );
    assert!(records(&home).len() < before.len());
}

#[test]
fn plans_say_that_a_holding_group_without_an_offset_keeps_everything() {
    let home = Home::new().set("klog.retention.groups", "mail,idle");
    let manager = home.open();
    fill(&t0(&manager), 9);
    manager
        .commit_offset(&t0(&manager), "mail", Offset(7), WriteDurability::PageCache)
        .unwrap();
    manager.close().unwrap();
    let plan = run(&home, "delete-records t --before 5").stderr;
    assert!(
        plan.contains("group idle loses the unread offsets 0 to 4") && !plan.contains("mail"),
        "{plan}"
    );
    for (line, group) in [
        ("retain t --config retention.ms=1 --dry-run", "idle"),
        ("groups --group mail --delete-offsets --all-topics", "mail"),
    ] {
        let (plan, part) = (
            run(&home, line),
            format!("group {group} is in klog.retention.groups, so without an offset"),
        );
        assert!(plan.stderr.contains(&part), "{plan:?}");
    }
}
