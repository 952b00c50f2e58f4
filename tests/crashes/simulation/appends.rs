//! Appends of every kind.

use std::sync::Arc;

use klog::unstable::format::builder::BatchOptions;
use klog::{
    AppendOptions, AppendResult, Appender, AppenderOptions, BatchBuilder, Codec, CreateOptions,
    LeaderEpoch, Log, Offset, Origin, Patience, ProducerId, ProducerStamp, TxnMarker,
    WriteDurability,
};

use super::coverage::Milestone;
use super::guarantees::Request;
use super::machine::VOLUMES;
use super::model::{Entry, IDEMPOTENT_PRODUCER, LogModel, Producer, key_name};
use super::observe::Loss;
use super::rules::{Checked, Rule};
use super::script::{Class, Load, Mode, NULL_KEY, Records, Via};
use super::tables::unless_deleted;
use super::world::{Outcome, TOPICS, World, partition, topic_of};

/// More than a record's share of a batch header and of a codec's frame.
pub(super) const OVERHEAD_BYTES: u64 = 150;

pub(super) fn durability(sync: bool) -> WriteDurability {
    if sync {
        WriteDurability::Synced
    } else {
        WriteDurability::PageCache
    }
}

pub(super) fn builder_of(entries: &[Entry]) -> klog::Result<BatchBuilder> {
    let mut builder = BatchBuilder::new();
    for entry in entries {
        entry.push_into(&mut builder)?;
    }
    Ok(builder)
}

fn send(
    log: &Arc<Log>,
    entries: &[Entry],
    via: Via,
    mut options: AppendOptions,
) -> klog::Result<AppendResult> {
    match via {
        Via::Compressed => options.codec = Some(Codec::Snappy),
        Via::Codec(codec) => options.codec = Some(codec),
        Via::Conditional => options.expected_log_end = Some(Offset(entries[0].batch)),
        Via::Encoded => {
            let mut builder = builder_of(entries)?;
            return log.append_batches(builder.finish(&BatchOptions::default())?, &options);
        }
        Via::Replica | Via::Producers => {
            let mut bytes = Vec::new();
            for entry in entries.chunks(1) {
                let producer = match via {
                    Via::Producers => BatchOptions {
                        producer_id: ProducerId(1000 + entry[0].id.cast_signed()),
                        producer_epoch: 0,
                        base_sequence: 0,
                        ..BatchOptions::default()
                    },
                    _ => BatchOptions::default(),
                };
                bytes.extend_from_slice(builder_of(entry)?.finish(&BatchOptions {
                    base_offset: Offset(entry[0].batch),
                    leader_epoch: LeaderEpoch(0),
                    ..producer
                })?);
            }
            options.origin = Origin::Replication;
            return log.append_batches(&bytes, &options);
        }
        Via::Appender => {
            let options = AppenderOptions {
                append: options,
                ..AppenderOptions::default()
            };
            let appender = Appender::open(log, options)?;
            let fill = |builder: &mut _| entries.iter().try_for_each(|e| e.push_into(builder));
            let ticket = appender.add(&Patience::ENDLESS, fill)?;
            return appender.wait(ticket, &Patience::ENDLESS);
        }
        Via::Many if options.durability == WriteDurability::Synced => {
            let done = log.append_before_sync(&mut builder_of(entries)?, &options)?;
            return log.sync_appended(done.last_offset.next()).map(|()| done);
        }
        Via::Many | Via::Builder | Via::IfKey | Via::Idempotent | Via::Transaction(_) => {}
    }
    log.append(&mut builder_of(entries)?, &options)
}

/// Sends the idempotent producer's last batch again. `None` if it has none.
pub(super) fn resend(
    model: &LogModel,
) -> Option<impl FnOnce(&Arc<Log>) -> klog::Result<AppendResult> + use<>> {
    let last = model.producers.get(&IDEMPOTENT_PRODUCER)?;
    let entries = model.entries.range(last.last_batch.clone());
    let entries: Vec<Entry> = entries.map(|(_, entry)| entry.clone()).collect();
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(IDEMPOTENT_PRODUCER),
            epoch: last.epoch,
            base_sequence: last.next_sequence - i32::try_from(entries.len()).unwrap(),
            is_transactional: false,
        }),
        ..AppendOptions::default()
    };
    Some(move |log: &Arc<Log>| send(log, &entries, Via::Idempotent, options))
}

impl World {
    /// Creates a log if it does not exist. Returns whether it does now.
    pub(super) fn create(&mut self, log: usize) -> Checked<bool> {
        if self.logs[log].is_some() {
            return Ok(true);
        }
        let topic = topic_of(log);
        let is_first = (0..self.logs.len()).all(|i| topic_of(i) != topic || self.logs[i].is_none());
        let overrides = is_first.then(|| self.overrides(topic));
        let dir = if self.has(Mode::OneDir) { 0 } else { log % 2 };
        let options = CreateOptions {
            dir: Some(VOLUMES[dir].into()),
            ..CreateOptions::default()
        };
        self.doubts[log].is_created = true;
        let inner_count = self.running.inner_count;
        let created = self.owner_write(
            Request::new_log(dir, 0),
            |manager| {
                if let Some(overrides) = overrides {
                    manager.set_topic_config(TOPICS[topic], &overrides)?;
                }
                manager.get_or_create_log(&partition(log), &options)
            },
            |world, e| world.explains_corruption(Some(log), e),
        )?;
        if self.running.inner_count > inner_count && self.machine.is_limited() {
            // A follower may have opened the directory of a first attempt, which was removed for lack of space.
            self.readers.note_removal(log, -1);
        }
        // A backup may have copied the empty log, even if its creation has failed since.
        self.logs[log] = Some(LogModel {
            dir,
            ..LogModel::default()
        });
        self.backups.note_versions(&self.running.ops, &self.logs);
        if !matches!(created, Outcome::Done(_)) {
            self.logs[log] = None;
            // A follower may have seen the attempt.
            self.note_removal(log, -1);
        }
        Ok(self.logs[log].is_some())
    }

    /// The state of a producer. One whose state the log may have lost starts a new epoch.
    fn producer(&mut self, log: usize, id: i64) -> Producer {
        self.epoch += 1;
        let epoch = self.epoch;
        let known = self.model(log).producers.get(&id).cloned();
        known.unwrap_or(Producer {
            epoch,
            ..Producer::default()
        })
    }

    /// The entries that an append adds at the end of a log.
    pub(super) fn new_entries(&mut self, log: usize, records: Records, via: Via) -> Vec<Entry> {
        let (base, timestamp) = (self.model(log).end, self.now() - records.age_ms);
        let entry = |(offset, key)| {
            let entry = Entry {
                key: if records.key == NULL_KEY {
                    NULL_KEY
                } else {
                    key % self.keys
                },
                size: records.size,
                timestamp,
                batch: if via.is_replication() { offset } else { base },
                bytes: records.size as u64 + OVERHEAD_BYTES,
                producer: if let Via::Transaction(id) = via {
                    Some(id)
                } else {
                    None
                },
                ..Entry::default()
            };
            self.register(log, offset, entry)
        };
        (base..)
            .zip(records.key..)
            .take(records.count)
            .map(entry)
            .collect()
    }

    fn register(&mut self, log: usize, offset: i64, mut entry: Entry) -> Entry {
        let id = self.sent.len() as u64 + 1;
        entry.id = id;
        self.sent.insert(id, (log, offset, entry.clone()));
        entry
    }

    pub(super) fn append(&mut self, log: usize, records: Records, via: Via, sync: bool) -> Checked {
        if !self.create(log)? {
            return Ok(());
        }
        let (transaction, producer_id) = match via {
            Via::Transaction(id) => (Some(id), Some(id)),
            _ => (
                None,
                (via == Via::Idempotent).then_some(IDEMPOTENT_PRODUCER),
            ),
        };
        let producer = producer_id.map(|id| (id, self.producer(log, id)));
        let entries = self.new_entries(log, records, via);
        if via == Via::Producers {
            self.model(log).single_producers += records.count as u64;
        }
        let options = AppendOptions {
            durability: durability(sync),
            producer: producer.as_ref().map(|(id, producer)| ProducerStamp {
                id: ProducerId(*id),
                epoch: producer.epoch,
                base_sequence: producer.next_sequence,
                is_transactional: transaction.is_some(),
            }),
            ..AppendOptions::default()
        };
        let condition = match via {
            Via::IfKey => self.key_condition(log, &entries[0])?,
            _ => None,
        };
        let is_stored = self.store(log, &entries, sync, |log| match condition {
            Some((table, expected)) => unless_deleted(log, expected, |expected| {
                table.append_if(
                    log,
                    &key_name(entries[0].key),
                    expected,
                    &mut builder_of(&entries)?,
                    &options,
                )
            }),
            None => send(log, &entries, via, options),
        })?;
        let base = self.sent[&entries[0].id].1;
        let model = self.model(log);
        match producer {
            Some((id, mut producer)) if is_stored => {
                producer.next_sequence += i32::try_from(records.count).unwrap();
                producer.last_batch = base..base + i64::try_from(records.count).unwrap();
                model.producers.insert(id, producer);
            }
            Some((id, _)) if self.owner.must_reopen => drop(self.model(log).producers.remove(&id)),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn end_transaction(&mut self, log: usize, id: i64, commit: bool) -> Checked {
        let (offset, producer) = (self.model(log).end, self.producer(log, id));
        let entry = Entry {
            batch: offset,
            bytes: OVERHEAD_BYTES,
            producer: Some(id),
            marker: Some(commit),
            ..Entry::default()
        };
        let entry = self.register(log, offset, entry);
        let marker = TxnMarker {
            producer_id: ProducerId(id),
            producer_epoch: producer.epoch,
            commit,
            coordinator_epoch: 0,
        };
        let append = |log: &Arc<Log>| log.append_marker(&marker, &AppendOptions::default());
        self.store(log, &[entry], false, append).map(drop)
    }

    /// Makes an append and updates the model. Returns whether the records are known to be stored.
    fn store(
        &mut self,
        log: usize,
        entries: &[Entry],
        sync: bool,
        append: impl FnOnce(&Arc<Log>) -> klog::Result<AppendResult> + Send,
    ) -> Checked<bool> {
        let handle = self.log(log)?;
        let is_expected = |world: &Self, e: &klog::Error| world.explains_corruption(Some(log), e);
        let inner_count = self.running.inner_count;
        let active_base = || handle.segments().last().map(|active| active.base_offset());
        let earlier_base = active_base();
        let outcome = self.owner_write(
            self.request(&[(log, entries)]),
            |_| append(&handle),
            is_expected,
        )?;
        let base = self.model(log).end;
        let entries = &self.place(entries.to_vec(), base);
        match outcome {
            Outcome::Done(done) => {
                if self.has_derived_rolls() && active_base() != earlier_base {
                    self.reach(Milestone::DerivedRoll);
                }
                let now = self.now();
                let model = self.model(log);
                model.append(entries);
                model.appended_at.insert(model.end, now);
                if (done.first_offset.0, done.last_offset.0 + 1) != (base, model.end) {
                    return Rule::StoredOnce
                        .broken(format!("at offset {base} it returns {done:?}"));
                }
                for (_, entry) in model.entries.range_mut(base..) {
                    entry.bytes = done.bytes_appended.div_ceil(entries.len() as u64);
                }
                if sync {
                    model.set_durable_below(model.end);
                }
                Ok(true)
            }
            Outcome::Refused(e) if handle.end_offset().0 > base => {
                self.tolerate(Rule::FailedIsAbsent.broken(format!("it is stored despite {e:?}")))?;
                self.model(log).append(entries);
                Ok(true)
            }
            Outcome::Refused(_) => {
                if self.running.inner_count > inner_count {
                    self.note_rollback(log, entries);
                }
                Ok(false)
            }
            Outcome::Unknown => {
                self.doubts[log].appended.clone_from(entries);
                Ok(false)
            }
        }
    }

    /// Another process may have read the batches of an append before its rollback, as a crash would have left them.
    pub(super) fn note_rollback(&mut self, log: usize, entries: &[Entry]) {
        if self
            .running
            .ops
            .iter()
            .any(|op| op.class() == Class::Outside)
        {
            self.note_passing_state(log, |model| model.as_mut().unwrap().append(entries));
            let end = self.model(log).stored_end();
            self.note_removal(log, end);
        }
    }

    pub(super) fn retry(&mut self, log: usize) -> Checked {
        let (handle, end) = (self.log(log)?, self.model(log).end);
        let Some(resend) = resend(self.model(log)) else {
            return Ok(());
        };
        let is_expected = |world: &Self, e: &klog::Error| world.explains_corruption(Some(log), e);
        let model = self.model(log);
        let last = model
            .entries
            .range(model.producers[&IDEMPOTENT_PRODUCER].last_batch.clone());
        let entries: Vec<_> = last.map(|(_, entry)| entry.clone()).collect();
        let request = Request {
            is_retry: true,
            ..self.request(&[(log, &entries)])
        };
        self.owner_write(request, |_| resend(&handle), is_expected)?;
        if handle.end_offset().0 > end {
            return Rule::StoredOnce.broken("the retry is stored again");
        }
        Ok(())
    }

    pub(super) fn stream(&mut self, first: usize, load: Load) -> Checked {
        self.running.refusal = None;
        let mut records = load.records;
        for turn in 0..load.appends {
            let log = (first + turn % load.logs) % self.logs.len();
            self.clock.advance(1);
            self.append(log, records, load.via, false)?;
            if self.running.refusal.is_some() || self.is_stopping() {
                break;
            }
            if let Some(lag) = load.lag {
                let model = self.model(log);
                let position = (model.end - lag).max(model.commits[0].acknowledged);
                self.commit(log, 0, position, false)?;
            }
            if self.is_stopping() {
                break;
            }
            if !self.has(Mode::FullSize) && self.limit.is_some() {
                self.observe(Loss::Nothing)?;
            }
            if records.key != NULL_KEY && (turn + 1) % load.logs == 0 {
                records.key += records.count;
            }
        }
        Ok(())
    }

    pub(super) fn flood(&mut self, log: usize) -> Checked {
        for size in [350, 1]
            .into_iter()
            .filter(|_| self.has(Mode::SmallDisks) || self.has(Mode::DirLimit))
            .collect::<Vec<_>>()
        {
            self.running.refusal = None;
            for key in 0..60 {
                if self.running.refusal.is_some() || self.is_stopping() {
                    break;
                }
                let records = Records {
                    count: 1,
                    key,
                    size,
                    age_ms: 0,
                };
                self.append(log, records, Via::Builder, false)?;
                if !self.is_stopping() {
                    self.observe(Loss::Nothing)?;
                }
            }
        }
        Ok(())
    }
}
