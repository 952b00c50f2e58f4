//! Limits that are added to a directory with data.

use super::super::script::Load;
use super::super::script::Mode::{Defaults, FullSize, Keys, Logs};
use super::super::script::Op::{Limit, Stream};
use super::*;

#[test]
fn a_directory_without_headroom_exceeds_its_new_limit_by_one_segment_in_each_compaction() {
    let stream = |logs, appends, records, via, lag| {
        Run(Stream(
            0,
            Load {
                logs,
                appends,
                records,
                via,
                lag,
            },
        ))
    };
    let records = |count, key, size| Records {
        count,
        key,
        size,
        age_ms: 0,
    };
    check(
        &[FullSize, Defaults, Logs(2), Keys(100_000)],
        &[
            Run(Configure(0, "klog.retention.groups", "g")),
            Run(Configure(0, "cleanup.policy", "compact")),
            stream(1, 188, records(4, 0, 10_000), Builder, Some(5)),
            Run(Limit(8)),
            stream(2, 10, records(90, 500, 10_000), Encoded, Some(1)),
            Run(Kill),
            stream(2, 80, records(1, 100_000, 100_000), Builder, None),
        ],
    );
}
