//! Brings the copy of one log up to date.

use std::path::Path;
use std::sync::Arc;

use super::compare::{Done, Existing, Part, Prefix};
use super::{Copied, OnConflict, Run};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::{epoch_checkpoint, partition_metadata, roll_marker};
use crate::io::{
    OpenMode, SMALL_FILE_BYTES_MAX, append_range, copy_to_file, create_dir_all, exists,
    read_parsed, remove_file_if_exists, replace_file,
};
use crate::log::{Log, PropertiesFile, copy_writer_history, open_all};
use crate::manager::{check_topic_case, stored_log_id};
use crate::segment::{Segment, path_of, remove_files};
use crate::types::Offset;

/// How often a log is copied again because its owner changed it meanwhile.
const ATTEMPTS_MAX: usize = 20;

/// The base offset, inode and size of each segment.
type Shape = Vec<(Offset, u64, u64)>;

fn shape(log: &Log) -> Shape {
    let of = |segment: &Arc<Segment>| {
        let inode = segment.file().identity().map_or(0, |id| id.inode);
        (segment.base_offset(), inode, segment.size_bytes())
    };
    log.segments().iter().map(of).collect()
}

fn has_only_grown(before: &Shape, after: &Shape) -> bool {
    before.len() <= after.len()
        && before.iter().zip(after).enumerate().all(|(i, (b, a))| {
            let may_grow = i + 1 == before.len();
            b.0 == a.0 && b.1 == a.1 && (b.2 == a.2 || (may_grow && a.2 > b.2))
        })
}

impl Run<'_> {
    /// Copies a log until its segments are those that were copied. Also returns the corruption that shortened the copy.
    pub(super) fn copy_log(
        &self,
        log: &Log,
        refresh: impl Fn() -> Result<()>,
    ) -> Result<(Copied, Option<Error>)> {
        check_topic_case(&*self.fs, self.target, &log.partition().topic)?;
        let mut copied = Copied {
            partition: log.partition().clone(),
            start: Offset::ZERO,
            end: Offset::ZERO,
            segments: 0,
            segments_copied: 0,
            bytes_copied: 0,
        };
        let mut done = Done::new();
        let mut is_approved = false;
        for _ in 0..ATTEMPTS_MAX {
            log.check_open()?;
            let before = shape(log);
            let outcome = self.attempt(log, &mut done, &mut is_approved, &mut copied);
            refresh()?;
            if has_only_grown(&before, &shape(log))
                && !outcome.as_ref().is_err_and(Error::is_changed_meanwhile)
            {
                return Ok((copied, outcome?));
            }
        }
        Err(Error::new(
            ErrorKind::Busy,
            format!(
                "its segments changed {ATTEMPTS_MAX} times while they were copied; copy it again when less is cleaned"
            ),
        ))
    }

    fn attempt(
        &self,
        log: &Log,
        done: &mut Done,
        is_approved: &mut bool,
        copied: &mut Copied,
    ) -> Result<Option<Error>> {
        let fs = &*self.fs;
        let to: Arc<Path> = self.target.join(log.partition().to_string()).into();
        let held = if exists(fs, &to)? {
            open_all(&self.fs, &to)?
        } else {
            Vec::new()
        };
        let prefix = Prefix::of(log, &held, done)?;
        // What an earlier attempt has written needs no protection.
        if !*is_approved || prefix.corruption.is_some() {
            self.approve(log, &to, &prefix, &held)?;
            *is_approved = true;
        }
        self.begin_writing()?;
        create_dir_all(fs, &to)?;
        // The marker of a crashed owner would make recovery take the source's legal gaps for lost tails.
        if remove_file_if_exists(fs, &to.join(roll_marker::FILE))? {
            fs.sync_dir(&to)?;
        }
        // The ids come first, so that an interrupted copy is recognised.
        if let Some(id) = log.topic_id() {
            replace_file(
                fs,
                &to.join(partition_metadata::FILE),
                &partition_metadata::write(id),
            )?;
        }
        PropertiesFile::copy(fs, &log.dir(), &to)?;
        copy_writer_history(fs, &log.dir(), &to)?;
        let mut is_first_change = true;
        for part in &prefix.parts {
            let base = part.segment.base_offset();
            let twin = held.binary_search_by_key(&base, |s| s.base_offset()).ok();
            let held_bytes = twin.map(|at| held[at].size_bytes());
            if held_bytes != Some(part.valid_bytes) || part.same_bytes < part.valid_bytes {
                if std::mem::take(&mut is_first_change) {
                    self.checkpoints.borrow_mut().recover_from(log, base)?;
                }
                copied.bytes_copied += self.copy_segment(part, held_bytes, &to)?;
                copied.segments_copied += 1;
            }
            done.insert(base, (part.segment.file().identity()?, part.valid_bytes));
        }
        // Old segments are deleted only when their replacements are durable.
        fs.sync_dir(&to)?;
        for old in held
            .iter()
            .filter(|old| prefix.part(old.base_offset()).is_none())
        {
            remove_files(fs, &to, old.base_offset(), FileState::Live)?;
        }
        for entry in fs.list(&to)? {
            if SegmentFile::parse(&entry.name).is_some_and(|file| file.state != FileState::Live) {
                remove_file_if_exists(fs, &to.join(&entry.name))?;
            }
        }
        replace_file(
            fs,
            &to.join(epoch_checkpoint::FILE),
            &epoch_checkpoint::write(&log.epochs()),
        )?;
        let first = prefix.parts.first().map(|part| part.segment.base_offset());
        let mut checkpoints = self.checkpoints.borrow_mut();
        checkpoints.store(log, first, prefix.start..prefix.end)?;
        (copied.start, copied.end, copied.segments) =
            (prefix.start, prefix.end, prefix.parts.len());
        Ok(prefix.corruption)
    }

    /// Fails if the copy holds records that the update would lose.
    fn approve(&self, log: &Log, to: &Path, prefix: &Prefix, held: &[Arc<Segment>]) -> Result<()> {
        if self.on_conflict == OnConflict::Overwrite && prefix.corruption.is_none() {
            return Ok(());
        }
        let mut checkpoints = self.checkpoints.borrow_mut();
        let is_cleaned = checkpoints.source_first_dirty(log)?.is_some();
        let existing = prefix.compare(held, is_cleaned || log.config().cleanup_policy.compact)?;
        let start = checkpoints.target_start(log);
        let starts_later = start.filter(|start| existing.has_batches && *start > prefix.start);
        let conflict = self
            .identity_conflict(log, to, &existing)?
            .or(existing.conflict)
            .or_else(|| {
                starts_later.map(|start| {
                    format!(
                        "it has deleted the records below offset {start}, and the source has not"
                    )
                })
            });
        let to = to.display();
        match (conflict, &prefix.corruption) {
            (None, _) => Ok(()),
            (Some(_), Some(corruption)) => Err(corruption.clone().context(format_args!(
                "{to} is unchanged because the source is corrupt"
            ))),
            (Some(conflict), None) => Err(Error::invalid_argument(format!(
                "{to} is unchanged because {conflict}; check the order of SRC and DST, \
                 copy to a new directory, or pass --force to overwrite it"
            ))),
        }
    }

    fn identity_conflict(
        &self,
        log: &Log,
        to: &Path,
        existing: &Existing,
    ) -> Result<Option<String>> {
        let fs = &*self.fs;
        let topic_id = read_parsed(
            fs,
            &to.join(partition_metadata::FILE),
            SMALL_FILE_BYTES_MAX,
            partition_metadata::parse,
        )?;
        let log_id = |dir: &Path| stored_log_id(fs, dir).ok().flatten();
        let ids = match topic_id.and_then(Result::ok).zip(log.topic_id()) {
            Some(ids) => Some(("topic", ids)),
            None if !existing.has_batches => return Ok(None),
            None => log_id(to).zip(log_id(&log.dir())).map(|ids| ("log", ids)),
        };
        Ok(match ids {
            Some((kind, (own, other))) => (own != other)
                .then(|| format!("it is another log: its {kind} id is {own}, not {other}")),
            None => (!existing.overlaps)
                .then(|| "it shares neither an id nor a batch with the source".to_owned()),
        })
    }

    /// Extends the copy of a segment, or replaces it atomically. Returns the bytes written.
    fn copy_segment(&self, part: &Part, held_bytes: Option<u64>, to: &Path) -> Result<u64> {
        let (fs, source, base) = (
            &*self.fs,
            &**part.segment.file(),
            part.segment.base_offset(),
        );
        let [log, indexes @ ..] = SegmentFileKind::OF_SEGMENT.map(|kind| path_of(to, base, kind));
        for index in indexes {
            remove_file_if_exists(fs, &index)?;
        }
        if held_bytes.unwrap_or(0) == part.same_bytes {
            append_range(
                source,
                part.same_bytes..part.valid_bytes,
                &*fs.open(&log, OpenMode::Create)?,
            )?;
            return Ok(part.valid_bytes - part.same_bytes);
        }
        let staged = log.with_extension("log.cleaned");
        copy_to_file(fs, source, 0..part.valid_bytes, &staged)?;
        fs.rename(&staged, &log)?;
        Ok(part.valid_bytes)
    }
}
