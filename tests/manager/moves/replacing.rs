//! Promotions, adoptions and move notes: each gives a partition another directory.

use std::path::Path;

use klog::unstable::format::uuid::Uuid;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{CreateOptions, Error, ErrorKind, FileSystem, Offset, TopicPartition};

use super::{A, B, Two, fill, log_in, move_to, t0};

#[test]
fn a_promotion_that_lacked_a_descriptor_can_be_repeated() {
    let two = Two::new();
    let manager = two.open();
    let (log, mut steps) = (log_in(&manager, A), 0..3);
    fill(&log, 9);
    let proceed = || {
        steps
            .next()
            .map(drop)
            .ok_or(Error::new(ErrorKind::Cancelled, "stop"))
    };
    manager.move_log(&log, Path::new(B), proceed).unwrap_err();
    manager.close().unwrap();
    let mut failures = 0;
    for skip in 0..20 {
        let two = Two::on(two.disk.after_kill());
        let alone = two.try_open_in(&[B]).unwrap();
        two.disk.inject(Fault {
            skip,
            ..Fault::once(OpKind::Open, "t-0", libc::EMFILE)
        });
        let promoted = alone.promote_future(&t0()).or_else(|_| {
            failures += 1;
            alone.promote_future(&t0())
        });
        assert_eq!(promoted.unwrap().end_offset(), Offset(9));
    }
    assert!(failures > 0);
}

#[test]
fn an_adoption_finishes_beside_moves() {
    for _ in 0..30 {
        let (manager, source) = (Two::new().open(), Two::new().open());
        fill(&log_in(&source, A), 3);
        let options = CreateOptions {
            topic_id: Some(Uuid([7; 16])),
            ..CreateOptions::default()
        };
        let empty = manager.get_or_create_log(&t0(), &options).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| [B, A, B, A].map(|dir| move_to(&manager, &empty, dir)));
            manager.adopt(&source, &t0()).unwrap();
        });
        assert_eq!(manager.log(&t0()).unwrap().end_offset(), Offset(3));
    }
}

#[test]
fn a_corrupt_move_note_retires_no_log() {
    for copy in ["/disk-a/t-0", "/disk-b/t-1"] {
        let two = Two::new();
        let manager = two.open();
        fill(&log_in(&manager, A), 3);
        let options = CreateOptions {
            dir: Some(B.into()),
            ..CreateOptions::default()
        };
        manager
            .get_or_create_log(&TopicPartition::new("t", 1), &options)
            .unwrap();
        manager.close().unwrap();
        let note = Path::new(A).join(format!("t-0.{:032x}-delete", 7));
        two.disk.create_dir(&note).unwrap();
        klog::unstable::io::replace_file(
            &two.disk,
            &note.join("moved-to"),
            format!("t-0\n{copy}\n").as_bytes(),
        )
        .unwrap();
        assert_eq!(two.open().log(&t0()).unwrap().end_offset(), Offset(3));
    }
}
