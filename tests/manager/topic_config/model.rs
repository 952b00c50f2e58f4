//! Random histories of one topic against a model of docs/reference/topic-configuration.md. Retention must delete exactly the
//! records that the model lets expire.

use std::collections::{BTreeMap, VecDeque};

use klog::{Clock, Manager, Pass};

use super::{DAY, KAFKA, Machine, left, overrides};
use crate::support::engine::log;
use crate::support::random::Random;

/// The size of a segment with one record.
const SEGMENT: i64 = 75;
const POLICY: &str = "cleanup.policy";
const AGE: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const COMPACT: i64 = 1;

type Keys = BTreeMap<&'static str, i64>;

fn any_keys(random: &mut Random, among: &[&'static str]) -> Keys {
    let mut keys = Keys::new();
    for &key in among {
        let choices: &[i64] = match key {
            AGE => &[-1, 2 * DAY, 20 * DAY],
            SIZE => &[-1, 2 * SEGMENT, 5 * SEGMENT],
            _ => &[0, COMPACT],
        };
        if random.once_in(3) {
            keys.insert(key, *random.pick(choices));
        }
    }
    keys
}

fn text(prefix: &str, keys: &Keys) -> String {
    let pair = |(&key, &value): (&&str, &i64)| match (key, value) {
        (POLICY, COMPACT) => format!("{prefix}{key}=compact"),
        (POLICY, _) => format!("{prefix}{key}=delete"),
        _ => format!("{prefix}{key}={value}"),
    };
    keys.iter().map(pair).collect::<Vec<_>>().join(" ")
}

#[derive(Debug, Default)]
struct Model {
    topic: Keys,
    broker: Keys,
    /// The timestamps of each partition's records.
    partitions: Vec<VecDeque<i64>>,
}

impl Model {
    /// Returns whether the topic has got a limit of -1 that `new` does not state.
    fn replace(&mut self, mut new: Keys) -> bool {
        let stated = new.len();
        let omits_policy = self.topic.get(POLICY) == Some(&COMPACT) && !new.contains_key(POLICY);
        for key in [AGE, SIZE] {
            let inherited = self.broker.get(key).unwrap_or(&-1).cast_unsigned();
            let old = self.topic.get(key);
            let kept_more = old.is_some_and(|&old| old == -1 || old.cast_unsigned() > inherited);
            if omits_policy || kept_more {
                new.entry(key).or_insert(-1);
            }
        }
        self.topic = new;
        self.topic.len() > stated
    }

    fn alter(&mut self, set: Keys, delete: &[&str]) {
        self.topic.retain(|key, _| !delete.contains(key));
        self.topic.extend(set);
    }

    fn limit(&self, key: &'static str) -> Option<i64> {
        let limit = self.topic.get(key).or(self.broker.get(key)).copied();
        limit.filter(|&limit| limit >= 0 && self.topic.get(POLICY) != Some(&COMPACT))
    }

    /// Returns how many records expired.
    fn retain(&mut self, now: i64) -> usize {
        let (age, size) = (self.limit(AGE), self.limit(SIZE));
        let mut expired = 0;
        for records in &mut self.partitions {
            while let Some(oldest) = records.front()
                && (age.is_some_and(|age| now - oldest > age)
                    || size
                        .is_some_and(|size| i64::try_from(records.len()).unwrap() * SEGMENT > size))
            {
                records.pop_front();
                expired += 1;
            }
        }
        expired
    }

    fn open(&mut self, machine: &Machine, random: &mut Random) -> Manager {
        self.broker = any_keys(random, &[AGE, SIZE]);
        let mut properties = vec![text("log.", &self.broker)];
        for option in ["klog.unmanaged.topics=manage", KAFKA] {
            if random.once_in(5) {
                properties.push(option.to_owned());
            }
        }
        let passed = any_keys(random, &[POLICY, AGE, SIZE]);
        if random.once_in(2) && !passed.is_empty() {
            properties.push(text("topic.t.", &passed));
            self.replace(passed);
        }
        machine.open(&properties.join(" "))
    }
}

#[test]
fn a_record_disappears_only_under_a_stated_rule() {
    let mut random = Random::from_env("a_record_disappears_only_under_a_stated_rule");
    let (mut expired, mut lifted) = (0, 0);
    for history in 0..60 {
        let (mut machine, mut model) = (Machine::new(), Model::default());
        let mut manager = model.open(&machine, &mut random);
        for step in 0..40 {
            let keys = any_keys(&mut random, &[POLICY, AGE, SIZE]);
            match random.below(7) {
                choice if step == 0 || choice == 0 && model.partitions.len() < 3 => {
                    model.partitions.push(VecDeque::new());
                }
                1 => {
                    manager
                        .set_topic_config("t", &overrides(&text("", &keys)))
                        .unwrap();
                    lifted += usize::from(model.replace(keys));
                }
                2 => {
                    let mut delete = vec![*random.pick(&[POLICY, AGE, SIZE])];
                    delete.retain(|key| !keys.contains_key(key));
                    manager
                        .alter_topic_config("t", &overrides(&text("", &keys)), &delete)
                        .unwrap();
                    model.alter(keys, &delete);
                }
                3 | 4 => {
                    match random.below(3) {
                        0 => manager.close().unwrap(),
                        1 => machine.disk = machine.disk.after_kill(),
                        _ => machine.disk = machine.disk.after_power_cut(random.u64()),
                    }
                    manager = model.open(&machine, &mut random);
                }
                _ => machine.advance(*random.pick(&[-1, 1, 3, 8, 30])),
            }
            let (now, is_named) = (machine.clock.now().0, random.once_in(6));
            for (number, records) in model.partitions.iter_mut().enumerate() {
                let log = log(&manager, &format!("t-{number}"));
                // A power cut may have undone the last roll.
                log.roll().unwrap();
                machine.add_segment(&log, 1);
                records.push_back(now);
                if is_named {
                    manager.retain(&log, Pass::Apply).unwrap();
                }
            }
            manager.retain_all(Pass::Apply).unwrap();
            expired += model.retain(now);
            for (log, records) in manager.logs().iter().zip(&model.partitions) {
                assert_eq!(log.config().overrides, overrides(&text("", &model.topic)));
                assert_eq!(
                    usize::try_from(left(log)),
                    Ok(records.len()),
                    "history {history}, step {step}: {model:?}"
                );
            }
        }
    }
    assert!(
        expired > 1000 && lifted > 50,
        "{expired} records expired, {lifted} replacements lifted a limit"
    );
}
