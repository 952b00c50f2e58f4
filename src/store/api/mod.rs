//! The handles of the Rust API. They turn calls into requests, and wait.

pub mod admin;
mod crew;
mod exchange;
mod holdings;
mod jobs;
mod keys;
mod marked_job;
mod own_sends;
mod store;
mod subscription;
mod topic;
mod transaction;
mod unanswered;
mod work;

pub use store::Store;
pub(super) use subscription::Member;
pub use subscription::Subscription;
pub use topic::Topic;
pub use transaction::Transaction;

pub(crate) use keys::page_size;
