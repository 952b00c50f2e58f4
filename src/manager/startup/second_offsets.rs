//! Removes a second offsets log, that is, a second `__consumer_offsets-0`. `klog recover` creates one if it is given only some of the log
//! directories.
//!
//! Neither of two logs of one partition can be served. But the second offsets log only holds copies of *group files*, in which consumers in
//! other processes commit their offsets. Those files take precedence over their copies, so the log can be deleted without a loss.

use std::sync::Weak;

use super::planning::{Job, Plan};
use crate::error::Result;
use crate::format::commit_identity::CommitIdentity;
use crate::format::decoder::RecordDecoder;
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::format::offset_commit::{OFFSETS_TOPIC, parse_key, parse_value};
use crate::format::record::Record;
use crate::io::{FileSystem, OpenMode};
use crate::log::{FindingKind, group_files};
use crate::manager::dirs::{LogDir, delete_path};
use crate::manager::report::{Report, log_in};
use crate::manager::{Access, Role};
use crate::segment::BatchScan;

impl Plan<'_> {
    /// While there are several offsets logs, removes the job of one that only repeats group files. The owner also deletes that log.
    pub(super) fn drop_second_offsets_logs(
        &self,
        dirs: &[LogDir],
        jobs: &mut Vec<Job>,
        report: &mut Report,
    ) -> Result<()> {
        let fs = &*self.options.fs;
        let is_offsets = |job: &Job| {
            &*job.partition.topic == OFFSETS_TOPIC
                && job.partition.partition == 0
                && job.role == Role::Current
        };
        while jobs.iter().filter(|job| is_offsets(job)).count() > 1
            && let Some(at) = jobs.iter().rposition(|job| {
                is_offsets(job) && only_repeats_files(fs, job, jobs).unwrap_or(false)
            })
        {
            let job = jobs.remove(at);
            if self.options.access == Access::Own {
                let dir = &dirs[job.dir];
                let removed = delete_path(dir.path(), &job.partition)?;
                dir.rename(&job.path, &removed)?;
                self.deletions.schedule(dir, removed, Weak::new());
                let text = "deleted a second offsets log, which only repeated the group files";
                let subject = log_in(&job.path, &job.partition);
                report.add(FindingKind::Repaired, subject, text.to_owned());
            }
        }
        Ok(())
    }
}

/// Whether the log has records, and a group file overrides each of them.
fn only_repeats_files(fs: &dyn FileSystem, offsets: &Job, jobs: &[Job]) -> Result<bool> {
    let (mut decoder, mut has_records) = (RecordDecoder::new(), false);
    for entry in fs.list(&offsets.path)? {
        let Some(name) =
            SegmentFile::parse(&entry.name).filter(|file| file.kind == SegmentFileKind::Log)
        else {
            continue;
        };
        let file = fs.open(&offsets.path.join(&entry.name), OpenMode::Read)?;
        let len = file.len()?;
        let mut scan = BatchScan::new(file, 0..len);
        while let Some(scanned) = scan.next_valid(name.offset)? {
            let batch = scan.bytes_of(&scanned)?;
            decoder.begin(&batch)?;
            while let Some(record) = decoder.next(&batch)? {
                if !is_overridden(fs, &record, jobs)? {
                    return Ok(false);
                }
                has_records = true;
            }
        }
        if scan.rest_bytes() > 0 {
            return Ok(false);
        }
    }
    Ok(has_records)
}

/// Whether a record is a commit of klog's own, for which a group file has a commit that takes precedence.
fn is_overridden(fs: &dyn FileSystem, record: &Record<'_>, jobs: &[Job]) -> Result<bool> {
    let Some((group, partition)) = parse_key(record.key.unwrap_or_default())? else {
        return Ok(false);
    };
    let log = jobs
        .iter()
        .find(|job| job.partition == partition && job.role == Role::Current);
    let Some(path) = log.and_then(|log| group_files::path(&log.path, &group)) else {
        return Ok(false);
    };
    let commit = record.value.map(parse_value).transpose()?;
    // The commit of a Kafka client has no header, and may override the file.
    let is_own = record.headers.count() > 0
        && commit.is_none_or(|commit| CommitIdentity::parse(commit.metadata.text()).is_some());
    Ok(is_own && group_files::read(fs, &path)?.is_some_and(|content| content.latest.is_some()))
}
