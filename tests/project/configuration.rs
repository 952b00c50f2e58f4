//! Generates docs/reference/configuration.md from the key table, and checks that the committed page is current.

use std::fmt::Write;

use klog::unstable::config::{Effect, KeyDescription, Scope, describe_all};

const INTRODUCTION: &str = "\
# Configuration reference

<!-- Generated from src/config by `make config-docs`. Do not edit. -->

klog uses Kafka 4.4.0's keys, defaults and validation, and adds the `klog.` keys. Broker keys configure a manager and provide the
defaults of topic keys. In a properties file, `topic.NAME.KEY=VALUE` sets a topic key. An inherited broker key that has no row
of its own has the default and the values of its topic key.

Keys can change while logs are open, unless they are marked with \\*. [Topic configuration](topic-configuration.md) explains precedence, and
the sizes, ages and delays that klog uses in place of these defaults.
";

fn row(key: &KeyDescription) -> String {
    let default = key
        .default
        .as_deref()
        .unwrap_or("unset")
        .replace(&i64::MAX.to_string(), "2^63-1");
    let values = format!("{} {}", key.value_type, key.range);
    let mut doc = key.doc.to_owned();
    if key.scope == Scope::Topic && !key.related.is_empty() {
        write!(doc, " Inherits `{}`.", key.related.join("`, `")).unwrap();
    }
    let mark = if key.dynamic { "" } else { "\\*" };
    format!(
        "| `{}`{mark} | {default} | {} | {doc} |\n",
        key.key,
        values.trim_end()
    )
}

/// Whether the row of a topic key already describes this broker key.
fn is_covered(key: &KeyDescription) -> bool {
    key.scope == Scope::Broker
        && describe_all().any(|topic| {
            topic.scope == Scope::Topic
                && topic.effect != Effect::Stored
                && topic.related == [key.key]
                && (&topic.default, &topic.range) == (&key.default, &key.range)
                && (topic.value_type, topic.dynamic) == (key.value_type, key.dynamic)
        })
}

fn render() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (scope, title) in [(Scope::Topic, "Topic"), (Scope::Broker, "Broker")] {
        let mut keys: Vec<_> = describe_all()
            .filter(|key| key.scope == scope && !is_covered(key))
            .collect();
        keys.sort_by_key(|key| key.key);
        let (inert, used): (Vec<_>, Vec<_>) =
            keys.iter().partition(|key| key.effect == Effect::Stored);
        writeln!(page, "\n## {title} keys\n").unwrap();
        page += "| Key | Default | Values | Description |\n|---|---|---|---|\n";
        page.extend(used.into_iter().map(row));
        let inert: Vec<_> = inert.iter().map(|key| key.key).collect();
        writeln!(
            page,
            "\nValidated, but without effect in klog: `{}`.",
            inert.join("`, `")
        )
        .unwrap();
    }
    page
}

#[test]
fn the_reference_matches_the_key_table() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/docs/reference/configuration.md"
    );
    if std::env::var_os("KLOG_WRITE_DOCS").is_some() {
        std::fs::write(path, render()).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == render();
    assert!(
        is_current,
        "docs/reference/configuration.md is out of date: run `make config-docs`"
    );
}
