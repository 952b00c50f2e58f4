//! The options that several verbs share, and their values.

pub(crate) mod args;
pub(crate) mod config_args;
mod node;
pub(crate) mod values;
