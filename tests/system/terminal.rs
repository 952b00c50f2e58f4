//! File names and record text reach the terminal only escaped.

use std::fs;

use crate::support::command::klog;
use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::tree;

const TEXT: &str = "a\x1b[31m\u{9b}1m\x07\x7f\r\u{a9}";

#[test]
fn control_characters_are_escaped() {
    let root = tree::scratch();
    let home = Home::at(&root.path().join(TEXT)).with_klog_defaults();
    fs::create_dir_all(home.dir.join(TEXT)).unwrap();
    let manager = home.open();
    let mut record = rec(NOW, TEXT, TEXT);
    record.headers.push((TEXT.to_owned(), Some(TEXT.into())));
    append(&t0(&manager), &[record]);
    manager.close().unwrap();
    home.write(TEXT, "");
    home.write("leader-epoch-checkpoint", TEXT);
    let run = |line: &str| {
        klog(
            line.split(' ')
                .map(|word| word.replace("DIR", home.dir.to_str().unwrap())),
        )
    };
    for line in [
        "ls DIR",
        "ls DIR/missing",
        "ls DIR DIR",
        "dump DIR",
        "verify DIR",
        "stat DIR",
        "repair DIR",
        "retain DIR --dry-run",
        "cat DIR t-0",
        "cat DIR t-0 --format json",
        "cat DIR t-0 --template %k:%v:%h",
        "copy DIR DIR.copy",
        "recover DIR",
    ] {
        let output = run(line);
        assert_eq!(output.code == 2, line == "ls DIR DIR", "{line}: {output:?}");
        let printed = output.stdout + &output.stderr;
        assert!(
            !printed.contains(|c: char| c.is_control() && c != '\t' && c != '\n'),
            "{line}: {printed:?}"
        );
    }
    let json: serde_json::Value =
        serde_json::from_str(&run("cat DIR t-0 --format json").stdout).unwrap();
    assert_eq!(json["value"], TEXT);
    assert_eq!(
        run("cat DIR t-0 --template %v").stdout,
        "a\\x1b[31m\\xc2\\x9b1m\\x07\\x7f\\r\u{a9}\n"
    );
    assert_eq!(run("cat DIR t-0 --template %V").stdout, format!("{TEXT}\n"));
}
