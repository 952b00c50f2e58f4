//! `klog append` on the output of other tools and on files as editors save them.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::command::{binary, klog, klog_fed};
use crate::support::tree;

const JSON: &str = "--format=json";

/// Appends to a new directory. Returns the exit status, standard error, and the records as `key|value|headers`.
fn append(option: &str, input: impl AsRef<[u8]>) -> (i32, String, String) {
    let root = tree::scratch();
    let dir = root.path().join("new");
    let dir = dir.to_str().unwrap();
    let output = klog_fed(
        &["append", dir, "t-0", "--create", "--batch-bytes=1", option],
        input.as_ref(),
    );
    let stored = klog(["cat", dir, "t", "--template=%k|%v|%h"]).stdout;
    (
        output.status.code().unwrap(),
        String::from_utf8(output.stderr).unwrap(),
        stored,
    )
}

#[track_caller]
fn assert_stored(option: &str, input: impl AsRef<[u8]>, expected: &str, warning: &str) {
    let (code, said, stored) = append(option, input);
    assert_eq!((code, &*stored), (0, expected), "{said}");
    assert!(
        said.contains(warning) && said.is_empty() == warning.is_empty(),
        "{said}"
    );
}

#[track_caller]
fn assert_refused(option: &str, input: impl AsRef<[u8]>, cause: &str) {
    let (code, said, stored) = append(option, input);
    assert_eq!((code, &*stored), (1, ""), "{said}");
    assert!(said.contains(cause) && said.contains("line 1 "), "{said}");
}

#[test]
fn headers_keep_their_order_and_repetitions_in_every_form() {
    for headers in [
        r#"["z","1","a",null,"z",""]"#,
        r#"{"z":"1","a":null,"z":""}"#,
        r#"[{"key":"z","value":"1"},{"key":"a"},{"key":"z","value":""}]"#,
    ] {
        let line = format!(r#"{{"key":"k","payload":"v","headers":{headers}}}"#);
        assert_stored(JSON, line, "k|v|z=1,a=\\N,z=\n", "");
    }
}

#[test]
fn only_a_deliberate_tombstone_becomes_one() {
    for line in [
        r#"{"key":"k","value":null}"#,
        r#"{"key":"k","payload":null}"#,
    ] {
        assert_stored(JSON, line, "k|\\N|\n", "");
    }
    for (line, cause) in [
        (r#"{"id":1,"state":"paid"}"#, "--template %V"),
        ("{}", "--template %V"),
        (r#"{"key":"k"}"#, r#""value":null"#),
        (r#"{"value":"v","id":1}"#, r#"unknown field "id""#),
        (r#"{"key":"k","vaule":"v"}"#, r#"mean "value""#),
        (r#"{"key":"k","VALUE":"v"}"#, r#"mean "value""#),
        (r#"{"key":"k","val":"v"}"#, r#""val""#),
        (r#"{"Key":"k","value":"v"}"#, r#"mean "key""#),
        (r#"{"value":"a","value":"b"}"#, "only once"),
        (r#"{"value":"a","payload":"b"}"#, "without payload"),
        (r#"{"payload":null,"payload_error":"x"}"#, "payload_error"),
        (
            r#"{"value":"a","headers":[{"key":"h","v":"x"}]}"#,
            "in a header",
        ),
        (r#"{"value":"a","headers":["h"]}"#, "followed by a value"),
    ] {
        assert_refused(JSON, line, cause);
    }
}

#[test]
fn only_a_copied_record_may_have_a_timestamp_that_looks_like_seconds() {
    assert_refused(JSON, r#"{"value":"v","ts":1767000000}"#, "epoch seconds");
    assert_refused("--template=%T %v", "1767000000 v", "epoch seconds");
    let copied = r#"{"offset":7,"value":"v","ts":1767000000}"#;
    assert_stored(JSON, copied, "\\N|v|\n", "");
    assert_stored("--format=text", "7\t1767000000\tk\tv", "k|v|\n", "");
}

#[test]
fn files_from_windows_give_the_same_records_or_name_the_cause() {
    for (option, line) in [
        ("--format=text", "0\t5\tk\tv\u{e9}"),
        (JSON, "{\"key\":\"k\",\"value\":\"v\u{e9}\"}"),
        ("--template=%k:%v", "k:v\u{e9}"),
    ] {
        let windows = format!("\u{feff}{line}\r\n\r\n \n{line}\r\n\n");
        assert_stored(option, &windows, &"k|v\u{e9}|\n".repeat(2), "");
        for text in [&windows[..], &windows[3..]] {
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_refused(
                    option,
                    text.encode_utf16().flat_map(order).collect::<Vec<_>>(),
                    "UTF-16",
                );
            }
        }
        assert_refused(option, format!("{line}\r{line}\r"), "CR alone");
        let latin1: Vec<u8> = line.chars().map(|c| c.try_into().unwrap()).collect();
        assert!(append(option, latin1).1.contains("not valid UTF-8"));
    }
    assert_stored("--template=%k %v", " \n", "||\n", "only white space");
    assert_stored("--template=%v", "a\r\n\r\n", "\\N|a|\n\\N||\n", "");
    assert_stored(
        "--template=%k:%v",
        r"\xef\xbb\xbfk:v",
        "\\xef\\xbb\\xbfk|v|\n",
        "",
    );
}

#[test]
fn verbatim_fields_lose_only_the_line_feed() {
    assert_stored(
        "--template=%V",
        "\\N\n\n a\\q \r\n",
        "\\N|\\\\N|\n\\N||\n\\N| a\\\\q \\r|\n",
        "ends with CR",
    );
    assert_stored("--template=%K, %V;", "a,b, c, d;e;\n", "a,b|c, d;e|\n", "");
}

#[test]
fn an_error_says_what_was_stored_and_where_to_resume() {
    let (code, said, stored) = append("--template=%k:%v", "a:1\n\nb:2\nc:3\nbad\n");
    assert_eq!((code, &*stored), (1, "a|1|\nb|2|\n"));
    assert!(
        said.contains("2 records were stored at offsets 0..1; resume at line 4: line 5 "),
        "{said}"
    );
}

#[test]
fn lines_are_stored_while_the_input_stays_open() {
    let root = tree::scratch();
    let dir = root.path().to_str().unwrap();
    let mut child = Command::new(binary())
        .args(["append", dir, "t-0", "--create", "--template=%V"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    let stored = || klog(["cat", dir, "t", "--template=%V"]).stdout;
    input.write_all(b"a\nb\nhalf").unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while stored() != "a\nb\n" {
        assert!(Instant::now() < deadline, "stored: {:?}", stored());
        std::thread::sleep(Duration::from_millis(50));
    }
    input.write_all(b" a line\n").unwrap();
    drop(input);
    assert!(child.wait().unwrap().success());
    assert_eq!(stored(), "a\nb\nhalf a line\n");
}
