//! Ways to read logs that several verbs share.

pub(crate) mod ask;
pub(crate) mod disk;
pub(crate) mod expiry;
pub(crate) mod follow;
pub(crate) mod kinds;
pub(crate) mod positions;
pub(crate) mod scan;
pub(crate) mod transactions;
