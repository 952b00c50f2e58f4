//! The producer: sends records, collects their acknowledgements, and commits them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::ops::Range;
use std::time::Duration;

use klog::unstable::format::record::Record;
use klog::{Error, ErrorKind, Offset, TopicPartition};
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, Message, OwnedHeaders};
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext, PurgeConfig,
};
use rdkafka::{ClientContext, TopicPartitionList};

use crate::cluster::fault::{Fault, Outcome, SLOW_LINK, Stopwatch, code_of, fatal};
use crate::cluster::native::{TopicIds, commit_in_transaction, topic_ids};
use crate::cluster::offset_map::{Run, add_record};
use crate::cluster::ranges::RangeSet;
use crate::cluster::settings::{Observer, Settings};
use crate::signals;

/// rdkafka's own `flush` waits in steps of 100 ms, which would dominate a small transaction.
const STEP: Duration = Duration::from_millis(2);
/// How long an abort may take while the cluster is failing.
const BRIEF: Duration = Duration::from_secs(2);
const UNCOUNTED_MAX: usize = 32 << 20;

/// Batches that a broker refused because of their records.
pub(crate) struct Refusal {
    pub(crate) target: TopicPartition,
    /// The local offsets of those records.
    pub(crate) offsets: Range<Offset>,
    pub(crate) error: Error,
}

/// What a partition has acknowledged.
#[derive(Default)]
struct Acknowledged {
    /// The offset after the last record.
    end: i64,
    /// The records since [`Sender::track`].
    runs: Option<Vec<Run>>,
    /// The offsets of the records of this transaction.
    offsets: RangeSet,
}

struct Reports {
    observer: Observer,
    /// By topic and partition.
    acknowledged: Mutex<BTreeMap<String, BTreeMap<i32, Acknowledged>>>,
    fault: Mutex<Option<Fault>>,
    refusal: Mutex<Option<Refusal>>,
}

impl Reports {
    fn with_partition<T>(
        &self,
        topic: &str,
        partition: i32,
        work: impl FnOnce(&mut Acknowledged) -> T,
    ) -> T {
        let mut topics = self.acknowledged.lock();
        let partitions = match topics.get_mut(topic) {
            Some(partitions) => partitions,
            None => topics.entry(topic.to_owned()).or_default(),
        };
        work(partitions.entry(partition).or_default())
    }

    fn note_failure(&self, target: TopicPartition, offset: Offset, error: &KafkaError) {
        let action = format!("send offset {offset} to {target}");
        let fault = Fault::needing(
            action,
            error,
            format_args!("Write on topic {}", target.topic),
        );
        let cause = match (code_of(error), &fault) {
            (Code::InvalidDifferentRecord, _) => Some(Error::invalid_record(fault.to_string())),
            (
                Code::MessageSizeTooLarge
                | Code::MessageBatchTooLarge
                | Code::InvalidTimestamp
                | Code::InvalidRecord,
                Fault::Fatal(cause),
            ) => Some(cause.clone()),
            _ => None,
        };
        if let Some(error) = cause {
            self.note_refusal(target, offset, error);
        }
        // One rejected record fails the others of its transaction, and their reports may come first.
        let mut known = self.fault.lock();
        if matches!(
            (&*known, &fault),
            (None, _) | (Some(Fault::Transient(_)), Fault::Fatal(_))
        ) {
            *known = Some(fault);
        }
    }

    /// Collects the refused offsets of the first partition that refuses any.
    fn note_refusal(&self, target: TopicPartition, offset: Offset, error: Error) {
        match &mut *self.refusal.lock() {
            Some(known) if known.target == target => {
                let offsets = &mut known.offsets;
                *offsets = offsets.start.min(offset)..offsets.end.max(offset.next());
            }
            Some(_) => {}
            none => {
                let offsets = offset..offset.next();
                *none = Some(Refusal {
                    target,
                    offsets,
                    error,
                });
            }
        }
    }
}

impl ClientContext for Reports {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, line: &str) {
        self.observer.log(level, facility, line);
    }
}

impl ProducerContext for Reports {
    /// The record's offset in the source.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, offset: usize) {
        let offset = Offset(offset.try_into().unwrap_or_default());
        match result {
            Ok(record) => self.with_partition(record.topic(), record.partition(), |known| {
                known.end = known.end.max(record.offset() + 1);
                known.offsets.insert(record.offset()..record.offset() + 1);
                if let Some(runs) = &mut known.runs {
                    add_record(runs, offset, record.offset());
                }
            }),
            Err((error, record)) => self.note_failure(
                TopicPartition::new(record.topic(), record.partition()),
                offset,
                error,
            ),
        }
    }
}

pub(crate) struct Sender {
    producer: BaseProducer<Reports>,
    /// The topics that it writes to, as they were at the start.
    pub(crate) ids: TopicIds,
    /// The name of the codec that it compresses with.
    pub(crate) codec: String,
    pub(crate) is_transactional: bool,
    /// Bytes of keys and headers since the last flush.
    uncounted: Cell<usize>,
    timeout: Duration,
}

impl Sender {
    /// With a transactional id, this fences earlier producers and ends their open transaction.
    pub(crate) fn new(
        settings: &Settings,
        transactional_id: Option<&str>,
        batch_bytes: i64,
        ids: TopicIds,
    ) -> Outcome<Self> {
        let batch_bytes = batch_bytes.to_string();
        let codec = settings.get("compression.type").unwrap_or("lz4");
        let defaults = [
            ("enable.idempotence", "true"),
            ("compression.type", codec),
            ("batch.size", &batch_bytes),
            ("linger.ms", "10"),
            // The broker decides whether a record is too large.
            ("message.max.bytes", "1000000000"),
            ("queue.buffering.max.kbytes", "32768"),
        ];
        let mut fixed = vec![("acks", "all")];
        fixed.extend(transactional_id.map(|id| ("transactional.id", id)));
        if settings
            .get("enable.idempotence")
            .is_some_and(|value| value != "true")
        {
            // Retries would reorder the records.
            fixed.push(("max.in.flight", "1"));
        }
        let reports = Reports {
            observer: settings.observer(),
            acknowledged: Mutex::default(),
            fault: Mutex::default(),
            refusal: Mutex::default(),
        };
        let producer: BaseProducer<_> = settings.client(reports, &defaults, &fixed)?;
        if let Some(id) = transactional_id {
            producer.init_transactions(settings.timeout).map_err(|e| {
                Fault::needing(
                    "start transactions (--at-least-once needs none)",
                    &e,
                    format_args!("Write on the transactional id {id}"),
                )
            })?;
        }
        Ok(Self {
            producer,
            ids,
            codec: codec.to_owned(),
            uncounted: Cell::new(0),
            is_transactional: transactional_id.is_some(),
            timeout: settings.timeout,
        })
    }

    /// Commits what `work` sends. After a fault, the sender must not be used again.
    ///
    /// A signal aborts the transaction, and then ends the process. Without a transaction it waits until `work` is done, so
    /// that no record is repeated.
    pub(crate) fn transaction(&self, work: impl FnOnce() -> Outcome<()>) -> Outcome<()> {
        signals::deferred(|| {
            if self.is_transactional {
                self.producer
                    .begin_transaction()
                    .map_err(|e| Fault::of("begin a transaction", &e))?;
            }
            for known in self
                .producer
                .context()
                .acknowledged
                .lock()
                .values_mut()
                .flat_map(BTreeMap::values_mut)
            {
                known.offsets = RangeSet::default();
            }
            match work().and_then(|()| self.flush()) {
                Ok(()) if self.is_transactional => self
                    .producer
                    .commit_transaction(self.timeout)
                    .map_err(|e| Fault::of("commit a transaction", &e)),
                Ok(()) => Ok(()),
                Err(fault) => {
                    let is_failing = matches!(fault, Fault::Transient(_));
                    self.abort(if is_failing { BRIEF } else { self.timeout });
                    Err(fault)
                }
            }
        })
    }

    /// Only unblocks consumers early: the broker aborts a transaction after its timeout in any case.
    fn abort(&self, timeout: Duration) {
        self.producer.purge(PurgeConfig::default().queue());
        if self.wait_for_queue(0, timeout, || false).is_ok() && self.is_transactional {
            let _ = self.producer.abort_transaction(timeout);
        }
    }

    /// The records that made the last transaction fail, if any did.
    pub(crate) fn take_refusal(&self) -> Option<Refusal> {
        self.producer.context().refusal.lock().take()
    }

    /// Header names must be UTF-8.
    pub(crate) fn send(&self, target: &TopicPartition, record: &Record<'_>) -> Outcome<()> {
        let offset = record.offset;
        let mut message =
            BaseRecord::with_opaque_to(&target.topic, offset.0.try_into().unwrap_or(usize::MAX))
                .timestamp(record.timestamp.0);
        (message.key, message.payload) = (record.key, record.value);
        for header in record.headers {
            let key = &String::from_utf8_lossy(header.key);
            message.headers = Some(message.headers.unwrap_or_else(OwnedHeaders::new).insert(
                Header {
                    key,
                    value: header.value,
                },
            ));
        }
        if record.timestamp.0 == 0 {
            crate::output::terminal::warn_once(
                "time 0",
                format_args!(
                    "{target}: the timestamp 0 (first at offset {offset}) is sent as 1 ms, because librdkafka reads 0 as the current time"
                ),
            );
            message.timestamp = Some(1);
        }
        self.enqueue(target, message)
    }

    pub(crate) fn send_text(&self, target: &TopicPartition, key: &str, value: &str) -> Outcome<()> {
        self.enqueue(
            target,
            BaseRecord::with_opaque_to(&target.topic, 0)
                .key(key.as_bytes())
                .payload(value.as_bytes()),
        )
    }

    pub(crate) fn send_tombstone(&self, target: &TopicPartition, key: &[u8]) -> Outcome<()> {
        let record = BaseRecord::with_opaque_to(&target.topic, 0);
        self.enqueue(target, record.key(key))
    }

    fn enqueue(
        &self,
        target: &TopicPartition,
        mut message: BaseRecord<'_, [u8], [u8], usize>,
    ) -> Outcome<()> {
        message.partition = Some(target.partition);
        while let Err((error, unsent)) = self.producer.send(message) {
            message = unsent;
            let action = format!("send offset {} to {target}", message.delivery_opaque);
            if error != KafkaError::MessageProduction(Code::QueueFull) {
                // A delivery report may have the cause.
                return self.flush().and(Err(Fault::of(action, &error)));
            }
            match self.producer.in_flight_count() {
                0 => {
                    return fatal(
                        ErrorKind::MessageTooLarge,
                        format!(
                            "cannot {action}: the record exceeds -X queue.buffering.max.kbytes"
                        ),
                    );
                }
                queued => {
                    self.wait_for_queue(queued - 1, self.timeout, || self.is_interrupted())?;
                }
            }
        }
        Ok(())
    }

    /// Bounds the memory of keys and headers. librdkafka's queue limit counts only values.
    pub(crate) fn account(&self, bytes: usize) -> Outcome<()> {
        self.uncounted.update(|sum| sum + bytes);
        if self.uncounted.get() > UNCOUNTED_MAX {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Waits until every record is acknowledged.
    pub(crate) fn flush(&self) -> Outcome<()> {
        self.uncounted.set(0);
        let waited = self.wait_for_queue(0, self.timeout, || self.is_interrupted());
        self.producer
            .context()
            .fault
            .lock()
            .take()
            .map_or(waited, Err)
    }

    fn is_interrupted(&self) -> bool {
        self.is_transactional && signals::is_pending()
    }

    fn wait_for_queue(
        &self,
        at_most: i32,
        timeout: Duration,
        gives_up: impl Fn() -> bool,
    ) -> Outcome<()> {
        let (mut fewest, mut idle) = (i32::MAX, Stopwatch::start());
        loop {
            match self.producer.in_flight_count() {
                queued if queued <= at_most => return Ok(()),
                queued if queued < fewest => (fewest, idle) = (queued, Stopwatch::start()),
                _ if gives_up() => return fatal(ErrorKind::Cancelled, "interrupted".to_owned()),
                _ if idle.elapsed() >= timeout => {
                    return Err(Fault::Transient(format!(
                        "the cluster has acknowledged no record for {timeout:?}. {SLOW_LINK}"
                    )));
                }
                // Polling with a timeout would spin during its last millisecond.
                _ => std::thread::park_timeout(STEP),
            }
            self.poll();
        }
    }

    /// Ends the session if one of these topics was deleted or re-created, which librdkafka does not report. The next
    /// session finds out what was lost.
    pub(crate) fn check_unchanged<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str> + Clone,
    ) -> Outcome<()> {
        let now = topic_ids(self.producer.client(), names.clone(), self.timeout)?;
        match names.find(|name| now.get(*name) != self.ids.get(*name)) {
            Some(name) => Err(Fault::Transient(format!(
                "topic {name} was deleted or re-created"
            ))),
            None => Ok(()),
        }
    }

    /// Handles one pending report or log line.
    pub(crate) fn poll(&self) {
        self.producer.poll(Duration::ZERO);
    }

    /// The offset after the last record that the partition acknowledged to this sender, or 0.
    pub(crate) fn end_of(&self, target: &TopicPartition) -> i64 {
        self.with_target(target, |known| known.end)
    }

    /// Starts to note where the partition stores the records.
    pub(crate) fn track(&self, target: &TopicPartition) {
        self.with_target(target, |known| known.runs = Some(Vec::new()));
    }

    /// Ends [`Self::track`], and returns the acknowledged records.
    pub(crate) fn take_runs(&self, target: &TopicPartition) -> Option<Vec<Run>> {
        self.with_target(target, |known| known.runs.take())
    }

    /// The offsets that the partition has given to the records of this transaction.
    pub(crate) fn offsets_in(&self, target: &TopicPartition) -> RangeSet {
        self.with_target(target, |known| known.offsets.clone())
    }

    fn with_target<T>(
        &self,
        target: &TopicPartition,
        work: impl FnOnce(&mut Acknowledged) -> T,
    ) -> T {
        let reports = self.producer.context();
        reports.with_partition(&target.topic, target.partition, work)
    }

    /// Adds a group's offsets to the transaction.
    pub(crate) fn commit_offsets(
        &self,
        group: &CStr,
        offsets: &TopicPartitionList,
    ) -> Result<(), Code> {
        commit_in_transaction(self.producer.client(), group, offsets, self.timeout)
    }
}
