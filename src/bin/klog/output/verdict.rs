//! Prints the result of a verification.

use std::io::Write;
use std::process::ExitCode;

use klog::unstable::inspect::verify::Verdict;

pub(crate) fn code_of(verdict: &Verdict) -> ExitCode {
    if verdict.is_damaged() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

pub(crate) fn write_flaws(out: &mut dyn Write, verdict: &Verdict) -> std::io::Result<()> {
    for flaw in &verdict.flaws {
        writeln!(out, "{flaw}")?;
    }
    if verdict.unlisted > 0 {
        writeln!(out, "and {} damages more", verdict.unlisted)?;
    }
    Ok(())
}
