//! The latest plain sends of a handle. A transaction that conflicts with them each time is probably making them itself.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use crate::store::Position;

const KEPT: usize = 32;

#[derive(Default)]
pub(super) struct OwnSends {
    fingerprints: [AtomicU64; KEPT],
    next: AtomicUsize,
}

fn fingerprint(topic: &str, at: Position) -> u64 {
    let fields = topic
        .bytes()
        .map(i64::from)
        .chain([at.partition.into(), at.offset.0]);
    fields.fold(0, |hash: u64, field| {
        (hash ^ field.cast_unsigned()).wrapping_mul(0x100_0000_01b3)
    })
}

impl OwnSends {
    pub(super) fn add(&self, topic: &str, positions: &[Position]) {
        for at in positions.iter().rev().take(KEPT) {
            self.fingerprints[self.next.fetch_add(1, Relaxed) % KEPT]
                .store(fingerprint(topic, *at), Relaxed);
        }
    }

    pub(super) fn contains(&self, topic: &str, at: Position) -> bool {
        let wanted = fingerprint(topic, at);
        self.fingerprints
            .iter()
            .any(|kept| kept.load(Relaxed) == wanted)
    }
}
