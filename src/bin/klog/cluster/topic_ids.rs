//! Topic ids, which tell a re-created topic from the original. rdkafka does not wrap `DescribeTopics`, so this calls
//! librdkafka directly.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString};
use std::time::Duration;

use klog::format::uuid::Uuid;
use rdkafka::ClientContext;
use rdkafka::bindings as c;
use rdkafka::client::Client;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};

use super::fault::{Fault, Outcome};

/// The topics that exist, by name. Brokers before Kafka 2.8 report no id.
pub(super) type TopicIds = BTreeMap<String, Option<Uuid>>;

/// A librdkafka object and the function that frees it.
struct Owned<T>(*mut T, unsafe extern "C" fn(*mut T));

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        if !self.0.is_null() {
            // SAFETY: this is the only owner of the object, and the function is its destructor.
            unsafe { self.1(self.0) }
        }
    }
}

/// Looks up all `names` with one request.
pub(super) fn topic_ids<'a, C: ClientContext>(
    client: &Client<C>,
    names: impl IntoIterator<Item = &'a str>,
    timeout: Duration,
) -> Outcome<TopicIds> {
    let names: BTreeSet<_> = names.into_iter().flat_map(CString::new).collect();
    if names.is_empty() {
        return Ok(TopicIds::new());
    }
    describe(client, &names, timeout)
        .map_err(|code| Fault::of("get the topic ids", &KafkaError::MetadataFetch(code)))
}

fn describe<C: ClientContext>(
    client: &Client<C>,
    names: &BTreeSet<CString>,
    timeout: Duration,
) -> Result<TopicIds, Code> {
    let mut pointers: Vec<_> = names.iter().map(|name| name.as_ptr()).collect();
    let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
    // SAFETY: `client` and `names` outlive the calls, and librdkafka copies the names. It keeps its own reference to the
    // queue, and discards a result that arrives after the timeout.
    let event = unsafe {
        let queue = Owned(
            c::rd_kafka_queue_new(client.native_ptr()),
            c::rd_kafka_queue_destroy,
        );
        let topics = Owned(
            c::rd_kafka_TopicCollection_of_topic_names(pointers.as_mut_ptr(), pointers.len()),
            c::rd_kafka_TopicCollection_destroy,
        );
        c::rd_kafka_DescribeTopics(client.native_ptr(), topics.0, std::ptr::null(), queue.0);
        Owned(
            c::rd_kafka_queue_poll(queue.0, timeout_ms),
            c::rd_kafka_event_destroy,
        )
    };
    if event.0.is_null() {
        return Err(Code::OperationTimedOut);
    }
    let (mut ids, mut count) = (TopicIds::new(), 0);
    // SAFETY: only the result of DescribeTopics is sent to the queue. Every pointer read here belongs to `event`. Names and
    // ids are never null, and `rd_kafka_error_code` accepts null.
    unsafe {
        match c::rd_kafka_event_error(event.0).into() {
            Code::NoError => {}
            code => return Err(code),
        }
        let result = c::rd_kafka_event_DescribeTopics_result(event.0);
        let topics = c::rd_kafka_DescribeTopics_result_topics(result, &raw mut count);
        for topic in (0..count).map(|index| *topics.add(index)) {
            match c::rd_kafka_error_code(c::rd_kafka_TopicDescription_error(topic)).into() {
                Code::NoError => {}
                Code::UnknownTopicOrPartition => continue,
                code => return Err(code),
            }
            let (mut id, halves) = (Uuid::ZERO, c::rd_kafka_TopicDescription_topic_id(topic));
            id.0[..8]
                .copy_from_slice(&c::rd_kafka_Uuid_most_significant_bits(halves).to_be_bytes());
            id.0[8..]
                .copy_from_slice(&c::rd_kafka_Uuid_least_significant_bits(halves).to_be_bytes());
            let name = CStr::from_ptr(c::rd_kafka_TopicDescription_name(topic));
            ids.insert(
                name.to_string_lossy().into_owned(),
                Some(id).filter(|id| *id != Uuid::ZERO),
            );
        }
    }
    Ok(ids)
}
