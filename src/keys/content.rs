//! The content of a run, in a file or in memory, as the library of sorted string tables reads it.

use std::ops::Range;
use std::sync::Arc;
use std::{fmt, io};

use tantivy_common::file_slice::FileHandle;
use tantivy_common::{HasLen, OwnedBytes};
use tantivy_sstable::SSTable;
use tantivy_sstable::value::{ValueReader, ValueWriter};

use crate::format::key_index::{Locator, RunId, pages};
use crate::io::File;

pub(super) enum Pages {
    File(Arc<dyn File>),
    Memory(Vec<u8>),
}

/// Every read verifies its pages, so the library never sees a corrupt byte.
pub(super) struct Content {
    pub(super) id: RunId,
    pub(super) pages: Pages,
    /// The size of the pages.
    pub(super) bytes: usize,
}

impl Content {
    pub(super) fn read(&self, range: &Range<usize>) -> io::Result<Vec<u8>> {
        let held = pages::holding(range, self.bytes).ok_or(io::ErrorKind::UnexpectedEof)?;
        let bytes = match &self.pages {
            Pages::Memory(all) => all[held].to_vec(),
            Pages::File(file) => {
                let mut bytes = vec![0; held.len()];
                let read = file.read_at(&mut bytes, held.start as u64);
                bytes.truncate(read.map_err(io::Error::other)?);
                bytes
            }
        };
        pages::decode(self.id, range, bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

impl HasLen for Content {
    fn len(&self) -> usize {
        pages::content_len(self.bytes)
    }
}

impl FileHandle for Content {
    fn read_bytes(&self, range: Range<usize>) -> io::Result<OwnedBytes> {
        self.read(&range).map(OwnedBytes::new)
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id.file_name())
    }
}

/// The table of a section, from sort keys to locators.
#[derive(Clone, Debug)]
pub(super) struct Entries;

impl SSTable for Entries {
    type Value = Locator;
    type ValueReader = Locators;
    type ValueWriter = Locators;
}

/// The values of one block of a table: their count in one byte, and then each. [`super::write`] keeps the blocks small enough.
#[derive(Default)]
pub(super) struct Locators(Vec<Locator>);

impl ValueReader for Locators {
    type Value = Locator;

    fn value(&self, index: usize) -> &Locator {
        &self.0[index]
    }

    fn load(&mut self, block: &[u8]) -> io::Result<usize> {
        let end = 1 + usize::from(block.first().copied().unwrap_or(0)) * Locator::BYTES;
        let values = block.get(1..end).ok_or(io::ErrorKind::UnexpectedEof)?;
        let values = values.chunks_exact(Locator::BYTES);
        self.0.clear();
        self.0.reserve(values.len());
        self.0.extend(values.filter_map(Locator::parse));
        Ok(end)
    }
}

impl ValueWriter for Locators {
    type Value = Locator;

    fn write(&mut self, locator: &Locator) {
        self.0.push(*locator);
    }

    fn serialize_block(&self, out: &mut Vec<u8>) {
        out.push(self.0.len().try_into().unwrap_or(u8::MAX));
        self.0.iter().for_each(|locator| locator.write(out));
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
