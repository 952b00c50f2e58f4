//! The methods of [`super::Log`], one file per subject.
//!
//! They delegate to the parts of the log: the reader, writer, flusher and remover. If a part returns early because it needs a flush or
//! free space, they provide that and call the part again. They call back into the manager only with no lock held.

mod append;
mod atomic;
mod catch_up;
mod consumed;
mod copy;
mod flush;
mod freeze;
mod info;
mod link;
mod read;
mod refresh;
mod remove;
mod segment_info;
mod space;
mod tombstones;

pub(crate) use append::{AppendContext, Precondition};
pub(crate) use atomic::{Outcome, Refusal, WriteItem, write_atomically};
pub use catch_up::CopyStep;
pub use freeze::Frozen;
pub use info::{LastOfProducer, LastOfProducers, LogInfo};
pub(super) use link::Link;
pub(crate) use link::{Consumers, LogListener, OwnerDirs};
pub use segment_info::SegmentInfo;
pub(crate) use space::{Admitted, Losses, Need, Refused};
