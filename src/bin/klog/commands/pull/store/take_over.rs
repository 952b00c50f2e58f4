//! The cluster's side of `klog pull --take-over`: it fences the pusher of a lost store, and records the restored logs as pushed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use klog::unstable::Identity;
use klog::{Clock, Log, Offset, Result, SystemClock, TopicPartition};

use crate::cluster::client::Client;
use crate::cluster::continuity::Writers;
use crate::cluster::fault::Outcome;
use crate::cluster::fingerprint::last_record;
use crate::cluster::ledger::{Ledger, Progress, claim_id, encode_claim, place_of, progress_key};
use crate::cluster::lineage::Lineage;
use crate::cluster::native::TopicIds;
use crate::cluster::offsets_logs::OffsetsLogs;
use crate::cluster::sender::Sender;
use crate::cluster::settings::Settings;
use crate::cluster::state::{HEAD, with_identity};

/// A lost store that turns up again is recognised after this many take-overs.
const REPLACED_MAX: usize = 8;
const LOST_CLAIMS_MAX: u32 = 2;

/// A log whose offsets are the cluster's, and that has all it will get from there.
pub(super) struct Restored {
    pub(super) log: Arc<Log>,
    pub(super) target: TopicPartition,
    /// The cluster's offset after the last record that was restored or undone.
    pub(super) target_next: i64,
    pub(super) lineage: Lineage,
}

pub(super) struct TakeOver<'a> {
    sender: Sender,
    progress_log: &'a TopicPartition,
    source: String,
    place: String,
}

/// The ids of the logs that a restore of the `lost` one replaces.
fn replaced_by_successor(lost: &Progress) -> Vec<String> {
    let earlier = lost.lineage.iter().flat_map(|lineage| &lineage.replaced);
    lost.log_id
        .iter()
        .chain(earlier)
        .take(REPLACED_MAX)
        .cloned()
        .collect()
}

/// The claims of one command. It outlasts a pusher that restarts, but two take-overs must not fence each other for ever.
#[derive(Default)]
pub(in crate::commands::pull) struct Claims {
    last: RefCell<Option<String>>,
    lost: Cell<u32>,
}

impl Claims {
    /// Returns the id for a new claim.
    fn renew(&self, ledger: &Ledger, source: &str, place: &str) -> Result<String> {
        let id = claim_id(place)?;
        if let Some(last) = self.last.replace(Some(id.clone()))
            && let Err(fenced) = ledger.check_claim(source, &last)
            && self.lost.replace(self.lost.get() + 1) >= LOST_CLAIMS_MAX
        {
            return Err(fenced.context("stop the other push or take-over, and run this one again"));
        }
        Ok(id)
    }
}

impl<'a> TakeOver<'a> {
    /// Ends the open transaction of `source`, and makes its pusher exit. Returns the final progress too.
    pub(super) fn claim(
        settings: &Settings,
        reader: &Client,
        progress_log: &'a TopicPartition,
        source: &str,
        dir: &Path,
        (claims, earlier): (&Claims, &Ledger),
    ) -> Outcome<(Self, Ledger)> {
        let place = place_of(dir)?;
        let id = claims.renew(earlier, source, &place)?;
        let transactional_id = format!("klog-push-{source}");
        let sender = Sender::new(settings, Some(&transactional_id), 1 << 19, TopicIds::new())?;
        let claim = encode_claim(&id, false);
        sender.transaction(|| sender.send_text(progress_log, source, &claim))?;
        let ledger = Ledger::read_to(reader, progress_log, sender.end_of(progress_log) - 1)?;
        let take_over = Self {
            sender,
            progress_log,
            source: source.to_owned(),
            place,
        };
        Ok((take_over, ledger))
    }

    /// Gives the state to the generation in `identity`, and replaces the progress of the source. A push then continues at the ends of
    /// the `logs`.
    pub(super) fn finish(
        self,
        ledger: &Ledger,
        identity: Identity,
        logs: Vec<Restored>,
        offsets_logs: &OffsetsLogs,
    ) -> Outcome<()> {
        let mut records = BTreeMap::new();
        // The application will create the logs that are younger than the state again.
        for entry in ledger.entries().filter(|entry| entry.source == self.source) {
            let progress = Progress {
                target_next: entry.progress.target_next,
                target_id: entry.progress.target_id,
                lineage: Some(Lineage {
                    replaced: replaced_by_successor(entry.progress),
                    began: entry
                        .progress
                        .lineage
                        .as_ref()
                        .map_or(0, |lineage| lineage.began),
                    ..Lineage::starting_at(entry.progress.target_range().end)?
                }),
                ..Progress::new(None, Offset::ZERO)
            };
            records.insert(
                progress_key(entry.source, entry.log, entry.target),
                progress,
            );
        }
        for restored in logs {
            let log = &restored.log;
            let mut writers = Writers::new(log)?;
            writers.reload(log)?;
            let log_id = writers.log_id(log);
            let key = progress_key(&self.source, log.partition(), &restored.target.topic);
            let mut lineage = restored.lineage;
            if let Some((lost, _)) = ledger.progress(&key) {
                lineage.replaced = replaced_by_successor(lost);
                lineage.replaced.retain(|id| Some(id) != log_id.as_ref());
            }
            let progress = Progress {
                last: last_record(log)?,
                target_next: restored.target_next,
                target_id: log.topic_id(),
                complete_at: Some(SystemClock.now()),
                lineage: Some(lineage),
                writer: writers.before(log.end_offset()),
                ..Progress::new(log_id, log.end_offset())
            };
            records.insert(key, progress);
        }
        let head = ledger
            .head_of(&self.source)
            .and_then(|head| with_identity(head, identity, offsets_logs));
        self.sender.transaction(|| {
            if let Some(head) = &head {
                self.sender.send_text(
                    self.progress_log,
                    &format!("{} {HEAD}", self.source),
                    head,
                )?;
            }
            records.iter().try_for_each(|(key, progress)| {
                (self.sender).send_text(self.progress_log, key, &progress.encode(&self.place))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_take_over_that_is_fenced_again_and_again_gives_up() {
        let (claims, mut ledger) = (Claims::default(), Ledger::default());
        let mut renew = |winner: Option<&str>| {
            let id = claims.renew(&ledger, "source", "place")?;
            let claim = encode_claim(winner.unwrap_or(&id), false);
            assert!(ledger.apply("source", Some(claim.as_bytes())).is_ok());
            Result::Ok(())
        };
        // Its own retries do not count.
        (0..10).for_each(|_| renew(None).unwrap());
        (0..=LOST_CLAIMS_MAX).for_each(|_| renew(Some("other")).unwrap());
        assert!(
            renew(None)
                .unwrap_err()
                .message()
                .contains("stop the other")
        );
    }
}
