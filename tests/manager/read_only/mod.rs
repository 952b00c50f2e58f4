//! Read-only managers: what they see of a directory that another one owns, and that they leave it as it is (klog.h).
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_possible_wrap,
    reason = "a failure fails the test"
)]

mod cleaned;
mod cost;
mod followed;
mod gone;
mod keeps_up;
mod missed;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod notified;
mod opening;
mod pair;
mod random_history;
mod rolled;
mod tail;
mod threads;
mod trimmed;
mod truncated;
mod untouched;
