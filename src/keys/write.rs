//! Writes sorted entries as a run, into a file or into memory.

use std::sync::Arc;

use tantivy_sstable::{SSTable, Writer};

use super::content::{Content, Entries, Locators, Pages};
use super::run::Run;
use super::{Fault, Outcome};
use crate::error::{Error, ErrorKind};
use crate::format::key_index::filter::{self, KeyHash};
use crate::format::key_index::{Footer, Locator, RunId, Section, pages, stem_of};
use crate::format::uuid::Uuid;
use crate::log::Log;

/// A lookup decodes one block, which ends so many bytes of keys after its first key. Each key adds at least 2, so one byte can count
/// the entries.
const BLOCK_KEY_BYTES: usize = 440;
/// A section is built in memory, and a lookup loads its filter and its list of blocks as a whole.
const SECTION_ENTRIES_MAX: u64 = 16 << 10;
const SECTION_KEY_BYTES_MAX: usize = 1 << 20;
/// A longer key gets sections of its own, each of one block. A list of blocks would take far too long to build.
const LONG_KEY_BYTES: usize = 16 << 10;
const LONG_KEY_ENTRIES_MAX: u64 = 32;

pub(super) struct RunWriter<'a> {
    log: &'a Arc<Log>,
    id: RunId,
    footer: Footer,
    /// The pages so far, or `None` if they go into a file.
    memory: Option<Vec<u8>>,
    pages_bytes: usize,
    /// The content after those pages.
    pending: Vec<u8>,
    section: Option<OpenSection>,
    last_sort_key: Vec<u8>,
    is_finished: bool,
}

struct OpenSection {
    table: Writer<Vec<u8>, Locators>,
    hashes: Vec<KeyHash>,
    entries: u64,
    key_bytes: usize,
}

impl OpenSection {
    fn new() -> Self {
        Self {
            table: Entries::writer(Vec::new()),
            hashes: Vec::new(),
            entries: 0,
            key_bytes: 0,
        }
    }
}

/// A table is written into memory, which cannot fail.
fn bug(error: &std::io::Error) -> Error {
    Error::new(
        ErrorKind::Bug,
        format!("cannot encode a key index: {error}"),
    )
}

/// A short byte string that is at least `last`. It is below the stem of `next`, unless both have the same.
fn upper_bound(last: &[u8], next: Option<&[u8]>) -> Vec<u8> {
    let kept = match next {
        Some(next) if stem_of(next) == stem_of(last) => return last.to_vec(),
        Some(next) => 1 + last.iter().zip(next).take_while(|(a, b)| a == b).count(),
        None => 0,
    };
    // The first byte of the offset is such a one.
    let raised = (kept..last.len()).find(|at| last[*at] < 0xff);
    raised.map_or_else(
        || last.to_vec(),
        |at| [&last[..at], &[last[at] + 1]].concat(),
    )
}

impl<'a> RunWriter<'a> {
    /// Starts a run with a `footer` that has no sections yet. A failure to write its file is [`Fault::Unusable`].
    pub(super) fn new(log: &'a Arc<Log>, footer: Footer, is_in_memory: bool) -> Outcome<Self> {
        let random = Uuid::random()?.0;
        Ok(Self {
            log,
            id: RunId(random.first_chunk().map_or(0, |id| u64::from_be_bytes(*id))),
            footer,
            memory: is_in_memory.then(Vec::new),
            pages_bytes: 0,
            pending: Vec::new(),
            section: None,
            last_sort_key: Vec::new(),
            is_finished: false,
        })
    }

    pub(super) fn id(&self) -> RunId {
        self.id
    }

    /// Adds the next entry, unless the run has only the latest record of each key and this is an earlier one.
    pub(super) fn add(&mut self, sort_key: &[u8], locator: Locator) -> Outcome<()> {
        let stem = stem_of(sort_key);
        let is_same_key = stem == stem_of(&self.last_sort_key);
        // Only a log whose offsets do not ascend has an offset twice.
        if is_same_key && (!self.footer.has_all_records || *sort_key == *self.last_sort_key) {
            return Ok(());
        }
        let is_long = sort_key.len().max(self.last_sort_key.len()) > LONG_KEY_BYTES;
        let is_full = |section: &OpenSection| {
            if is_long {
                !is_same_key || section.entries == LONG_KEY_ENTRIES_MAX
            } else {
                section.entries == SECTION_ENTRIES_MAX || section.key_bytes >= SECTION_KEY_BYTES_MAX
            }
        };
        if self.section.as_ref().is_some_and(is_full) {
            self.end_section(Some(sort_key))?;
            let whole = self.pending.len() / pages::CONTENT_BYTES;
            self.write_pages(whole * pages::CONTENT_BYTES)?;
        }
        let section = self.section.get_or_insert_with(OpenSection::new);
        if !is_same_key || section.entries == 0 {
            section.hashes.push(KeyHash::of(stem));
        }
        let table = &mut section.table;
        table.set_block_len(sort_key.len() + BLOCK_KEY_BYTES);
        table.insert(sort_key, &locator).map_err(|e| bug(&e))?;
        section.entries += 1;
        section.key_bytes += sort_key.len();
        self.last_sort_key.clear();
        self.last_sort_key.extend_from_slice(sort_key);
        Ok(())
    }

    /// `next` is the first sort key of the following section.
    fn end_section(&mut self, next: Option<&[u8]>) -> Outcome<()> {
        let Some(section) = self.section.take() else {
            return Ok(());
        };
        let table = section.table.finish().map_err(|e| bug(&e))?;
        let filter = filter::build(&section.hashes);
        let start = self
            .footer
            .sections
            .last()
            .map_or(0, |last| last.filter.end);
        let middle = start + table.len();
        self.footer.sections.push(Section {
            last: upper_bound(&self.last_sort_key, next),
            entries: section.entries,
            table: start..middle,
            filter: middle..middle + filter.len(),
        });
        self.pending.extend(table);
        self.pending.extend(filter);
        Ok(())
    }

    /// Writes the first `len` bytes that are pending.
    fn write_pages(&mut self, len: usize) -> Outcome<()> {
        let pages = pages::encode(self.id, self.pages_bytes, &self.pending[..len]);
        if let Some(memory) = &mut self.memory {
            memory.extend_from_slice(&pages);
        } else {
            let files = self.log.key_files();
            files
                .write(self.id, &pages, self.pages_bytes as u64)
                .map_err(|_| Fault::Unusable(self.id))?;
        }
        self.pages_bytes += pages.len();
        self.pending.drain(..len);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Outcome<Run> {
        self.end_section(None)?;
        self.footer.write(&mut self.pending);
        self.write_pages(self.pending.len())?;
        let content = match &mut self.memory {
            Some(memory) => {
                memory.shrink_to_fit();
                Content {
                    id: self.id,
                    pages: Pages::Memory(std::mem::take(memory)),
                    bytes: self.pages_bytes,
                }
            }
            None => Run::file(self.log, self.id)?,
        };
        self.is_finished = true;
        Ok(Run::new(self.log, content, self.footer.clone(), true))
    }
}

impl Drop for RunWriter<'_> {
    fn drop(&mut self) {
        if !self.is_finished && self.memory.is_none() {
            self.log.key_files().remove(self.id);
        }
    }
}
