//! Explains what retention does to a log.

use crate::config::LogConfig;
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
    // Retention applies the log start offset, then the size, then the age.
    let mut partial = LogConfig::clone(&config);
    let (mut causes, mut counted) = (Vec::new(), 0);
    for (bytes, ms, cause) in [
        (
            None,
            None,
            format!("below the log start offset {}", log.start_offset()),
        ),
        (
            config.retention_bytes,
            None,
            format!("expired under {}", rule("retention.bytes")),
        ),
        (
            config.retention_bytes,
            config.retention_ms,
            format!("expired under {}", rule("retention.ms")),
        ),
    ] {
        (partial.retention_bytes, partial.retention_ms) = (bytes, ms);
        let more = log
            .expired_under(&partial)?
            .segments
            .saturating_sub(counted);
        match more {
            0 => {}
            1 => causes.push(format!("1 segment {cause}")),
            _ => causes.push(format!("{more} segments {cause}")),
        }
        counted += more;
    }
    causes.extend(
        log.unconsumed_below(log.expired()?.log_start, "retention.bytes")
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
