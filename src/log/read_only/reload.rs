//! Loads a read-only log, at first and after each truncation.

use std::sync::Arc;

use super::listing::Listing;
use super::{ATTEMPTS_MAX, Refresher, Seen, gone, overlay};
use crate::error::Result;
use crate::io::exists;
use crate::log::corruption_rules::{CorruptionRules, Custody};
use crate::log::load::{self, HighWatermark, LoadOptions, Loaded, Source};
use crate::log::producer_log::Shutdown;
use crate::types::Offset;

/// Loads a log, and returns the listing from before the load. Starts again if the owner deletes a file meanwhile.
pub(super) fn load(source: Source<'_>) -> Result<(Loaded, Listing)> {
    let rules = &CorruptionRules {
        custody: Custody::ReadOnly,
        ..source.rules.clone()
    };
    let mut loads = 0;
    loop {
        loads += 1;
        match load_once(Source { rules, ..source }) {
            Err(e) if !e.is_changed_meanwhile() => return Err(e),
            Err(_) if !exists(&**source.fs, source.dir)? => return Err(gone(source.dir)),
            Err(_) if loads < ATTEMPTS_MAX => {}
            outcome => return outcome,
        }
    }
}

fn load_once(source: Source<'_>) -> Result<(Loaded, Listing)> {
    // Before the load, so that the next refresh detects what is replaced during it.
    let listing = Listing::settled(&**source.fs, source.dir)?.unwrap_or_default();
    let fs = &overlay(source.fs);
    let loaded = load::load(Source { fs, ..source })?;
    for segment in &loaded.segments {
        // Read now, because it may be replaced together with its segment.
        segment.aborted_txns()?;
    }
    Ok((loaded, listing))
}

impl Refresher {
    /// Loads the log again. Running reads start again, and handles stay valid.
    pub(super) fn reload(&self, seen: &mut Seen, valid_below: Offset) -> Result<()> {
        let is_watermark_manual = self.writer.lock().is_watermark_manual();
        let options = LoadOptions {
            // The owner may be writing.
            shutdown: Shutdown::Unclean,
            recovery_point: seen.stored.recovery_point.max(valid_below),
            log_start: seen.stored.log_start,
            config: Arc::clone(&self.local.config()),
            producer_expiration_ms: self.producer_expiration_ms,
            high_watermark: if is_watermark_manual {
                HighWatermark::SetByCaller(seen.stored.high_watermark)
            } else {
                HighWatermark::FollowsEnd
            },
            progress: None,
            spare_threads: Arc::default(),
            new_name: None,
        };
        let (loaded, listing) = load(Source {
            fs: self.local.shared_fs(),
            clock: self.local.clock(),
            dir: &self.local.dir(),
            options: &options,
            rules: &CorruptionRules::default(),
        })?;
        seen.last = loaded.writer.segment().last_batch()?;
        seen.listing = listing;
        seen.is_new = true;
        let topic_id = loaded.topic_id;
        self.writer.lock().reload(loaded, &options);
        if let Some(id) = topic_id {
            self.local.mirror_topic_id(id);
        }
        Ok(())
    }
}
