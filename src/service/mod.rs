//! What programs want on top of a manager: work in the background, events, metrics, waiting for records in one log or in
//! thousands, appending from many threads at once into few batches, and calls that can be ended.
//!
//! Whatever sleeps does so in one loop (`patience`), on a bell that what it waits for rings.

mod appender;
mod application;
mod background;
mod cancel;
mod events;
mod gets;
pub mod metrics;
mod patience;
mod seek;
mod shortcuts;
mod sleepers;
mod space;
mod tables;
pub(crate) mod tail;
pub(crate) mod tombstones;
mod topic_cursor;
mod wait;
mod wait_line;
mod waiter;

pub(crate) use appender::WeakAppender;
pub use appender::{Appender, AppenderOptions, AppenderThread, Leftover, Ticket};
pub use application::Application;
pub(crate) use application::WarningPrinter;
pub use background::Background;
pub use cancel::CancelToken;
pub(crate) use cancel::TokenWatch;
pub use events::{Descriptor, EventOptions, EventStream, Take};
pub(crate) use gets::Gets;
pub use patience::{Ending, Patience};
pub(crate) use patience::{Look, wait_for};
pub(crate) use sleepers::Sleepers;
pub use space::wait_for_space;
pub use tables::TableOptions;
pub use topic_cursor::{TopicCursor, TopicCursorOptions, TopicRecords, TopicStart};
pub use wait::{
    kind_of, next_records_waiting, read_waiting, view_unchecked_waiting, view_waiting, wait,
    wait_for_owner,
};
pub(crate) use wait_line::WaitLine;
pub use waiter::{Ready, Tag, Waiter};
