//! The cursors that lookups share, so that each reuses buffers.

use std::sync::Arc;

use crate::io::sync::Mutex;
use crate::log::{ControlRecords, Cursor, CursorOptions, Log};
use crate::types::Offset;

const KEPT: usize = 16;

pub(crate) struct SpareCursors {
    /// That of [`CursorOptions`].
    batch_bytes_max: usize,
    kept: [Mutex<Option<Box<Cursor>>>; KEPT],
}

impl SpareCursors {
    pub(crate) fn new(batch_bytes_max: usize) -> Self {
        Self {
            batch_bytes_max,
            kept: Default::default(),
        }
    }

    /// Returns a cursor that reads all records of `log` from `offset` on, with the buffers of `spare`.
    pub(super) fn at(
        &self,
        spare: Option<Box<Cursor>>,
        log: &Arc<Log>,
        offset: Offset,
    ) -> Box<Cursor> {
        if let Some(mut cursor) = spare {
            cursor.seek_in(log, offset);
            return cursor;
        }
        let options = CursorOptions {
            control_records: ControlRecords::Show,
            batch_bytes_max: self.batch_bytes_max,
            ..CursorOptions::stored()
        };
        Box::new(log.unwatched_cursor(offset, options).without_refresh())
    }

    /// Runs `work` with a cursor at `offset`. Never waits for another thread.
    pub(crate) fn with<T>(
        &self,
        log: &Arc<Log>,
        offset: Offset,
        work: impl FnOnce(&mut Cursor) -> T,
    ) -> T {
        let mut free = self.kept.iter().find_map(Mutex::try_lock);
        let mut own = None;
        let slot = free.as_deref_mut().unwrap_or(&mut own);
        let cursor = self.at(slot.take(), log, offset);
        work(slot.insert(cursor))
    }
}
