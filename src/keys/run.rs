//! Reads a run: the immutable, sorted entries for the records in a range of offsets.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use once_cell::race::OnceBox;
use tantivy_common::file_slice::FileSlice;
use tantivy_common::{HasLen, OwnedBytes};
use tantivy_sstable::{Dictionary, Reader, SSTable};

use super::content::{Content, Entries, Locators, Pages};
use super::decoded::Decoded;
use super::merge::Sorted;
use super::range::{Span, successor};
use super::reverse::ReverseReader;
use super::{Direction, Fault, Outcome};
use crate::error::Error;
use crate::format::key_index::filter::{self, KeyHash};
use crate::format::key_index::{Footer, Locator, RunId, TRAILER_BYTES, offset_of};
use crate::log::Log;
use crate::types::{Offset, to_usize};

/// After its first block, a reader fetches so many entries, and then four times as many up to the second figure.
pub(super) const READ_AHEAD_FIRST: u64 = 16;
pub(super) const READ_AHEAD_MAX: u64 = 1024;

pub(super) struct Run {
    log: Arc<Log>,
    content: Arc<Content>,
    pub(super) footer: Footer,
    /// Whether this process has built it.
    pub(super) is_new: bool,
    /// For each section, what lookups have needed so far.
    loaded: Box<[Loaded]>,
    decoded: Decoded,
    /// Whether compaction has removed or moved some of its records.
    is_stale: AtomicBool,
    /// Unless it is part of an index, its file is removed with it.
    is_in_use: AtomicBool,
}

#[derive(Default)]
struct Loaded {
    table: OnceBox<Dictionary<Entries>>,
    filter: OnceBox<Vec<u8>>,
}

/// A run that cannot be read is rebuilt, unless the process only lacks descriptors.
pub(super) fn fault(id: RunId, error: io::Error) -> Fault {
    match error.downcast::<Error>() {
        Ok(e) if matches!(e.os_errno(), Some(libc::EMFILE | libc::ENFILE)) => Fault::Failed(e),
        _ => Fault::Unusable(id),
    }
}

fn read_footer(content: &Content) -> io::Result<Footer> {
    let invalid = io::ErrorKind::InvalidData;
    let end = content.len().checked_sub(TRAILER_BYTES).ok_or(invalid)?;
    let len = Footer::len_before(&content.read(&(end..content.len()))?);
    let start = len.and_then(|len| end.checked_sub(len)).ok_or(invalid)?;
    Ok(Footer::parse(&content.read(&(start..end))?, start).ok_or(invalid)?)
}

impl Run {
    /// Opens a file of `log`, which may or may not match its records.
    pub(super) fn open(log: &Arc<Log>, id: RunId) -> Outcome<Self> {
        let content = Self::file(log, id)?;
        let footer = read_footer(&content).map_err(|e| fault(id, e))?;
        Ok(Self::new(log, content, footer, false))
    }

    pub(super) fn file(log: &Log, id: RunId) -> Outcome<Content> {
        let open = || {
            let file = log.key_files().open(id)?;
            Ok(Content {
                id,
                bytes: to_usize(file.len()?),
                pages: Pages::File(file),
            })
        };
        open().map_err(|e: Error| fault(id, io::Error::other(e)))
    }

    pub(super) fn new(log: &Arc<Log>, content: Content, footer: Footer, is_new: bool) -> Self {
        Self {
            log: Arc::clone(log),
            content: Arc::new(content),
            loaded: footer.sections.iter().map(|_| Loaded::default()).collect(),
            decoded: Decoded::default(),
            footer,
            is_new,
            is_stale: false.into(),
            is_in_use: (!is_new).into(),
        }
    }

    pub(super) fn id(&self) -> RunId {
        self.content.id
    }

    pub(super) fn partition(&self) -> i32 {
        self.log.partition().partition
    }

    pub(super) fn offsets(&self) -> &Range<Offset> {
        &self.footer.offsets
    }

    pub(super) fn bytes(&self) -> u64 {
        self.content.bytes as u64
    }

    pub(super) fn is_in_memory(&self) -> bool {
        matches!(self.content.pages, Pages::Memory(_))
    }

    /// Whether its file was emptied, or can no longer be opened.
    pub(super) fn has_vanished(&self) -> bool {
        match &self.content.pages {
            Pages::File(file) => file.len().map_or_else(|e| e.is_not_found(), |len| len == 0),
            Pages::Memory(_) => false,
        }
    }

    pub(super) fn is_stale(&self) -> bool {
        self.is_stale.load(SeqCst)
    }

    pub(super) fn set_stale(&self) {
        self.is_stale.store(true, SeqCst);
    }

    pub(super) fn set_in_use(&self, is_in_use: bool) {
        self.is_in_use.store(is_in_use, SeqCst);
    }

    /// The first section that may have an entry at or after `sort_key`, or the number of sections.
    pub(super) fn section_from(&self, sort_key: &[u8]) -> usize {
        let sections = &self.footer.sections;
        sections.partition_point(|section| *section.last < *sort_key)
    }

    pub(super) fn table(&self, section: usize) -> io::Result<&Dictionary<Entries>> {
        self.loaded[section].table.get_or_try_init(|| {
            let content = FileSlice::new(Arc::clone(&self.content) as _);
            let range = self.footer.sections[section].table.clone();
            Dictionary::open(content.slice(range)).map(Box::new)
        })
    }

    /// Returns false if the key has no entry, except for about one key in a hundred.
    pub(super) fn may_have(&self, stem: &[u8], hash: KeyHash) -> Outcome<bool> {
        let section = self.section_from(stem);
        let Some(loaded) = self.loaded.get(section) else {
            return Ok(false);
        };
        let range = &self.footer.sections[section].filter;
        let bits = loaded
            .filter
            .get_or_try_init(|| self.content.read(range).map(Box::new))
            .map_err(|e| fault(self.id(), e))?;
        Ok(filter::may_contain(bits, hash))
    }

    /// The latest entry of a key, unless that is below `start`.
    pub(super) fn latest(&self, stem: &[u8], start: Offset) -> Outcome<Option<(Offset, Locator)>> {
        if let Some(entries) = self.decoded.for_get(self) {
            return Ok(entries.get(stem).filter(|(offset, _)| *offset >= start));
        }
        let mut sort_key = Vec::new();
        let locator = self.read(Span::of_key(stem, start)).next(&mut sort_key)?;
        Ok(locator.map(|locator| (offset_of(&sort_key), locator)))
    }

    pub(super) fn read(&self, span: Span) -> RunReader<'_> {
        RunReader {
            run: self,
            span,
            blocks: None,
            read_ahead: 0,
        }
    }

    /// Reads the entries in `span`, in either direction.
    pub(super) fn read_in(&self, span: Span, direction: Direction) -> Box<dyn Sorted + '_> {
        match direction {
            Direction::Forward => Box::new(self.read(span)),
            Direction::Reverse => Box::new(ReverseReader::new(self, span)),
        }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if !self.is_in_use.load(SeqCst) && !self.is_in_memory() {
            self.log.key_files().remove(self.id());
        }
    }
}

/// Reads the entries of a run in a span, a few blocks at a time.
pub(super) struct RunReader<'a> {
    run: &'a Run,
    /// It starts after the blocks that were read before the present ones.
    span: Span,
    blocks: Option<Reader<Locators>>,
    /// 0 until it has read its first block.
    read_ahead: u64,
}

impl RunReader<'_> {
    /// Moves to the next entry, which may be beyond the span. Returns false if there is none.
    fn advance(&mut self) -> io::Result<bool> {
        if let Some(blocks) = &mut self.blocks {
            if blocks.advance()? {
                return Ok(true);
            }
            self.span.from = successor(blocks.key());
        }
        loop {
            self.blocks = None;
            let section = self.run.section_from(&self.span.from);
            if section == self.run.loaded.len() || self.span.is_empty() {
                return Ok(false);
            }
            if self.seek_in_section(section)? {
                return Ok(true);
            }
            self.span.from = successor(&self.run.footer.sections[section].last);
        }
    }

    /// Moves to the first entry of a section that is not before the span. Returns false if the section or the span ends first.
    fn seek_in_section(&mut self, section: usize) -> io::Result<bool> {
        let table = self.run.table(section)?;
        let read_ahead = self.read_ahead;
        self.read_ahead = (read_ahead * 4).clamp(READ_AHEAD_FIRST, READ_AHEAD_MAX);
        if read_ahead == 0
            && let Some(block) = table.sstable_index.get_block_with_key(&self.span.from)
            && self.seek_in(table.sstable_slice.read_bytes_slice(block.byte_range)?)?
        {
            return Ok(true);
        }
        // These include the block after that of the start, unless the span ends before that.
        let blocks = table.file_slice_for_range(self.span.bounds(), Some(read_ahead));
        self.seek_in(blocks.read_bytes()?)
    }

    /// Moves to the first entry of these `blocks` that is not before the span. Returns false if there is none.
    fn seek_in(&mut self, blocks: OwnedBytes) -> io::Result<bool> {
        let blocks = self.blocks.insert(Entries::reader(blocks));
        while blocks.advance()? {
            if *blocks.key() >= *self.span.from {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Sorted for RunReader<'_> {
    fn next(&mut self, sort_key: &mut Vec<u8>) -> Outcome<Option<Locator>> {
        let has_entry = self.advance().map_err(|e| fault(self.run.id(), e))?;
        let blocks = self.blocks.as_ref();
        let Some(blocks) = blocks.filter(|at| has_entry && !self.span.ends_before(at.key())) else {
            return Ok(None);
        };
        sort_key.clear();
        sort_key.extend_from_slice(blocks.key());
        Ok(Some(*blocks.value()))
    }

    fn seek(&mut self, cut: &[u8], direction: Direction) {
        self.span.resume_at(cut.to_vec(), direction);
        self.blocks = None;
        self.read_ahead = 0;
    }
}
