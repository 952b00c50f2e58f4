//! A swap or a truncation that fails halfway is completed without reopening the log.

use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    AppendOptions, CleanOptions, Log, Manager, Offset, ProducerId, ProducerStamp, SimFs, TxnMarker,
};

use crate::machine::{count_files, home, open, put};
use crate::support::engine::{NOW, builder, offsets, rec, t0};

/// Three closed segments, each with a transaction that is aborted at its third offset.
fn fill(log: &Log) {
    for id in (0..3).map(ProducerId) {
        let producer = Some(ProducerStamp {
            id,
            epoch: 0,
            base_sequence: 0,
            is_transactional: true,
        });
        let options = AppendOptions {
            producer,
            ..AppendOptions::default()
        };
        log.append(&mut builder(&[rec(NOW, "k", "aborted")]), &options)
            .unwrap();
        put(log);
        let marker = TxnMarker {
            producer_id: id,
            producer_epoch: 0,
            commit: false,
            coordinator_epoch: 0,
        };
        log.append_marker(&marker, &AppendOptions::default())
            .unwrap();
        log.roll().unwrap();
    }
}

fn state(log: &Arc<Log>) -> String {
    let (start, stable) = (log.start_offset(), log.last_stable_offset());
    let aborted = log.aborted_txns(start, log.end_offset()).unwrap();
    let producers: Vec<_> = log.producers().iter().map(|(id, _)| *id).collect();
    format!(
        "{:?} {stable} {aborted:?} {producers:?}",
        offsets(log, start.0)
    )
}

/// Lets every call of one kind fail from each point of `change` on. An append must then find the log as before or after it.
fn sweep(change: impl Fn(&Manager, &Arc<Log>) -> klog::Result<()>) {
    let home = home().set("cleanup.policy", "compact");
    let run = |fault: Option<Fault>, is_changed: bool| {
        let disk = SimFs::new();
        let manager = open(&home, &disk);
        let log = t0(&manager);
        fill(&log);
        if let Some(fault) = fault {
            disk.inject(fault);
        }
        let has_failed = is_changed && change(&manager, &log).is_err();
        disk.clear_faults();
        put(&log);
        log.flush().unwrap();
        assert_eq!(count_files(&disk, ".swap"), 0);
        let found = state(&log);
        assert_eq!(state(&t0(&open(&home, &disk.after_power_cut(1)))), found);
        manager.close().unwrap();
        (has_failed, found)
    };
    let (before, after) = (run(None, false).1, run(None, true).1);
    let mut resumed = 0;
    for (kind, errno) in [
        (OpKind::Rename, libc::EBUSY),
        (OpKind::Rename, libc::ENOSPC),
        (OpKind::Open, libc::EMFILE),
        (OpKind::Write, libc::ENOSPC),
        (OpKind::Remove, libc::EACCES),
    ] {
        for skip in 0..200 {
            let fault = Fault {
                skip,
                times: u64::MAX,
                ..Fault::once(kind, "t-0", errno)
            };
            let (has_failed, found) = run(Some(fault), true);
            assert!(
                found == after || has_failed && found == before,
                "{kind:?} {skip}: {found}"
            );
            if !has_failed {
                break;
            }
            resumed += usize::from(found == after);
        }
    }
    assert!(resumed >= 10, "{resumed}");
}

#[test]
fn a_swap_is_resumed() {
    sweep(|manager, log| manager.clean(log, &CleanOptions::default()).map(drop));
}

#[test]
fn a_truncation_is_resumed() {
    sweep(|manager, log| manager.truncate_to(log, Offset(5)).map(drop));
}

#[test]
fn a_full_truncation_is_resumed() {
    sweep(|manager, log| manager.truncate_fully(log, Offset(3), None));
}
