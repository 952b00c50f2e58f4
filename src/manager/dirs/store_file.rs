//! Changes the `klog.store` of a store's directory.

use std::path::Path;
use std::sync::Arc;

use super::{Dirs, LogDir, read_store_file};
use crate::error::Result;
use crate::format::store_file::{FILE, Identity, StoreFile};
use crate::io::{exists, replace_file, replace_file_unnamed};
use crate::log::Log;
use crate::manager::context::Context;

impl Dirs {
    /// Replaces the limit. A store that has no identity yet gets one, and so does one whose file is corrupt.
    pub(in crate::manager) fn store_limit(
        &self,
        context: &Context,
        dir: &Path,
        max_bytes: Option<u64>,
    ) -> Result<()> {
        let _changing = self.changing_store_file.lock();
        let mut file = match read_store_file(context.fs(), dir) {
            Err(e) if e.is_io() => return Err(e),
            stored => stored.unwrap_or_default(),
        };
        file.identity = Some(file.identity.map_or_else(Identity::random, Ok)?);
        file.max_bytes = max_bytes;
        let path = dir.join(FILE);
        if max_bytes.is_none() && self.registry.logs().is_empty() && !exists(context.fs(), &path)? {
            // Without a limit or a log, the file has nothing to protect yet. The first flush of any log syncs this directory.
            return context.essential(|| replace_file_unnamed(context.fs(), &path, &file.write()));
        }
        write_store_file(context, dir, &file)
    }

    pub(in crate::manager) fn replace_store_file(
        &self,
        context: &Context,
        dir: &Path,
        file: &StoreFile,
    ) -> Result<()> {
        let _changing = self.changing_store_file.lock();
        write_store_file(context, dir, file)
    }

    /// Lists the topics of these `logs` as deleted, if `dir` is a store. Call it before the deletion.
    ///
    /// Deleting must work on a full disk, and whatever is wrong with that file. The topics are then not listed, and `klog push` asks its user.
    pub(in crate::manager) fn note_deleted_topics(
        &self,
        dir: &LogDir,
        logs: &[&Arc<Log>],
    ) -> Result<()> {
        let firsts = logs.iter().filter(|log| log.partition().partition == 0);
        if !dir.health().space().is_store() || firsts.clone().next().is_none() {
            return Ok(());
        }
        let _changing = self.changing_store_file.lock();
        let note = || {
            let mut file = read_store_file(dir.context.fs(), dir.path())?;
            for log in firsts {
                let log_id = log.identity()?.and_then(|identity| identity.log_id);
                if let Some(id) = log_id.or(log.topic_id()) {
                    file.deleted.add(id, log.now());
                }
            }
            write_store_file(&dir.context, dir.path(), &file)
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
