//! Each kind of write in a full store has the results in `tests/data/store-writes.txt`, which the bindings test too.

use std::time::Duration;

use klog::TopicKind::{Queue, Table};
use klog::store::{Message, Store, Token, When};
use klog::{CancelToken, ErrorKind, Patience};

use crate::setup::*;

const TABLE: &str = include_str!("../data/store-writes.txt");
const HOUR: Duration = Duration::from_hours(1);

fn fill(store: &Store) {
    let [jobs, out, backlog] = ["jobs", "out", "backlog"].map(|name| {
        declare(store, name, Queue, |options| {
            options.groups = vec!["g".into()];
        })
        .unwrap()
    });
    let state = store.topic("state", Table).unwrap();
    send(&jobs, "a");
    out.send_later(Message::unkeyed("a"), When::After(HOUR), Some("old"), NOW)
        .unwrap();
    for _ in 0..3 {
        backlog
            .send_all(vec![Message::unkeyed(vec![0; 200_000])], NOW)
            .unwrap();
    }
    let mut key = 0;
    for bytes in [200_000, 20_000, 2000] {
        while state
            .send_all(vec![Message::new(key.to_string(), vec![0; bytes])], NOW)
            .is_ok()
        {
            key += 1;
        }
    }
}

fn write(store: &Store, kind: &str, job: Token, patience: &Patience<'_>) -> klog::Result<()> {
    let (out, state) = (store.named("out"), store.named("state"));
    let record = || Message::new(kind, vec![0; 5000]);
    match kind {
        "send" => out.send_all(vec![record()], patience).map(drop),
        "send-batch" => out.send_all(vec![record(), record()], patience).map(drop),
        "send-unique" => out.send_unique(record(), patience).map(drop),
        "send-later" => out
            .send_later(record(), When::After(HOUR), Some(kind), patience)
            .map(drop),
        "schedule" => out
            .send_later(record(), When::Every(HOUR), Some(kind), patience)
            .map(drop),
        "put" => state.send_all(vec![record()], patience).map(drop),
        "delete" => state
            .send_all(vec![Message::tombstone("0")], patience)
            .map(drop),
        "cancel-send" => out.cancel_send("old", patience).map(drop),
        _ => store.update(patience, |tx| match kind {
            "tx-send" => tx.send_all(&out, vec![record()]),
            "tx-send-unique" => tx.send_unique(&out, record()),
            "tx-send-later" => tx
                .send_later(&out, record(), When::After(HOUR), Some(kind), patience)
                .map(drop),
            "tx-put" => tx.send_all(&state, vec![record()]),
            "tx-send-ack" => tx.send_all(&out, vec![record()]).and(tx.ack(job)),
            _ => panic!("unknown kind {kind}"),
        }),
    }
}

/// The kinds whose result differs from that in a column.
fn differences(
    store: &Store,
    column: usize,
    job: Token,
    patience: &Patience<'_>,
) -> Vec<&'static str> {
    let mut different = Vec::new();
    for line in TABLE
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let fields: Vec<_> = line.split_whitespace().collect();
        let error = write(store, fields[0], job, patience)
            .err()
            .map(|e| e.kind());
        if error != (fields[column] == "full").then_some(ErrorKind::LogFull) {
            different.push(fields[0]);
        }
    }
    different
}

#[test]
fn every_write_of_a_handler_counts_as_one() {
    for (column, place) in (1..).zip(["sender", "handler", "pool", "loop"]) {
        both_with(&limited(4 << 20), |store, _| {
            fill(store);
            let (jobs, mut options) = (store.named("jobs"), retries(1, 0));
            options.stop_at_end = true;
            let different = std::sync::OnceLock::new();
            let run = |job| {
                let patience = if matches!(place, "pool" | "loop") {
                    Patience::NONE.for_job(job)
                } else {
                    Patience::NONE
                };
                different
                    .set(differences(store, column, job, &patience))
                    .unwrap();
            };
            if matches!(place, "sender" | "loop") {
                let member = jobs.subscribe_with(Some("g"), &options, NOW).unwrap();
                run(member.receive(NOW).unwrap().token);
            } else {
                let worked = jobs.work("g", 1, &options, &CancelToken::default(), |job| {
                    if place == "pool" {
                        std::thread::scope(|scope| scope.spawn(|| run(job.token)).join().unwrap());
                    } else {
                        run(job.token);
                    }
                    Ok(())
                });
                worked.unwrap();
            }
            assert_eq!(different.get(), Some(&Vec::new()), "{place}");
        });
    }
}
