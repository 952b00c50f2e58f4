//! Bytes of a file as memory, for reading only.
//!
//! A mapping is never longer than the file was when it was made. klog never cuts a file below a live mapping; whoever
//! reads a mapping of a file that others may cut checks the length first (hard-cases.md HC42 (b)).

use std::ops::Deref;
use std::sync::Arc;

use super::permit::{Permit, Permits};
use super::revoked::RevokedInChild;

/// The most segments that a process maps: a sixteenth of the default `vm.max_map_count`. Others use pread.
pub(super) static MAPPINGS: Permits = Permits::new(4096);

/// Read-only memory that holds the first bytes of a file.
#[derive(Clone, Debug)]
pub struct Mapping(Inner);

#[derive(Clone, Debug)]
enum Inner {
    Mapped(Arc<(RevokedInChild<memmap2::Mmap>, Permit)>),
    Heap(Arc<[u8]>),
}

impl Mapping {
    /// Memory of the program's own: what a simulated file system gives.
    #[must_use]
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(Inner::Heap(bytes.into()))
    }

    /// Whether it shows later writes to the file, unlike a copy.
    pub(super) fn is_of_file(&self) -> bool {
        matches!(self.0, Inner::Mapped(_))
    }

    pub(super) fn from_mmap(map: RevokedInChild<memmap2::Mmap>, permit: Permit) -> Self {
        Self(Inner::Mapped(Arc::new((map, permit))))
    }
}

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Inner::Mapped(map) => &map.0,
            Inner::Heap(bytes) => bytes,
        }
    }
}
