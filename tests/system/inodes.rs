//! A log leaves a real file system that has no free inode.

use std::io::Write;
use std::process::Command;

use klog::{Manager, ManagerOptions};

use crate::machine::fill_segments;
use crate::support::child::{Worker, work_dir};
use crate::support::engine::{Home, offsets, t0};
use crate::support::tree;

#[test]
fn a_log_moves_off_a_disk_without_inodes() {
    let Some(root) = work_dir() else {
        let root = tree::scratch();
        return match Worker::start_with_mounts(
            "inodes::a_log_moves_off_a_disk_without_inodes",
            root.path(),
        ) {
            Ok(child) => child.end(),
            Err(why) => drop(writeln!(std::io::stderr(), "SKIPPED inodes: {why}")),
        };
    };
    let dirs = ["full", "spare"].map(|name| root.join(name));
    for dir in &dirs {
        std::fs::create_dir(dir).unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=16m,nr_inodes=64", "tmpfs"])
            .arg(dir)
            .status();
        assert!(mounted.unwrap().success());
    }
    let open = || {
        Manager::open(ManagerOptions {
            dirs: dirs.to_vec(),
            ..Home::at(&root).with_klog_defaults().options()
        })
        .unwrap()
    };
    let manager = open();
    let log = t0(&manager);
    fill_segments(&log, 2);
    assert!(log.dir().starts_with(&dirs[0]));
    assert!((0..64).any(|n| std::fs::write(dirs[0].join(format!("other{n}")), "").is_err()));
    manager.move_log(&log, &dirs[1], || Ok(())).unwrap();
    manager.close().unwrap();
    let manager = open();
    assert!(
        t0(&manager).dir().starts_with(&dirs[1]) && offsets(&t0(&manager), 0).into_iter().eq(0..10)
    );

    let store = dirs[1].join("store");
    drop(klog::Store::open(&store).unwrap());
    assert!((0..64).any(|n| std::fs::write(dirs[1].join(format!("other{n}")), "").is_err()));
    let status = Command::new(crate::support::command::binary())
        .arg("status")
        .arg(&store)
        .output();
    assert!(
        String::from_utf8(status.unwrap().stdout)
            .unwrap()
            .contains("attention: the disk has 0 free inodes")
    );
}
