//! Draws scripts that state `klog.defaults`, and switch it at restarts.

use super::coverage::Feature;
use super::generate::Generator;
use super::script::{Defaults, Load, Mode, Op, Records, Script, Step, Via};
use super::workloads;
use crate::crash::Random;

/// The seeds of the other tests start at 0, and would give the same operations.
pub(super) const FIRST_SEED: u64 = 1 << 32;
/// Kafka's built-in `retention.ms` has then passed. A script may wait so twice before its producers expire.
pub(super) const EIGHT_DAYS: Op = Op::Wait(8 * 24 * 3_600_000);
/// Three such records fill the smallest derived segment.
const LARGE_BYTES: usize = 90_000;

/// Adds the first `klog.defaults` to a script that has only configured its topics. Most topics then lack a `retention.ms`.
pub(super) fn state(script: &mut Script, key: Defaults, random: &mut Random) {
    script.modes.extend([Mode::Starts(key), Mode::Unstated]);
    script.steps.retain(|step| {
        !matches!(step.op(), Op::Configure(_, "retention.ms", _)) || random.one_in(2)
    });
}

/// All features mixed. Every tenth seed is of real size instead.
pub(super) fn generate(seed: u64) -> Script {
    match seed % 20 {
        9 => return at_the_size_limit(seed),
        19 => return shrinking_table(seed),
        _ => {}
    }
    let mut generator = Generator::new(FIRST_SEED + seed);
    generator.features.push(Feature::Switch);
    generator.has_defaults |= generator.random.one_in(4);
    let mut script = Script {
        modes: generator.modes(),
        steps: generator.steps(),
    };
    let key = generator.defaults();
    let random = &mut generator.random;
    state(&mut script, key, random);
    for _ in 0..2 {
        let at = random.below(script.steps.len());
        let log = random.below(generator.logs);
        if matches!(script.steps[at], Step::Run(_)) {
            let ops = [EIGHT_DAYS, Op::Tick, Op::Retain(log)];
            script.steps.splice(at..at, ops.map(Step::Run));
        }
    }
    let has = |mode| script.modes.contains(&mode);
    if has(Mode::Defaults) && !has(Mode::SmallDisks) && !has(Mode::DirLimit) {
        for Step::Run(op) | Step::At(_, op) in &mut script.steps {
            if let Op::Append(_, records, Via::Builder | Via::Transaction(_), _) = op
                && records.size >= 120
            {
                records.size = LARGE_BYTES;
            }
        }
    }
    script
}

fn at_the_size_limit(seed: u64) -> Script {
    let mut script = workloads::generate(FIRST_SEED + seed);
    let key = [Defaults::Kafka, Defaults::Unstated][usize::from(seed % 40 == 9)];
    script.modes.push(Mode::Starts(key));
    script
}

/// Tombstones empty a table of over 8 MiB. The dirty ratio misses that, so the cleaner of a tick measures it, and then meets a crash.
fn shrinking_table(seed: u64) -> Script {
    const KEYS: usize = 100;
    let mut random = Random::new(FIRST_SEED + seed);
    let records = |count, size| Records {
        count,
        key: 0,
        size,
        age_ms: 0,
    };
    let load = Load {
        logs: 1,
        appends: KEYS,
        records: records(1, LARGE_BYTES),
        via: Via::Builder,
        lag: None,
    };
    let mut steps = [
        Op::Configure(0, "cleanup.policy", "compact"),
        Op::Stream(0, load),
        Op::Compact(0, true),
        Op::Append(0, records(KEYS - 5, 0), Via::Builder, random.one_in(2)),
        Op::Wait(700_000),
        Op::Tick,
    ]
    .map(Step::Run)
    .to_vec();
    let crash = *random.pick(&[Op::Kill, Op::PowerCut(seed), Op::PowerCut(seed + 1)]);
    steps.push(Step::At(random.below(400).try_into().unwrap(), crash));
    steps.extend([Op::Wait(700_000), Op::Tick].map(Step::Run));
    let modes = vec![
        Mode::Unstated,
        Mode::FullSize,
        Mode::Defaults,
        Mode::Ticks,
        Mode::Logs(1),
        Mode::Keys(KEYS),
    ];
    Script { modes, steps }
}
