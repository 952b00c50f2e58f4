//! `klog delete-records`, `truncate`, `delete-topic`, and `repair` of one partition.

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::support::tree;

/// Checks that `line` changes nothing without `--apply`, and that its plan is what `--apply` then does. Returns the plan.
#[track_caller]
pub(crate) fn plan_and_apply(shell: &Shell, line: &str) -> String {
    let before = tree::content(shell.path());
    let plan = shell.run(line);
    assert!(tree::content(shell.path()) == before, "{line}");
    assert_eq!(shell.run(&format!("{line} --apply")), plan);
    plan
}

/// Checks that `line` fails with `why` and changes no record, even with `--apply`.
#[track_caller]
pub(crate) fn assert_refused(shell: &Shell, line: &str, why: &str) {
    let state = || shell.run("klog ls data; klog groups data");
    let before = state();
    assert_prints(shell, &format!("{line} --apply # exits with 1"), why);
    assert_eq!(state(), before, "{line}");
}

#[test]
fn delete_records_raises_the_start_and_frees_the_disk() {
    let shell = Shell::on("klog-0.1.0");
    let plan = plan_and_apply(&shell, "klog delete-records data orders-0 --before 13");
    assert!(
        plan.starts_with("delete-records orders-0 old_start=3 start=13 end=30 segments=1 "),
        "{plan}"
    );
    assert_eq!(
        shell.run("klog cat data orders-0 -n1 --template %o"),
        "13\n"
    );
    assert_refused(
        &shell,
        "klog delete-records data orders --before 14",
        "beyond orders-1",
    );
    assert_eq!(
        plan_and_apply(&shell, "klog delete-records data orders --before end")
            .lines()
            .count(),
        2
    );
    shell.run("klog verify data; test -z \"$(cat data/orders-0/*.log*)\"");
    assert_prints(&shell, "klog ls data orders-0", " start=30 end=30 ");
}

#[test]
fn a_raw_copy_brings_no_deleted_record_back() {
    let shell = Shell::on("klog-0.1.0");
    for codec in ["uncompressed", "zstd"] {
        let copied = shell.run(&format!(
            "rm -rf a b
            seq 0 99 | klog append a t-0 --create --template %V --config t:compression.type={codec} >/dev/null
            klog delete-records a t-0 --before 97 --apply >/dev/null
            klog cat a t-0 --format raw | klog append b t-0 --create --format raw >/dev/null
            klog verify b >/dev/null
            klog cat b t-0 --template %o=%V"
        ));
        assert_eq!(copied, "97=97\n98=98\n99=99\n", "{codec}");
    }
}

#[test]
fn delete_records_by_time_is_not_stopped_by_a_marker() {
    let shell = Shell::on("kafka-4.4.0-broker");
    let first =
        shell.run("klog cat data payments-0 --uncommitted --from @1767000060004 -n1 --template %o");
    let plan = plan_and_apply(
        &shell,
        "klog delete-records data payments-0 --before @1767000060004",
    );
    assert!(
        plan.contains(&format!(" start={} ", first.trim())),
        "{plan}"
    );
    assert_refused(
        &shell,
        "klog delete-records data __consumer_offsets --before end",
        "klog groups",
    );
    assert_refused(
        &shell,
        "klog truncate data __cluster_metadata-0 --at 1",
        "KRaft",
    );
}

#[test]
fn truncate_ends_at_a_batch_boundary_and_lowers_the_groups() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("klog groups data --group g --reset-offsets --topic orders:0 --to-latest --apply");
    // The second reset moves the offset from its group file into the new offsets log.
    shell.run("klog recover data; klog groups data --group g --reset-offsets --all-topics --to-current --apply");
    assert_refused(&shell, "klog truncate data orders-0 --at 2", "starts at 3");
    assert_refused(&shell, "klog truncate data orders-0 --at 31", "ends at 30");
    assert_refused(
        &shell,
        "klog truncate data orders-0 --at 13",
        "truncate at 12",
    );
    shell.run("klog truncate data orders --at 0 # exits with 2");
    assert_prints(
        &shell,
        "klog truncate data orders-0 --at 12",
        "group g has already read up to offset 30",
    );
    let plan = plan_and_apply(&shell, "klog truncate data orders-0 --at 12");
    assert!(
        plan.starts_with("truncate orders-0 start=3 old_end=30 end=12 "),
        "{plan}"
    );
    let stored =
        "klog dump-log --offsets-decoder --files data/__consumer_offsets-0/*.log | tail -n1";
    assert_prints(&shell, stored, "\"offset\":12,");
    shell.run("klog verify data");
}

#[test]
fn truncate_refuses_to_reopen_a_transaction() {
    let shell = Shell::on("kafka-4.4.0-broker");
    let line = "klog truncate data payments-0 --at 301";
    assert_refused(&shell, line, "loses its marker");
    plan_and_apply(&shell, &format!("{line} --force"));
    assert_prints(
        &shell,
        "klog transactions data payments-0",
        "open producer=9 first=281 ",
    );
}

#[test]
fn delete_topic_removes_logs_and_offsets_but_not_a_brokers() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("klog groups data --group g --reset-offsets --topic orders --topic users --to-latest --apply");
    assert_refused(
        &shell,
        "klog delete-topic data orders-0",
        "no topic orders-0",
    );
    assert_eq!(
        plan_and_apply(&shell, "klog delete-topic data orders")
            .lines()
            .count(),
        2
    );
    assert_eq!(
        shell.run("! ls data | grep orders; grep -l orders data/*checkpoint # exits with 1"),
        ""
    );
    assert_eq!(
        shell.run("klog groups data | tail -n+2 | tr -s ' '"),
        "g users 0 30 30 0\n"
    );

    let broker = Shell::on("configured-broker");
    assert_refused(
        &broker,
        "klog delete-topic data clicks",
        "--delete --topic clicks",
    );
    broker.run("mv data/__cluster_metadata-0 elsewhere");
    assert_refused(
        &broker,
        "klog delete-topic data clicks",
        "may belong to a broker",
    );
}

#[test]
fn repairing_one_partition_leaves_the_others_as_they_are() {
    let shell = Shell::on("klog-0.1.0");
    shell.run(
        "for file in orders-0/00000000000000000012.log payments-0/00000000000000000000.log; do
             printf X | dd of=data/$file bs=1 seek=70 conv=notrunc
         done",
    );
    let other = || tree::content(&shell.path().join("data/payments-0"));
    let entries = || shell.run("grep -v orders-0 data/*checkpoint | grep 'users\\|payments'");
    let before = (other(), entries());
    assert!(
        !shell
            .run("klog repair data orders-0")
            .contains("payments-0/")
    );
    shell.run(
        "klog repair data orders-0 --salvage --apply --quarantine q; klog verify data orders-0",
    );
    assert!((other(), entries()) == before);
    assert_eq!(shell.run("klog cat data orders-0 | wc -l"), "24\n");
    shell.run("test -f data/.kafka_cleanshutdown; test ! -e q/payments-0");
    shell.run("klog verify data payments-0 # exits with 1");
    assert_prints(
        &shell,
        "klog repair data orders-7 # exits with 1",
        "no log orders-7",
    );
}

#[test]
fn a_name_with_white_space_stays_out_of_the_checkpoints() {
    let shell = Shell::on("configured-broker");
    shell.run("cp -a data/ledger-0 'data/Copy of ledger-0'");
    assert_prints(&shell, "klog recover data", "white space");
    assert_eq!(
        shell.run("grep -l Copy data/*checkpoint # exits with 1"),
        ""
    );
    assert_prints(&shell, "klog verify data", "white space");
    assert_refused(
        &shell,
        "klog delete-records data 'Copy of ledger-0' --before 5",
        "rename the directory",
    );
}
