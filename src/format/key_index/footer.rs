//! The end of a key index file: what it covers, how a reader tells that the log still has those records, and its sections.

use std::ops::Range;

use crate::format::bytes::u32_at;
use crate::format::varint::{read_varlong, write_varlong};
use crate::types::Offset;

const MAGIC: &[u8] = b"klogkeys";
/// A file of any other version is rebuilt.
const VERSION_WITHOUT_GAPS: u32 = 1;
const VERSION_WITH_GAPS: u32 = 2;
/// The length of the footer, the version and the magic.
pub(crate) const TRAILER_BYTES: usize = 16;
/// In every format, so many bytes of a batch include its offset, its length and its checksum.
pub(crate) const BATCH_HEAD_BYTES: usize = 21;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) offsets: Range<Offset>,
    /// Whether it has an entry for every record with a key. Otherwise it has one for the latest of each key.
    pub(crate) has_all_records: bool,
    /// A partition count with which Kafka's partitioner puts all its keys into this partition, or 0.
    pub(crate) partitioned_by: u32,
    pub(crate) proof: Proof,
    /// In the order of their keys. None is empty.
    pub(crate) sections: Vec<Section>,
    /// In order. They hold for all records of the log below the end of the run, including those of earlier runs.
    pub(crate) gaps: Vec<Gap>,
}

/// A range of sort keys in which every key is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) from: Vec<u8>,
    pub(crate) below: Vec<u8>,
    /// An estimate of the entries in it, which decides whether it is worth storing.
    pub(crate) entries: u64,
}

/// What a log looked like when a run was built from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proof {
    /// The commit identity of the run's end, as text.
    pub(crate) identity: Vec<u8>,
    /// The segments that hold its records. The last counts up to the end of the run. Without any, it matches no log.
    pub(crate) segments: Vec<SegmentSize>,
    pub(crate) last_batch_position: u64,
    pub(crate) last_batch_head: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSize {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    /// At least the sort key of its last entry, and below that of the next section's first.
    pub(crate) last: Vec<u8>,
    pub(crate) entries: u64,
    /// Positions in the content of the file. The filter follows the table, and the next section follows the filter.
    pub(crate) table: Range<usize>,
    pub(crate) filter: Range<usize>,
}

fn put_number(out: &mut Vec<u8>, number: impl TryInto<i64>) {
    write_varlong(out, number.try_into().unwrap_or(i64::MAX));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len());
    out.extend_from_slice(bytes);
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    /// No field is negative.
    fn number<T: TryFrom<i64>>(&mut self) -> Option<T> {
        let (number, len) = read_varlong(self.0).ok().filter(|read| read.0 >= 0)?;
        self.0.split_off(..len)?;
        number.try_into().ok()
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let len: usize = self.number()?;
        self.0.split_off(..len).map(Vec::from)
    }

    fn list<T>(&mut self, mut element: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count: usize = self.number()?;
        (0..count).map(|_| element(self)).collect()
    }
}

impl Footer {
    /// Appends the footer and the trailer.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        put_number(out, self.offsets.start.0);
        put_number(out, self.offsets.end.0);
        put_number(out, self.has_all_records);
        put_number(out, self.partitioned_by);
        put_bytes(out, &self.proof.identity);
        put_number(out, self.proof.segments.len());
        for segment in &self.proof.segments {
            put_number(out, segment.base.0);
            put_number(out, segment.bytes);
        }
        put_number(out, self.proof.last_batch_position);
        put_bytes(out, &self.proof.last_batch_head);
        put_number(out, self.sections.len());
        for section in &self.sections {
            put_bytes(out, &section.last);
            put_number(out, section.entries);
            put_number(out, section.table.len());
            put_number(out, section.filter.len());
        }
        let mut version = VERSION_WITHOUT_GAPS;
        if !self.gaps.is_empty() {
            version = VERSION_WITH_GAPS;
            put_number(out, self.gaps.len());
            for gap in &self.gaps {
                put_bytes(out, &gap.from);
                put_bytes(out, &gap.below);
                put_number(out, gap.entries);
            }
        }
        let len = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
        out.extend(len.to_be_bytes());
        out.extend(version.to_be_bytes());
        out.extend_from_slice(MAGIC);
    }

    /// The length of the footer before a `trailer`, if that is of a known version.
    pub(crate) fn len_before(trailer: &[u8]) -> Option<usize> {
        let version = u32_at(trailer, 4)?;
        let is_known =
            trailer.ends_with(MAGIC) && matches!(version, VERSION_WITHOUT_GAPS | VERSION_WITH_GAPS);
        Some(u32_at(trailer, 0).filter(|_| is_known)? as usize)
    }

    /// Decodes a footer that starts at `position` of the content.
    pub(crate) fn parse(bytes: &[u8], position: usize) -> Option<Self> {
        let fields = &mut Fields(bytes);
        let mut end = 0_usize;
        let mut next_range = |len: usize| {
            let start = end;
            end = start.checked_add(len)?;
            Some(start..end)
        };
        let footer = Self {
            offsets: Offset(fields.number()?)..Offset(fields.number()?),
            has_all_records: fields.number::<u8>()? == 1,
            partitioned_by: fields.number()?,
            proof: Proof {
                identity: fields.bytes()?,
                segments: fields.list(|fields| {
                    Some(SegmentSize {
                        base: Offset(fields.number()?),
                        bytes: fields.number()?,
                    })
                })?,
                last_batch_position: fields.number()?,
                last_batch_head: fields.bytes()?,
            },
            sections: fields.list(|fields| {
                Some(Section {
                    last: fields.bytes()?,
                    entries: fields.number::<u32>()?.into(),
                    table: next_range(fields.number()?)?,
                    filter: next_range(fields.number()?)?,
                })
            })?,
            gaps: if fields.0.is_empty() {
                Vec::new()
            } else {
                fields.list(|fields| {
                    Some(Gap {
                        from: fields.bytes()?,
                        below: fields.bytes()?,
                        entries: fields.number()?,
                    })
                })?
            },
        };
        let is_whole = fields.0.is_empty() && end == position && !footer.offsets.is_empty();
        let bounds = footer.gaps.iter().flat_map(|gap| [&gap.from, &gap.below]);
        let is_ordered = bounds.is_sorted_by(|a, b| a < b);
        (is_whole && is_ordered).then_some(footer)
    }
}
