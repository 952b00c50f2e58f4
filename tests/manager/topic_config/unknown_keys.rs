//! A properties text loses no key of klog's, to a typing error or to a byte-order mark.

use klog::{ConfigSet, ErrorKind};

use super::{KAFKA, Logger, Machine, overrides};
use crate::support::engine::t0;

const MARK: &str = "\u{feff}";

fn loaded(mut set: ConfigSet, text: &str) -> ConfigSet {
    set.load_properties(text.replace(' ', "\n").as_bytes())
        .unwrap();
    set
}

#[test]
fn a_byte_order_mark_is_ignored() {
    for text in [
        format!("{MARK}log.retention.ms=5"),
        format!("{MARK}topic.t.retention.ms=5 {KAFKA}"),
        format!("{MARK}#comment log.retention.ms=5"),
    ] {
        let resolved = loaded(ConfigSet::broker(), &text).resolve().unwrap();
        assert_eq!(resolved.warnings, []);
        assert_eq!(resolved.log_config("t").retention_ms, Some(5), "{text}");
    }
    let topic = loaded(ConfigSet::topic(), &format!("{MARK}retention.ms=5"));
    assert_eq!(
        topic.topic_overrides().unwrap(),
        overrides("retention.ms=5")
    );
}

#[test]
fn an_unknown_key_of_klogs_is_refused_with_the_nearest() {
    let (broker, topic) = (ConfigSet::broker(), ConfigSet::topic());
    let kafkas = loaded(ConfigSet::broker(), KAFKA);
    for (set, key, advice) in [
        (&topic, "retention.mz", "retention.ms"),
        (&topic, "log.retention.ms", "the topic key is retention.ms"),
        (&broker, "log.retention.mz", "log.retention.ms"),
        (&kafkas, "log.retention.mz", "log.retention.ms"),
        (&broker, "klog.dir.max.byte", "klog.dir.max.bytes"),
        (&broker, "topic.t.retention.mz", "topic.t.retention.ms"),
        (&broker, "retention.bytes", "log.retention.bytes"),
    ] {
        let mut changed = set.clone();
        let text = format!("compression.type=lz4\n{key}=1");
        let error = changed.load_properties(text.as_bytes()).unwrap_err();
        assert_eq!(
            (error.kind(), error.record_index()),
            (ErrorKind::UnknownConfig, Some(2))
        );
        assert!(error.message().contains(key), "{error}");
        assert!(error.message().contains(advice), "{error}");
        assert_eq!(changed, *set);
    }
}

#[test]
fn a_key_that_may_be_a_plug_ins_is_a_warning() {
    let set = loaded(ConfigSet::broker(), "acme.audit.sink=x log.retention.ms=5");
    let manager = Machine::new().open_with(&set);
    assert_eq!(t0(&manager).config().retention_ms, Some(5));
    Logger::of(&manager).assert_once(&["line 1", "acme.audit.sink"]);
}

#[test]
fn an_omitted_policy_keeps_the_records_in_the_run_that_creates_the_log() {
    let machine = Machine::new();
    let manager = machine.open("log.retention.ms=1 topic.t.cleanup.policy=compact");
    manager
        .set_topic_config("t", &overrides("compression.type=zstd"))
        .unwrap();
    machine.add_segment(&t0(&manager), 100);
    assert_eq!(machine.left_after_8_days(&manager), 100);
}
