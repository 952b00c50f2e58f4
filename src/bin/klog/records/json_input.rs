//! Reads a record from the JSON of `klog cat` or `kcat -J`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::unstable::format::codec::Codec;
use klog::{Error, LeaderEpoch, Result};

use super::Incoming;
use super::escape::OwnHeaders;
use super::json_tree::{self, Node};

const CONTENT: [&str; 7] = [
    "key",
    "key_base64",
    "value",
    "value_base64",
    "payload",
    "headers",
    "timestamp",
];
const METADATA: [&str; 13] = [
    "offset",
    "ts",
    "timestamp_type",
    "tstype",
    "codec",
    "leader_epoch",
    "producer_id",
    "producer_epoch",
    "sequence",
    "transactional",
    "topic",
    "partition",
    "broker",
];
const VERBATIM: &str = "to store each line as a value, use --template %V";

pub(super) fn read(line: &[u8]) -> Result<Incoming> {
    // kcat copies binary data into its strings. Reading each byte as one character preserves it.
    let text = std::str::from_utf8(line);
    let parsed = match text {
        Ok(text) => json_tree::parse(text),
        Err(_) => json_tree::parse(&line.iter().copied().map(char::from).collect::<String>()),
    }?;
    let Node::Object(fields) = &parsed else {
        return Err(wrong("the line", &format!("a JSON object; {VERBATIM}")));
    };
    let object = Object {
        fields,
        is_binary: text.is_err(),
    };
    if object.is_binary && !(object.has("payload") && object.has("topic")) {
        return Err(not_utf8());
    }
    object.check_names()?;
    if !(object.has("value") || object.has("value_base64") || object.has("payload")) {
        return Err(Error::invalid_argument(format!(
            "the object has no \"value\"; for a tombstone, write \"value\":null; {VERBATIM}"
        )));
    }
    let codec = object.text(&["codec"])?.map(|name| {
        let found = (0..8)
            .filter_map(Codec::from_id)
            .find(|codec| codec.name() == name);
        found.ok_or_else(|| wrong("codec", "none, gzip, snappy, lz4 or zstd"))
    });
    let epoch = object.number(&["leader_epoch"])?.unwrap_or(-1);
    let timestamp_type = object.one_of(&["timestamp_type", "tstype"])?;
    Ok(Incoming {
        offset: object.number(&["offset"])?,
        timestamp: object.number(&[object.preferring("timestamp", "ts")])?,
        is_append_time: matches!(timestamp_type, Some((_, Node::Text(name))) if name == "append" || name == "logappend"),
        key: object.bytes(&["key", "key_base64"])?,
        value: object.bytes(&["value", "value_base64", "payload"])?,
        headers: object.headers()?,
        codec: codec.transpose()?,
        leader_epoch: LeaderEpoch(
            i32::try_from(epoch).map_err(|_| wrong("leader_epoch", "a 32-bit integer"))?,
        ),
    })
}

/// The fields of a record or of a header.
#[derive(Clone, Copy)]
struct Object<'a> {
    fields: &'a [(String, Node)],
    /// Whether each character of a string stands for one byte.
    is_binary: bool,
}

impl<'a> Object<'a> {
    fn has(self, name: &str) -> bool {
        self.fields.iter().any(|(known, _)| known == name)
    }

    fn preferring(self, name: &'a str, alias: &'a str) -> &'a str {
        if self.has(name) { name } else { alias }
    }

    /// Rejects an unknown field, which would not be stored.
    fn check_names(self) -> Result<()> {
        let is_known = |name: &&str| CONTENT.contains(name) || METADATA.contains(name);
        let mut names = self.fields.iter().map(|(name, _)| name.as_str());
        let Some(name) = names.find(|name| !is_known(name)) else {
            return Ok(());
        };
        let lower = name.to_lowercase();
        let is_meant = |known: &&str| !self.has(known) && strsim::osa_distance(&lower, known) <= 1;
        let why = match CONTENT.into_iter().find(is_meant) {
            Some(meant) => format!("unknown field {name:?} (did you mean {meant:?}?)"),
            None if name == "payload_error" || name == "key_error" => {
                format!("kcat could not decode this record ({name})")
            }
            None => format!("unknown field {name:?}; remove it"),
        };
        Err(Error::invalid_argument(format!("{why}; {VERBATIM}")))
    }

    /// The one field of these names that is not null. Synonyms may repeat its value.
    fn one_of(self, names: &[&str]) -> Result<Option<&'a (String, Node)>> {
        let mut found = self
            .fields
            .iter()
            .filter(|(name, node)| names.contains(&name.as_str()) && *node != Node::Null);
        let Some(first) = found.next() else {
            return Ok(None);
        };
        match found.find(|other| {
            other.1 != first.1 || other.0.ends_with("_base64") != first.0.ends_with("_base64")
        }) {
            Some(other) if other.0 == first.0 => Err(wrong(&first.0, "given only once")),
            Some(other) => Err(wrong(&first.0, &format!("used without {}", other.0))),
            None => Ok(Some(first)),
        }
    }

    fn number(self, names: &[&str]) -> Result<Option<i64>> {
        match self.one_of(names)? {
            None => Ok(None),
            Some((_, Node::Integer(number))) => Ok(Some(*number)),
            Some((name, _)) => Err(wrong(name, "a 64-bit integer")),
        }
    }

    fn text(self, names: &[&str]) -> Result<Option<&'a str>> {
        match self.one_of(names)? {
            None => Ok(None),
            Some((_, Node::Text(text))) => Ok(Some(text)),
            Some((name, _)) => Err(wrong(name, "text")),
        }
    }

    fn bytes(self, names: &[&str]) -> Result<Option<Vec<u8>>> {
        match self.one_of(names)? {
            None => Ok(None),
            Some((name, Node::Text(text))) if name.ends_with("_base64") => STANDARD
                .decode(text)
                .map(Some)
                .map_err(|e| wrong(name, &format!("base64 ({e})"))),
            Some((name, node)) => self.bytes_of(name, node),
        }
    }

    fn bytes_of(self, name: &str, node: &Node) -> Result<Option<Vec<u8>>> {
        match node {
            Node::Null => Ok(None),
            Node::Text(text) => self.encode(text).map(Some),
            _ => Err(wrong(name, &format!("text or null; {VERBATIM}"))),
        }
    }

    fn encode(self, text: &str) -> Result<Vec<u8>> {
        if !self.is_binary {
            return Ok(text.into());
        }
        text.chars()
            .map(|c| u8::try_from(c).map_err(|_| not_utf8()))
            .collect()
    }

    /// Reads `[{"key": K, "value": V}]`, kcat's `[K, V, K, V]`, or `{K: V}`.
    fn headers(self) -> Result<OwnHeaders> {
        let pair =
            |key: &str, value| Ok((self.encode(key)?, self.bytes_of("a header's value", value)?));
        let mut items = match self.one_of(&["headers"])? {
            None => return Ok(Vec::new()),
            Some((_, Node::Object(fields))) => {
                return fields.iter().map(|(key, value)| pair(key, value)).collect();
            }
            Some((_, Node::Array(items))) => items.iter(),
            Some(_) => return Err(wrong("headers", "an array or an object")),
        };
        let mut headers = Vec::new();
        while let Some(item) = items.next() {
            headers.push(match item {
                Node::Text(key) => pair(
                    key,
                    items
                        .next()
                        .ok_or_else(|| wrong("a header's key", "followed by a value"))?,
                )?,
                Node::Object(fields) => {
                    let header = Self { fields, ..self };
                    header.check_names().map_err(|e| e.context("in a header"))?;
                    let key = header
                        .bytes(&["key", "key_base64"])?
                        .ok_or_else(|| wrong("a header's key", "text"))?;
                    (key, header.bytes(&["value", "value_base64", "payload"])?)
                }
                _ => return Err(wrong("a header", "an object with key and value")),
            });
        }
        Ok(headers)
    }
}

fn wrong(what: &str, expected: &str) -> Error {
    Error::invalid_argument(format!("{what} has to be {expected}"))
}

fn not_utf8() -> Error {
    Error::invalid_argument(
        "the line is not valid UTF-8; convert the file with iconv, or put binary data in value_base64",
    )
}
