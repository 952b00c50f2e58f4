//! Many jobs through a small store, with failures and kills. `KLOG_JOBS` sets their number.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::TopicKind::{Queue, Table};
use klog::store::{Delivery, Message};
use klog::{CancelToken, Store};

use crate::setup::*;
use crate::support::child::{Worker, say, work_dir};

const NAME: &str = "endurance::every_job_ends_once_and_in_order_through_kills";
const KEYS: u64 = 211;
const POISON: u64 = 777;

fn number(record: &Delivery) -> u64 {
    text(record).parse().unwrap()
}

fn always_fails(job: u64) -> bool {
    job % 100 == 50 || job == POISON
}

/// The table has, for each key, the last job and the number of those done.
fn progress(record: Option<Delivery>) -> (Option<u64>, u64) {
    record.map_or((None, 0), |record| {
        text(&record)
            .split_once(' ')
            .map(|(last, count)| (last.parse().ok(), count.parse().unwrap()))
            .unwrap()
    })
}

fn produce_and_work(store: &Store, jobs: u64) {
    let (queue, table, stop) = (
        declare(store, "q", Queue, |options| options.partitions = Some(2)).unwrap(),
        store.topic("t", Table).unwrap(),
        CancelToken::default(),
    );
    std::thread::scope(|threads| {
        threads.spawn(|| {
            for first in
                (table.get("sent", NOW).unwrap().as_ref().map_or(0, number)..jobs).step_by(100)
            {
                let records = || {
                    (first..first + 100)
                        .map(|job| Message::new((job % KEYS).to_string(), format!("{job:<600}")))
                        .collect()
                };
                store
                    .update(&soon(), |tx| {
                        tx.send_all(&queue, records()).and(tx.send(
                            &table,
                            "sent",
                            (first + 100).to_string(),
                        ))
                    })
                    .unwrap();
            }
            while topic_status(store, "q")
                .groups
                .first()
                .is_none_or(|group| group.lag > 0)
            {
                std::thread::sleep(Duration::from_millis(20));
            }
            stop.fire();
        });
        queue
            .work("w", 8, &retries(5, 2), &stop, |job| {
                let (key, id) = (job.key.as_deref().unwrap(), number(job));
                if id == POISON {
                    say("poison");
                    std::thread::sleep(Duration::from_mins(1));
                }
                if always_fails(id) {
                    return Err("it always fails".into());
                }
                store.update(&soon(), |tx| {
                    let (last, count) = progress(tx.get(&table, key, NOW)?);
                    assert!(last < Some(id), "job {id} follows {last:?}");
                    tx.send(&table, key, format!("{id} {}", count + 1))
                        .and(tx.ack(job.token))
                })?;
                if id % 1000 == 333 {
                    say("kill");
                }
                Ok(())
            })
            .unwrap();
    });
}

#[test]
fn every_job_ends_once_and_in_order_through_kills() {
    let jobs = std::env::var("KLOG_JOBS").map_or(4000, |count| count.parse().unwrap());
    let limit = (jobs * 500).min(10_000_000);
    if let Some(dir) = work_dir() {
        produce_and_work(&Store::open_with(dir, &limited(limit), NOW).unwrap(), jobs);
        return say("done");
    }
    let (dir, mut kills) = (tempfile::tempdir().unwrap(), Vec::new());
    loop {
        let mut process = Worker::start(NAME, dir.path(), &[]);
        let line = process.next_line();
        if line == "done" {
            break process.end();
        }
        kills.push(line);
        process.kill();
    }
    let store = Store::open(&dir).unwrap();
    let letters = read(&store.named("q").dead_letters("w"));
    let expected: BTreeSet<_> = (0..jobs).filter(|job| always_fails(*job)).collect();
    assert_eq!(
        (letters.len(), &letters.iter().map(number).collect()),
        (expected.len(), &expected)
    );
    for key in 0..KEYS {
        let done = (key..jobs)
            .step_by(KEYS as usize)
            .filter(|job| !always_fails(*job));
        assert_eq!(
            progress(store.named("t").get(key.to_string(), NOW).unwrap()),
            (done.clone().max(), done.count() as u64)
        );
    }
    println!(
        "{jobs} jobs, {} dead letters, {} kills, {} of them by one job",
        letters.len(),
        kills.len(),
        kills.iter().filter(|why| *why == "poison").count()
    );
}
