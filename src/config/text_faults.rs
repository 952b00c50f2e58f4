//! The two faults of a properties text that Kafka ignores: an unknown key, and a byte-order mark, which makes the first key unknown.
//!
//! A text is loaded before the value of `klog.defaults` is known, so a [`ConfigSet`] remembers both. With `application`, an unknown key
//! is refused and the mark is ignored. With `kafka`, both are warnings. The marked key then stays unknown, because a limit that has
//! never applied must not start to delete records at an upgrade.

use super::key::KeyDef;
use super::set::{ConfigSet, ConfigWarning};
use super::topic_name;
use super::value::Value;
use super::values::Values;
use crate::error::{Error, ErrorKind, Result};

/// The UTF-8 byte-order mark, with which some editors start a file.
pub(super) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A line that was not applied.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum SkippedLine {
    UnknownKey(ConfigWarning),
    /// The first line of a text that starts with a byte-order mark. Its key is known without the mark.
    Marked(Box<MarkedLine>),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct MarkedLine {
    pub(super) warning: ConfigWarning,
    /// The name in a line `topic.<name>.<key>`.
    pub(super) topic: Option<String>,
    pub(super) key: KeyDef,
    pub(super) value: std::result::Result<Value, String>,
    /// The key's value when the line was read. If that has changed, a later line or call wins.
    pub(super) earlier: Option<Value>,
}

impl SkippedLine {
    fn warning(&self) -> &ConfigWarning {
        match self {
            Self::UnknownKey(warning) => warning,
            Self::Marked(line) => &line.warning,
        }
    }
}

impl ConfigSet {
    /// This set as `klog.defaults=application` reads it. Fails with UNKNOWN_CONFIG if a text had an unknown key.
    pub(super) fn strict(&self) -> Result<Self> {
        let mut strict = self.clone();
        for skipped in std::mem::take(&mut strict.skipped) {
            let warning = skipped.warning();
            let refusal = |kind, text: &str| {
                let line = warning.line.unwrap_or_default();
                Error::new(kind, format!("line {line}: {text}")).at_record(line)
            };
            let SkippedLine::Marked(line) = &skipped else {
                return Err(refusal(ErrorKind::UnknownConfig, &warning.text));
            };
            let value = line.value.clone();
            let value = value.map_err(|text| refusal(ErrorKind::InvalidConfig, &text))?;
            let values: &mut Values = match &line.topic {
                Some(topic) => &mut strict.overrides_mut(topic).values,
                None => &mut strict.values,
            };
            if values.get(line.key.name) == line.earlier.as_ref() {
                values.set(&line.key, value);
            }
            strict.warnings.retain(|other| other != warning);
        }
        Ok(strict)
    }

    /// Whether this set of broker keys has skipped a line that seems to be meant for `topic`.
    pub(super) fn has_skipped_line_of(&self, topic: &str) -> bool {
        self.skipped.iter().any(|skipped| {
            let key = skipped.warning().key.strip_prefix(topic_name::PREFIX);
            let rest = key.and_then(|key| key.strip_prefix(topic));
            rest.is_some_and(|rest| rest.starts_with('.'))
        })
    }
}
