//! Configurations, by Kafka's keys.

use std::ffi::c_char;

use super::args::{check_required, give_text, text, text_bytes, topic};
use super::constants::*;
use super::guard::guard;
use super::handles::{self, Kind};
use super::types::{klog_config, klog_error, klog_status};
use crate::config::{ConfigSet, describe};
use crate::error::{Error, ErrorKind};

/// Creates an empty configuration: KLOG_CONFIG_BROKER for klog_manager_open, KLOG_CONFIG_TOPIC for klog_log_open.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O). out is required, null on failure; err is
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_create(
    kind: u32,
    out: *mut klog_config,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_create", err, |_| {
        check_required(out, "out")?;
        let made = match kind {
            KLOG_CONFIG_BROKER => Ok(ConfigSet::broker()),
            KLOG_CONFIG_TOPIC => Ok(ConfigSet::topic()),
            other => Err(Error::invalid_argument(format!(
                "kind {other} is not a KLOG_CONFIG_ constant"
            ))),
        };
        put_handle(
            out,
            made.and_then(handles::add_config),
            klog_config { id: 0 },
        )
    })
}

/// The configuration of an options struct: its `config`, or else `empty`, and then its `properties`. `None` if it has neither.
pub(super) fn config_of_options(
    config: klog_config,
    properties: *const c_char,
    empty: fn() -> ConfigSet,
) -> crate::error::Result<Option<ConfigSet>> {
    let mut set = None;
    if config.id != 0 {
        set = Some(handles::with_config(config, |set| Ok(set.clone()))?);
    }
    if !properties.is_null() {
        let text = text_bytes(properties, super::args::NTS, "opts.properties")?;
        let loaded = set.get_or_insert_with(empty).load_properties(text);
        loaded.map_err(|e| e.context("opts.properties"))?;
    }
    Ok(set)
}

/// Writes a new handle, or the null handle with the failure.
pub(crate) fn put_handle<H>(
    out: *mut H,
    made: crate::error::Result<H>,
    null: H,
) -> crate::error::Result<()> {
    let (handle, answer) = match made {
        Ok(handle) => (handle, Ok(())),
        Err(e) => (null, Err(e)),
    };
    // SAFETY: not null, checked by the caller of this function; the header requires room for a handle there.
    unsafe { out.write_unaligned(handle) };
    answer
}

/// Sets a key. Returns KLOG_ERR_INVALID_CONFIG for an invalid value, or KLOG_ERR_UNKNOWN_CONFIG with the closest known
/// key; the configuration is then unchanged. Lengths may be KLOG_NTS.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). key and value are required; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_set(
    config: klog_config,
    key: *const c_char,
    key_len: usize,
    value: *const c_char,
    value_len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_set", err, |_| {
        let (key, value) = (text(key, key_len, "key")?, text(value, value_len, "value")?);
        handles::with_config(config, |set| set.set(key, value))
    })
}

/// Sets a topic override in a broker config. A null key of length 0 gives the topic an empty set of overrides, so that
/// it is managed with the defaults. Either way it is a topic config, as for klog_log_open.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). topic is required, key and value unless key_len is
/// 0; err is nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_set_topic(
    config: klog_config,
    topic_name: *const c_char,
    topic_len: usize,
    key: *const c_char,
    key_len: usize,
    value: *const c_char,
    value_len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_set_topic", err, |_| {
        let topic = topic(topic_name, topic_len)?;
        if key.is_null() && key_len == 0 {
            return handles::with_config(config, |set| set.manage_topic(topic));
        }
        let (key, value) = (text(key, key_len, "key")?, text(value, value_len, "value")?);
        handles::with_config(config, |set| set.set_topic(topic, key, value))
    })
}

/// Parses text in the server.properties format (ISO-8859-1 with \uXXXX escapes). topic.NAME.KEY lines set topic
/// overrides. An invalid value changes nothing and returns an error with the line in err->record_index.
///
/// So does an unknown key, with KLOG_ERR_UNKNOWN_CONFIG. In a broker config that applies to topic keys, and to keys that
/// start with log., klog. or topic. Any other may be a plug-in's, and is only a warning when the config is used.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). properties is required unless len is 0; err is
/// nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_load(
    config: klog_config,
    properties: *const c_char,
    len: usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_load", err, |_| {
        let content = text_bytes(properties, len, "properties")?;
        handles::with_config(config, |set| set.load_properties(content).map(|_| ()))
    })
}

/// Returns a key's value or default, or an empty string if it has neither. *needed is the size including the NUL; a
/// smaller cap returns KLOG_ERR_BUFFER_TOO_SMALL.
///
/// Thread class T1 (one thread at a time), cost class C1 (no I/O). key is required; buf may be null with cap 0; needed
/// and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_get(
    config: klog_config,
    key: *const c_char,
    key_len: usize,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_get", err, |_| {
        let key = text(key, key_len, "key")?;
        let value = handles::with_config(config, |set| set.get(key))?;
        give_text(&value.unwrap_or_default(), buf, cap, needed)
    })
}

/// Describes the key at index in labelled lines: `key: `, `scope: `, `type: `, `default: `, `range: ` (if any),
/// `dynamic: `, further attributes, and `doc: `. Returns KLOG_ERR_END after the last key.
///
/// Thread class T0 (thread-safe), cost class C1 (no I/O). buf may be null with cap 0; needed and err are nullable.
#[unsafe(no_mangle)]
#[must_use]
pub unsafe extern "C" fn klog_config_describe(
    index: u32,
    buf: *mut c_char,
    cap: usize,
    needed: *mut usize,
    err: *mut klog_error,
) -> klog_status {
    guard("klog_config_describe", err, |_| {
        let key = describe(index as usize)
            .ok_or_else(|| Error::new(ErrorKind::End, format!("there is no key number {index}")))?;
        give_text(&key.to_string(), buf, cap, needed)
    })
}

/// Closes a configuration. Managers and logs opened with it keep their own copy.
///
/// Thread class T2 (thread-safe, serialized), cost class C1 (no I/O).
#[unsafe(no_mangle)]
pub extern "C" fn klog_config_close(config: klog_config) -> klog_status {
    guard("klog_config_close", std::ptr::null_mut(), |_| {
        handles::remove(Kind::Config, config.id).map(drop)
    })
}
