//! Reads the record of an entry.

use super::lookup::Hit;
use super::{Fault, KeyIndex, Outcome};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::BatchHeader;
use crate::format::crc::crc32c;
use crate::format::record::Record;
use crate::log::Log;

/// What a lookup makes of the records that it returns.
pub(crate) trait Found: Sized {
    /// Whether it needs the header of the record's batch, for which all of that batch is read.
    const NEEDS_BATCH: bool;

    fn copy_of(partition: i32, record: &Record<'_>, batch: Option<&BatchHeader>) -> Option<Self>;

    fn bytes(&self) -> usize;
}

/// Only the fact that a record exists, in a batch that a consumer could read.
struct Exists;

impl Found for Exists {
    const NEEDS_BATCH: bool = true;

    fn copy_of(_: i32, _: &Record<'_>, _: Option<&BatchHeader>) -> Option<Self> {
        Some(Self)
    }

    fn bytes(&self) -> usize {
        0
    }
}

/// Reads only the bytes of the record, and verifies them with the checksum in its entry. Returns `None` if it is compressed, has
/// moved, or fails in any way.
fn read_alone<T: Found>(log: &Log, key: &[u8], hit: &Hit) -> Option<T> {
    let stored = Some(hit.locator.stored).filter(|stored| stored.len > 0 && !T::NEEDS_BATCH)?;
    let segments = log.segments();
    let segment = segments.floor(hit.offset)?;
    let mut bytes = vec![0; stored.len as usize];
    let read = segment
        .file()
        .read_mapped(&mut bytes, stored.position.into());
    if read.ok()? != bytes.len() || crc32c(&bytes) != stored.checksum {
        return None;
    }
    let record = Record::from_key_on(&bytes, key.len(), hit.offset, hit.timestamp())?;
    log.count_read(bytes.len());
    T::copy_of(log.partition().partition, &record, None).filter(|_| record.key == Some(key))
}

impl KeyIndex {
    /// Returns `None` if the log has no such record.
    fn read_in_batch<T: Found>(&self, key: &[u8], hit: &Hit) -> Result<Option<T>> {
        let log = self.log(hit.lane());
        self.cursors.with(log, hit.offset, |cursor| {
            let records = cursor.next_records(1)?;
            let found = records.get(0);
            let found = found.filter(|found| found.offset == hit.offset && found.key == Some(key));
            let partition = log.partition().partition;
            Ok(found.and_then(|found| T::copy_of(partition, &found, records.batch_of(0))))
        })
    }

    /// Whether the record of an entry can still be read. A stale run has the entries of records that compaction has removed.
    pub(crate) fn has_record(&self, key: &[u8], hit: &Hit) -> bool {
        self.fetch::<Exists>(key, hit).is_ok()
    }

    pub(super) fn fetch<T: Found>(&self, key: &[u8], hit: &Hit) -> Outcome<T> {
        let log = self.log(hit.lane());
        let read = match read_alone(log, key, hit) {
            None => self.read_in_batch(key, hit),
            found => Ok(found),
        };
        let version = log.version();
        match read {
            Ok(Some(found)) if version.truncations == hit.origin.version.truncations => Ok(found),
            _ if version != hit.origin.version => Err(Fault::Changed),
            Err(error) => Err(error.into()),
            Ok(_) => Err(hit
                .origin
                .run
                .map_or_else(|| missing(log, hit).into(), Fault::Unusable)),
        }
    }
}

fn missing(log: &Log, hit: &Hit) -> Error {
    let partition = log.partition();
    let text = format!(
        "the record at offset {} of {partition} is no longer in its file; run `klog verify`",
        hit.offset
    );
    Error::new(ErrorKind::CorruptMessage, text)
        .in_file(&log.dir())
        .in_partition(partition.partition)
        .at_offset(hit.offset)
}
