//! The message tables in `format::schema` against the JSON definitions in Kafka's jars.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use klog::unstable::format::schema::{
    Default, Field, Kind, Message, consumer, group, metadata, raft, share, transaction,
};
use serde_json::Value;

use crate::support::tree;

/// Every definition, by the name of its message.
fn definitions() -> BTreeMap<String, Value> {
    let scratch = tree::scratch();
    let lib = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/target/lib");
    for part in [
        "clients",
        "metadata",
        "group-coordinator",
        "share-coordinator",
        "transaction-coordinator",
    ] {
        let jar = fs::canonicalize(lib.join(format!("kafka-{part}-4.4.0.jar"))).unwrap();
        let extracted = Command::new("jar")
            .arg("xf")
            .arg(jar)
            .arg("common")
            .current_dir(&scratch)
            .status();
        assert!(extracted.unwrap().success(), "{part}");
    }
    let mut found = BTreeMap::new();
    for (path, content) in tree::content(scratch.path()) {
        let text = String::from_utf8(content.unwrap_or_default()).unwrap();
        let lines: Vec<_> = text
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        if let Ok(json) = serde_json::from_str::<Value>(&lines.join("\n")) {
            let name = json["name"]
                .as_str()
                .unwrap_or_else(|| panic!("{}", path.display()));
            found.insert(name.to_owned(), json);
        }
    }
    found
}

/// Whether a range such as `2`, `0-3`, `1+` or `none` has a version.
fn has(range: &Value, version: i16) -> bool {
    let range = range.as_str().unwrap_or("none").replace('+', "-32767");
    let (low, high) = range.split_once('-').unwrap_or((&range, &range));
    low != "none" && (low.parse().unwrap()..=high.parse().unwrap()).contains(&version)
}

/// The layout of one version in Kafka's definition.
fn kafkas(message: &Value, fields: &Value, version: i16) -> Vec<String> {
    let describe = |field: &Value| {
        let full = field["type"].as_str().unwrap();
        let element = full.trim_start_matches("[]");
        let mut common = message["commonStructs"].as_array().into_iter().flatten();
        let inner = field
            .get("fields")
            .or_else(|| common.find(|part| part["name"] == element)?.get("fields"));
        let kind = inner.map_or_else(
            || full.to_owned(),
            |inner| full.replace(element, &kafkas(message, inner, version).join(";")),
        );
        let plain = |value: &Value| value.to_string().replace('"', "");
        let tag = has(&field["taggedVersions"], version).then(|| plain(&field["tag"]));
        // Kafka's generator reads an unquoted null as no default.
        let default = field
            .get("default")
            .filter(|value| !value.is_null())
            .map(plain)
            .unwrap_or_default();
        let default = match default.as_str() {
            "" | "false" => "0",
            "true" => "1",
            other => other,
        };
        let (first, rest) = field["name"].as_str().unwrap().split_at(1);
        format!(
            "{}{rest}({kind}) {} {tag:?} {default}",
            first.to_lowercase(),
            has(&field["nullableVersions"], version)
        )
    };
    let fields = fields.as_array().into_iter().flatten();
    fields
        .filter(|field| {
            has(
                field.get("versions").unwrap_or(&field["taggedVersions"]),
                version,
            )
        })
        .map(describe)
        .collect()
}

/// The same in klog's table.
fn ours(fields: &[Field], version: i16) -> Vec<String> {
    let describe = |field: &Field| {
        let tag = field
            .tag
            .filter(|(_, since)| version >= *since)
            .map(|(tag, _)| tag.to_string());
        let default = match field.default {
            Default::Zero => "0".to_owned(),
            Default::Number(number) => number.to_string(),
            Default::Null => "null".to_owned(),
        };
        format!(
            "{}({}) {} {tag:?} {default}",
            field.name,
            kind(field.kind, version),
            version >= field.nullable
        )
    };
    fields
        .iter()
        .filter(|field| (field.since..=field.until).contains(&version))
        .map(describe)
        .collect()
}

fn kind(of: Kind, version: i16) -> String {
    match of {
        Kind::Bool => "bool",
        Kind::Int8 => "int8",
        Kind::Int16 => "int16",
        Kind::Uint16 => "uint16",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Float64 => "float64",
        Kind::Uuid => "uuid",
        Kind::Text => "string",
        Kind::Binary | Kind::Nested(_) => "bytes",
        Kind::Struct(part) => return ours(part.fields, version).join(";"),
        Kind::Array(element) => return format!("[]{}", kind(*element, version)),
    }
    .to_owned()
}

#[test]
fn every_table_matches_kafkas_definition() {
    let mut messages: Vec<(Option<i16>, &Message)> = [
        &consumer::CONSUMER_PROTOCOL_ASSIGNMENT,
        &consumer::CONSUMER_PROTOCOL_SUBSCRIPTION,
        &raft::K_RAFT_VERSION_RECORD,
        &raft::LEADER_CHANGE_MESSAGE,
        &raft::SNAPSHOT_FOOTER_RECORD,
        &raft::SNAPSHOT_HEADER_RECORD,
        &raft::VOTERS_RECORD,
    ]
    .map(|message| (None, message))
    .into();
    messages.extend(
        metadata::RECORDS
            .iter()
            .map(|&(id, _, message)| (Some(id), message)),
    );
    for (id, key, value) in [group::RECORDS, share::RECORDS, transaction::RECORDS].concat() {
        messages.extend([(Some(id), key), (Some(id), value)]);
    }
    let mut definitions = definitions();
    for (id, message) in messages {
        let name = message.name;
        let json = definitions
            .remove(name)
            .unwrap_or_else(|| panic!("Kafka does not define {name}"));
        assert_eq!(json["apiKey"].as_i64(), id.map(i64::from), "{name}");
        let versions: Vec<_> = (0..100)
            .filter(|&version| has(&json["validVersions"], version))
            .collect();
        assert_eq!(
            versions,
            (message.lowest..=message.highest).collect::<Vec<_>>(),
            "{name}"
        );
        for version in versions {
            assert_eq!(
                version >= message.flexible,
                has(&json["flexibleVersions"], version),
                "{name}"
            );
            assert_eq!(
                ours(message.fields, version),
                kafkas(&json, &json["fields"], version),
                "{name} {version}"
            );
        }
    }
    definitions.retain(|_, json| {
        matches!(
            json["type"].as_str(),
            Some("metadata" | "coordinator-key" | "coordinator-value")
        )
    });
    assert!(
        definitions.is_empty(),
        "no table for {:?}",
        definitions.keys()
    );
}
