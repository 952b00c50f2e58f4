//! A store with a work queue in the middle of its work, for the tests of other tools.

use std::time::Duration;

use klog::store::{Delivery, Nack, Retries, SubscribeOptions, Subscription};
use klog::{Patience, Store, TopicKind};

pub(crate) fn worker(store: &Store, topic: &str) -> Subscription {
    let mut options = SubscribeOptions::default();
    options.work = Some(Retries::default());
    let queue = store.topic(topic, TopicKind::Queue).unwrap();
    queue
        .subscribe_with(Some("mail"), &options, &Patience::ENDLESS)
        .unwrap()
}

pub(crate) fn next(subscription: &Subscription) -> Delivery {
    subscription
        .receive(&Patience::of(Duration::from_mins(1)))
        .unwrap()
}

/// Sends `v0` to `v6`. For group `mail`, 0 and 4 are then done, 1 is dead, 2 is delayed, 3 is held by the result, and 5 and 6 wait.
pub(crate) fn half_done(store: &Store, topic: &str) -> Subscription {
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
