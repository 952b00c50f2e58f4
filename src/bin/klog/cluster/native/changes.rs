//! `CreateTopics`, `CreatePartitions` and `AlterConfigs`. The rdkafka crate drops the broker's reason for a refusal, and reports a
//! refused `AlterConfigs` as done.

use std::ffi::{CStr, CString, c_char};
use std::ptr;
use std::time::Duration;

use rdkafka::client::Client;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::{ClientContext, bindings as c};

use super::{Owned, request};

/// Why the cluster has not made a change.
pub(crate) struct Rejection {
    pub(crate) code: Code,
    /// The broker's text, if any.
    pub(crate) reason: String,
}

impl From<Code> for Rejection {
    fn from(code: Code) -> Self {
        Self {
            code,
            reason: String::new(),
        }
    }
}

/// One change of a topic.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    /// -1 `replicas` stands for the cluster's default.
    Create {
        partitions: i32,
        replicas: i32,
        config: &'a [(&'a str, String)],
    },
    Grow {
        partitions: usize,
    },
    /// Replaces all overrides.
    Configure(&'a [(&'a str, String)]),
}

fn c_text(text: &str) -> Result<CString, Code> {
    CString::new(text).map_err(|_| Code::InvalidConfig)
}

/// Takes a new request, which is null if its numbers are out of range.
fn checked<T>(request: Owned<T>) -> Result<Owned<T>, Code> {
    if request.0.is_null() {
        Err(Code::InvalidPartitions)
    } else {
        Ok(request)
    }
}

/// # Safety
/// `reason` is null or a C string.
unsafe fn outcome(code: c::rd_kafka_resp_err_t, reason: *const c_char) -> Result<(), Rejection> {
    match code.into() {
        Code::NoError => Ok(()),
        code if reason.is_null() => Err(code.into()),
        code => {
            // SAFETY: the caller's promise.
            let reason = unsafe { CStr::from_ptr(reason) }
                .to_string_lossy()
                .into_owned();
            Err(Rejection { code, reason })
        }
    }
}

pub(crate) fn change_topic<C: ClientContext>(
    client: &Client<C>,
    name: &str,
    change: Change<'_>,
    timeout: Duration,
) -> Result<(), Rejection> {
    let (name, native, mut count) = (c_text(name)?, client.native_ptr(), 0);
    // SAFETY: `client` and the strings outlive the calls, and librdkafka copies them. The options may be null, and so may an error
    // buffer of length 0. Each result belongs to its event, which is of that request's type, and has `count` elements.
    unsafe {
        let of_topic = |results: *mut *const c::rd_kafka_topic_result_t, count| match count {
            0 => Err(Code::Unknown.into()),
            _ => outcome(
                c::rd_kafka_topic_result_error(*results),
                c::rd_kafka_topic_result_error_string(*results),
            ),
        };
        match change {
            Change::Create {
                partitions,
                replicas,
                config,
            } => {
                let new = c::rd_kafka_NewTopic_new(
                    name.as_ptr(),
                    partitions,
                    replicas,
                    ptr::null_mut(),
                    0,
                );
                let mut new = checked(Owned(new, c::rd_kafka_NewTopic_destroy))?;
                for (key, value) in config {
                    c::rd_kafka_NewTopic_set_config(
                        new.0,
                        c_text(key)?.as_ptr(),
                        c_text(value)?.as_ptr(),
                    );
                }
                let event = request(client, timeout, |queue| {
                    c::rd_kafka_CreateTopics(native, &raw mut new.0, 1, ptr::null(), queue);
                })?;
                let results = c::rd_kafka_CreateTopics_result_topics(
                    c::rd_kafka_event_CreateTopics_result(event.0),
                    &raw mut count,
                );
                of_topic(results, count)
            }
            Change::Grow { partitions } => {
                let new =
                    c::rd_kafka_NewPartitions_new(name.as_ptr(), partitions, ptr::null_mut(), 0);
                let mut new = checked(Owned(new, c::rd_kafka_NewPartitions_destroy))?;
                let event = request(client, timeout, |queue| {
                    c::rd_kafka_CreatePartitions(native, &raw mut new.0, 1, ptr::null(), queue);
                })?;
                let results = c::rd_kafka_CreatePartitions_result_topics(
                    c::rd_kafka_event_CreatePartitions_result(event.0),
                    &raw mut count,
                );
                of_topic(results, count)
            }
            Change::Configure(config) => {
                let new = c::rd_kafka_ConfigResource_new(
                    c::rd_kafka_ResourceType_t::RD_KAFKA_RESOURCE_TOPIC,
                    name.as_ptr(),
                );
                let mut new = checked(Owned(new, c::rd_kafka_ConfigResource_destroy))?;
                for (key, value) in config {
                    c::rd_kafka_ConfigResource_set_config(
                        new.0,
                        c_text(key)?.as_ptr(),
                        c_text(value)?.as_ptr(),
                    );
                }
                let event = request(client, timeout, |queue| {
                    c::rd_kafka_AlterConfigs(native, &raw mut new.0, 1, ptr::null(), queue);
                })?;
                let results = c::rd_kafka_AlterConfigs_result_resources(
                    c::rd_kafka_event_AlterConfigs_result(event.0),
                    &raw mut count,
                );
                match count {
                    0 => Err(Code::Unknown.into()),
                    _ => outcome(
                        c::rd_kafka_ConfigResource_error(*results),
                        c::rd_kafka_ConfigResource_error_string(*results),
                    ),
                }
            }
        }
    }
}
