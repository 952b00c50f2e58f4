//! What the `klog` command, the tests and the benchmarks need from the library. **Any release may change or remove these items.**
//!
//! They are crates of their own, so they can use only public items. Programs use the crate root and [`crate::store`].

/// Exports the public items of each private module under that module's name.
macro_rules! modules {
    ($($name:ident),*) => {$(
        pub mod $name {
            pub use crate::$name::*;
        }
    )*};
}

modules!(
    backup, cleaner, config, ffi, format, inspect, io, log, manager, repair, segment, service,
    state, types
);

pub use crate::backup::archive::{Capture, EntryHeader, EntrySink, Receiver, Restore, Summary};
pub use crate::backup::continuity::{Extent, Shortfall, shortfall};
pub use crate::backup::local::check_is_local;
pub use crate::cleaner::rewrite::without_records_below;
pub use crate::cleaner::saved_copies::may_hold_key;
pub use crate::format::manifest::LostSegment;
pub use crate::format::store_file::{DeletedTopics, Identity, StoreFile};
pub use crate::io::host::free_inodes;
pub use crate::io::modes::inherit as inherit_mode;
pub use crate::io::process::{
    has_unread_output, ignore_file_size_signal, is_null_device, is_output_broken,
    is_signal_ignored, wait_for_input, was_closed,
};
pub use crate::io::standard_error::without_controls;
pub use crate::keys::KeyReader;
pub use crate::log::manifest_file::{Evidence, describe_losses, lost_segments};
pub use crate::log::shell_word;
pub use crate::manager::{check_all_named, check_mounted, lost_logs};
pub use crate::service::tail::start_of_tail;
pub use crate::service::tombstones::has_kept_tombstones;
pub use crate::store::api::admin;
pub use crate::store::for_command::{
    check_can_commit, check_not_paused, dead_letters, describe_incomplete, expired_times,
    has_dead_letters_of, home_topic, is_dead_letter_queue, is_job_id, key_reader, lists_groups,
    metrics_of_owner, status_of_owner,
};
pub use crate::store::owner::{
    Layout, backlog_start, identify, prepare_topic, requeued_count, restored_letter_header,
    store_file_of,
};
pub use crate::store::status::{is_near_own_limit, is_nearly_full};
