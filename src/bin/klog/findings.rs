//! Words for the load report of a command that writes nothing. Such a command loads the logs in memory.

use klog::log::{Finding, FindingKind};

/// The verbs with which the load report starts a statement about a change.
const VERBS: [(&str, &str); 12] = [
    ("removed ", "remove"),
    ("rebuilt ", "rebuild"),
    ("renamed ", "rename"),
    ("dropped ", "drop"),
    ("retired ", "retire"),
    ("truncated ", "truncate"),
    ("salvaged ", "salvage"),
    ("finished ", "finish"),
    ("split ", "split"),
    ("took back ", "restore"),
    ("restored ", "restore"),
    ("deleted ", "delete"),
];

/// Returns the label and the text of a finding, saying what recovery would do and not that it was done.
pub(crate) fn hypothetical(finding: &Finding) -> (&'static str, String) {
    let label = match finding.kind {
        FindingKind::Recovered => "scanned",
        FindingKind::Repaired => "needs repair",
        kind => return (kind.name(), finding.text.clone()),
    };
    let reword = |clause: &str| {
        let with_verb = |(done, verb): &(&str, &str)| {
            Some(format!(
                "recovery would {verb} {}",
                clause.strip_prefix(done)?
            ))
        };
        VERBS
            .iter()
            .find_map(with_verb)
            .unwrap_or_else(|| clause.to_owned())
    };
    (
        label,
        finding
            .text
            .split(": ")
            .map(reword)
            .collect::<Vec<_>>()
            .join(": "),
    )
}
