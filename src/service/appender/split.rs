//! Splits a batch that the log rejected back into its adds, so that only the invalid ones fail.
//!
//! Validating each add when it is queued would not be enough: the clock and the topic's configuration can change before
//! the batch is appended.

use super::queue::Filling;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::decoder::RecordDecoder;

/// Whether the log might accept a part of a batch that it rejected with this error. Nothing was written.
pub(super) fn is_caused_by_records(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::InvalidRecord
            | ErrorKind::InvalidTimestamp
            | ErrorKind::MessageTooLarge
            | ErrorKind::RecordListTooLarge
    )
}

/// Calls `visit` with the records of each add, in order.
pub(super) fn for_each_add(
    filling: &mut Filling,
    mut visit: impl FnMut(&mut BatchBuilder),
) -> Result<()> {
    let batch = Batch::new(filling.builder.finish(&BatchOptions::default())?)?;
    let (mut decoder, mut add) = (RecordDecoder::new(), BatchBuilder::new());
    let mut starts = filling.starts.iter().skip(1).peekable();
    let mut index = 0;
    decoder.begin(&batch)?;
    while let Some(record) = decoder.next(&batch)? {
        if starts.next_if_eq(&&index).is_some() {
            visit(&mut add);
            add.clear();
        }
        add.push(record.timestamp, record.key, record.value, record.headers)?;
        index += 1;
    }
    visit(&mut add);
    Ok(())
}
