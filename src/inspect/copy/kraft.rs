//! Copies what a broker needs besides its partitions: `meta.properties` and the KRaft metadata log.

use std::path::Path;
use std::sync::Arc;

use super::{OnConflict, Run};
use crate::config::Resolved;
use crate::error::{Error, Result};
use crate::format::meta_properties;
use crate::format::names::{CLUSTER_METADATA_TOPIC, REMOTE_INDEX_CACHE};
use crate::inspect::verify::kraft::{BOOTSTRAP, QUORUM_STATE, check_snapshot, snapshot_end};
use crate::io::{
    OpenMode, SystemClock, copy_to_file, exists, read_file, remove_file_if_exists, replace_file,
};
use crate::log::{DirHealth, HighWatermark, LoadOptions, Log, LogPlace, Shutdown};
use crate::types::{Offset, TopicPartition};

impl Run<'_> {
    /// Runs after the partitions were copied, so that the metadata knows all of them.
    pub(super) fn copy_metadata(&self, config: &Resolved) -> Result<()> {
        let fs = &*self.fs;
        let meta = read_file(fs, &self.source.join(meta_properties::FILE))?;
        let meta_path = self.target.join(meta_properties::FILE);
        if let (Some(new), Some(old)) = (&meta, read_file(fs, &meta_path)?)
            && self.on_conflict == OnConflict::Refuse
            && meta_properties::parse(&old)
                .is_ok_and(|old| meta_properties::parse(new).ok() != Some(old))
        {
            return Err(Error::invalid_argument(format!(
                "{} describes another log directory, so the broker's metadata was not copied; \
                 name the partitions to copy only those, or pass --force to overwrite it",
                meta_path.display()
            )));
        }
        let partition = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
        if exists(fs, &self.source.join(partition.to_string()))? {
            self.copy_metadata_log(&partition, config)?;
        }
        if exists(fs, &self.source.join(BOOTSTRAP))? {
            self.copy_snapshot(Path::new(BOOTSTRAP))?;
        }
        // It marks the logs as tiered where the metadata is stored elsewhere.
        if exists(fs, &self.source.join(REMOTE_INDEX_CACHE))? {
            fs.create_dir(&self.target.join(REMOTE_INDEX_CACHE))?;
        }
        meta.map_or(Ok(()), |meta| replace_file(fs, &meta_path, &meta))
    }

    fn copy_metadata_log(&self, partition: &TopicPartition, config: &Resolved) -> Result<()> {
        let fs = &*self.fs;
        let name = partition.to_string();
        let place = |root: &Path| LogPlace {
            partition: partition.clone(),
            dir: root.join(&name),
            fs: Arc::clone(&self.fs),
            clock: Arc::new(SystemClock),
            health: Arc::new(DirHealth::new(root.to_path_buf())),
        };
        // Kafka keeps no checkpoints for this log and recovers all of it at each start.
        let options = LoadOptions {
            shutdown: Shutdown::Unclean,
            recovery_point: Offset::ZERO,
            log_start: Offset::ZERO,
            config: Arc::clone(config.log_config(&partition.topic)),
            producer_expiration_ms: config.broker.producer_id_expiration_ms,
            high_watermark: HighWatermark::FollowsEnd,
            progress: None,
            spare_threads: Arc::default(),
            new_name: None,
        };
        let (log, _) = Log::follow(place(self.source), &options)?;
        log.published().check_not_blocked()?;
        let snapshots = |root: &Path| -> Result<Vec<_>> {
            let names = fs
                .list(&root.join(&name))?
                .into_iter()
                .map(|entry| entry.name);
            Ok(names
                .filter(|file| snapshot_end(file).is_some())
                .map(|file| Path::new(&name).join(file))
                .collect())
        };
        // Following the source deletes old segments of the copy, which only a valid snapshot can replace.
        for snapshot in snapshots(self.source)? {
            unless_deleted(check_snapshot(fs, &self.source.join(snapshot)))?;
        }
        let (_, corruption) = self.copy_log(&log, || log.refresh(None).map(drop))?;
        let current = snapshots(self.source)?;
        for snapshot in &current {
            unless_deleted(self.copy_snapshot(snapshot))?;
        }
        let state = Path::new(&name).join(QUORUM_STATE);
        if let Some(content) = read_file(fs, &self.source.join(&state))? {
            replace_file(fs, &self.target.join(&state), &content)?;
        }
        fs.sync_dir(&self.target.join(&name))?;
        for old in snapshots(self.target)?
            .iter()
            .filter(|old| !current.contains(old))
        {
            remove_file_if_exists(fs, &self.target.join(old))?;
        }
        Log::open(place(self.target), &options)?.0.close()?;
        corruption.map_or(Ok(()), Err)
    }

    fn copy_snapshot(&self, relative: &Path) -> Result<()> {
        let (fs, from, to) = (
            &*self.fs,
            self.source.join(relative),
            self.target.join(relative),
        );
        // The content of a snapshot never changes.
        if self.on_conflict == OnConflict::Refuse && check_snapshot(fs, &to).is_ok() {
            return Ok(());
        }
        check_snapshot(fs, &from)?;
        let file = fs.open(&from, OpenMode::Read)?;
        let staged = to.with_extension("checkpoint.part");
        copy_to_file(fs, &*file, 0..file.len()?, &staged)?;
        fs.rename(&staged, &to)
    }
}

/// A running broker deletes old snapshots.
fn unless_deleted(outcome: Result<()>) -> Result<()> {
    outcome.or_else(|e| if e.is_not_found() { Ok(()) } else { Err(e) })
}
