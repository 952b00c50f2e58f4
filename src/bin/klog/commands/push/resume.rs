//! Finds where each log continues, from the progress topic.

use klog::unstable::{Evidence, describe_losses, lost_segments};
use klog::{Error, ErrorKind, Offset, Result};

use super::args::Loss;
use super::stream::Stream;
use super::{Pusher, source};
use crate::cluster::client::Client;
use crate::cluster::fault::Outcome;
use crate::cluster::ledger::{Ledger, Progress, Unreadable};
use crate::cluster::lineage::Lineage;
use crate::cluster::native::TopicIds;

/// What the cluster knows about a source.
pub(super) struct Known<'a> {
    pub(super) client: &'a Client,
    pub(super) ledger: &'a Ledger,
    pub(super) source: &'a str,
    pub(super) ids: &'a TopicIds,
}

impl Pusher<'_> {
    /// Sets the position of each stream, or marks it as stuck. Prints nothing.
    pub(super) fn resume(&self, known: &Known<'_>, streams: &mut [Stream]) -> Outcome<()> {
        for stream in streams {
            stream.problems.stuck = self.resume_one(known, stream)?.err();
            if stream.state.timers.is_some() {
                // Sending the timers again harms no consumer, and a restore uses only the latest series.
                stream.problems.warnings.clear();
                if stream.problems.stuck.take().is_some() || stream.progress.last.is_none() {
                    stream.restart_at(known.client.range(&stream.target)?.1)?;
                }
            }
        }
        Ok(())
    }

    fn resume_one(&self, known: &Known<'_>, stream: &mut Stream) -> Outcome<Result<()>> {
        let Known {
            client,
            ledger,
            source,
            ids,
        } = *known;
        stream.read_writers()?;
        let id = ids.get(&*stream.target.topic).copied();
        stream.progress.target_id = id.flatten();
        stream.state.is_restorable = ledger.head_of(source).is_some();
        let is_store = crate::store::dir_of(&self.dirs).is_some();
        let (name, topic) = (stream.log.partition().clone(), &self.args.progress_topic);
        let key = stream.key(source);
        let (stored, unreadable) = (ledger.progress(&key), ledger.unreadable(&key));
        let remembered = self.pushed.get(&name).map(|(_, progress)| progress);
        let progress = stored.map(|(progress, _)| progress).or(remembered);
        let problem = match unreadable {
            Some(Unreadable::LaterVersion) => Some(format!(
                "a later release of klog wrote its progress to {topic}; upgrade klog"
            )),
            Some(Unreadable::Foreign)
                if progress.is_none() && stream.named_in(self.resume_at).is_none() =>
            {
                Some(format!(
                    "another program has overwritten its progress in {topic}; pass --resume-at {name}=OFFSET with the first unsent offset"
                ))
            }
            _ => None,
        };
        if let Some(problem) = problem {
            return Ok(Err(Error::new(
                ErrorKind::CorruptState,
                format!("{name}: {problem}"),
            )));
        }
        let Some(progress) = progress else {
            let warning = match self.args.source {
                Some(_) => Ok(None),
                None => source::check_others(ledger, source, stream),
            };
            if is_store && !self.args.status {
                let end = client.range(&stream.target)?.1;
                stream.progress.lineage = Some(match stream.named_in(self.resume_at) {
                    None => Lineage::starting_at(end)?,
                    Some(_) => Lineage::unknown_below(end)?,
                });
            }
            if let Some(error) = self.rivalry(ledger, source, stream)? {
                return Ok(Err(error));
            }
            return Ok(warning.and_then(|warning| {
                stream.problems.warnings.extend(warning);
                stream.begin(self.resume_at)
            }));
        };
        let is_same_topic = id.is_some_and(|id| {
            id.zip(progress.target_id)
                .is_none_or(|(now, then)| now == then)
        });
        let end = is_same_topic
            .then(|| client.range(&stream.target))
            .transpose()?;
        let accepted = self.accepted_losses(known, progress, stream)?;
        let mut progress = progress.clone();
        if is_store && progress.lineage.is_none() {
            progress.lineage = Some(Lineage {
                began: 0,
                ..Lineage::unknown_below(progress.target_next)?
            });
        }
        let resumed = stream.resume(
            &progress,
            end.map(|(_, end)| end),
            self.resume_at,
            &accepted,
        );
        if let Some((_, end)) = end {
            let others = ledger.others_in(source, &stream.target, stream.progress.target_id);
            let offsets: Vec<_> = others.into_iter().map(|(_, offsets)| offsets).collect();
            stream.catch_up(end, &offsets);
        }
        if stored.is_none() {
            stream.problems.warnings.push(format!(
                "{topic} has lost the progress of {name}; continuing at offset {}",
                stream.progress.next
            ));
        }
        stream.is_dirty |=
            unreadable.is_some() || stored.is_none_or(|(_, place)| place != self.place);
        Ok(resumed.and_then(|()| self.check_unsent(stream)))
    }

    /// The losses that a stream continues after, from its `stored` progress.
    fn accepted_losses(
        &self,
        known: &Known<'_>,
        stored: &Progress,
        stream: &mut Stream,
    ) -> Result<Vec<Loss>> {
        let mut accepted = self.args.continue_after.clone();
        // An application empties a topic by deleting and declaring it. That loses nothing, and must not stop the states.
        if self.sends_states
            && stored.log_id != stream.progress.log_id
            && self.has_deleted_earlier(known.ledger, known.source, stream)?
        {
            accepted.push(Loss::Recreated);
            if stored.last.is_some() {
                let text = format!(
                    "{}: the store has deleted the earlier topic of this name. Its records leave the state, but Kafka's consumers still find them in {}",
                    stream.log.partition(),
                    stream.target
                );
                // The consumers of a table cannot tell its earlier keys from the present ones.
                if stream.log.config().kind() == Some(klog::TopicKind::Table) {
                    stream.problems.stale_keys = Some(text);
                } else {
                    stream.problems.warnings.push(text);
                }
            }
        }
        Ok(accepted)
    }

    /// Fails if a stream would skip a lost segment, whose file may still be put back.
    fn check_unsent(&self, stream: &Stream) -> Result<()> {
        if self.args.continue_after.contains(&Loss::Deleted) || stream.state.timers.is_some() {
            return Ok(());
        }
        let mut lost = lost_segments(&klog::RealFs, &stream.log.dir(), Evidence::Manifest)?;
        lost.retain(|lost| {
            stream.progress.next < lost.offsets.end && lost.offsets.end < Offset::MAX
        });
        describe_losses(&lost).map_or(Ok(()), |text| {
            let text = format!(
                "{}: {text}. --continue-after deleted sends the later records",
                stream.log.partition()
            );
            Err(Error::new(ErrorKind::OffsetOutOfRange, text))
        })
    }
}

/// Prints the warnings of the streams that can continue.
pub(super) fn warn(streams: &[Stream], follows: bool) {
    let streams = streams
        .iter()
        .filter(|stream| stream.problems.stuck.is_none());
    for warning in streams.clone().flat_map(|stream| &stream.problems.warnings) {
        eprintln!("klog: warning: {warning}");
    }
    // Logs that were pushed before, or will be followed, and whose writer history does not cover their records.
    let mut unproven = streams
        .filter(|stream| (follows || stream.progress.last.is_some()) && stream.is_unproven())
        .map(|stream| stream.log.partition());
    let Some(first) = unproven.next() else { return };
    let others = match unproven.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    crate::output::terminal::warn_once(
        "unproven",
        format_args!(
            "{first}{others}: the writer history is incomplete, as in a broker's log. Records that replace pushed ones are detected only if the last pushed offset holds a different record"
        ),
    );
}
