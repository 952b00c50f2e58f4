//! What plain reads go into.

use std::ops::{Deref, DerefMut};

const PAGE_BYTES: usize = 4096;

/// Bytes that begin with a page. A large vector begins 16 bytes behind one, and some processors copy whole pages there at a
/// quarter of their speed: beside that klog would look better than it is.
pub(crate) struct Buffer {
    room: Vec<u8>,
    start: usize,
}

impl Buffer {
    pub(crate) fn new(bytes: usize) -> Self {
        let mut room = vec![0_u8; bytes + PAGE_BYTES];
        let start = room.as_ptr().align_offset(PAGE_BYTES);
        room.truncate(start + bytes);
        Self { room, start }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.room[self.start..]
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.room[self.start..]
    }
}
