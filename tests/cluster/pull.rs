//! `klog pull` with one broker, and kcat's output as input of `klog append`.

use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::{Background, wait_until};
use crate::site::Site;
use crate::support::command::{dump, klog_fed};
use crate::support::{referee, skip};

#[test]
fn pull_keeps_offsets_resumes_and_reports_gaps_and_re_creation() {
    let site = Site::new();
    let local = || {
        site.run("cat d origin --template %o|%k|%v")
            .replace('|', " ")
            .lines()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let pull_to = |end: i64| {
        wait_until(|| {
            site.run("pull d origin -b")
                .ends_with(&format!(" end={end}\n"))
        });
    };
    site.expect("pull d origin -b", 1, "the cluster has no topic origin");
    site.kafka("create origin 1 retention.ms=123456789");
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        site.kafka(&format!("produce origin-0 {codec} plain 0 20"));
    }
    site.kafka("trim origin 0 3");
    site.expect(
        "pull d origin -b",
        0,
        "pulled origin-0 records=97 start=3 end=100",
    );
    site.expect("config d origin", 0, "\nretention.ms=123456789 ");
    for (outcome, end) in [("abort", 130), ("commit", 160), ("abort", 190)] {
        site.kafka(&format!("transact origin-0 till {outcome} 0 29"));
        pull_to(end);
    }
    let mut expected = site.kafka("consume origin-0 read_committed");
    assert_eq!(local(), expected);

    // Deleted markers and aborted records are no gap.
    site.kafka("trim origin 0 190");
    let mut follower = site.spawn("pull d origin -b --follow");
    expected.extend(site.kafka("produce origin-0 none plain 0 5"));
    site.wait_for(&mut follower, "ls d", " end=195 ");
    drop(follower);
    expected.extend(site.kafka("produce origin-0 none plain 0 5").split_off(2));
    site.kafka("trim origin 0 197");
    site.expect("pull d origin -b", 1, "deleted offsets 195..196");
    site.expect("pull d origin -b --skip-gaps", 0, " records=3 ");

    site.kafka("delete origin");
    site.kafka("create origin 1 retention.ms=5");
    site.kafka("produce origin-0 none plain 0 1");
    site.expect("pull d origin -b", 1, "its topic id is ");
    // As after a pull from a broker without topic ids.
    std::fs::remove_file(site.path("d/origin-0/partition.metadata")).unwrap();
    site.expect(
        "pull d origin -b",
        1,
        "it ends at offset 1, before the local end 200",
    );
    site.kafka("produce origin-0 none plain 0 300");
    site.expect("pull d origin -b", 1, "offset 199 holds another record");
    site.kafka("trim origin 0 200");
    site.expect("pull d origin -b", 1, "no record in common");
    site.expect("config d origin", 0, "\nretention.ms=123456789 ");
    assert_eq!(local(), expected);
    site.run("verify d");
    assert_eq!(
        referee::Referee::start().dump(&site.path("d")),
        dump(&site.path("d"))
    );
}

#[test]
fn pull_waits_for_an_open_transaction_and_fails_if_it_stays_open() {
    if skip::is_skipped("kcat") {
        return;
    }
    let site = Site::new();
    site.kafka("create pending 1");
    site.kafka("put pending-0 k before");
    site.kafka("create prompt 1");
    site.kafka("put prompt-0 k other");
    let arguments = "-F /dev/null -P -t pending -X transactional.id=pending -m 60 -b";
    let mut kcat = Command::new("kcat");
    kcat.args(arguments.split(' ')).arg(&site.servers);
    // It commits at the end of its input.
    let mut kcat = Background(kcat.stdin(Stdio::piped()).spawn().unwrap());
    let lines = format!("{:999}\n", "v").repeat(20);
    kcat.0
        .stdin
        .as_ref()
        .unwrap()
        .write_all(lines.as_bytes())
        .unwrap();
    wait_until(|| site.kafka("consume pending-0 read_uncommitted").len() > 1);
    site.expect_all(
        "pull d pending prompt -b --timeout 5s",
        1,
        &[
            "an open transaction holds back the records of pending-0 from offset 1 on",
            "pending-0 records=1 ",
            "prompt-0 records=1 ",
        ],
    );
    let mut pull = site.spawn("pull d pending -b");
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert!(pull.0.try_wait().unwrap().is_none(), "{}", site.errors());
    drop(kcat.0.stdin.take());
    assert!(pull.0.wait().unwrap().success(), "{}", site.errors());
    assert_eq!(site.run("cat d pending --template %o").lines().count(), 21);
}

#[test]
fn the_json_of_kcat_round_trips() {
    const TEXT: &str = "0\t1767000000001\tk\t\"\u{e9}\"\\n\\\\\tz=1,a=\\N,z=\n1\t5\t\\N\t\n2\t7\t\t\\N\n3\t9\t\\xff\\x00\t\u{e9}\\x80\\x01\th=\\xfe\n";
    if skip::is_skipped("kcat") {
        return;
    }
    let site = Site::new();
    let append = |dir, format, input: &[u8]| {
        let output = klog_fed(
            &[
                "append",
                site.path(dir).to_str().unwrap(),
                "piped-0",
                "--create",
                format,
            ],
            input,
        );
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{output:?}"
        );
    };
    append("d", "--format=text", TEXT.as_bytes());
    site.run("push d -b --create --at-least-once");
    let kcat = Command::new("kcat")
        .args([
            "-F",
            "/dev/null",
            "-CJe",
            "-t",
            "piped",
            "-b",
            &site.servers,
        ])
        .output()
        .unwrap();
    assert!(kcat.status.success(), "{kcat:?}");
    append("e", "--format=json", &kcat.stdout);
    assert_eq!(site.run("cat e piped"), TEXT);
}

#[test]
fn a_backup_is_not_pushed_into_the_topic_that_it_came_from() {
    let site = Site::new();
    site.append("d", "alive-0", "a b");
    site.run("push d -b --create --at-least-once");
    site.expect("pull backup alive -b", 0, " end=2");
    site.expect("push backup -b --create", 1, "is a copy of alive-0");
    site.run("push backup -b --create --rename alive=restored");
    site.assert_committed("restored-0", "a b");
    site.append("backup", "alive-0", "c");
    site.run("push backup -b --resume-at alive-0=2");
    site.assert_committed("alive-0", "a b c");
}
