//! `DescribeTopics`: topic ids, which tell a re-created topic from the original, and what the user may do with a topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString};
use std::time::Duration;

use klog::unstable::format::uuid::Uuid;
use rdkafka::client::Client;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientContext, bindings as c};

use super::{Owned, request};
use crate::cluster::fault::{Fault, Outcome, denied};

/// The topics that exist, by name. Brokers before Kafka 2.8 report no id.
pub(crate) type TopicIds = BTreeMap<String, Option<Uuid>>;

/// An operation of an ACL, with its code in Kafka's protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Read = 3,
    Write = 4,
}

struct Description {
    name: String,
    error: Code,
    id: Option<Uuid>,
    /// The codes of the allowed operations. It is empty if the broker did not report them.
    allowed: Vec<u32>,
}

/// Looks up all `names` with one request.
pub(crate) fn topic_ids<'a, C: ClientContext>(
    client: &Client<C>,
    names: impl IntoIterator<Item = &'a str>,
    timeout: Duration,
) -> Outcome<TopicIds> {
    let mut ids = TopicIds::new();
    for topic in describe(client, names, false, timeout)? {
        match topic.error {
            Code::NoError => drop(ids.insert(topic.name, topic.id)),
            Code::UnknownTopicOrPartition => {}
            code => {
                return Err(Fault::needing(
                    format_args!("describe topic {}", topic.name),
                    &KafkaError::MetadataFetch(code),
                    format_args!("Describe on topic {}", topic.name),
                ));
            }
        }
    }
    Ok(ids)
}

/// Fails if the cluster says that the user lacks an ACL for `operations` on the topic.
pub(crate) fn check_allowed<C: ClientContext>(
    client: &Client<C>,
    name: &str,
    operations: &[Operation],
    timeout: Duration,
) -> Outcome<()> {
    for topic in describe(client, [name], true, timeout)? {
        let is_missing = |operation: &&Operation| {
            topic.error == Code::TopicAuthorizationFailed
                || !(topic.allowed.is_empty() || topic.allowed.contains(&(**operation as u32)))
        };
        let missing = operations.iter().filter(is_missing);
        let missing: Vec<_> = missing.map(|operation| format!("{operation:?}")).collect();
        if !missing.is_empty() {
            return Err(denied(
                format_args!("cannot use topic {name}: not authorized"),
                format_args!("{} on topic {name}", missing.join(" and ")),
            ));
        }
    }
    Ok(())
}

fn describe<'a, C: ClientContext>(
    client: &Client<C>,
    names: impl IntoIterator<Item = &'a str>,
    with_operations: bool,
    timeout: Duration,
) -> Outcome<Vec<Description>> {
    let names: BTreeSet<_> = names.into_iter().flat_map(CString::new).collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut pointers: Vec<_> = names.iter().map(|name| name.as_ptr()).collect();
    // SAFETY: `client` and `names` outlive the calls, and librdkafka copies the names and the options.
    let event = request(client, timeout, |queue| unsafe {
        let topics = Owned(
            c::rd_kafka_TopicCollection_of_topic_names(pointers.as_mut_ptr(), pointers.len()),
            c::rd_kafka_TopicCollection_destroy,
        );
        let options = Owned(
            c::rd_kafka_AdminOptions_new(
                client.native_ptr(),
                c::rd_kafka_admin_op_t::RD_KAFKA_ADMIN_OP_ANY,
            ),
            c::rd_kafka_AdminOptions_destroy,
        );
        let _error = Owned(
            c::rd_kafka_AdminOptions_set_include_authorized_operations(
                options.0,
                with_operations.into(),
            ),
            c::rd_kafka_error_destroy,
        );
        c::rd_kafka_DescribeTopics(client.native_ptr(), topics.0, options.0, queue);
    })
    .map_err(|code| Fault::of("describe the topics", &KafkaError::MetadataFetch(code)))?;
    let mut count = 0;
    // SAFETY: the event is the result of DescribeTopics, and every pointer read here belongs to it. Names and ids are
    // never null, `rd_kafka_error_code` accepts null, and a null list of operations has the length 0.
    unsafe {
        let result = c::rd_kafka_event_DescribeTopics_result(event.0);
        let topics = c::rd_kafka_DescribeTopics_result_topics(result, &raw mut count);
        let topics = (0..count).map(|index| *topics.add(index)).map(|topic| {
            let (mut id, halves) = (Uuid::ZERO, c::rd_kafka_TopicDescription_topic_id(topic));
            id.0[..8]
                .copy_from_slice(&c::rd_kafka_Uuid_most_significant_bits(halves).to_be_bytes());
            id.0[8..]
                .copy_from_slice(&c::rd_kafka_Uuid_least_significant_bits(halves).to_be_bytes());
            let mut count = 0;
            let allowed = c::rd_kafka_TopicDescription_authorized_operations(topic, &raw mut count);
            let name = CStr::from_ptr(c::rd_kafka_TopicDescription_name(topic));
            Description {
                name: name.to_string_lossy().into_owned(),
                error: c::rd_kafka_error_code(c::rd_kafka_TopicDescription_error(topic)).into(),
                id: Some(id).filter(|id| *id != Uuid::ZERO),
                // As integers, because a later broker may know more operations than the enum.
                allowed: (0..count)
                    .map(|index| *allowed.cast::<u32>().add(index))
                    .collect(),
            }
        });
        Ok(topics.collect())
    }
}
