//! The file in which a consumer in another process commits.

use std::sync::Arc;

use klog::SimFs;
use klog::{ErrorKind, Manager, ManagerOptions, Offset, WriteDurability};

use super::disk::{DIR, LOG_DIR, RECORDS, get, log_of, open, put, put_segment, sealed, unsealed};

const STORED: &[u8] = include_bytes!("../data/klog-v1.group");

/// Input: a byte whose lowest bit asks for a correct checksum line, and the file.
pub(super) fn body(data: &[u8]) {
    let content = match data {
        [flags, rest @ ..] if flags & 1 == 1 => sealed(rest),
        _ => data.get(1..).unwrap_or_default().to_vec(),
    };
    let (disk, path) = (SimFs::new(), format!("{LOG_DIR}/klog.g.group"));
    put_segment(&disk, LOG_DIR, 0);
    put(&disk, &path, &content);
    let owner = open(&disk);
    let position = || {
        owner
            .committed_offset(&log_of(&owner), "g")
            .map_err(|e| e.kind())
    };
    let found = position();
    owner.checkpoint().unwrap();
    assert_eq!(position(), found);

    let consumer = Manager::open_consumer(ManagerOptions {
        fs: Arc::new(disk.clone()),
        recovery_threads: Some(0),
        ..ManagerOptions::new(vec![DIR.into()], owner.config())
    })
    .unwrap();
    let committed = consumer.commit_offset(
        &log_of(&consumer),
        "g",
        Offset(1),
        WriteDurability::PageCache,
    );
    if found == Err(ErrorKind::Unsupported) {
        assert_eq!(committed.unwrap_err().kind(), ErrorKind::Unsupported);
        assert!(
            get(&disk, &path).unwrap().starts_with(&content),
            "the file is kept"
        );
        return;
    }
    assert!(
        found
            .unwrap()
            .is_none_or(|at| (0..=RECORDS).contains(&at.0))
    );
    committed.unwrap();
    assert_eq!(position(), Ok(Some(Offset(1))));
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let slot = unsealed(STORED.split(|byte| *byte == 0).next().unwrap()).unwrap();
    let slot = String::from_utf8_lossy(slot).replace("AAAAAAAAAAAAAAAAAAAACQ", "-");
    let with = |from, to| [&[1], slot.replace(from, to).as_bytes()].concat();
    vec![
        [&[0], STORED].concat(),
        with("offset=2", "offset=70"),
        with("offset=2", "offset=-1"),
        with("sequence=6", "sequence=7"),
        with("sequence=6", "sequence=18446744073709551615"),
        with("version=1", "version=2"),
    ]
}
