//! Transactions: conditions, own sends and acknowledgements.

use klog::TopicKind::{History, Queue, Table};
use klog::store::{Message, Topic};
use klog::{Error, ErrorKind};

use crate::setup::*;
use crate::support::random::Random;

#[test]
fn concurrent_increments_all_count() {
    both(|store, _| {
        let (table, history) = (
            declare(store, "t", Table, |options| options.partitions = Some(3)).unwrap(),
            store.topic("h", History).unwrap(),
        );
        let increment = || {
            store.update(&soon(), |tx| {
                let next = tx
                    .get(&table, "n", NOW)?
                    .map_or(0, |found| text(&found).parse().unwrap())
                    + 1;
                tx.send(&table, "n", next.to_string())?;
                tx.send(&history, "n", next.to_string())
            })
        };
        std::thread::scope(|threads| {
            for _ in 0..4 {
                threads.spawn(|| (0..25).for_each(|_| increment().unwrap()));
            }
        });
        assert!(
            read(&history)
                .iter()
                .map(|record| text(record).parse::<i32>().unwrap())
                .eq(1..=100)
        );
    });
}

#[test]
fn a_get_is_a_condition_even_if_nothing_is_written_or_the_function_fails() {
    both(|store, _| {
        let table = store.topic("t", Table).unwrap();
        for (key, does_fail) in [("a", false), ("b", true)] {
            let outcome = store.update(NOW, |tx| {
                let is_found = tx.get(&table, key, NOW)?.is_some();
                if !is_found {
                    send(&table, key);
                    assert_eq!(tx.get(&table, key, NOW)?, None);
                }
                if does_fail {
                    tx.send(&table, "x", "x")?;
                    return Err(Error::invalid_argument(is_found.to_string()));
                }
                Ok(is_found.to_string())
            });
            assert_eq!(outcome.unwrap_or_else(|e| e.to_string()), "true");
        }
        assert_eq!(texts(&read(&table)), "a b");
    });
}

#[test]
fn gets_see_the_sends_of_their_transaction() {
    both(|store, _| {
        let table = store.topic("t", Table).unwrap();
        send(&table, "a1 b1");
        store
            .update(NOW, |tx| {
                assert_eq!(text(&tx.get(&table, "a", NOW)?.unwrap()), "a1");
                tx.send_all(
                    &table,
                    vec![Message::new("a", "a2"), Message::tombstone("b")],
                )?;
                assert_eq!(text(&tx.get(&table, "a", NOW)?.unwrap()), "a2");
                assert!(tx.get(&table, "b", NOW)?.is_none() && table.get("b", NOW)?.is_some());
                klog::Result::Ok(())
            })
            .unwrap();
        assert_eq!(table.get("b", NOW).unwrap(), None);
    });
}

#[test]
fn a_finished_record_fails_the_whole_transaction() {
    both(|store, _| {
        let (queue, history) = (
            store.topic("q", Queue).unwrap(),
            store.topic("h", History).unwrap(),
        );
        send(&queue, "a b");
        for subscription in [
            queue.subscribe("g").unwrap(),
            worker(&queue, &retries(1, 0)),
        ] {
            let first = subscription.receive(NOW).unwrap();
            let apply = || {
                store.update(NOW, |tx| {
                    tx.send(&history, "k", text(&first))
                        .and(tx.ack(first.token))
                        .and(tx.ack(first.token))
                })
            };
            apply().unwrap();
            fails(apply(), ErrorKind::NotHeld, "it is finished");
            assert_eq!(texts(&drain(&subscription)), "b");
        }
        assert_eq!(texts(&read(&history)), "a a");
    });
}

#[test]
fn a_function_that_bypasses_its_transaction_does_not_run_for_ever() {
    both(|store, _| {
        let table = store.topic("t", Table).unwrap();
        fails(
            store.update(&soon(), |tx| {
                tx.get(&table, "k", NOW).and(table.send("k", "v"))
            }),
            ErrorKind::InvalidArgument,
            "the transaction's send",
        );
    });
}

#[test]
fn a_get_from_a_table_that_was_created_again_is_stale() {
    both(|store, _| {
        let table = store.topic("t", Table).unwrap();
        table.send("k", "100").unwrap();
        store
            .update(NOW, |tx| {
                let value: i32 = text(&tx.get(&table, "k", NOW)?.unwrap()).parse().unwrap();
                if value == 100 {
                    store.delete_topic("t", NOW)?;
                    store.topic("t", Table)?.send("k", "5")?;
                }
                tx.send(&table, "k", (value + 1).to_string())
            })
            .unwrap();
        assert_eq!(texts(&read(&table)), "5 6");
    });
}

#[test]
fn the_records_of_a_transaction_become_visible_together() {
    const WRITES: u32 = 150;
    both(|store, _| {
        let tables: Vec<_> = (0..12)
            .map(|number| store.topic(&format!("t{number}"), Table).unwrap())
            .collect();
        let version_in = |table: &Topic| {
            let found = table.get("k", &soon()).unwrap();
            found.map_or(0, |found| text(&found).parse().unwrap())
        };
        std::thread::scope(|threads| {
            let writer = threads.spawn(|| {
                for version in 1..=WRITES {
                    let record = Message::new("k", version.to_string());
                    let written = store.update(&soon(), |tx| {
                        tables
                            .iter()
                            .try_for_each(|table| tx.send_all(table, vec![record.clone()]))
                    });
                    written.unwrap();
                }
            });
            let mut random = Random::new(1);
            let mut latest = 0;
            while !writer.is_finished() {
                let version: u32 = version_in(random.pick(&tables));
                assert!(version >= latest, "{version} after {latest}");
                latest = version;
            }
        });
    });
}
