//! The cases of `cases.sh` and `tests/c/system.c`, on the real kernel.

use std::io::Write;
use std::path::Path;
use std::process::Command;

use crate::native::{Linking, ROOT, compile_c, data_dir, scratch};
use crate::support::command::binary;

/// The exit status of a case that cannot run on this machine.
const SKIPPED: i32 = 77;

pub(crate) fn run_case(args: &[&str]) {
    let scratch = scratch();
    let source = Path::new(ROOT).join("tests/c/system.c");
    let flags = ["-std=c11", "-rdynamic", "-pthread"];
    let program = compile_c(scratch.path(), &source, "system", Linking::Shared, &flags);
    let output = Command::new(Path::new(ROOT).join("tests/system/cases.sh"))
        .args(args)
        .env("KLOG", binary())
        .env("SYSTEM", program)
        .env_remove("OWN_MOUNTS")
        .current_dir(data_dir(scratch.path(), "work"))
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    if output.status.code() == Some(SKIPPED) {
        let reason = printed.lines().last().unwrap_or_default();
        // The test harness does not capture this.
        let _ = writeln!(std::io::stderr(), "SKIPPED {}: {reason}", args[0]);
        return;
    }
    assert!(
        output.status.success(),
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    print!("{printed}");
}

macro_rules! cases {
    ($($name:ident)*) => {$(
        #[test]
        fn $name() {
            run_case(&[stringify!($name)]);
        }
    )*};
}

cases! {
    full_disk full_ext4 delete_on_full_disk retain_without_blocks retain_without_inodes
    mapped_on_full_ext4 mapped_on_full_xfs reopen_after_failed_sync flush_beside_eviction
    retention_beside_offline_dir data_below_squashfs delete_on_overlay delete_on_fuse leased_segment cleaner_after_no_files
    clock_set_back
    reopen_on_exfat
    root_keeps_the_owner
    root_on_a_group_volume
    root_in_a_shared_store
    consumer_with_a_strict_umask
    consumer_of_many_partitions
    consumer_on_full_xfs
    store_on_full_xfs
    group_file_in_a_lower_layer root_does_not_follow_links
    delete_with_held_handle mappings_of_retention closed_standard_descriptors syncs_of_plain_appends follower_expires_producers
    close_in_forked_child open_in_forked_child manager_in_forked_child lock_after_owner_died
    deleted_segments_in_forked_child inherited_handles_spare_the_childs_files
}

#[cfg(feature = "portable")]
cases! { like_macos }
