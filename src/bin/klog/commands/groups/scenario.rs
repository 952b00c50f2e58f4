//! The choices of `kafka-consumer-groups.sh --reset-offsets`.

use std::path::PathBuf;

use klog::{Clock, Error, Log, Offset, Result, SystemClock};

use crate::options::args::Place;
use crate::options::values;
use crate::read::scan::offset_of;

/// Where the offsets are reset to.
#[derive(Debug, clap::Args)]
#[group(id = "scenario", multiple = false, requires = "reset_offsets")]
#[command(next_help_heading = "Where to reset")]
pub(super) struct Scenario {
    /// Reset to the log start offset.
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the log end offset.
    #[arg(long)]
    to_latest: bool,
    /// Commit the present offset again, or the log end offset if there is none.
    #[arg(long)]
    to_current: bool,
    /// Reset to this offset.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Move the offset by N, which may be negative.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the first offset at or after this time, e.g. 2026-01-31T12:00:00.000.
    #[arg(long, value_name = "TIME", value_parser = values::time, allow_hyphen_values = true)]
    to_datetime: Option<i64>,
    /// Reset to the first offset at or after this long ago, e.g. 2h or PT2H.
    #[arg(long, value_name = "D", value_parser = time_ago)]
    by_duration: Option<i64>,
    /// Reset to the offsets in a CSV file as --export prints it.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["topics", "all_topics"])]
    pub(super) from_file: Option<PathBuf>,
}

/// What the user has asked for. It says whether the jobs before the new offsets are meant to be skipped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Aim {
    End,
    /// An offset or a time. It may be before the log start offset.
    Place,
    /// The log start, a relative move, or offsets from a file.
    Other,
}

impl Scenario {
    pub(super) fn aim(&self) -> Aim {
        let place = self.to_offset.or(self.to_datetime).or(self.by_duration);
        match place {
            _ if self.to_latest => Aim::End,
            Some(_) => Aim::Place,
            None => Aim::Other,
        }
    }

    /// The offset that was asked for, which may be outside the log. With `--from-file` it is `listed`.
    pub(super) fn offset(
        &self,
        log: &Log,
        current: Option<Offset>,
        listed: Option<Offset>,
    ) -> Result<Offset> {
        if let Some(shift) = self.shift_by {
            let current = current.ok_or_else(|| {
                Error::invalid_argument("there is no committed offset to shift; use --to-offset")
            })?;
            return Ok(Offset(current.0.saturating_add(shift)));
        }
        let place = match (self.to_offset, self.to_datetime.or(self.by_duration)) {
            (Some(offset), _) => Place::Offset(offset),
            (_, Some(ms)) => Place::Time(ms.max(0)),
            _ if self.to_earliest => Place::Start,
            _ if self.to_latest => Place::End,
            _ if self.to_current => return Ok(current.unwrap_or_else(|| log.end_offset())),
            _ => {
                return listed
                    .ok_or_else(|| Error::invalid_argument("the file has no offset for it"));
            }
        };
        offset_of(log, place)
    }
}

/// Parses a duration, also in Kafka's form `PnDTnHnMnS`, into the time that long ago.
fn time_ago(text: &str) -> std::result::Result<i64, String> {
    let upper = text.to_ascii_uppercase();
    let duration = match upper
        .strip_prefix('P')
        .map(|rest| rest.split_once('T').unwrap_or((rest, "")))
    {
        Some((days, time))
            if days.is_empty() || days.trim_start_matches(char::is_numeric) == "D" =>
        {
            values::duration(&format!("{days}{time}").to_ascii_lowercase())?
        }
        _ => values::duration(text)?,
    };
    let ms = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    Ok(SystemClock.now().0.saturating_sub(ms))
}
