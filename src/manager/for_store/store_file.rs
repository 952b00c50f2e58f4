//! Reads and changes the `klog.store` of a store's directory.
//!
//! The file's *grace* is the store's lowest size since its limit was lowered.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::format::store_file::{FILE, Identity, StoreFile};
use crate::io::sync::Mutex;
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, exists, read_parsed, replace_file,
    replace_file_without_dir_sync,
};
use crate::log::{DirHealth, Log};
use crate::manager::context::Context;
use crate::manager::registry::Registry;

/// Whether the directory has a `klog.store`, which then holds its size limit.
pub(in crate::manager) fn has_store_file(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    exists(fs, &dir.join(FILE))
}

/// The directory's `klog.store`. A missing one is empty.
pub(crate) fn read_store_file(fs: &dyn FileSystem, dir: &Path) -> Result<StoreFile> {
    let path = dir.join(FILE);
    let parsed = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, StoreFile::parse)?
        .unwrap_or(Ok(StoreFile::default()));
    parsed.map_err(|e| {
        e.context(format_args!("cannot use {}", path.display()))
            .in_file(&path)
    })
}

/// Makes all changes to that file, in any directory of a manager.
#[derive(Debug, Default)]
pub(in crate::manager) struct StoreFiles {
    /// Held while a file is read, changed and written.
    changing: Mutex<()>,
}

impl StoreFiles {
    /// Replaces the size limit. Also gives the store a random identity, if it has none yet or its file is corrupt.
    pub(super) fn store_limit(
        &self,
        context: &Context,
        registry: &Registry,
        dir: &Path,
        max_bytes: Option<u64>,
    ) -> Result<()> {
        let _changing = self.changing.lock();
        let mut file = match read_store_file(context.fs(), dir) {
            Err(e) if e.is_io() => return Err(e),
            stored => stored.unwrap_or_default(),
        };
        file.identity = Some(file.identity.map_or_else(Identity::random, Ok)?);
        let is_lowered = max_bytes.unwrap_or(u64::MAX) < file.max_bytes.unwrap_or(u64::MAX);
        if is_lowered && !registry.logs().is_empty() {
            // The store's size is not known here. `u64::MAX` is a placeholder until an owner has counted the files.
            file.grace_bytes.get_or_insert(u64::MAX);
        }
        file.max_bytes = max_bytes;
        let path = dir.join(FILE);
        if max_bytes.is_none() && registry.logs().is_empty() && !exists(context.fs(), &path)? {
            // Without a limit or a log, the file has nothing to protect yet. The first flush of any log syncs this directory.
            return context
                .essential(|| replace_file_without_dir_sync(context.fs(), &path, &file.write()));
        }
        write_store_file(context, dir, &file)
    }

    /// Replaces the grace, unless the file has another `limit` by now.
    pub(super) fn store_grace(
        &self,
        context: &Context,
        dir: &Path,
        limit: Option<u64>,
        grace_bytes: Option<u64>,
    ) -> Result<()> {
        let _changing = self.changing.lock();
        let mut file = read_store_file(context.fs(), dir)?;
        if file.max_bytes != limit || file.grace_bytes == grace_bytes {
            return Ok(());
        }
        file.grace_bytes = grace_bytes;
        write_store_file(context, dir, &file)
    }

    pub(super) fn replace(&self, context: &Context, dir: &Path, file: &StoreFile) -> Result<()> {
        let _changing = self.changing.lock();
        write_store_file(context, dir, file)
    }

    /// Lists the topics of these `logs` as deleted in `klog.store`, if `dir` is a store. Call it before the deletion.
    ///
    /// Only a disk failure is returned, because a deletion must work on a full disk and with a corrupt file. After any other failure the
    /// topics are not listed, and `klog push` has to ask its user about them.
    pub(in crate::manager) fn note_deleted_topics(
        &self,
        context: &Context,
        dir: &DirHealth,
        logs: &[&Arc<Log>],
    ) -> Result<()> {
        let first_partitions = logs.iter().filter(|log| log.partition().partition == 0);
        if !dir.rules().lists_deleted_topics || first_partitions.clone().next().is_none() {
            return Ok(());
        }
        let _changing = self.changing.lock();
        let note = || {
            let mut file = read_store_file(context.fs(), dir.path())?;
            for log in first_partitions {
                let log_id = log.identity()?.and_then(|identity| identity.log_id);
                if let Some(id) = log_id.or(log.topic_id()) {
                    file.deleted.add(id, log.now());
                }
            }
            write_store_file(context, dir.path(), &file)
        };
        match note() {
            Err(e) if e.is_disk_failure() => Err(dir.record_error(e)),
            _ => Ok(()),
        }
    }
}

fn write_store_file(context: &Context, dir: &Path, file: &StoreFile) -> Result<()> {
    context.essential(|| replace_file(context.fs(), &dir.join(FILE), &file.write()))
}
