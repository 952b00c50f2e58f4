//! Connecting to the cluster, and reading offsets and records from it.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::time::Duration;

use klog::{ErrorKind, TopicPartition};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::BorrowedMessage;
use rdkafka::{Offset, TopicPartitionList};

use super::fault::{Fault, Outcome, SLOW_LINK, Stopwatch, fatal};
use super::native::{Operation, TopicIds, check_allowed, group_offsets, topic_ids};
use super::reach::bootstrap_remedy;
use super::settings::{Observer, Settings};

pub(crate) const POLL: Duration = Duration::from_millis(100);

/// What a poll returned.
pub(crate) enum Event<'a> {
    Record(BorrowedMessage<'a>),
    /// The partition with this number has no more records for now.
    End(i32),
    Nothing,
}

/// A consumer that joins no group. It reads committed records unless told otherwise.
pub(crate) struct Client {
    pub(crate) consumer: BaseConsumer<Observer>,
    pub(crate) timeout: Duration,
}

impl Client {
    /// Creates a client, which connects when it is first used.
    pub(crate) fn new(settings: &Settings, fixed: &[(&str, &str)]) -> Outcome<Self> {
        let defaults = [
            ("group.id", "klog"),
            ("enable.auto.commit", "false"),
            ("enable.partition.eof", "true"),
            ("auto.offset.reset", "error"),
            ("isolation.level", "read_committed"),
            ("check.crcs", "true"),
            ("fetch.wait.max.ms", "100"),
            ("fetch.queue.backoff.ms", "10"),
            ("queued.max.messages.kbytes", "16384"),
        ];
        Ok(Self {
            consumer: settings.client(settings.observer(), &defaults, fixed)?,
            timeout: settings.timeout,
        })
    }

    /// Creates a client and waits until a broker answers a request about `topic`.
    pub(crate) fn connect(
        settings: &Settings,
        topic: &str,
        fixed: &[(&str, &str)],
    ) -> Outcome<Self> {
        let client = Self::new(settings, fixed)?;
        let waiting = Stopwatch::start();
        // Short attempts report a wrong password early. They grow, so that a slow link gets through.
        let attempt = || {
            waiting
                .elapsed()
                .min(client.timeout.saturating_sub(waiting.elapsed()))
                .max(5 * POLL)
        };
        loop {
            if let Ok(metadata) = client.consumer.fetch_metadata(Some(topic), attempt()) {
                let brokers = metadata.brokers().iter();
                let addresses =
                    brokers.map(|broker| format!("{}:{}", broker.host(), broker.port()));
                settings.advertised.replace(addresses.collect());
                return Ok(client);
            }
            let draining = Stopwatch::start();
            while draining.elapsed() < POLL {
                client.consumer.poll(POLL);
            }
            let last = client.consumer.context().last_error.lock().clone();
            let (code, why) = last.unwrap_or((Code::OperationTimedOut, "no answer".to_owned()));
            // A connection that breaks during the login is reported as an authentication error too.
            let is_refused = code == Code::Authentication && !why.contains("Local: ");
            if is_refused || why.contains("certificate verify failed") {
                return fatal(
                    ErrorKind::InvalidConfig,
                    format!("cannot log in: {why}; check the sasl.* and ssl.* properties"),
                );
            }
            if waiting.elapsed() >= client.timeout {
                return Err(Fault::Transient(format!(
                    "cannot reach {}: {why}; {}",
                    settings.servers(),
                    bootstrap_remedy(settings)
                )));
            }
        }
    }

    /// The partition count of a topic, or `None` if it does not exist.
    pub(crate) fn partitions(&self, topic: &str) -> Outcome<Option<i32>> {
        let acl = format!("Describe on topic {topic}");
        let fault = |e| Fault::needing(format_args!("describe topic {topic}"), &e, &acl);
        let metadata = self
            .consumer
            .fetch_metadata(Some(topic), self.timeout)
            .map_err(fault)?;
        let Some(found) = metadata.topics().first() else {
            return Ok(None);
        };
        match found.error().map(Code::from) {
            None => Ok(found.partitions().len().try_into().ok()),
            Some(Code::UnknownTopicOrPartition) => Ok(None),
            Some(code) => Err(fault(KafkaError::MetadataFetch(code))),
        }
    }

    pub(crate) fn topic_ids<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Outcome<TopicIds> {
        topic_ids(self.consumer.client(), names, self.timeout)
    }

    /// Fails if the user lacks an ACL for `operations` on the topic.
    pub(crate) fn check_allowed(&self, topic: &str, operations: &[Operation]) -> Outcome<()> {
        check_allowed(self.consumer.client(), topic, operations, self.timeout)
    }

    /// The log start offset, and the end that this client's isolation level allows.
    pub(crate) fn range(&self, partition: &TopicPartition) -> Outcome<(i64, i64)> {
        let waiting = Stopwatch::start();
        loop {
            match self.consumer.fetch_watermarks(
                &partition.topic,
                partition.partition,
                self.timeout,
            ) {
                // A new partition has a leader in the metadata before that broker has opened it.
                Err(KafkaError::MetadataFetch(Code::NotLeaderForPartition))
                    if waiting.elapsed() < 20 * POLL =>
                {
                    std::thread::park_timeout(POLL);
                }
                range => {
                    return range.map_err(|e| {
                        Fault::of(format_args!("get the offsets of {partition}"), &e)
                    });
                }
            }
        }
    }

    /// The committed offsets of any group.
    pub(crate) fn offsets_of_group(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, i64>, Code> {
        let name = CString::new(group).unwrap_or_default();
        // After a broker's restart this request may never be answered, and a new session recovers sooner.
        let offsets = group_offsets(self.consumer.client(), &name, self.timeout / 4);
        Ok(offsets?.into_iter().map(|(log, at)| (log, at.0)).collect())
    }

    pub(crate) fn assign(&self, starts: &[(&TopicPartition, Offset)]) -> Outcome<()> {
        self.consumer
            .assign(&offset_list(starts)?)
            .map_err(|e| Fault::of("start reading", &e))
    }

    pub(crate) fn poll(&self, wait: Duration) -> Outcome<Event<'_>> {
        match self.consumer.poll(wait) {
            Some(Ok(record)) => Ok(Event::Record(record)),
            Some(Err(KafkaError::PartitionEOF(partition))) => Ok(Event::End(partition)),
            // librdkafka works around a single lost broker, and the group is never used.
            None
            | Some(Err(KafkaError::MessageConsumption(
                Code::BrokerTransportFailure | Code::Resolve | Code::GroupAuthorizationFailed,
            ))) => Ok(Event::Nothing),
            Some(Err(error)) => {
                let detail = self
                    .consumer
                    .context()
                    .last_error
                    .lock()
                    .take()
                    .map(|(_, why)| format!(" ({why})"));
                Err(Fault::of(
                    format_args!("read from the cluster{}", detail.unwrap_or_default()),
                    &error,
                ))
            }
        }
    }

    /// Reads a partition until `visit` returns false, or to its end.
    pub(crate) fn scan(
        &self,
        partition: &TopicPartition,
        from: Offset,
        mut visit: impl FnMut(&BorrowedMessage<'_>) -> Outcome<bool>,
    ) -> Outcome<()> {
        self.assign(&[(partition, from)])?;
        let mut idle = Stopwatch::start();
        while idle.elapsed() < self.timeout {
            match self.poll(POLL)? {
                Event::Record(record) if visit(&record)? => idle = Stopwatch::start(),
                Event::Record(_) | Event::End(_) => return self.assign(&[]),
                Event::Nothing => {}
            }
        }
        Err(Fault::Transient(format!(
            "timed out reading {partition}. {SLOW_LINK}"
        )))
    }
}

pub(crate) fn offset_list(offsets: &[(&TopicPartition, Offset)]) -> Outcome<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in offsets {
        list.add_partition_offset(&partition.topic, partition.partition, *offset)
            .map_err(|e| Fault::of(format_args!("seek in {partition}"), &e))?;
    }
    Ok(list)
}
