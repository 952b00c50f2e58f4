//! The table: on standard output as it grows, and in target/bench-beside.txt.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use super::rounds::{Beside, Row, Spread, Unit};

fn rate(spread: Spread, unit: Unit) -> String {
    format!("{:.2}", spread.median / unit.size)
}

fn with_range(spread: Spread, size: f64) -> String {
    format!(
        "{:.2} ({:.2}-{:.2})",
        spread.median / size,
        spread.least / size,
        spread.most / size
    )
}

fn ratio(beside: &Beside) -> String {
    let mut text = match beside.ratio.median {
        // One side is zero, or nearly.
        ratio if !(0.0..1000.0).contains(&ratio) => "no ratio".to_owned(),
        _ => with_range(beside.ratio, 1.0),
    };
    if let Some(floor) = beside.floor {
        let verdict = if beside.is_met() { "ok" } else { "not reached" };
        write!(text, ", target {floor:.2}: {verdict}").unwrap();
    }
    text
}

pub(crate) fn print_head() {
    println!("klog as a multiple of Kafka and of the other; medians of rounds, and the range");
}

pub(crate) fn line(row: &Row) -> String {
    let mut line = format!(
        "{:<34} klog {} {}",
        row.name,
        with_range(row.klog, row.unit.size),
        row.unit.name
    );
    if let Some(kafka) = &row.kafka {
        write!(
            line,
            "; Kafka {}: {}",
            rate(kafka.rate, row.unit),
            ratio(kafka)
        )
        .unwrap();
    }
    if let Some((name, other)) = &row.other {
        write!(
            line,
            "; {name} {}: {}",
            rate(other.rate, row.unit),
            ratio(other)
        )
        .unwrap();
    }
    line
}

pub(crate) fn write(rows: &[Row], facts: &[String]) {
    let mut text = facts.join("\n");
    for row in rows {
        write!(text, "\n\n{}\n    {}", line(row), row.includes).unwrap();
    }
    fs::write(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("target/bench-beside.txt"),
        text + "\n",
    )
    .unwrap();
}
