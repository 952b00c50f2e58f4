//! `klog jobs`, and what the other verbs show or erase of a store's jobs.

use std::time::Duration;

use klog::Patience;
use klog::store::{Message, Nack, When};
use serde_json::{Value, json};

use crate::store::{Site, open_and_stopped};
use crate::support::jobs::{next, worker};

const ENDLESS: &Patience<'_> = &Patience::ENDLESS;

fn objects(site: &Site, line: &str) -> Vec<Value> {
    let out = site.run(&format!("{line} --json"), "");
    out.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn states(site: &Site) -> String {
    let jobs = objects(site, "jobs d");
    let state = |job: &Value| {
        format!(
            "{} {}",
            job["id"].as_str().unwrap(),
            job["state"].as_str().unwrap()
        )
    };
    jobs.iter().map(state).collect::<Vec<_>>().join(", ")
}

fn remind(site: &Site, key: &str, id: &str) {
    let in_an_hour = When::After(Duration::from_hours(1));
    let record = Message::new(key, format!("reminder for {key}"));
    site.open()
        .named("jobs")
        .send_later(record, in_an_hour, Some(id), ENDLESS)
        .unwrap();
}

#[test]
fn a_newcomer_finds_a_stuck_job_and_retries_or_discards_it() {
    open_and_stopped(|site| {
        site.run("help", "`jobs` lists stuck jobs");
        site.run(
            "status d",
            "group mail of topic jobs has 1 dead job; see `klog jobs d jobs --state dead`",
        );
        let table = site.run("jobs d jobs --state dead", "");
        let words: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(
            words,
            [
                "jobs", "mail", "0:1", "dead", "k1", "v1", "1", "-", "-", "invalid"
            ]
        );
        for (change, line) in [
            ("--id 0:1 --retry", "retry"),
            ("--key k2 --discard", "discard"),
        ] {
            let line = format!("{line} jobs group=mail jobs=1\n");
            let before = states(site);
            site.run(&format!("jobs d jobs {change}"), &line);
            assert_eq!(states(site), before);
            assert_eq!(site.run(&format!("jobs d jobs {change} --apply"), ""), line);
        }
        assert_eq!(
            states(site),
            "0:3 waiting, 0:5 waiting, 0:6 waiting, 0:1 waiting"
        );
        assert_eq!(objects(site, "status d")[0]["attention"], json!([]));
    });
}

#[test]
fn a_printed_command_can_be_pasted_whatever_the_directory_is_called() {
    for name in ["shop data", "it's $HOME;*", "-d"] {
        let root = crate::support::tree::scratch();
        let store = klog::Store::open(root.path().join(name)).unwrap();
        let jobs = store.topic("jobs", klog::TopicKind::Queue).unwrap();
        jobs.send("k", "undeliverable").unwrap();
        let mail = worker(&store, "jobs");
        let reject = Nack::Reject("invalid".into());
        store.nack(next(&mail).token, reject, ENDLESS).unwrap();
        let run = |line: &str| {
            let output = std::process::Command::new("sh")
                .args(["-c", &line.replacen("klog", "\"$0\"", 1)])
                .args([crate::support::command::binary(), name])
                .current_dir(root.path())
                .output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        };
        let status = run("klog status -- \"$1\"");
        let printed = status.split('`').find(|part| part.starts_with("klog jobs"));
        assert!(run(printed.unwrap()).contains("undeliverable"), "{status}");
    }
}

#[test]
fn a_listing_continues_and_mistakes_are_named() {
    open_and_stopped(|site| {
        remind(site, "ada", "r1");
        site.run(
            "jobs d --limit 2",
            "more may follow: jobs --group mail --state waiting --after g0.6",
        );
        let rest = objects(
            site,
            "jobs d jobs --group mail --state waiting --after g0.6",
        );
        assert_eq!((rest.len(), &rest[0]["key"]), (1, &json!("k6")));
        assert_eq!(
            objects(site, "jobs d --id r1")[0]["value"],
            "reminder for ada"
        );
        site.refuse("jobs d job", "the topics are: jobs, samples, users");
        site.refuse(
            "jobs d jobs --group male --pause --apply",
            "the groups are: mail",
        );
        site.refuse(
            "jobs d jobs --id 0:0 --discard --apply",
            "no job is affected",
        );
        site.feed("jobs d jobs --discard --apply", "", 2, "--state");
        let done = objects(site, "jobs d jobs --id r1 --retry --apply");
        assert_eq!(
            (&done[0]["jobs"], &done[0]["applied"]),
            (&json!(1), &json!(true))
        );
        site.run("cat d jobs --from 7", "reminder for ada");
    });
}

#[test]
fn a_group_is_paused_and_renamed() {
    open_and_stopped(|site| {
        let before = states(site);
        site.apply("jobs d jobs --pause", "pause jobs group=mail\n");
        site.apply(
            "jobs d jobs --rename email",
            "rename jobs group=mail to=email\n",
        );
        site.run(
            "status d",
            "group email of topic jobs is blocked: it is paused",
        );
        site.apply(
            "jobs d jobs --group email --resume",
            "resume jobs group=email\n",
        );
        assert_eq!(states(site), before);
    });
}

#[test]
fn cat_leaves_out_a_letter_that_was_retried_alone() {
    open_and_stopped(|site| {
        let store = site.open();
        let jobs = worker(&store, "jobs");
        for _ in 0..2 {
            store
                .nack(next(&jobs).token, Nack::Reject("no".into()), ENDLESS)
                .unwrap();
        }
        drop((jobs, store));
        site.run("jobs d jobs --id 0:3 --retry --apply", "jobs=1");
        site.refuse(
            "cat d jobs.dead.mail --group mail",
            "would drop the dead and requeued jobs",
        );
        assert_eq!(
            site.run("cat d jobs.dead.mail --template %v", ""),
            "v1\nv5\n"
        );
    });
}

#[test]
fn erase_reaches_timers_and_lowers_the_count_of_dead_jobs() {
    let (site, store) = Site::new();
    drop((crate::support::jobs::half_done(&store, "jobs"), store));
    for (key, id) in [("other", "a"), ("k1", "a"), ("k1", "b"), ("kept", "b")] {
        remind(&site, key, id);
    }
    // As salvage leaves it.
    let (segment, quarantine) = (
        "00000000000000000000.log",
        site.path("d/__klog_timers-0/klog-quarantine"),
    );
    std::fs::create_dir(&quarantine).unwrap();
    std::fs::copy(quarantine.with_file_name(segment), quarantine.join(segment)).unwrap();
    site.refuse("erase d jobs --key k1", "klog-quarantine may hold the key");
    std::fs::remove_dir_all(quarantine).unwrap();
    site.apply("erase d jobs --key k1", "erase __klog_timers-0 records=3");
    let left = objects(&site, "jobs d --state scheduled");
    assert_eq!((left.len(), &left[0]["key"]), (1, &json!("kept")));
    for file in std::fs::read_dir(site.path("d/__klog_timers-0")).unwrap() {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        assert!(!bytes.windows(6).any(|window| window == b"for k1"));
    }
    site.run("status d", "1 delayed, 0 dead");
    site.run(
        "groups d --group mail --topic jobs --requeue --apply",
        "records=0",
    );
    site.refuse(
        "delete-records d __klog_timers --before 1 --apply",
        "klog jobs",
    );
    site.run("verify d", "");
}

#[test]
fn an_erased_letter_before_a_discarded_one_is_no_longer_counted() {
    let (site, store) = Site::new();
    let jobs = worker(&store, "jobs");
    for _ in 0..3 {
        store.named("jobs").send("u", "x").unwrap();
        store
            .nack(next(&jobs).token, Nack::Reject("no".into()), ENDLESS)
            .unwrap();
    }
    drop((jobs, store));
    remind(&site, "u", "r");
    site.run(
        "jobs d jobs --key u --discard",
        "this leaves the scheduled sends",
    );
    site.run("delete-topic d jobs", "its scheduled sends");
    site.run("jobs d jobs --id 0:2 --discard --apply", "jobs=1");
    site.run("erase d jobs --key u --apply", "");
    site.run("status d", "0 waiting, 0 running, 0 delayed, 0 dead");
}

fn report_with_hostile_text() -> String {
    let (site, store) = Site::new();
    let hostile = "<script>alert(1)</script><img src=\"http://localhost:9/x\">";
    let jobs = worker(&store, "jobs");
    let queue = store.named("jobs");
    for _ in 0..3 {
        queue.send(hostile, "x").unwrap();
        store
            .nack(next(&jobs).token, Nack::Reject(hostile.into()), ENDLESS)
            .unwrap();
    }
    let daily = When::Cron("0 7 * * *".into(), "Europe/Berlin".into());
    queue
        .send_later(Message::new(hostile, "x"), daily, Some(hostile), ENDLESS)
        .unwrap();
    site.run("report d -o -", "")
}

#[test]
fn the_report_of_a_store_shows_keys_and_errors_as_text() {
    let page = report_with_hostile_text();
    let options = roxmltree::ParsingOptions {
        allow_dtd: true,
        ..roxmltree::ParsingOptions::default()
    };
    let tree = roxmltree::Document::parse_with_options(&page, options).unwrap();
    assert!(
        tree.descendants()
            .all(|node| !node.has_tag_name("script") && !node.has_tag_name("img"))
    );
    let cells = |id: &str| {
        let section = tree
            .descendants()
            .find(|node| node.attribute("id") == Some(id))
            .unwrap();
        let cells = section.descendants().filter(|node| node.has_tag_name("td"));
        cells
            .map(|cell| cell.text().unwrap_or_default())
            .collect::<Vec<_>>()
    };
    assert_eq!(cells("jobs")[..6], ["jobs", "mail", "0", "0", "0", "3"]);
    assert_eq!(cells("errors")[1..6], ["jobs", "mail", "0", "3", "0:0"]);
    assert!(cells("errors")[0].starts_with("<script>"));
    assert_eq!(cells("schedules")[2], "0 7 * * * Europe/Berlin");
    assert!(cells("topics").contains(&"jobs.dead.mail"));
}

#[test]
fn a_browser_runs_nothing_of_a_stores_report() {
    let loaded = crate::support::browser::load(&report_with_hostile_text());
    assert_eq!(loaded, crate::support::browser::Loaded::default());
}
