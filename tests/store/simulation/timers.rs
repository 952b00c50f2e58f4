//! Sends for later, and a schedule, into the history `l`. They stay pending through the other steps, whose ticks fire them.

use std::collections::BTreeMap;
use std::time::Duration;

use klog::TopicKind::History;
use klog::store::{JobFilter, JobInfo, Message, SimMishap, When};
use klog::{ErrorKind, Store};

use super::Run;
use super::model::DELAY_MS;
use super::world::World;
use crate::setup::*;

pub(super) const TOPIC: &str = "l";
const SCHEDULE: &str = "schedule";
const INTERVAL_MS: i64 = 2 * DELAY_MS;
const FILL_BYTES: usize = 9000;

#[derive(Clone, Debug)]
struct Timer {
    id: Option<String>,
    due_ms: i64,
    bytes: usize,
    has_fired: bool,
}

/// What one call does. Timers are named by a serial number, which is their key.
#[derive(Clone, Debug)]
struct Change {
    ends: Option<i64>,
    starts: Option<(i64, Timer)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Timers {
    /// All that are stored, and were neither cancelled nor replaced.
    all: BTreeMap<i64, Timer>,
    /// A change whose outcome the next check finds out.
    in_doubt: Option<Change>,
    /// The first time of the schedule.
    origin_ms: i64,
    schedule_firings: usize,
}

impl Timers {
    fn apply(&mut self, change: Change) {
        change.ends.map(|serial| self.all.remove(&serial));
        self.all.extend(change.starts);
    }

    fn pending(&self) -> impl Iterator<Item = (&i64, &Timer)> {
        self.all.iter().filter(|(_, timer)| !timer.has_fired)
    }

    pub(super) fn live_bytes(&self) -> usize {
        let records = self.all.values().map(|timer| 200 + timer.bytes);
        2 * 48_000 + 200 * self.schedule_firings + records.sum::<usize>()
    }
}

fn serial_of(key: Option<&[u8]>) -> Option<i64> {
    Some(str::from_utf8(key?).unwrap().parse().unwrap())
}

fn declare_schedule(store: &Store) -> klog::Result<bool> {
    let when = When::Every(Duration::from_millis(INTERVAL_MS as u64));
    let topic = store.named(TOPIC);
    topic.send_later(Message::unkeyed("x"), when, Some(SCHEDULE), NOW)
}

impl World {
    /// A process that can list the timers, whoever the owner is.
    fn owners_store(&mut self) -> Store {
        let any = self.processes.iter().position(Option::is_some).unwrap_or(0);
        self.store(any).status(NOW).unwrap();
        self.store(self.owner().unwrap())
    }

    pub(super) fn start_timers(&mut self) {
        let store = self.owners_store();
        store.topic(TOPIC, History).unwrap();
        assert!(!declare_schedule(&store).unwrap());
        self.model.timers = Some(Timers {
            origin_ms: self.sim.now().0 + INTERVAL_MS,
            ..Timers::default()
        });
    }

    /// Each timer is either pending or in the topic, once and not early. No other is.
    pub(super) fn check_timers(&mut self) {
        if self.model.timers.is_none() {
            return;
        }
        let topic = self.owners_store().named(TOPIC);
        let timers = self.model.timers.as_mut().unwrap();
        let listed = topic.list_jobs(&JobFilter::default(), None, usize::MAX, NOW);
        let (schedules, pending): (Vec<JobInfo>, Vec<_>) =
            (listed.unwrap().jobs.into_iter()).partition(|job| job.schedule.is_some());
        let mut found = BTreeMap::new();
        for job in pending {
            let serial = serial_of(job.key.as_deref()).unwrap();
            assert_eq!(
                found.insert(serial, None),
                None,
                "{serial} is pending twice"
            );
        }
        let mut next_ms = timers.origin_ms;
        let mut schedule_firings = 0;
        for record in read(&topic) {
            let time = record.timestamp.unwrap();
            if let Some(serial) = serial_of(record.key.as_deref()) {
                assert_eq!(
                    found.insert(serial, Some(time)),
                    None,
                    "{serial} is repeated"
                );
            } else {
                assert!(time >= next_ms, "the schedule has fired early or twice");
                next_ms += (time - next_ms) / INTERVAL_MS * INTERVAL_MS + INTERVAL_MS;
                schedule_firings += 1;
            }
        }
        assert!(schedule_firings >= timers.schedule_firings);
        timers.schedule_firings = schedule_firings;
        let due: Vec<_> = schedules.iter().map(|job| job.due_ms).collect();
        assert_eq!(due, [Some(next_ms)], "the next time of the schedule");
        if let Some(change) = timers.in_doubt.take() {
            let is_stored = match &change.starts {
                Some((serial, _)) => found.contains_key(serial),
                None => change
                    .ends
                    .is_some_and(|serial| !found.contains_key(&serial)),
            };
            if is_stored {
                timers.apply(change);
            }
        }
        assert!(found.keys().eq(timers.all.keys()), "{found:?} {timers:?}");
        for (timer, time) in timers.all.values_mut().zip(found.into_values()) {
            assert!(
                time.is_some() || !timer.has_fired,
                "{timer:?} is pending again"
            );
            assert!(
                time.is_none_or(|time| time >= timer.due_ms),
                "{timer:?} is early"
            );
            timer.has_fired = time.is_some();
        }
    }

    /// After a tick no timer is due, unless the store is full.
    pub(super) fn check_timers_progress(&mut self, may_be_full: bool) {
        self.check_timers();
        let now_ms = self.sim.now().0;
        let mut pending = self.model.timers.iter().flat_map(Timers::pending);
        let late = pending.find(|(_, timer)| timer.due_ms <= now_ms);
        assert!(may_be_full || late.is_none(), "{late:?} is due");
    }
}

impl Run {
    fn draw_timer_change(&mut self, bytes: usize) -> (Option<String>, Change) {
        let id = (!self.random.once_in(3)).then(|| format!("id-{}", self.random.below(3)));
        let timers = self.world.model.timers.as_ref().unwrap();
        let mut pending = timers.pending();
        let ends = pending.find(|(_, timer)| id.is_some() && timer.id == id);
        self.next_id += 1;
        // The store rounds a delay up by a millisecond, but a send without a delay is due at once.
        let due_in_ms = match self.random.between(1, 3 * DELAY_MS) {
            1 => 0,
            later => later,
        };
        let timer = Timer {
            id: id.clone(),
            due_ms: self.world.sim.now().0 + due_in_ms,
            bytes,
            has_fired: false,
        };
        let is_cancel = id.is_some() && self.random.once_in(3);
        let change = Change {
            ends: ends.map(|(serial, _)| *serial),
            starts: (!is_cancel).then_some((self.next_id, timer)),
        };
        (id, change)
    }

    fn change_timer(&mut self, at: usize, id: Option<&str>, change: &Change) -> klog::Result<()> {
        let topic = self.world.store(at).named(TOPIC);
        let was_pending = match &change.starts {
            Some((serial, timer)) => {
                let record = Message::new(serial.to_string(), vec![0; timer.bytes]);
                let delay_ms = timer.due_ms - self.world.sim.now().0;
                let when = When::After(Duration::from_millis((delay_ms as u64).saturating_sub(1)));
                topic.send_later(record, when, id, NOW)?
            }
            None => topic.cancel_send(id.unwrap(), NOW)?,
        };
        assert_eq!(was_pending, change.ends.is_some(), "{change:?}");
        Ok(())
    }

    fn timers(&mut self) -> &mut Timers {
        self.world.model.timers.as_mut().unwrap()
    }

    /// Sets, replaces or cancels a timer, while the owner may die, the connection break or the power fail.
    pub(super) fn use_timers(&mut self, at: usize) {
        self.world.check_timers();
        let (id, change) = self.draw_timer_change(100);
        self.trace.push(format!("{at}: {id:?} {change:?}"));
        let fault = self.random.below(6);
        let mut before = self.world.model.clone();
        before.timers.as_mut().unwrap().in_doubt = Some(change.clone());
        self.world.store(at).status(NOW).unwrap();
        let victim = (fault == 0).then(|| self.doom_owner(at));
        match fault {
            1 => self.world.sim.fs.record_moments(),
            2 => {
                _ = self
                    .world
                    .process(at)
                    .sim
                    .set_mishap(Some(SimMishap::BreakBeforeReply));
            }
            3 => {
                drop(declare_schedule(&self.world.store(at)).inspect(|is_known| assert!(is_known)));
            }
            _ => {}
        }
        let outcome = self.change_timer(at, id.as_deref(), &change);
        self.world.process(at).sim.set_mishap(None);
        let is_caller_dead = self.world.process(at).sim.is_dead();
        match outcome.map_err(|e| e.kind()) {
            _ if is_caller_dead => self.timers().in_doubt = Some(change),
            Ok(()) => self.timers().apply(change),
            Err(ErrorKind::LogFull) => assert!(self.world.may_be_full(1000)),
            Err(kind) => panic!("{kind:?}"),
        }
        if let Some(victim) = victim {
            if self.world.process(victim).sim.is_dead() && victim != at {
                self.note("takeover in the change of a timer", at);
            }
            self.world.end_process(victim, false);
        } else if fault == 1 {
            self.cut_power_inside("power cut in the change of a timer", before, at);
        }
        self.world.check_timers();
    }

    fn cut_power_inside(&mut self, what: &str, mut before: super::model::Model, at: usize) {
        let moments = self.world.sim.fs.take_moments();
        if !moments.is_empty() {
            self.note(what, at);
            before.cut_power();
            let moment = self.random.pick(&moments);
            self.world = self.after_power_cut(moment, before);
        }
    }

    /// Timers become due, and the owner dies or the power fails while they fire.
    pub(super) fn interrupt_firing(&mut self, at: usize) {
        self.world.tick();
        self.world.check_timers();
        self.world.sim.clock.advance(INTERVAL_MS);
        if self.random.once_in(2) {
            let before = self.world.model.clone();
            self.world.sim.fs.record_moments();
            self.world.tick();
            self.cut_power_inside("power cut in a firing", before, at);
        } else {
            let victim = self.doom_owner(at);
            self.world.process(victim).sim.tick();
            self.note("takeover in a firing", victim);
            self.world.end_process(victim, false);
        }
        self.world.tick();
        self.world
            .check_timers_progress(self.world.may_be_full(1000));
    }

    /// Timers fill the store, and must still fire. Deleting their topic then frees the space.
    pub(super) fn fill_with_timers(&mut self, at: usize) {
        if self.world.model.limit.is_none() || self.world.may_be_full(0) {
            return;
        }
        self.world.check_timers();
        loop {
            let (id, change) = self.draw_timer_change(FILL_BYTES);
            match self.change_timer(at, id.as_deref(), &change) {
                Ok(()) => self.timers().apply(change),
                Err(e) => break assert_eq!(e.kind(), ErrorKind::LogFull, "{e}"),
            }
        }
        assert!(self.world.may_be_full(2 * FILL_BYTES));
        self.note("store full of timers", at);
        self.world.sim.clock.advance(DELAY_MS);
        self.interrupt_firing(at);
        self.world.check_timers_progress(false);
        self.world.store(at).delete_topic(TOPIC, NOW).unwrap();
        self.world.start_timers();
    }
}
