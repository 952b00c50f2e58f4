//! Prints the load report. A command that writes nothing loads the logs in memory, and words the report accordingly.

use std::process::ExitCode;

use klog::unstable::without_controls;
use klog::{Finding, FindingKind};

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

/// Prints what loading found for a person; a failure among it is the command's. What is odd about the configuration was
/// said when it was read.
pub(crate) fn tell(findings: &[Finding]) -> ExitCode {
    let mut findings = findings.to_vec();
    findings.retain(|finding| !is_routine(finding));
    print_findings(&findings, hypothetical)
}

/// Whether it only says that an intact segment of a store was scanned, as it is whenever the store is open.
fn is_routine(finding: &Finding) -> bool {
    finding.is_clean_scan() && klog::unstable::admin::is_store(&finding.dir)
}

/// As [`tell`], for a command that opened the directory for writing.
pub(crate) fn tell_done(findings: &[Finding]) -> ExitCode {
    print_findings(findings, |finding| {
        let label = if is_spared(finding) {
            "warning"
        } else {
            finding.kind.name()
        };
        (label, finding.text.clone())
    })
}

/// Whether a corrupt log was not loaded because the command does not work on it.
fn is_spared(finding: &Finding) -> bool {
    finding.status == Some(klog::ErrorKind::Cancelled)
}

fn print_findings(findings: &[Finding], words: fn(&Finding) -> (&'static str, String)) -> ExitCode {
    let mut shown: Vec<_> = findings
        .iter()
        .filter(|found| found.kind != FindingKind::Config)
        .collect();
    let scans: Vec<_> = findings
        .iter()
        .filter(|found| found.is_clean_scan())
        .collect();
    if scans.len() > 1 {
        shown.retain(|found| !found.is_clean_scan());
        let (label, count) = (words(scans[0]).0, scans.len());
        eprintln!("klog: {label}: {count} segments were not known to be flushed, and are intact");
    }
    for finding in shown {
        let place = match &finding.partition {
            Some(partition) => partition.to_string(),
            None => finding.dir.display().to_string(),
        };
        let (label, text) = words(finding);
        let line = format!("klog: {label}: {place}: {text}");
        eprintln!("{}", without_controls(&line));
    }
    if findings
        .iter()
        .any(|finding| finding.kind == FindingKind::Failed && !is_spared(finding))
    {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}
