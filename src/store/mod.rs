//! The store: topics, subscriptions, transactions and work queues for applications, with safe defaults.
//!
//! ```
//! use klog::{Patience, Store, TopicKind};
//!
//! # let temporary = tempfile::tempdir().unwrap();
//! # let dir = temporary.path().join("data");
//! let store = Store::open(dir)?;
//! let jobs = store.topic("jobs", TopicKind::Queue)?;
//! jobs.send("ada", "welcome")?;
//!
//! let mail = jobs.subscribe("mail")?;
//! let job = mail.receive(&Patience::ENDLESS)?;
//! assert_eq!(job.value.as_deref(), Some(&b"welcome"[..]));
//! store.ack(job.token, &Patience::ENDLESS)?;
//! store.close()?;
//! # Ok::<(), klog::Error>(())
//! ```
//!
//! A call's [`Patience`](crate::Patience) limits its wait for records or space. The short forms without one wait without a limit.

pub(crate) mod api;
mod backoff;
mod calendar;
mod cron;
pub(crate) mod for_command;
mod job_list;
mod node;
mod options;
pub(crate) mod owner;
mod protocol;
pub(crate) mod status;
mod values;

pub use api::{Store, Subscription, Topic, Transaction};
pub use job_list::{JobFilter, JobInfo, JobPage, JobState};
#[cfg(feature = "sim")]
pub use node::sim::{SimMachine, SimMishap, SimProcess};
pub use options::{Retries, Setting, Start, StoreOptions, SubscribeOptions, TopicOptions};
pub use status::{GroupStatus, Status, TopicStatus};
pub use values::{Delivery, Message, Nack, Position, Token};

pub(crate) use api::page_size;

pub use crate::format::timer::When;
pub use crate::keys::KeyRange;
