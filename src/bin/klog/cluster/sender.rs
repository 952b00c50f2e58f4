//! The producer: sends records, collects their acknowledgements, and commits them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use klog::error::ErrorKind;
use klog::format::record::Record;
use klog::types::TopicPartition;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, Message, OwnedHeaders};
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext, PurgeConfig,
};

use super::fault::{Fault, Outcome, Stopwatch, fatal};
use super::settings::{Observer, Settings};
use super::topic_ids::{TopicIds, topic_ids};

/// rdkafka's own `flush` waits in steps of 100 ms, which would dominate a small transaction.
const STEP: Duration = Duration::from_millis(2);
const UNCOUNTED_MAX: usize = 32 << 20;

struct Reports {
    observer: Observer,
    /// By topic and partition, the offset after the last acknowledged record.
    ends: Mutex<BTreeMap<String, BTreeMap<i32, i64>>>,
    fault: Mutex<Option<Fault>>,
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
        match result {
            Ok(record) => {
                let (mut ends, end) = (self.ends.lock(), record.offset() + 1);
                if let Some(partitions) = ends.get_mut(record.topic()) {
                    let known = partitions.entry(record.partition()).or_default();
                    *known = end.max(*known);
                } else {
                    ends.insert(
                        record.topic().to_owned(),
                        [(record.partition(), end)].into(),
                    );
                }
            }
            Err((error, record)) => {
                // One rejected record fails the others of its transaction, and their reports may come first.
                let mut known = self.fault.lock();
                let fault = Fault::of(
                    format_args!(
                        "send offset {offset} to {}-{}",
                        record.topic(),
                        record.partition()
                    ),
                    error,
                );
                if matches!(
                    (&*known, &fault),
                    (None, _) | (Some(Fault::Transient(_)), Fault::Fatal(_))
                ) {
                    *known = Some(fault);
                }
            }
        }
    }
}

pub(super) struct Sender {
    producer: BaseProducer<Reports>,
    /// The topics that it writes to, as they were at the start.
    pub(super) ids: TopicIds,
    is_transactional: bool,
    /// Bytes of keys and headers since the last flush.
    uncounted: Cell<usize>,
    timeout: Duration,
}

impl Sender {
    /// With a transactional id, this fences earlier producers and ends their open transaction.
    pub(super) fn new(
        settings: &Settings,
        transactional_id: Option<&str>,
        batch_bytes: u32,
        ids: TopicIds,
    ) -> Outcome<Self> {
        let batch_bytes = batch_bytes.to_string();
        let defaults = [
            ("enable.idempotence", "true"),
            ("compression.type", "lz4"),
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
            ends: Mutex::default(),
            fault: Mutex::default(),
        };
        let producer: BaseProducer<_> = settings.client(reports, &defaults, &fixed)?;
        if transactional_id.is_some() {
            producer
                .init_transactions(settings.timeout)
                .map_err(|e| Fault::of("start transactions (--at-least-once needs none)", &e))?;
        }
        Ok(Self {
            producer,
            ids,
            uncounted: Cell::new(0),
            is_transactional: transactional_id.is_some(),
            timeout: settings.timeout,
        })
    }

    /// Commits what `work` sends. After a fault, the sender must not be used again.
    pub(super) fn transaction<T>(&self, work: impl FnOnce() -> Outcome<T>) -> Outcome<T> {
        if self.is_transactional {
            self.producer
                .begin_transaction()
                .map_err(|e| Fault::of("begin a transaction", &e))?;
        }
        match work().and_then(|done| self.flush().map(|()| done)) {
            Ok(done) if self.is_transactional => self
                .producer
                .commit_transaction(self.timeout)
                .map(|()| done)
                .map_err(|e| Fault::of("commit a transaction", &e)),
            Err(fault @ Fault::Fatal(_)) if self.is_transactional => {
                // Only to unblock consumers early: the broker aborts it after its timeout in any case.
                self.producer.purge(PurgeConfig::default().queue());
                let _ = self.flush();
                let _ = self.producer.abort_transaction(self.timeout);
                Err(fault)
            }
            outcome => outcome,
        }
    }

    pub(super) fn send(&self, target: &TopicPartition, record: &Record<'_>) -> Outcome<()> {
        let offset = record.offset;
        let mut message =
            BaseRecord::with_opaque_to(&target.topic, offset.0.try_into().unwrap_or(usize::MAX))
                .timestamp(record.timestamp.0);
        (message.key, message.payload) = (record.key, record.value);
        for header in record.headers {
            let Ok(key) = std::str::from_utf8(header.key) else {
                return fatal(
                    ErrorKind::InvalidRecord,
                    format!("cannot send offset {offset} to {target}: a header name is not UTF-8"),
                );
            };
            message.headers = Some(message.headers.unwrap_or_else(OwnedHeaders::new).insert(
                Header {
                    key,
                    value: header.value,
                },
            ));
        }
        if record.timestamp.0 == 0 {
            crate::terminal::warn_once(
                "time 0",
                format_args!(
                    "{target}: the timestamp 0 (first at offset {offset}) is sent as 1 ms, because librdkafka reads 0 as the current time"
                ),
            );
            message.timestamp = Some(1);
        }
        self.enqueue(target, message)
    }

    pub(super) fn send_text(&self, target: &TopicPartition, key: &str, value: &str) -> Outcome<()> {
        self.enqueue(
            target,
            BaseRecord::with_opaque_to(&target.topic, 0)
                .key(key.as_bytes())
                .payload(value.as_bytes()),
        )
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
                queued => self.wait_for_queue(queued - 1)?,
            }
        }
        Ok(())
    }

    /// Bounds the memory of keys and headers. librdkafka's queue limit counts only values.
    pub(super) fn account(&self, bytes: usize) -> Outcome<()> {
        self.uncounted.update(|sum| sum + bytes);
        if self.uncounted.get() > UNCOUNTED_MAX {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Waits until every record is acknowledged.
    pub(super) fn flush(&self) -> Outcome<()> {
        self.uncounted.set(0);
        let waited = self.wait_for_queue(0);
        self.producer
            .context()
            .fault
            .lock()
            .take()
            .map_or(waited, Err)
    }

    fn wait_for_queue(&self, at_most: i32) -> Outcome<()> {
        let (mut fewest, mut idle) = (i32::MAX, Stopwatch::start());
        loop {
            match self.producer.in_flight_count() {
                queued if queued <= at_most => return Ok(()),
                queued if queued < fewest => (fewest, idle) = (queued, Stopwatch::start()),
                _ if idle.elapsed() >= self.timeout => {
                    return Err(Fault::Transient(
                        "the cluster does not acknowledge records".to_owned(),
                    ));
                }
                // Polling with a timeout would spin during its last millisecond.
                _ => std::thread::park_timeout(STEP),
            }
            self.poll();
        }
    }

    /// Ends the session if one of these topics was deleted or re-created, which librdkafka does not report. The next
    /// session finds out what was lost.
    pub(super) fn check_unchanged<'a>(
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
    pub(super) fn poll(&self) {
        self.producer.poll(Duration::ZERO);
    }

    /// The offset after the last record that the partition acknowledged to this sender, or 0.
    pub(super) fn end_of(&self, target: &TopicPartition) -> i64 {
        let ends = self.producer.context().ends.lock();
        ends.get(&*target.topic)
            .and_then(|partitions| partitions.get(&target.partition))
            .copied()
            .unwrap_or(0)
    }
}
