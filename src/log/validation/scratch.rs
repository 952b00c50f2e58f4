//! The decoder and the batch builder that validation uses. Each appending thread keeps its own pair between appends, because the
//! contexts of compression codecs are expensive to create.

use std::cell::Cell;

use crate::config::LogConfig;
use crate::format::builder::BatchBuilder;
use crate::format::decoder::{InnerRule, RecordDecoder};
use crate::types::to_usize;

/// If the buffers have grown beyond this total size, they are freed after use instead of being kept.
const KEPT_BYTES: usize = 4 * 1024 * 1024;

pub(super) struct Scratch {
    pub(super) decoder: RecordDecoder,
    pub(super) builder: BatchBuilder,
}

thread_local! {
    static KEPT: Cell<Option<Box<Scratch>>> = const { Cell::new(None) };
}

/// Runs `work` with this thread's decoder and builder. The builder is empty. The decoder checks the inner messages of
/// a compressed wrapper (magic 0 or 1) as Kafka's leader does.
pub(super) fn with_scratch<T>(config: &LogConfig, work: impl FnOnce(&mut Scratch) -> T) -> T {
    // In a thread-local destructor or an `atexit` handler, `KEPT` may already be destroyed. A temporary pair is used then.
    let kept = KEPT.try_with(Cell::take).ok().flatten();
    let mut scratch = kept.unwrap_or_else(|| {
        Box::new(Scratch {
            decoder: RecordDecoder::new(),
            builder: BatchBuilder::new(),
        })
    });
    let max_body_bytes = to_usize(u64::from(config.max_decompressed_message_bytes));
    scratch.decoder.set_max_body_bytes(max_body_bytes);
    scratch.decoder.set_inner_rule(InnerRule::AsLeader);
    scratch.builder.clear();
    let result = work(&mut scratch);
    if scratch.decoder.capacity_bytes() + scratch.builder.capacity_bytes() <= KEPT_BYTES {
        let _ = KEPT.try_with(|kept| kept.set(Some(scratch)));
    }
    result
}
