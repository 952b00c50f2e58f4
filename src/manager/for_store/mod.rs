//! The manager's code for stores. It cannot move up into `store`, because a plain manager and the command need it in a store's
//! directory. No other code of the engine asks whether a log belongs to a store: it obeys the rules in `config/rules.rs`.
//!
//! | File | Contents |
//! |---|---|
//! | `rules.rs` | Recognizes the directory of a store, and chooses its rules |
//! | `store_file.rs` | Reads and changes `klog.store` |
//! | `notes.rs`, `absent.rs` | What the committed offsets keep for work queues: the state of jobs, and recent searches for group files |
//! | `needed.rs`, `queues.rs` | Which records of a queue are unfinished, and the compaction that removes the others |
//! | `keeper.rs` | Why the records of a store's topic stay when space is short |
//! | `api.rs` | The methods of the manager that only a store calls |
//!
//! A store's *queue* is a topic whose records are *jobs*, which a group may *finish* in any order. A job that a group has given up is
//! *dead*, and its copy in a *dead-letter queue* is its *letter*. A *table* is a compacted topic, and a *history* keeps its records after
//! they are read. A group's *notes* are records beside its commits that hold the state of its jobs.

pub(super) mod absent;
mod api;
pub(super) mod keeper;
pub(super) mod needed;
pub(super) mod notes;
pub(super) mod queues;
pub(super) mod rules;
pub(super) mod store_file;
