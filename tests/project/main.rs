//! Checks of the repository itself: module layers and documentation.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

mod architecture;
mod citations;
mod command;
mod configuration;
mod docs;
mod ownership;
mod parts;
mod samples;
