//! The processor sample, killed at random points. `KLOG_PROCESSOR` names a command to test in place of the C sample.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use klog::{Access, ConfigSet, CursorOptions, Manager, ManagerOptions, Offset, TopicPartition};

use crate::c_samples::sample;
use crate::native::{data_dir, printed, scratch};

const KILLS: u64 = 200;

/// Checks that both outputs hold exactly the committed orders. Returns the number of those and of all orders, and whether the
/// journal was needed.
fn check(dir: &Path) -> (usize, usize, bool) {
    let config = ConfigSet::broker().resolve().unwrap();
    let mut options = ManagerOptions::new(vec![dir.into()], config.into());
    options.access = Access::ReadOnly;
    let manager = Manager::open(options).unwrap();
    let [orders, invoices, shipments] = ["orders", "invoices", "shipments"].map(|topic| {
        let log = manager.log(&TopicPartition::new(topic, 0)).unwrap();
        let (mut cursor, mut values) =
            (log.cursor(Offset(0), CursorOptions::default()), Vec::new());
        while cursor.position() < log.end_offset() {
            let records = cursor.next_records(1000).unwrap();
            values.extend(records.iter().map(|record| record.value.unwrap().to_vec()));
        }
        values
    });
    let committed = usize::try_from(manager.group_offsets(None).unwrap()[0].offset.0).unwrap();
    assert!(
        invoices == orders[..committed] && shipments == invoices,
        "{committed} are committed"
    );
    let is_completed = manager
        .report()
        .iter()
        .any(|found| found.text.contains("supplies"));
    (committed, orders.len(), is_completed)
}

#[test]
fn every_order_has_exactly_one_record_in_each_output() {
    let scratch = scratch();
    let dir = data_dir(scratch.path(), "data");
    let words: Vec<String> = match std::env::var("KLOG_PROCESSOR") {
        Ok(line) => line.split(' ').map(String::from).collect(),
        Err(_) => vec![sample(scratch.path(), "processor").display().to_string()],
    };
    let command = || {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).arg(&dir).stdout(Stdio::piped());
        command
    };
    assert_eq!(
        printed(&mut command()),
        "processed order-0\nprocessed order-1\nprocessed order-2\n"
    );
    let (mut before, mut completed) = (3, 0);
    for kill in 0..KILLS {
        let mut child = command().arg("1000000000").spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        // Every fifth kill may hit the startup.
        let mut acknowledged = lines
            .by_ref()
            .take(usize::try_from(kill % 5).unwrap())
            .count();
        std::thread::sleep(Duration::from_micros(kill * 617 % 4000));
        child.kill().unwrap();
        acknowledged += lines.count();
        assert_eq!(
            child.wait().unwrap().code(),
            None,
            "it exited before the kill"
        );
        let (committed, _, is_completed) = check(&dir);
        assert!(
            (acknowledged..=acknowledged + 1).contains(&(committed - before)),
            "kill {kill}"
        );
        (before, completed) = (committed, completed + usize::from(is_completed));
    }
    printed(&mut command());
    let (committed, orders, _) = check(&dir);
    assert_eq!(committed, orders);
    println!(
        "{KILLS} kills, {orders} orders; the journal completed a write after {completed} kills"
    );
}
