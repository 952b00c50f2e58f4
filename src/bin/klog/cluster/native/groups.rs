//! `ListGroups`, `OffsetFetch` and `TxnOffsetCommit` for any group. The rdkafka crate would need a client for each group.

use std::ffi::{CStr, CString};
use std::ptr;
use std::time::Duration;

use klog::{Offset, TopicPartition};
use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::{ClientContext, TopicPartitionList, bindings as c};

use super::{Owned, request};

/// The consumer groups that the user may describe.
pub(crate) fn group_names<C: ClientContext>(
    client: &Client<C>,
    timeout: Duration,
) -> Result<Vec<CString>, Code> {
    // SAFETY: `client` outlives the call, and the options may be null.
    let event = request(client, timeout, |queue| unsafe {
        c::rd_kafka_ListConsumerGroups(client.native_ptr(), ptr::null(), queue);
    })?;
    let mut count = 0;
    // SAFETY: the event is the result of ListConsumerGroups, and every pointer read here belongs to it. Each array has
    // `count` elements, and a group id is never null.
    unsafe {
        let result = c::rd_kafka_event_ListConsumerGroups_result(event.0);
        let errors = c::rd_kafka_ListConsumerGroups_result_errors(result, &raw mut count);
        if count > 0 {
            return Err(c::rd_kafka_error_code(*errors).into());
        }
        let groups = c::rd_kafka_ListConsumerGroups_result_valid(result, &raw mut count);
        let name = |index| c::rd_kafka_ConsumerGroupListing_group_id(*groups.add(index));
        Ok((0..count)
            .map(|index| CStr::from_ptr(name(index)).to_owned())
            .collect())
    }
}

/// The committed offsets of a group, in the topics that the user may describe.
pub(crate) fn group_offsets<C: ClientContext>(
    client: &Client<C>,
    group: &CStr,
    timeout: Duration,
) -> Result<Vec<(TopicPartition, Offset)>, Code> {
    // SAFETY: `client` outlives the calls, and librdkafka copies the request. Null partitions select all.
    let event = request(client, timeout, |queue| unsafe {
        let mut wanted = Owned(
            c::rd_kafka_ListConsumerGroupOffsets_new(group.as_ptr(), ptr::null()),
            c::rd_kafka_ListConsumerGroupOffsets_destroy,
        );
        let client = client.native_ptr();
        c::rd_kafka_ListConsumerGroupOffsets(client, &raw mut wanted.0, 1, ptr::null(), queue);
    });
    let event = match event {
        // A share group, for example, has no committed offsets.
        Err(Code::GroupIdNotFound) => return Ok(Vec::new()),
        event => event?,
    };
    let (mut offsets, mut count) = (Vec::new(), 0);
    // SAFETY: the event is the result of ListConsumerGroupOffsets, and every pointer read here belongs to it. The arrays
    // have `count` and `cnt` elements, a topic name is never null, and `rd_kafka_error_code` accepts null.
    unsafe {
        let result = c::rd_kafka_event_ListConsumerGroupOffsets_result(event.0);
        let groups = c::rd_kafka_ListConsumerGroupOffsets_result_groups(result, &raw mut count);
        for group in (0..count).map(|index| *groups.add(index)) {
            match c::rd_kafka_error_code(c::rd_kafka_group_result_error(group)).into() {
                Code::NoError | Code::GroupIdNotFound => {}
                code => return Err(code),
            }
            let Some(list) = c::rd_kafka_group_result_partitions(group).as_ref() else {
                continue;
            };
            for index in 0..list.cnt.try_into().unwrap_or(0) {
                let entry = &*list.elems.add(index);
                match entry.err.into() {
                    Code::NoError
                    | Code::UnknownTopicOrPartition
                    | Code::TopicAuthorizationFailed => {}
                    code => return Err(code),
                }
                if entry.offset >= 0 {
                    let topic = CStr::from_ptr(entry.topic).to_string_lossy();
                    let partition = TopicPartition::new(&*topic, entry.partition);
                    offsets.push((partition, Offset(entry.offset)));
                }
            }
        }
    }
    Ok(offsets)
}

/// Adds offsets of a group to the open transaction of `producer`.
pub(crate) fn commit_in_transaction<C: ClientContext>(
    producer: &Client<C>,
    group: &CStr,
    offsets: &TopicPartitionList,
    timeout: Duration,
) -> Result<(), Code> {
    let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
    // SAFETY: the arguments outlive the calls, and librdkafka copies them. The error is null after a success, and
    // `rd_kafka_error_code` accepts that.
    let code = unsafe {
        let metadata = Owned(
            c::rd_kafka_consumer_group_metadata_new(group.as_ptr()),
            c::rd_kafka_consumer_group_metadata_destroy,
        );
        let client = producer.native_ptr();
        let error = Owned(
            c::rd_kafka_send_offsets_to_transaction(client, offsets.ptr(), metadata.0, timeout_ms),
            c::rd_kafka_error_destroy,
        );
        c::rd_kafka_error_code(error.0)
    };
    match code.into() {
        Code::NoError => Ok(()),
        code => Err(code),
    }
}
