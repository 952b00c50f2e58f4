//! `klog cat --group`.

use std::process::{Command, Stdio};
use std::time::Duration;

use klog::{Offset, WriteDurability};

use crate::support::command::{Run, binary, klog};
use crate::support::engine::{Home, NOW, append, fill, log, rec, t0};

fn run(home: &Home, command: &str, args: &str) -> Run {
    klog(
        [command, home.dir.to_str().unwrap()]
            .into_iter()
            .chain(args.split_whitespace()),
    )
}

/// The offsets that group `g` gets, and the warnings.
#[track_caller]
fn cat(home: &Home, args: &str) -> String {
    let done = run(home, "cat", &format!("{args} --group g --template %o"));
    assert_eq!(done.code, 0, "{done:?}");
    let warnings = done
        .stderr
        .split_inclusive('\n')
        .filter(|line| line.contains("warning"));
    done.stdout.replace('\n', " ") + &warnings.collect::<String>()
}

fn command(home: &Home, group: &str) -> Command {
    let mut command = Command::new(binary());
    command
        .arg("cat")
        .arg(&home.dir)
        .args(["t", "--group", group]);
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

#[test]
fn each_run_continues_after_the_last_printed_record() {
    let home = Home::new();
    let owner = home.open();
    let t = t0(&owner);
    append(&t, &vec![rec(NOW, "k", "v"); 10]);
    fill(&log(&owner, "t-1"), 2);
    owner
        .commit_offset(&t, "g", Offset(1), WriteDurability::PageCache)
        .unwrap();
    assert_eq!(cat(&home, "t -n 2"), "1 2 ");
    assert_eq!(cat(&home, "t-0 --to 5"), "3 4 ");
    assert_eq!(cat(&home, "t-0 --to 2"), "");
    assert_eq!(owner.committed_offset(&t, "g").unwrap(), Some(Offset(5)));
    owner.delete_records(&t, Offset(7)).unwrap();
    owner.close().unwrap();
    assert_eq!(
        cat(&home, "t-0 -n 1"),
        "7 klog: warning: t-0: offsets 5..7 were deleted before group g read them\n"
    );

    // Records that could not be written are not committed.
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    command(&home, "g").stdout(writer).status().unwrap();
    assert_eq!(cat(&home, "t"), "8 9 0 1 ");
    assert_eq!(cat(&home, "t"), "");
    assert_eq!(
        run(&home, "groups", "--json")
            .stdout
            .matches("\"lag\":0")
            .count(),
        2
    );
    assert!(!run(&home, "verify", "").stdout.contains("klog.g.group"));
    home.flip("klog.g.group", 70);
    assert!(
        run(&home, "verify", "")
            .stdout
            .contains("a commit is torn or corrupt")
    );

    let reset = run(
        &home,
        "groups",
        "--group g --reset-offsets --all-topics --to-earliest --apply",
    );
    assert_eq!(reset.code, 0, "{reset:?}");
    assert_eq!(cat(&home, "t"), "7 8 9 0 1 ");
    for wrong in ["--from 8", "--last 1", "--format raw", "--to -1h"] {
        let refused = run(&home, "cat", &format!("t-0 --group g {wrong}"));
        assert!(
            refused.code == 2 && refused.stderr.contains("--group"),
            "{refused:?}"
        );
    }
}

#[test]
fn followers_hold_their_groups_until_they_are_killed() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 3);
    let mut followers =
        ["g", "h", "i", "j"].map(|group| command(&home, group).arg("-f").spawn().unwrap());
    let mut await_rows = |count| {
        let caught_up = || {
            owner
                .group_offsets(None)
                .unwrap()
                .iter()
                .filter(|row| row.lag() == Some(0))
                .count()
        };
        while caught_up() < count {
            assert!(
                followers
                    .iter_mut()
                    .all(|child| child.try_wait().unwrap().is_none())
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    await_rows(4);
    fill(&log(&owner, "t-1"), 2);
    let refused = run(&home, "cat", "t-0 --group g");
    await_rows(8);
    for mut follower in followers {
        follower.kill().unwrap();
        follower.wait().unwrap();
    }
    assert!(
        refused.code == 1
            && refused
                .stderr
                .contains("group g already has a consumer of t-0"),
        "{refused:?}"
    );
    fill(&t0(&owner), 1);
    assert_eq!(cat(&home, "t"), "3 ");
}

#[test]
fn recover_hands_the_offsets_over_without_an_offsets_log() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 3);
    owner.close().unwrap();
    assert_eq!(cat(&home, "t -n 2"), "0 1 ");
    let done = run(&home, "recover", "");
    assert!(
        done.code == 0 && done.stderr.contains("created"),
        "{done:?}"
    );
    std::fs::remove_file(home.dir.join("t-0/klog.g.group")).unwrap();
    assert_eq!(cat(&home, "t"), "2 ");
}

#[test]
fn recovering_one_of_two_directories_stops_no_owner() {
    let (first, second) = (Home::new(), Home::new());
    let owner = first.open();
    fill(&log(&owner, "u-0"), 3);
    owner
        .commit_offset(&log(&owner, "u-0"), "g", Offset(1), WriteDurability::Synced)
        .unwrap();
    owner.close().unwrap();
    let owner = second.open();
    fill(&t0(&owner), 3);
    owner.close().unwrap();
    assert_eq!(cat(&second, "t -n 2"), "0 1 ");
    assert!(run(&second, "recover", "").stderr.contains("created"));

    let dirs = vec![second.dir.clone(), first.dir.clone()];
    let owner = klog::Manager::open(klog::ManagerOptions {
        dirs,
        ..first.options()
    })
    .unwrap();
    fill(&t0(&owner), 1);
    let offsets =
        ["u-0", "t-0"].map(|name| owner.committed_offset(&log(&owner, name), "g").unwrap());
    assert_eq!(offsets, [Some(Offset(1)), Some(Offset(2))]);
    assert!(!second.dir.join("__consumer_offsets-0").exists());
}
