//! What commands print, and how they exit.

// First, so that its `eprintln!` applies to the other modules.
#[macro_use]
pub(crate) mod terminal;

mod columns;
mod failure;
pub(crate) mod findings;
pub(crate) mod progress;
pub(crate) mod target;
pub(crate) mod units;
pub(crate) mod verdict;
pub(crate) mod warnings;

pub(crate) use columns::{write_columns, write_fitted};
pub(crate) use failure::{Exit, Failure, output_error, report, until_pipe_closes};
pub(crate) use findings::{tell, tell_done};
