//! Reads a run from its highest sort key to its lowest.
//!
//! A block can only be decoded forwards. So the reader decodes a few blocks at a time, and returns their entries from the last one.

use std::io;
use std::ops::Range;

use tantivy_common::HasLen;
use tantivy_sstable::SSTable;

use super::content::Entries;
use super::merge::Sorted;
use super::range::Span;
use super::run::{READ_AHEAD_FIRST, READ_AHEAD_MAX, Run, fault};
use super::{Direction, Outcome};
use crate::format::key_index::Locator;

/// Consecutive blocks of a section.
struct Blocks {
    section: usize,
    /// The number of the section's entries before them.
    first_entry: u64,
    bytes: Range<usize>,
}

pub(super) struct ReverseReader<'a> {
    run: &'a Run,
    span: Span,
    /// Those that it has decoded last, if any since the last seek.
    blocks: Option<Blocks>,
    /// Whether no earlier block has an entry in the span.
    has_reached_start: bool,
    /// The decoded entries that remain, in ascending order. Each sort key starts at this position in `sort_keys`.
    entries: Vec<(usize, Locator)>,
    sort_keys: Vec<u8>,
    read_ahead: u64,
}

impl<'a> ReverseReader<'a> {
    pub(super) fn new(run: &'a Run, span: Span) -> Self {
        Self {
            run,
            span,
            blocks: None,
            has_reached_start: false,
            entries: Vec::new(),
            sort_keys: Vec::new(),
            read_ahead: READ_AHEAD_FIRST,
        }
    }

    /// The blocks in which the span ends.
    fn last_blocks(&mut self) -> io::Result<Option<Blocks>> {
        let count = self.run.footer.sections.len();
        let Some(below) = &self.span.below else {
            return self.blocks_before_section(count);
        };
        let section = self.run.section_from(below);
        if section == count {
            return self.blocks_before_section(count);
        }
        let index = &self.run.table(section)?.sstable_index;
        match index.get_block_with_key(below) {
            Some(block) => Ok(Some(Blocks {
                section,
                first_entry: block.first_ordinal,
                bytes: block.byte_range,
            })),
            None => self.blocks_before_section(section + 1),
        }
    }

    /// The last blocks of the section before `next`, unless the span starts after that.
    fn blocks_before_section(&mut self, next: usize) -> io::Result<Option<Blocks>> {
        let sections = &self.run.footer.sections;
        let section = next.checked_sub(1);
        let Some(section) = section.filter(|at| *sections[*at].last >= *self.span.from) else {
            return Ok(None);
        };
        let table = self.run.table(section)?;
        let (entries, bytes) = (table.num_terms() as u64, table.sstable_slice.len());
        self.blocks_before(section, entries, bytes).map(Some)
    }

    /// The blocks of a section that end after so many `entries` and `bytes`.
    fn blocks_before(&mut self, section: usize, entries: u64, bytes: usize) -> io::Result<Blocks> {
        let table = self.run.table(section)?;
        // The library finds a block only by a key, so this takes one more read.
        let mut sort_key = Vec::new();
        table.ord_to_term(entries.saturating_sub(self.read_ahead), &mut sort_key)?;
        self.read_ahead = (self.read_ahead * 4).min(READ_AHEAD_MAX);
        let first = table.sstable_index.get_block_with_key(&sort_key);
        let first = first.filter(|first| first.first_ordinal < entries);
        let first = first.ok_or(io::ErrorKind::InvalidData)?;
        Ok(Blocks {
            section,
            first_entry: first.first_ordinal,
            bytes: first.byte_range.start..bytes,
        })
    }

    fn decode(&mut self, blocks: &Blocks) -> io::Result<()> {
        let table = &self.run.table(blocks.section)?.sstable_slice;
        let mut reader = Entries::reader(table.read_bytes_slice(blocks.bytes.clone())?);
        while reader.advance()? && !self.span.ends_before(reader.key()) {
            if *reader.key() < *self.span.from {
                self.has_reached_start = true;
            } else {
                self.entries.push((self.sort_keys.len(), *reader.value()));
                self.sort_keys.extend_from_slice(reader.key());
            }
        }
        Ok(())
    }

    /// Decodes blocks until it has an entry, or the span has no more.
    fn fill(&mut self) -> io::Result<()> {
        while self.entries.is_empty() && !self.has_reached_start && !self.span.is_empty() {
            let earlier = match self.blocks.take() {
                None => self.last_blocks()?,
                Some(later) if later.first_entry == 0 => {
                    self.blocks_before_section(later.section)?
                }
                Some(later) => {
                    Some(self.blocks_before(later.section, later.first_entry, later.bytes.start)?)
                }
            };
            match &earlier {
                Some(blocks) => self.decode(blocks)?,
                None => self.has_reached_start = true,
            }
            self.blocks = earlier;
        }
        Ok(())
    }
}

impl Sorted for ReverseReader<'_> {
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>> {
        self.fill().map_err(|e| fault(self.run.id(), e))?;
        Ok(self.entries.pop().map(|(start, locator)| {
            self.sort_keys[start..].clone_into(sort_key);
            self.sort_keys.truncate(start);
            locator
        }))
    }

    fn seek(&mut self, cut: &[u8], direction: Direction) {
        let mut span = std::mem::take(&mut self.span);
        span.resume_at(cut.to_vec(), direction);
        *self = Self::new(self.run, span);
    }
}
