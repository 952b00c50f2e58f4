//! What is fuzzed: one function for each format, which takes any bytes and checks what must hold for them. The targets of
//! libFuzzer (`fuzz/`) and `tests/isolated/fuzz_corpus.rs` run the same ones.
//!
//! A body panics when a promise is broken: that no input makes klog panic is only the first. What parses is written and
//! parsed again to the same; what is written parses to what it was made from; two ways of reading give the same; output is
//! bounded by what the input justifies.
#![allow(dead_code, reason = "each binary uses the part it needs")]
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "that is how a body tells"
)]

mod append;
mod archive;
mod batch;
mod calls;
mod codec;
mod commit_identity;
mod control;
mod directory;
mod disk;
mod foreign;
mod group_file;
mod indexes;
mod internal_topics;
mod journal;
mod key_index;
mod legacy;
mod names;
mod own_files;
mod store;
mod text;
mod varint;

/// A format that is fuzzed.
pub(crate) struct Target {
    /// Its name, as of the file in `fuzz/fuzz_targets`.
    pub(crate) name: &'static str,
    /// What is run.
    pub(crate) body: fn(&[u8]),
    /// Inputs from which mutations lead to interesting ones.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
    /// How many mutations are run in one `make test-more`: the slow ones get fewer.
    pub(crate) mutations: u64,
}

/// All targets.
pub(crate) const TARGETS: &[Target] = &[
    Target {
        name: "batch",
        body: batch::body,
        seeds: batch::seeds,
        mutations: 12_000,
    },
    Target {
        name: "append",
        body: append::body,
        seeds: append::seeds,
        mutations: 6_000,
    },
    Target {
        name: "calls",
        body: calls::body,
        seeds: calls::seeds,
        mutations: 600,
    },
    Target {
        name: "foreign",
        body: foreign::body,
        seeds: foreign::seeds,
        mutations: 6_000,
    },
    Target {
        name: "legacy",
        body: legacy::body,
        seeds: legacy::seeds,
        mutations: 12_000,
    },
    Target {
        name: "control",
        body: control::body,
        seeds: control::seeds,
        mutations: 6_000,
    },
    Target {
        name: "gzip",
        body: codec::gzip,
        seeds: codec::gzip_seeds,
        mutations: 6_000,
    },
    Target {
        name: "snappy",
        body: codec::snappy,
        seeds: codec::snappy_seeds,
        mutations: 6_000,
    },
    Target {
        name: "lz4",
        body: codec::lz4,
        seeds: codec::lz4_seeds,
        mutations: 6_000,
    },
    Target {
        name: "zstd",
        body: codec::zstd,
        seeds: codec::zstd_seeds,
        mutations: 4_000,
    },
    Target {
        name: "varint",
        body: varint::body,
        seeds: varint::seeds,
        mutations: 10_000,
    },
    Target {
        name: "offset_index",
        body: indexes::offset_index,
        seeds: indexes::offset_seeds,
        mutations: 10_000,
    },
    Target {
        name: "time_index",
        body: indexes::time_index,
        seeds: indexes::time_seeds,
        mutations: 10_000,
    },
    Target {
        name: "txn_index",
        body: indexes::txn_index,
        seeds: indexes::txn_seeds,
        mutations: 10_000,
    },
    Target {
        name: "snapshot",
        body: indexes::snapshot,
        seeds: indexes::snapshot_seeds,
        mutations: 10_000,
    },
    Target {
        name: "offset_checkpoint",
        body: text::offset_checkpoint,
        seeds: text::offset_seeds,
        mutations: 10_000,
    },
    Target {
        name: "epoch_checkpoint",
        body: text::epoch_checkpoint,
        seeds: text::epoch_seeds,
        mutations: 10_000,
    },
    Target {
        name: "names",
        body: names::body,
        seeds: names::seeds,
        mutations: 10_000,
    },
    Target {
        name: "partition_metadata",
        body: text::partition_metadata,
        seeds: text::metadata_seeds,
        mutations: 10_000,
    },
    Target {
        name: "meta_properties",
        body: text::meta_properties,
        seeds: text::properties_seeds,
        mutations: 10_000,
    },
    Target {
        name: "config",
        body: text::config,
        seeds: text::config_seeds,
        mutations: 6_000,
    },
    Target {
        name: "directory",
        body: directory::body,
        seeds: directory::seeds,
        mutations: 4_000,
    },
    Target {
        name: "log_properties",
        body: own_files::log_properties,
        seeds: own_files::properties_seeds,
        mutations: 1_500,
    },
    Target {
        name: "writer_history",
        body: own_files::writer_history,
        seeds: own_files::writer_seeds,
        mutations: 1_000,
    },
    Target {
        name: "incomplete_copy",
        body: own_files::incomplete_copy,
        seeds: own_files::incomplete_seeds,
        mutations: 200,
    },
    Target {
        name: "inventory",
        body: own_files::inventory,
        seeds: own_files::inventory_seeds,
        mutations: 200,
    },
    Target {
        name: "manifest",
        body: own_files::manifest,
        seeds: own_files::manifest_seeds,
        mutations: 200,
    },
    Target {
        name: "outdated_future",
        body: own_files::outdated_future,
        seeds: own_files::outdated_seeds,
        mutations: 200,
    },
    Target {
        name: "dir_limit",
        body: own_files::dir_limit,
        seeds: own_files::limit_seeds,
        mutations: 200,
    },
    Target {
        name: "history_marker",
        body: own_files::history_marker,
        seeds: own_files::history_seeds,
        mutations: 100,
    },
    Target {
        name: "siblings",
        body: own_files::siblings,
        seeds: own_files::siblings_seeds,
        mutations: 200,
    },
    Target {
        name: "journal",
        body: journal::body,
        seeds: journal::seeds,
        mutations: 300,
    },
    Target {
        name: "roll_marker",
        body: own_files::roll_marker,
        seeds: own_files::marker_seeds,
        mutations: 500,
    },
    Target {
        name: "move_note",
        body: own_files::move_note,
        seeds: own_files::note_seeds,
        mutations: 300,
    },
    Target {
        name: "store_file",
        body: store::file,
        seeds: store::file_seeds,
        mutations: 100,
    },
    Target {
        name: "group_note",
        body: store::note,
        seeds: store::note_seeds,
        mutations: 200,
    },
    Target {
        name: "key_index",
        body: key_index::file,
        seeds: key_index::seeds,
        mutations: 100,
    },
    Target {
        name: "archive",
        body: archive::body,
        seeds: archive::seeds,
        mutations: 600,
    },
    Target {
        name: "timer",
        body: store::timer,
        seeds: store::timer_seeds,
        mutations: 100,
    },
    Target {
        name: "store_protocol",
        body: store::protocol,
        seeds: store::protocol_seeds,
        mutations: 300,
    },
    Target {
        name: "store_receipt",
        body: store::receipt,
        seeds: store::receipt_seeds,
        mutations: 200,
    },
    Target {
        name: "group_file",
        body: group_file::body,
        seeds: group_file::seeds,
        mutations: 300,
    },
    Target {
        name: "commit_identity",
        body: commit_identity::body,
        seeds: commit_identity::seeds,
        mutations: 600,
    },
    Target {
        name: "offset_commit",
        body: internal_topics::offset_commit,
        seeds: internal_topics::commit_seeds,
        mutations: 1_500,
    },
    Target {
        name: "cluster_metadata",
        body: internal_topics::cluster_metadata,
        seeds: internal_topics::cluster_seeds,
        mutations: 2_200,
    },
];

/// Runs the body of a target by its name.
pub(crate) fn run(name: &str, data: &[u8]) {
    let target = TARGETS.iter().find(|target| target.name == name);
    (target
        .unwrap_or_else(|| panic!("there is no target {name}"))
        .body)(data);
}

/// Bytes taken from the front of an input, as choices; at its end all is zero.
pub(crate) struct Choices<'a>(pub(crate) &'a [u8]);

impl<'a> Choices<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn bytes(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }

    pub(crate) fn array<const N: usize>(&mut self) -> [u8; N] {
        let mut array = [0; N];
        let taken = self.bytes(N);
        array[..taken.len()].copy_from_slice(taken);
        array
    }

    pub(crate) fn u8(&mut self) -> u8 {
        self.array::<1>()[0]
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::from(self.u8()) % bound
    }

    pub(crate) fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.array())
    }

    /// Bytes with a length of two bytes in front.
    pub(crate) fn long_bytes(&mut self) -> &'a [u8] {
        let len = u16::from_be_bytes(self.array());
        self.bytes(usize::from(len))
    }
}
