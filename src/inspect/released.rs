//! The paths under which backup, repair and jobs were released. Nothing in the crate uses them.

pub use crate::backup as copy;
pub use crate::long_call::{Job, JobProgress};
pub use crate::repair;
