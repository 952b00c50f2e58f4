//! Fills and inspects the stores of the tests.

use klog::store::{
    Delivery, JobFilter, JobState, Retries, Setting, StoreOptions, SubscribeOptions, Subscription,
    Topic, TopicOptions,
};
use klog::{Patience, Store, TopicKind};

use crate::site::Site;

pub(crate) const WAIT: &Patience<'static> = &Patience::ENDLESS;

pub(crate) fn open(site: &Site, dir: &str) -> Store {
    Store::open(site.path(dir)).unwrap()
}

pub(crate) fn open_limited(dir: &std::path::Path, bytes: u64) -> Store {
    let mut options = StoreOptions::default();
    options.max_bytes = Setting::Limit(bytes);
    options.on_warning = Some(|text| println!("{text}"));
    Store::open_with(dir, &options, WAIT).unwrap()
}

pub(crate) fn declare(
    store: &Store,
    name: &str,
    kind: TopicKind,
    change: impl FnOnce(&mut TopicOptions),
) -> Topic {
    let mut options = TopicOptions::default();
    change(&mut options);
    store.declare(name, Some(kind), &options, WAIT).unwrap()
}

pub(crate) fn worker(topic: &Topic, group: &str) -> Subscription {
    let mut options = SubscribeOptions::default();
    options.work = Some(Retries::default());
    topic.subscribe_with(Some(group), &options, WAIT).unwrap()
}

pub(crate) fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or(b"-")).into_owned()
}

/// What a subscription delivers without waiting.
pub(crate) fn drain(subscription: &Subscription) -> Vec<Delivery> {
    std::iter::from_fn(|| subscription.receive(&Patience::NONE).ok()).collect()
}

pub(crate) fn records(topic: &Topic) -> Vec<Delivery> {
    let options = SubscribeOptions::default();
    drain(&topic.subscribe_with(None, &options, WAIT).unwrap())
}

pub(crate) fn values(records: &[Delivery]) -> String {
    let all: Vec<_> = records
        .iter()
        .map(|record| text(record.value.as_deref()))
        .collect();
    all.join(" ")
}

pub(crate) fn get(table: &Topic, key: &str) -> String {
    let found = table.get(key, WAIT).unwrap();
    text(found.as_ref().and_then(|record| record.value.as_deref()))
}

/// The values of a group's jobs in a state, or those of the timers.
pub(crate) fn jobs(topic: &Topic, group: Option<&str>, state: Option<JobState>) -> Vec<String> {
    let mut filter = JobFilter::default();
    filter.group = group.map(str::to_owned);
    filter.state = state;
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let page = topic
            .list_jobs(&filter, after.as_deref(), 1000, WAIT)
            .unwrap();
        all.extend(page.jobs.iter().map(|job| text(job.value.as_deref())));
        after = page.next;
        if after.is_none() {
            return all;
        }
    }
}

/// The options that give a test its own progress topic, and so its own stores.
pub(crate) fn cluster(name: &str) -> String {
    format!("-b --progress-topic {name}.progress")
}

pub(crate) fn set_timer(topic: &Topic, value: &str) {
    let later = klog::store::When::After(std::time::Duration::from_hours(1));
    topic
        .send_later(klog::store::Message::unkeyed(value), later, None, WAIT)
        .unwrap();
}

/// Starts a new segment in each log of the closed store `d`.
pub(crate) fn roll_all(site: &Site) {
    let manager = site.home("d").open();
    for log in manager.logs() {
        log.roll().unwrap();
    }
    manager.close().unwrap();
}
