//! Whether an append fits: under the log's own limit, under that of its directory, and beside the reserve.

use std::sync::Arc;

use super::WriterGuard;
use crate::config::LogConfig;
use crate::error::{ErrorKind, Result};
use crate::io::{Space, is_essential};
use crate::log::local::LocalLog;

#[derive(Debug)]
pub(super) struct Limits {
    space: Arc<Space>,
    /// At least the bytes of all segments but the active one. They are counted again only if an append seems not to fit.
    closed_bytes: u64,
}

impl Limits {
    pub(super) fn new(local: &LocalLog) -> Self {
        Self {
            space: Arc::clone(local.health().space()),
            closed_bytes: u64::MAX,
        }
    }

    pub(super) fn space(&self) -> &Space {
        &self.space
    }

    pub(super) fn segment_closed(&mut self) {
        self.closed_bytes = u64::MAX;
    }
}

impl WriterGuard<'_> {
    /// Sets `bytes` aside until [`Self::release_space`]. Fails with LOG_FULL at a limit, and with NO_SPACE on a full disk.
    #[inline]
    pub(super) fn claim_space(&mut self, bytes: u64, config: &LogConfig) -> Result<()> {
        self.check_own_limit(bytes, config)?;
        let claimed = self.state.limits.space.claim(bytes);
        claimed.map_err(|e| self.local.record_failure("append to", e))
    }

    #[inline]
    pub(super) fn release_space(&self, bytes: u64) {
        self.state.limits.space.release(bytes);
    }

    /// Fails with LOG_FULL if `retention.bytes` refuses an append of `bytes`.
    #[inline]
    pub(crate) fn check_own_limit(&mut self, bytes: u64, config: &LogConfig) -> Result<()> {
        match config.refuses_above {
            Some(limit) if self.size_with(bytes) > limit => self.recount(bytes, limit),
            _ => Ok(()),
        }
    }

    #[inline]
    fn size_with(&self, bytes: u64) -> u64 {
        let active = self.active().size_bytes() + bytes;
        self.state.limits.closed_bytes.saturating_add(active)
    }

    #[cold]
    fn recount(&mut self, bytes: u64, limit: u64) -> Result<()> {
        let segments = self.published.segments();
        let size: u64 = segments.iter().map(|segment| segment.size_bytes()).sum();
        self.state.limits.closed_bytes = size.saturating_sub(self.active().size_bytes());
        let partition = self.local.partition();
        if size + bytes <= limit || is_essential() {
            Ok(())
        } else if bytes > limit {
            let text = format!(
                "an append of {bytes} bytes can never fit in {partition}, which has retention.bytes={limit}; append less at \
                 once, or raise the limit"
            );
            Err(self.local.error(ErrorKind::RecordListTooLarge, text))
        } else {
            let text = format!(
                "the log {partition} has reached retention.bytes={limit}; consume or delete records, and try again"
            );
            Err(self.local.error(ErrorKind::LogFull, text))
        }
    }
}
