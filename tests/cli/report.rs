//! `klog report`: one page that says what `klog stat` says, needs nothing else, and believes nothing that it shows.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use crate::support;
/// How the command writes numbers.
#[path = "../../src/bin/klog/output/units.rs"]
#[allow(
    dead_code,
    clippy::indexing_slicing,
    reason = "a test takes what it needs"
)]
mod units;

mod content;
mod hostile;
mod output;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use roxmltree::{Document, Node, ParsingOptions};
use serde_json::Value;
use support::browser::{Loaded, load};
use support::command::{Run, klog, klog_in_64_mib};
use support::engine::{Home, NOW, append, log, rec, t0, v2};
use support::{fixture, tree};

/// More than any directory of logs needs.
const PAGE_BYTES_MAX: usize = 2 << 20;

fn report(dir: &Path, page: &Path, more: &[&str]) -> Run {
    let now = format!("--now-ms={NOW}");
    let head: [&OsStr; 5] = [
        "report".as_ref(),
        dir.as_os_str(),
        "-o".as_ref(),
        page.as_os_str(),
        now.as_ref(),
    ];
    klog(head.into_iter().chain(more.iter().map(OsStr::new)))
}

/// The page of a directory, which must be made.
fn page_of(dir: &Path, more: &[&str]) -> String {
    let run = report(dir, Path::new("-"), more);
    assert_eq!(run.code, 0, "{}", run.stderr);
    run.stdout
}

fn stat(dir: &Path, more: &[&str]) -> Value {
    let now = format!("--now-ms={NOW}");
    let run = klog([&["stat", "--json", &now, dir.to_str().unwrap()], more].concat());
    assert_eq!(run.code, 0, "{}", run.stderr);
    serde_json::from_str(&run.stdout).unwrap()
}

fn parse(page: &str) -> Document<'_> {
    let options = ParsingOptions {
        allow_dtd: true,
        ..ParsingOptions::default()
    };
    Document::parse_with_options(page, options).unwrap_or_else(|e| panic!("{e}: {page}"))
}

fn text(node: Node<'_, '_>) -> String {
    let parts: Vec<&str> = node
        .descendants()
        .filter(Node::is_text)
        .filter_map(|node| node.text())
        .collect();
    parts
        .concat()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

fn section<'a>(page: &'a Document<'_>, id: &str) -> Node<'a, 'a> {
    page.descendants()
        .find(|node| node.attribute("id") == Some(id))
        .unwrap_or_else(|| panic!("no section {id}"))
}

/// The cells of each row below a node.
fn rows(node: Node<'_, '_>) -> Vec<Vec<String>> {
    node.descendants()
        .filter(|node| node.has_tag_name("tbody"))
        .flat_map(|body| body.children().filter(|node| node.has_tag_name("tr")))
        .map(|row| {
            let cells = row.children().filter(|node| node.has_tag_name("td"));
            cells.map(text).collect()
        })
        .collect()
}

/// Nothing that a browser would run or fetch. Links inside of the page and data in it are no requests.
fn assert_needs_nothing(page: &Document<'_>) {
    const MARKUP: [&str; 43] = [
        "html",
        "head",
        "meta",
        "link",
        "title",
        "style",
        "body",
        "header",
        "main",
        "section",
        "footer",
        "article",
        "h1",
        "h2",
        "h3",
        "p",
        "ul",
        "li",
        "b",
        "br",
        "code",
        "span",
        "div",
        "dl",
        "dt",
        "dd",
        "table",
        "thead",
        "tbody",
        "tr",
        "th",
        "td",
        "figure",
        "figcaption",
        "svg",
        "g",
        "rect",
        "path",
        "text",
        "a",
        "em",
        "small",
        "line",
    ];
    for node in page.descendants().filter(Node::is_element) {
        let name = node.tag_name().name();
        assert!(MARKUP.contains(&name), "<{name}>");
        for attribute in node.attributes() {
            let (name, value) = (attribute.name(), attribute.value());
            assert!(
                !name.starts_with("on") && name != "src" && name != "style",
                "{name}={value}"
            );
            assert!(
                name != "href" || value.starts_with("data:,") || value.starts_with('#'),
                "{value}"
            );
            assert!(!value.contains("url(") || name == "title", "{name}={value}");
        }
        if node.has_tag_name("style") {
            let style = text(node);
            for word in ["url(", "@import", "http:", "https:", "//"] {
                assert!(!style.contains(word), "{word} in the style");
            }
        }
    }
}

/// What a topic of each sort would have: both policies, short times.
const CONFIG: [&str; 6] = [
    "--config",
    "log.cleanup.policy=compact,delete",
    "--config",
    "log.retention.ms=3600000",
    "--config",
    "log.cleaner.min.cleanable.ratio=0.3",
];

/// A log of some segments over some days, with keys that come again.
fn two_days() -> Home {
    let home = Home::new().set("internal.segment.bytes", 4096);
    let manager = home.open();
    let log = t0(&manager);
    for hour in 0..48 {
        let time = NOW - 48 * 3_600_000 + hour * 3_600_000;
        let value = "v".repeat(300);
        append(&log, &[rec(time, &format!("k{}", hour % 5), &value)]);
    }
    manager.close().unwrap();
    home
}
