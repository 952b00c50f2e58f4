//! Explains what retention does to a log.

use crate::error::Result;
use crate::log::Log;

/// Names the rule behind each segment that retention would delete from the log now, or says why it deletes none.
pub fn explain_retention(log: &Log) -> Result<String> {
    let config = log.config();
    let rule = |key| {
        config
            .entry(key)
            .map(|entry| entry.to_string())
            .unwrap_or_default()
    };
    let verdict = log.expired()?;
    let mut causes = Vec::new();
    for (share, cause) in [
        (
            verdict.below_start,
            format!("below the log start offset {}", log.start_offset()),
        ),
        (
            verdict.by_size,
            format!("expired under {}", rule("retention.bytes")),
        ),
        (verdict.consumed, "consumed by all groups".to_owned()),
        (
            verdict.by_age,
            format!("expired under {}", rule("retention.ms")),
        ),
    ] {
        match share.segments {
            0 => {}
            1 => causes.push(format!("1 segment {cause}")),
            count => causes.push(format!("{count} segments {cause}")),
        }
    }
    causes.extend(
        log.unconsumed_below(verdict.log_start, "retention.bytes")
            .or_else(|| log.describe_hold()),
    );
    Ok(if !causes.is_empty() {
        causes.join(", ")
    } else if config.cleanup_policy.delete {
        format!(
            "no segment expired under {} and {}",
            rule("retention.bytes"),
            rule("retention.ms")
        )
    } else {
        format!("no segment expires under {}", rule("cleanup.policy"))
    })
}
