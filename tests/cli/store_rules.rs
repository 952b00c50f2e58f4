//! The command follows the store's rules about what is visible, paused, blocked and selected.

use std::io::{BufRead, BufReader, Read};
use std::os::fd::{FromRawFd, OwnedFd};
use std::process::Command;
use std::ptr::{null, null_mut};
use std::time::Duration;

use klog::store::{Message, Setting, TopicOptions, When};
use klog::{Patience, TopicKind};

use crate::store::{Site, open_and_stopped};
use crate::support::command::binary;
use crate::support::jobs::{next, worker};

const ENDLESS: &Patience<'_> = &Patience::ENDLESS;

/// What the command prints to a terminal.
fn on_terminal(site: &Site, line: &str) -> String {
    let (mut screen, mut terminal) = (0, 0);
    // SAFETY: the call only writes the two descriptors.
    let status = unsafe {
        libc::openpty(
            &raw mut screen,
            &raw mut terminal,
            null_mut(),
            null(),
            null(),
        )
    };
    assert_eq!(status, 0);
    // SAFETY: both are open, and have no other owner.
    let [screen, terminal] = [screen, terminal].map(|fd| unsafe { OwnedFd::from_raw_fd(fd) });
    let mut child = Command::new(binary())
        .args(line.split(' '))
        .current_dir(site.path(""))
        .stdout(terminal)
        .spawn()
        .unwrap();
    let mut bytes = Vec::new();
    // The end of a terminal's output is an error on Linux.
    let _ = std::fs::File::from(screen).read_to_end(&mut bytes);
    assert!(child.wait().unwrap().success());
    String::from_utf8(bytes).unwrap().replace('\r', "")
}

#[test]
fn a_terminal_gets_a_summary_and_a_pipe_the_details() {
    open_and_stopped(|site| {
        let summary = on_terminal(site, "status d");
        let words = summary.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in [
            "Needs attention: - group mail of topic jobs has 1 dead job",
            "used of 8.00 MiB",
            "TOPIC KIND RECORDS SIZE GROUP MEMBERS WAITING RUNNING DELAYED DEAD OLDEST jobs queue 7",
            "mail 0 3 0 1 1",
        ] {
            assert!(words.contains(part), "{part}: {summary}");
        }
        assert!(!summary.contains("segment.ms"), "{summary}");
        site.run("status d", "segment.ms=");
        assert!(on_terminal(site, "status d --details").contains("segment.ms="));
    });
}

#[test]
fn expired_records_are_neither_looked_up_nor_consumed() {
    open_and_stopped(|site| {
        let store = site.open();
        let mut options = TopicOptions::default();
        options.max_age_ms = Setting::Limit(3_600_000);
        for (name, kind) in [("sessions", TopicKind::Table), ("mails", TopicKind::Queue)] {
            let topic = store.declare(name, Some(kind), &options, ENDLESS).unwrap();
            let mut old = Message::new("old", "old");
            old.timestamp = Some(1000);
            topic
                .send_all(vec![old, Message::new("new", "new")], ENDLESS)
                .unwrap();
        }
        store.close().unwrap();
        site.feed("get d sessions old", "", 3, "");
        site.run("get d sessions new", "new");
        for line in ["get d sessions --prefix=", "cat d mails --group g"] {
            assert!(!site.run(line, "new").contains("old"), "{line}");
        }
    });
}

#[test]
fn a_paused_group_is_not_consumed() {
    open_and_stopped(|site| {
        site.run("cat d jobs --group audit --count 1", "v0");
        let mut follower = site.spawn("cat d jobs --group audit --follow", "");
        let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
        assert!(lines.by_ref().any(|line| line.unwrap().contains("v6")));
        site.run("jobs d jobs --group audit --pause --apply", "pause");
        site.feed("append d jobs --template %V", "later\n", 0, "records=1");
        assert_eq!(
            (lines.count(), follower.wait().unwrap().code()),
            (0, Some(1))
        );
        site.refuse("cat d jobs --group audit", "is paused");
        site.run("cat d jobs --group audit --no-commit", "later");
    });
}

#[test]
fn a_time_of_day_can_be_the_id_of_a_scheduled_send() {
    open_and_stopped(|site| {
        let later = When::After(Duration::from_hours(1));
        let jobs = site.open().named("jobs");
        jobs.send_later(Message::unkeyed("wake"), later, Some("07:45"), ENDLESS)
            .unwrap();
        drop(jobs);
        site.run("jobs d jobs --id 07:45", "wake");
        site.run("jobs d jobs --id 07:45 --discard --apply", "jobs=1");
        assert!(!site.run("jobs d jobs", "").contains("wake"));
    });
}

#[test]
fn the_status_names_what_only_the_owner_knows() {
    let (site, store) = Site::new();
    let mail = worker(&store, "jobs");
    let hot = vec![Message::new("hot", ""); 1000];
    while store
        .named("jobs")
        .send_all(hot.clone(), &Patience::NONE)
        .is_ok()
    {}
    next(&mail);
    mail.receive(&Patience::NONE).unwrap_err();
    let status = store.status(ENDLESS).unwrap();
    let mut groups = status.topics.iter().flat_map(|topic| &topic.groups);
    let why = groups.find_map(|group| group.blocked.as_deref()).unwrap();
    site.run("status d", why);
}

#[test]
fn a_rewind_keeps_the_requeued_jobs_whose_records_are_deleted() {
    open_and_stopped(|site| {
        site.run("jobs d jobs --state dead --retry --apply", "jobs=1");
        site.run("delete-records d jobs-0 --before 7 --apply", "");
        for place in ["--to-offset 0", "--by-duration 1h", "--to-earliest"] {
            site.run(
                &format!("groups d --reset-offsets --group mail --topic jobs {place} --apply"),
                "",
            );
            site.run("jobs d jobs", "0:1");
        }
    });
}

#[test]
fn a_reset_past_a_requeued_job_skips_it() {
    open_and_stopped(|site| {
        site.run("jobs d jobs --state dead --retry --apply", "jobs=1");
        site.run(
            "groups d --reset-offsets --group mail --topic jobs --to-latest --apply",
            "1 requeued jobs",
        );
        assert_eq!(site.run("jobs d jobs --json", ""), "");
    });
}

#[test]
fn a_failed_plan_does_not_move_workers_past_the_jobs_that_it_has_rewound() {
    open_and_stopped(|site| {
        std::fs::write(site.path("plan.csv"), "mail,jobs,0,0\nzoo!,jobs,0,0\n").unwrap();
        site.refuse(
            "groups d --all-groups --reset-offsets --from-file plan.csv --apply",
            "some offsets may have changed",
        );
        let waiting = site.run("jobs d jobs --group mail --state waiting --json", "");
        assert_eq!(waiting.lines().count(), 7, "{waiting}");
    });
}

#[test]
fn tombstones_of_absent_keys_neither_enlarge_a_full_store_nor_keep_deletions_out() {
    let (site, store) = Site::new();
    let table = store.topic("t", TopicKind::Table).unwrap();
    let put = |key: &u32| table.send_all(vec![Message::new(key.to_string(), [7; 2000])], ENDLESS);
    let keys = (0..10_000).take_while(|key| put(key).is_ok()).count();
    store.close().unwrap();
    let size = || -> u64 {
        let du = Command::new("du").arg("-sk").arg(site.path("d")).output();
        let text = String::from_utf8(du.unwrap().stdout).unwrap();
        text.split('\t').next().unwrap().parse::<u64>().unwrap() << 10
    };
    // The table alone takes the reserve of this limit, and a part of its headroom.
    let limit = 7_801_405;
    let append = "append d t --template %k|%v --batch-bytes 100";
    site.run(&format!("config d --max-bytes {limit}"), "");
    for start in 0..4 {
        let lines = (0..1000).map(|key| format!("{start}-{key:01000} \\N\n"));
        let input = lines.collect::<String>().replace(' ', "|");
        site.feed(append, &input, 1, "klog.dir.max.bytes");
        assert!(size() <= limit, "start {start}: {}", size());
    }
    assert!(keys > 3000, "{keys}");
    let lines: Vec<_> = (0..500).map(|key| format!("{key}|\\N\n")).collect();
    site.feed(append, &lines.concat(), 0, "records=500");
    assert!(size() <= limit);
}
