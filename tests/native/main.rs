//! C and C++ programs compiled against the headers and libraries, and the installed package.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use klog_test_support::{native, skip};

mod c_matrix;
mod c_programs;
mod c_samples;
mod c_workers;
mod cpp_programs;
mod defaults;
mod guide;
mod host;
mod outbox;
mod packaging;
mod processor;
mod static_link;
mod store_programs;
