//! A device that nobody attends: an application whose directory refuses appends at 10 MB, and the `push` of the systemd unit in
//! docs/operating/cluster.md. Both are killed in each round, and some rounds lose the unsynced tail. `KLOG_CLUSTER=long` runs 50 rounds
//! against a broker that is away for 15 of them.

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use klog::unstable::service::wait_for_space;
use klog::{AppendOptions, Clock, ErrorKind, Manager, ManagerOptions, Patience, SystemClock};

use crate::harness::{Background, Cluster, wait_until};
use crate::site::Site;
use crate::support::child::{Worker, say, wait_for_the_end, work_dir};
use crate::support::engine::{Home, Rec, builder, log, rec};
use crate::support::random::Random;
use crate::support::tree;

const TEST: &str = "unattended::every_record_that_the_device_keeps_arrives_once_and_in_order";
const PARTITION: &str = "device-0";
const LIMIT: usize = 10_000_000;
const ROUND: &str = "KLOG_TEST_ROUND";

/// Appends the values `ROUND:OFFSET` until it is killed. Only a roll syncs them.
fn run_application(dir: &Path) {
    std::thread::spawn(|| {
        wait_for_the_end();
        std::process::exit(0);
    });
    let home = Home::at(dir)
        .with_klog_defaults()
        .set_broker("klog.dir.max.bytes", LIMIT)
        .set_broker("klog.on.full", "refuse")
        .set_for("device", "klog.retention.groups", "uplink");
    let manager = Manager::open(ManagerOptions::new(vec![dir.into()], home.config())).unwrap();
    let (log, round) = (log(&manager, PARTITION), std::env::var(ROUND).unwrap());
    let record = |offset| Rec {
        headers: vec![("p".repeat(4000), None)],
        ..rec(SystemClock.now().0, "k", &format!("{round}:{offset}"))
    };
    say(&log.end_offset().to_string());
    loop {
        let records: Vec<_> = (log.end_offset().0..).take(5).map(record).collect();
        if let Err(e) = log.append(&mut builder(&records), &AppendOptions::default()) {
            assert_eq!(e.kind(), ErrorKind::LogFull, "{e}");
            say("full");
            wait_for_space(&log, 0, &Patience::ENDLESS).unwrap();
        }
        sleep(Duration::from_millis(5));
    }
}

/// The options of the documented unit, apart from those that connect.
pub(crate) fn unit_options() -> &'static str {
    let unit = "ExecStart=/usr/local/bin/klog push /var/lib/app -F /etc/klog.properties ";
    let (_, rest) = include_str!("../../docs/operating/cluster.md")
        .split_once(unit)
        .unwrap();
    rest.lines().next().unwrap()
}

/// The command line of that unit, for the directory `d`, with what the page adds for a log that is not a store.
fn documented_push() -> String {
    format!("push d -b --timeout 5s {},lost-tail", unit_options())
}

/// The offset of the pusher's group, and the log end offset.
fn offsets(site: &Site) -> (usize, usize) {
    let manager = site.home("d").follow();
    let log = log(&manager, PARTITION);
    let pushed = manager.committed_offset(&log, "uplink").unwrap();
    [pushed.unwrap_or_default(), log.end_offset()]
        .map(|at| usize::try_from(at.0).unwrap())
        .into()
}

/// Truncates the last segment as a power cut may, anywhere after the offset `synced`.
fn lose_tail(site: &Site, synced: usize, random: &mut Random) {
    let files = fs::read_dir(site.path("d").join(PARTITION)).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let last = paths
        .filter(|path| path.extension().is_some_and(|end| end == "log"))
        .max()
        .unwrap();
    let (bytes, mut at) = (fs::read(&last).unwrap(), 0);
    while let Some(head) = bytes.get(at..at + 12)
        && usize::from_be_bytes(head[..8].try_into().unwrap()) < synced
    {
        at += 12 + u32::from_be_bytes(head[8..].try_into().unwrap()) as usize;
    }
    let kept = at as u64 + random.u64() % ((bytes.len() - at) as u64).max(1);
    fs::File::options()
        .write(true)
        .open(last)
        .unwrap()
        .set_len(kept)
        .unwrap();
}

/// The offsets that `push` has reported as lost on the device.
fn reported_losses(errors: &str) -> Vec<RangeInclusive<usize>> {
    let range = |line: &str| {
        let (before, _) = line.split_once(" are now only in the cluster")?;
        let (first, last) = before.rsplit(' ').next()?.split_once("..")?;
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    errors.lines().filter_map(range).collect()
}

/// `kept` has the round in which each offset of the device was written, and `errors` what the pusher of each round printed.
/// Returns how many of the consumer's records the device has lost.
fn check(consumed: &[String], kept: &[usize], errors: &[String]) -> usize {
    let parse = |line: &String| {
        let (round, offset) = line.rsplit(' ').next()?.split_once(':')?;
        Some((round.parse::<usize>().ok()?, offset.parse::<usize>().ok()?))
    };
    let seen: Vec<_> = consumed.iter().map(|line| parse(line).unwrap()).collect();
    assert_eq!(
        seen.windows(2).find(|pair| pair[0] >= pair[1]),
        None,
        "repeated or out of order"
    );
    let (seen, kept): (BTreeSet<_>, BTreeSet<_>) = (
        seen.into_iter().collect(),
        kept.iter().copied().zip(0..).collect(),
    );
    assert_eq!(kept.difference(&seen).next(), None, "never arrived");
    let reports: Vec<_> = errors.iter().map(|text| reported_losses(text)).collect();
    for (round, offset) in seen.difference(&kept) {
        let mut later = reports[round + 1..].iter().flatten();
        assert!(
            later.any(|lost| lost.contains(offset)),
            "the loss of {round}:{offset} is not reported: {errors:#?}"
        );
    }
    assert!(!errors.concat().contains("deleted locally"), "{errors:#?}");
    seen.len() - kept.len()
}

#[test]
fn every_record_that_the_device_keeps_arrives_once_and_in_order() {
    if let Some(dir) = work_dir() {
        return run_application(&dir);
    }
    let is_long = std::env::var("KLOG_CLUSTER").is_ok_and(|size| size == "long");
    let (rounds, mut cluster) = (
        if is_long { 50 } else { 2 },
        is_long.then(|| Cluster::start(1, &[])),
    );
    let site = cluster
        .as_ref()
        .map_or_else(Site::new, |own| Site::of(&own.servers));
    let check_running = |pusher: &mut Background| {
        assert!(pusher.0.try_wait().unwrap().is_none(), "{}", site.errors());
    };
    let await_pushed = |pusher: &mut Background, least: usize| {
        wait_until(|| {
            check_running(pusher);
            offsets(&site).0 >= least
        });
    };
    let (mut random, mut kept, mut errors, mut largest) =
        (Random::new(50), Vec::new(), Vec::new(), 0);
    for round in 0..rounds {
        let mut application =
            Worker::start(TEST, &site.home("d").dir, &[(ROUND, round.to_string())]);
        let synced = kept.len();
        assert_eq!(application.next_line(), synced.to_string());
        let mut pusher = site.spawn(&documented_push());
        let phase = round % 16;
        if let (Some(cluster), 10) = (&mut cluster, phase) {
            cluster.start_stopped();
        }
        // The other kills hit a pusher that is starting.
        if !(6..10).contains(&phase) && phase != 2 && phase != 13 {
            await_pushed(&mut pusher, synced + 1);
        }
        if let (Some(cluster), 5) = (&mut cluster, phase) {
            cluster.kill(0);
        }
        if phase == 7 {
            assert_eq!(application.next_line(), "full");
            // Longer than the pusher's timeouts.
            sleep(Duration::from_secs(20));
        }
        sleep(Duration::from_millis(random.u64() % 600));
        application.kill();
        if [0, 11, 12].contains(&phase) {
            await_pushed(&mut pusher, offsets(&site).1);
        }
        check_running(&mut pusher);
        drop(pusher);
        errors.push(site.errors());
        largest = largest.max(
            tree::content(&site.path("d"))
                .values()
                .flatten()
                .map(Vec::len)
                .sum(),
        );
        if [0, 3, 5, 6, 11, 12, 13].contains(&phase) {
            lose_tail(&site, synced, &mut random);
        }
        kept.resize(offsets(&site).1, round);
    }
    let mut pusher = site.spawn(&documented_push());
    await_pushed(&mut pusher, kept.len());
    errors.push(site.errors());
    let (request, mut consumed) = (["consume", PARTITION, "read_committed"], Vec::new());
    let last = format!(" {}:{}", rounds - 1, kept.len() - 1);
    wait_until(|| {
        consumed = match &mut cluster {
            Some(own) => own.broker().lines(&request),
            None => site.kafka_fields(&request),
        };
        consumed.last().is_some_and(|line| line.ends_with(&last))
    });
    let lost = check(&consumed, &kept, &errors);
    println!(
        "{rounds} kills: {} records kept, {lost} pushed and then lost in {} reports, at most {largest} bytes on the device",
        kept.len(),
        reported_losses(&errors.concat()).len()
    );
    assert!(largest <= LIMIT && (lost > 0 || !is_long));
}
