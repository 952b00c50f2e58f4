//! A seed draws the calls of a leader and a follower, their elections and their restarts.

use std::collections::BTreeMap;

use klog::{ErrorKind, LeaderEpoch, Offset, Origin, Pass};

use super::replica::{Batch, Replica};
use super::{as_origin, at};
use crate::support::engine::{NOW, batch, epochs, read, rec};
use crate::support::random::Random;

struct Pair {
    leader: Replica,
    follower: Replica,
    epoch: i32,
    random: Random,
    /// How often each situation has occurred.
    seen: BTreeMap<String, u32>,
}

impl Pair {
    fn note(&mut self, situation: &str) {
        *self.seen.entry(situation.to_owned()).or_default() += 1;
    }

    fn begin_epoch(&mut self) {
        self.epoch += 1;
        let (epoch, end) = (LeaderEpoch(self.epoch), Offset(self.leader.end));
        self.leader.log.assign_epoch(epoch, end).unwrap();
    }

    fn append(&mut self) {
        let (first, count) = (self.leader.end, self.random.between(1, 5));
        let value = self.random.u64().to_string();
        let records: Vec<_> = (0..count).map(|_| rec(NOW, "k", &value)).collect();
        let (origin, base) = *self
            .random
            .pick(&[(Origin::Client, 0), (Origin::RaftLeader, first)]);
        let log = &self.leader.log;

        let old = self.epoch - 1;
        let deposed = log.append_batches(
            &batch(&records, &at(base, old)),
            &as_origin(origin, Some(old)),
        );
        assert_eq!(deposed.unwrap_err().kind(), ErrorKind::FencedLeaderEpoch);

        let bytes = batch(&records, &at(base, self.epoch));
        let options = as_origin(origin, self.random.once_in(2).then_some(self.epoch));
        let incomplete = log.append_batches(&bytes[..bytes.len() - 1], &options);
        assert_eq!(incomplete.unwrap_err().kind(), ErrorKind::CorruptMessage);
        log.append_batches(&bytes, &options).unwrap();
        self.leader.appended(Batch {
            offsets: first..first + count,
            epoch: self.epoch,
            value,
        });
    }

    /// Truncates the follower until the leader knows its latest epoch.
    fn reconcile(&mut self) {
        while let Some(&(latest, _)) = epochs(&self.follower.log).last() {
            let (shared, leader_end) = self
                .leader
                .log
                .end_offset_for_epoch(LeaderEpoch(latest))
                .unwrap();
            let (_, own_end) = self.follower.log.end_offset_for_epoch(shared).unwrap();
            let target = leader_end.min(own_end).0;
            if target < self.follower.end {
                self.note("divergence");
            }
            if self.follower.truncate(target, &mut self.random) {
                self.follower.restart(&mut self.random);
            }
            if shared.0 == latest {
                return;
            }
        }
    }

    fn fetch(&mut self) {
        self.reconcile();
        let starts_anew = self.follower.end <= self.leader.start.max(self.follower.start);
        let from = if starts_anew {
            Offset::EARLIEST.0
        } else {
            self.follower.end
        };
        let (found, bytes) = read(&self.leader.log, from, self.random.below(600) + 1).unwrap();
        let offsets = found.first_offset.0..found.next_offset.0;
        if starts_anew {
            self.follower
                .truncate_fully(offsets.start, self.leader.start, &mut self.random);
            if offsets.start < self.leader.start {
                self.note("start inside a batch");
            }
            if self.random.once_in(8) {
                self.follower.restart(&mut self.random);
                return;
            }
        }
        let options = as_origin(Origin::Replication, Some(self.epoch));
        self.follower.log.append_batches(&bytes, &options).unwrap();
        for batch in &self.leader.batches {
            if offsets.contains(&batch.offsets.start) {
                self.follower.appended(batch.clone());
            }
        }
        let first = self.leader.start.max(self.follower.start);
        assert!(
            self.leader
                .records(first)
                .starts_with(&self.follower.records(first)),
            "the follower has diverged"
        );
        self.follower.set_watermark(self.leader.watermark());
        self.leader.set_watermark(self.follower.end);
    }

    fn step(&mut self) {
        let random = &mut self.random;
        let is_leader = random.once_in(2);
        let replica = if is_leader {
            &mut self.leader
        } else {
            &mut self.follower
        };
        match random.below(26) {
            0..8 => self.append(),
            8..13 => self.fetch(),
            13 => _ = replica.log.roll().unwrap(),
            14 => {
                replica.log.flush().unwrap();
                replica.flushed = replica.end;
            }
            15 => replica.checkpoint(),
            16 => _ = replica.manager.retain(&replica.log, Pass::Apply).unwrap(),
            17 => replica.set_watermark(random.between(0, replica.end + 3)),
            18 | 19 => replica.delete_records(
                random.between(replica.start, replica.watermark() + 1),
                random,
            ),
            20 | 21 => {
                std::mem::swap(&mut self.leader, &mut self.follower);
                self.begin_epoch();
            }
            choice => {
                let is_inside = choice == 22
                    && replica.truncate(
                        random.between((replica.end - 8).max(0), replica.end + 1),
                        random,
                    );
                replica.check();
                let stop = replica.restart(random);
                self.note(&format!("{stop:?}"));
                if is_inside {
                    self.note("end inside a batch");
                }
                if is_leader {
                    self.begin_epoch();
                }
            }
        }
    }
}

#[test]
fn after_any_restart_the_offsets_and_epochs_are_as_documented() {
    let mut seeds = Random::from_env("replication");
    let mut seen = BTreeMap::new();
    let runs = std::env::var("KLOG_SEEDS").map_or(60, |count| count.parse().unwrap());
    for run in 0..runs {
        println!("run {run}");
        let mut pair = Pair {
            leader: Replica::new(),
            follower: Replica::new(),
            epoch: 0,
            random: Random::new(seeds.u64()),
            seen,
        };
        pair.begin_epoch();
        for _ in 0..120 {
            pair.step();
            pair.leader.check();
            pair.follower.check();
        }
        seen = pair.seen;
    }
    println!("{seen:?}");
    assert!(
        seen.len() == 6 && seen.values().all(|count| *count >= runs / 10),
        "{seen:?}"
    );
}
