//! Transfers, failing jobs and timers run beside `push --follow --groups`, while the machine is lost again and again.
//! `KLOG_CLUSTER=long` selects the size of `make test-long`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use klog::store::KeyRange;
use klog::store::{JobState, Message, Nack, Retries, SubscribeOptions, Topic, Transaction, When};
use klog::{Store, TopicKind};

use crate::harness::wait_until;
use crate::site::Site;
use crate::stores::*;
use crate::support::child::{self, Worker};
use crate::support::random::Random;

const TEST: &str = "lost_machine::only_the_work_after_the_last_state_is_lost_or_repeated";
const ACCOUNTS: u64 = 20;
const LIMIT: u64 = 64 << 20;

/// Each transfer has a number, which decides its accounts, its amount and its fate.
struct Bank {
    store: Store,
    transfers: Topic,
    history: Topic,
    /// The balances, and the number of transfers under the key `count`.
    balances: Topic,
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    since.as_millis().try_into().unwrap()
}

fn changes(transfer: u64) -> [(String, i64); 2] {
    let amount = i64::try_from(transfer % 97).unwrap() + 1;
    let from = transfer % ACCOUNTS;
    let to = (from + 1 + transfer / ACCOUNTS % (ACCOUNTS - 1)) % ACCOUNTS;
    [(from.to_string(), -amount), (to.to_string(), amount)]
}

fn is_invalid(transfer: u64) -> bool {
    transfer % 50 == 7
}

impl Bank {
    fn open(dir: &Path) -> Self {
        let store = open_limited(dir, LIMIT);
        let topic =
            |name, kind| declare(&store, name, kind, |options| options.partitions = Some(2));
        Self {
            transfers: topic("bank-transfers", TopicKind::Queue),
            history: topic("bank-history", TopicKind::History),
            balances: topic("bank-balances", TopicKind::Table),
            store,
        }
    }

    /// Returns the old value.
    fn add(&self, tx: &mut Transaction, key: &str, amount: i64) -> klog::Result<i64> {
        let found = tx.get(&self.balances, key, WAIT)?;
        let old = found.map_or(0, |record| text(record.value.as_deref()).parse().unwrap());
        tx.send(&self.balances, key, (old + amount).to_string())?;
        Ok(old)
    }

    fn order(&self) {
        let order = |tx: &mut Transaction| {
            let number = self.add(tx, "count", 1)?;
            let record = Message::new(number.to_string(), number.to_string());
            if number % 5 == 0 {
                let delay = Duration::from_millis(number.unsigned_abs() * 37 % 4000);
                tx.send_later(&self.transfers, record, When::After(delay), None, WAIT)?;
            } else {
                tx.send_all(&self.transfers, vec![record])?;
            }
            klog::Result::Ok(number)
        };
        let number = self.store.update(WAIT, order).unwrap();
        child::say(&format!("ordered {number} {}", now_ms()));
    }

    fn work(&self) {
        let mut options = SubscribeOptions::default();
        let mut retries = Retries::default();
        retries.delays = vec![Duration::from_millis(700)];
        options.work = Some(retries);
        let worker = self
            .transfers
            .subscribe_with(Some("ledger"), &options, WAIT)
            .unwrap();
        loop {
            let job = worker.receive(WAIT).unwrap();
            let transfer: u64 = text(job.value.as_deref()).parse().unwrap();
            let book = |tx: &mut Transaction| {
                for (account, amount) in changes(transfer) {
                    self.add(tx, &account, amount)?;
                }
                tx.send(&self.history, transfer.to_string(), transfer.to_string())?;
                tx.ack(job.token)
            };
            if is_invalid(transfer) {
                self.store
                    .nack(job.token, Nack::Reject("invalid".to_owned()), WAIT)
                    .unwrap();
            } else if transfer % 7 == 3 && job.attempt == 1 {
                self.store
                    .nack(job.token, Nack::Retry("busy".to_owned()), WAIT)
                    .unwrap();
            } else {
                self.store.update(WAIT, book).unwrap();
                child::say(&format!("booked {transfer} {}", now_ms()));
            }
        }
    }

    fn run(&self) {
        std::thread::scope(|scope| {
            scope.spawn(|| self.work());
            scope.spawn(|| self.work());
            scope.spawn(|| {
                child::wait_for_the_end();
                std::process::exit(0);
            });
            loop {
                self.order();
                std::thread::sleep(Duration::from_millis(2));
            }
        });
    }
}

/// Checks that the balances equal the history, and that each transfer is in just one place. Returns those places.
fn audit(dir: &Path) -> Vec<&'static str> {
    let mut options = klog::store::StoreOptions::default();
    options.read_only = true;
    let store = Store::open_with(dir, &options, WAIT).unwrap();
    let stored = store
        .named("bank-balances")
        .scan(&KeyRange::default(), 1000, WAIT)
        .unwrap();
    let balance = |record: &klog::store::Delivery| {
        let value: i64 = text(record.value.as_deref()).parse().unwrap();
        (text(record.key.as_deref()), value)
    };
    let mut balances: BTreeMap<_, _> = stored.iter().map(balance).collect();
    let count = balances.remove("count").unwrap_or(0);
    let history = records(&store.named("bank-history"));
    let booked: Vec<_> = history
        .iter()
        .map(|event| text(event.value.as_deref()))
        .collect();
    let mut sums = BTreeMap::new();
    for (account, amount) in booked
        .iter()
        .flat_map(|transfer| changes(transfer.parse().unwrap()))
    {
        *sums.entry(account).or_insert(0) += amount;
    }
    assert_eq!(balances, sums);

    let transfers = store.named("bank-transfers");
    let in_state = |state| jobs(&transfers, Some("ledger"), Some(state));
    let mut places = vec![""; count.try_into().unwrap()];
    for (place, found) in [
        ("booked", booked),
        ("waiting", in_state(JobState::Waiting)),
        ("dead", in_state(JobState::Dead)),
        ("scheduled", jobs(&transfers, None, None)),
    ] {
        for transfer in found {
            assert!(
                place != "dead" || is_invalid(transfer.parse().unwrap()),
                "{transfer} is dead"
            );
            let earlier = std::mem::replace(&mut places[transfer.parse::<usize>().unwrap()], place);
            assert_eq!(earlier, "", "{transfer} is {place} too");
        }
    }
    assert_eq!(
        places.iter().position(|place| place.is_empty()),
        None,
        "a transfer is lost"
    );
    places
}

/// The time of the latest state that the cluster has committed.
fn state_time(site: &Site) -> Option<i64> {
    site.succeeds("pull progress bank.progress -b")
        .then_some(())?;
    let all = site.run("cat progress bank.progress --template %v");
    let head = all.lines().rfind(|line| line.contains("\"digest\""))?;
    head.split("\"time\":")
        .nth(1)?
        .split(',')
        .next()?
        .parse()
        .ok()
}

#[test]
fn only_the_work_after_the_last_state_is_lost_or_repeated() {
    if let Some(dir) = child::work_dir() {
        return Bank::open(&dir).run();
    }
    let is_long = std::env::var("KLOG_CLUSTER").is_ok_and(|size| size == "long");
    let (site, cluster) = (Site::new(), cluster("bank"));
    let dir = site.path("d");
    let mut random = Random::new(81);
    let mut ages = Vec::new();
    let mut has_undone = false;
    let mut places = Vec::new();
    for _ in 0..if is_long { 20 } else { 4 } {
        let started = now_ms();
        let mut application = Worker::start(TEST, &dir, &[]);
        while !application.next_line().starts_with("booked") {}
        let push = format!("push d {cluster} --create --groups --follow --continue-after deleted");
        let mut pusher = site.spawn(&push);
        wait_until(|| {
            assert!(pusher.0.try_wait().unwrap().is_none(), "{}", site.errors());
            state_time(&site) > Some(started)
        });
        std::thread::sleep(Duration::from_millis(500 + random.below(2000) as u64));
        let killed = now_ms();
        drop(pusher);
        let done = application.kill();
        assert!(
            !site.errors().contains("without consistent"),
            "{}",
            site.errors()
        );
        std::fs::remove_dir_all(&dir).unwrap();

        has_undone |= site
            .said(&format!("pull d {cluster} --take-over"))
            .contains("left out");
        let time = state_time(&site).unwrap();
        ages.push(killed - time);
        places = audit(&dir);
        for line in done {
            if let [what, transfer, at] = line.split(' ').collect::<Vec<_>>()[..]
                && at.parse::<i64>().unwrap() < time
            {
                let place = places.get(transfer.parse::<usize>().unwrap());
                assert!(
                    place.is_some_and(|place| what == "ordered" || *place == what),
                    "{line}: {place:?}"
                );
            }
        }
    }
    let count = |wanted| places.iter().filter(|place| **place == wanted).count();
    let counts = ["booked", "waiting", "dead", "scheduled"].map(count);
    assert!(counts.iter().all(|count| *count > 0), "{counts:?}");
    site.run("pull plain bank-history -b");
    let in_cluster = site
        .run("cat plain bank-history --template %v")
        .lines()
        .count();
    assert!(
        in_cluster == counts[0] || has_undone,
        "{in_cluster} events for {counts:?}"
    );
    ages.sort_unstable();
    println!(
        "{} losses; booked, waiting, dead, scheduled: {counts:?}; {in_cluster} events in the cluster; the state was {} ms old in the median, at most {} ms",
        ages.len(),
        ages[ages.len() / 2],
        ages[ages.len() - 1]
    );
}
