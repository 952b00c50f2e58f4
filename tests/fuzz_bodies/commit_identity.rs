//! The metadata of klog's offset commits, which names the consumed records.

use klog::SimFs;
use klog::{AppendOptions, BatchBuilder, CreateOptions, Header, Offset, TopicPartition};

use super::disk::{LOG_DIR, NOW, RECORDS, log_of, open, put, put_segment, with_length};

const IDENTITY: &str = include_str!("../data/commit-identity-v1.txt");
const WRITERS: &[u8] = include_bytes!("../data/klog-v1.writers");
const COMMITTED: Offset = Offset(3 * RECORDS);

/// Input: the metadata.
pub(super) fn body(data: &[u8]) {
    let metadata = &data[..data.len().min(4096)];
    let disk = SimFs::new();
    for segment in 0..3 {
        put_segment(&disk, LOG_DIR, segment * RECORDS);
    }
    put(&disk, &format!("{LOG_DIR}/klog.writers"), WRITERS);
    let manager = open(&disk);
    let offsets = TopicPartition::new("__consumer_offsets", 0);
    let offsets = manager
        .get_or_create_log(&offsets, &CreateOptions::default())
        .unwrap();
    let key = [&[0, 1][..], &with_length(b"g"), &with_length(b"a"), &[0; 4]].concat();
    let (offset, metadata_field) = (COMMITTED.0.to_be_bytes(), with_length(metadata));
    let value = [&[0, 3][..], &offset, &[0xff; 4], &metadata_field, &[0; 8]].concat();
    let local = Header {
        key: b"klog",
        value: None,
    };
    let mut batch = BatchBuilder::new();
    batch
        .push(NOW, Some(&key), Some(&value), [local].into_iter())
        .unwrap();
    offsets
        .append(&mut batch, &AppendOptions::default())
        .unwrap();

    let row = manager.group_offsets(None).unwrap().remove(0);
    assert!((Offset::ZERO..=COMMITTED).contains(&row.offset), "{row:?}");
    let is_identity = metadata.starts_with(b"klog1 ") && row.metadata.is_empty();
    if !is_identity {
        let text = String::from_utf8_lossy(metadata);
        assert_eq!((row.offset, &*row.metadata), (COMMITTED, &*text));
    }

    // The position stays the same once an append has stored it.
    log_of(&manager).append_one(None, None).unwrap();
    manager.abandon();
    let manager = open(&disk.after_kill());
    let stored = manager.committed_offset(&log_of(&manager), "g").unwrap();
    assert_eq!(stored, Some(row.offset));
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        IDENTITY.trim_end(),
        "klog1 - - -",
        "klog1 - - AAAAAAAAAAAAAAAAAAAAAg 8 AAAAAAAAAAAAAAAAAAAAAQ 3 -",
        "klog1 AAAAAAAAAAAAAAAAAAAAAA - AAAAAAAAAAAAAAAAAAAABA 4 AAAAAAAAAAAAAAAAAAAAAQ",
        "klog2 - - -",
    ];
    texts.map(Vec::from).into()
}
