//! The buffers of a socket that carries frames.

use std::collections::VecDeque;

use crate::io::socket::Socket;
use crate::store::protocol::wire::{Wire, first_number, frame, frame_bytes};

/// The size of one read. An empty buffer keeps no more memory than this.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// What has arrived. It grows only with the bytes, whatever length a frame claims.
#[derive(Default)]
pub(super) struct Incoming {
    bytes: Vec<u8>,
    taken: usize,
}

impl Incoming {
    /// Reads once, through `chunk`. Returns false if the connection has ended.
    pub(super) fn fill(&mut self, socket: &Socket, chunk: &mut [u8]) -> bool {
        self.bytes.drain(..std::mem::take(&mut self.taken));
        socket
            .read(chunk)
            .inspect(|len| self.bytes.extend_from_slice(&chunk[..*len]))
            .is_some()
    }

    /// The size of the next frame, which may be incomplete.
    pub(super) fn announced(&self) -> usize {
        frame_bytes(&self.bytes[self.taken..]).unwrap_or(0)
    }

    pub(super) fn first_number(&self) -> Option<u64> {
        first_number(&self.bytes[self.taken..])
    }

    pub(super) fn has_frame(&self) -> bool {
        (1..=self.bytes.len() - self.taken).contains(&self.announced())
    }

    /// Passes the next frame to `decode`, if it is complete.
    pub(super) fn take<T>(&mut self, decode: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let rest = &self.bytes[self.taken..];
        let frame = rest.get(..frame_bytes(rest)?)?;
        let value = decode(frame);
        self.taken += frame.len();
        if self.taken == self.bytes.len() || self.taken > CHUNK_BYTES {
            self.bytes.drain(..std::mem::take(&mut self.taken));
            self.bytes.shrink_to(CHUNK_BYTES);
        }
        Some(value)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// What the socket has not taken yet.
#[derive(Default)]
pub(super) struct Outgoing {
    bytes: VecDeque<u8>,
    is_broken: bool,
}

impl Outgoing {
    pub(super) fn send(&mut self, socket: &Socket, value: &impl Wire) {
        let mut bytes = Vec::from(std::mem::take(&mut self.bytes));
        frame(&mut bytes, |out| value.put(out));
        self.bytes = bytes.into();
        self.flush(socket);
    }

    pub(super) fn flush(&mut self, socket: &Socket) {
        while !self.bytes.is_empty() && !self.is_broken {
            match socket.write(self.bytes.as_slices().0) {
                Some(0) => return,
                Some(len) => drop(self.bytes.drain(..len)),
                // The other side would wait for ever for the rest. After the end of the connection it repeats its calls.
                None => {
                    self.is_broken = true;
                    socket.shut_down();
                }
            }
        }
        self.bytes.clear();
        self.bytes.shrink_to(CHUNK_BYTES);
    }

    pub(super) fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Drops what is left, and all that follows.
    pub(super) fn abort(&mut self) {
        *self = Self {
            bytes: VecDeque::new(),
            is_broken: true,
        };
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }
}
