//! The calls of librdkafka that the rdkafka crate does not wrap, or whose errors it hides. The command has no other
//! `unsafe` code.

mod changes;
mod groups;
mod headers;
mod topics;

use std::time::Duration;

use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::{ClientContext, bindings as c};

pub(crate) use changes::{Change, Rejection, change_topic};
pub(crate) use groups::{commit_in_transaction, group_names, group_offsets};
pub(crate) use headers::headers_of;
pub(crate) use topics::{Operation, TopicIds, check_allowed, topic_ids};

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

/// Calls `send` with a new queue, and returns the successful result that arrives there.
fn request<C: ClientContext>(
    client: &Client<C>,
    timeout: Duration,
    send: impl FnOnce(*mut c::rd_kafka_queue_t),
) -> Result<Owned<c::rd_kafka_event_t>, Code> {
    let timeout_ms = timeout.as_millis().try_into().unwrap_or(i32::MAX);
    // SAFETY: `client` outlives the calls. librdkafka keeps its own reference to the queue, and discards a result that
    // arrives after the timeout.
    unsafe {
        let queue = Owned(
            c::rd_kafka_queue_new(client.native_ptr()),
            c::rd_kafka_queue_destroy,
        );
        send(queue.0);
        let event = Owned(
            c::rd_kafka_queue_poll(queue.0, timeout_ms),
            c::rd_kafka_event_destroy,
        );
        if event.0.is_null() {
            return Err(Code::OperationTimedOut);
        }
        match c::rd_kafka_event_error(event.0).into() {
            Code::NoError => Ok(event),
            code => Err(code),
        }
    }
}
