//! A store with a work queue in the middle of its work, for the tests of other tools.

use std::time::Duration;

use klog::store::{
    Delivery, Message, Nack, Retries, Setting, SubscribeOptions, Subscription, TopicOptions,
};
use klog::{Patience, Store, TopicKind};

pub fn worker(store: &Store, topic: &str) -> Subscription {
    let mut options = SubscribeOptions::default();
    options.work = Some(Retries::default());
    let queue = store.topic(topic, TopicKind::Queue).unwrap();
    queue
        .subscribe_with(Some("mail"), &options, &Patience::ENDLESS)
        .unwrap()
}

pub fn next(subscription: &Subscription) -> Delivery {
    subscription
        .receive(&Patience::of(Duration::from_mins(1)))
        .unwrap()
}

/// Sends `v0` to `v6`. For group `mail`, 0 and 4 are then done, 1 is dead, 2 is delayed, 3 is held by the result, and 5 and 6 wait.
pub fn half_done(store: &Store, topic: &str) -> Subscription {
    let (worker, endless) = (worker(store, topic), &Patience::ENDLESS);
    for n in 0..7 {
        store
            .named(topic)
            .send(format!("k{n}"), format!("v{n}"))
            .unwrap();
    }
    let tokens = [(); 5].map(|()| next(&worker).token);
    store.ack(tokens[0], endless).unwrap();
    store
        .nack(tokens[1], Nack::Reject("invalid".to_owned()), endless)
        .unwrap();
    store
        .nack(tokens[2], Nack::Postpone(Duration::from_hours(1)), endless)
        .unwrap();
    store.ack(tokens[4], endless).unwrap();
    worker
}

/// Passes several times its limit through a queue, so that it is compacted. For group `mail`, the two jobs `stuck` stay delayed,
/// the first at the offset after the present ones. Returns the values that are left.
pub fn pass_stuck_jobs(store: &Store, topic: &str) -> Vec<String> {
    let endless = &Patience::ENDLESS;
    let mut options = TopicOptions::default();
    options.max_bytes = Setting::Limit(64 << 10);
    let queue = store
        .declare(topic, Some(TopicKind::Queue), &options, endless)
        .unwrap();
    let worker = worker(store, topic);
    for round in 0..100 {
        let first = if round % 50 == 0 { "stuck" } else { "done" };
        let records = [first.to_owned(), "x".repeat(2000)].map(Message::unkeyed);
        queue.send_all(records.into(), &Patience::NONE).unwrap();
        for job in [next(&worker), next(&worker)] {
            if job.value.as_deref() == Some(b"stuck") {
                store
                    .nack(job.token, Nack::Postpone(Duration::from_hours(1)), endless)
                    .unwrap();
            } else {
                store.ack(job.token, endless).unwrap();
            }
        }
    }
    let reader = queue
        .subscribe_with(None, &SubscribeOptions::default(), endless)
        .unwrap();
    let records = std::iter::from_fn(|| reader.receive(&Patience::NONE).ok());
    records
        .map(|record| String::from_utf8(record.message.value.unwrap()).unwrap())
        .collect()
}
