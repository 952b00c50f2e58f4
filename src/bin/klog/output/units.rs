//! Numbers with their units, as people write them.
#![allow(
    clippy::cast_precision_loss,
    reason = "two or three digits are shown of what is rounded"
)]

use indicatif::{HumanBytes, HumanCount};
use jiff::SignedDuration;
use jiff::civil::{self, DateTime};

/// The time 0.
pub(crate) const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
/// Milliseconds of a day.
pub(crate) const DAY_MS: i64 = 86_400_000;

/// A size: `1.46 GiB`.
pub(crate) fn bytes(n: u64) -> String {
    HumanBytes(n).to_string()
}

/// A number with commas: `1,234,567`.
pub(crate) fn count(n: u64) -> String {
    HumanCount(n).to_string()
}

/// The same for a number that may be below 0.
pub(crate) fn signed(n: i64) -> String {
    let sign = if n < 0 { "-" } else { "" };
    format!("{sign}{}", count(n.unsigned_abs()))
}

/// `1 segment`, `2 segments`.
pub(crate) fn counted(n: u64, one: &str, many: &str) -> String {
    format!("{} {}", count(n), if n == 1 { one } else { many })
}

/// A share of a whole: `12.3 %`.
pub(crate) fn percent(part: u64, whole: u64) -> String {
    if whole == 0 {
        return "-".to_owned();
    }
    format!("{:.1} %", part as f64 * 100.0 / whole as f64)
}

/// How many times `part` goes into `whole`: above 1 if compression outweighs what batches say besides.
pub(crate) fn ratio(whole: u64, part: u64) -> f64 {
    whole as f64 / part.max(1) as f64
}

/// A span of time by its two largest units: `3 d 4 h`.
pub(crate) fn duration(ms: u64) -> String {
    const UNITS: [(u64, &str); 5] = [
        (365 * 86_400_000, "a"),
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1000, "s"),
    ];
    let Some(first) = UNITS.iter().position(|(unit, _)| ms >= *unit) else {
        return format!("{ms} ms");
    };
    let (unit, name) = UNITS[first];
    let rest = UNITS
        .get(first + 1)
        .map(|(next, name)| (ms % unit / next, name))
        .filter(|(n, _)| *n > 0);
    match rest {
        Some((n, next)) => format!("{} {name} {n} {next}", count(ms / unit)),
        None => format!("{} {name}", count(ms / unit)),
    }
}

/// The date and time in UTC, from 1970 to the end of the year 9999.
pub(crate) fn utc(ms: i64) -> Option<DateTime> {
    if ms < 0 {
        return None;
    }
    EPOCH.checked_add(SignedDuration::from_millis(ms)).ok()
}

/// A time to the minute, or a number if it has no date.
pub(crate) fn time(ms: i64) -> String {
    match utc(ms) {
        Some(time) => time.strftime("%F %R UTC").to_string(),
        None => format!("{ms} ms"),
    }
}

/// A day, or a number if it has no date.
pub(crate) fn date(ms: i64) -> String {
    match utc(ms) {
        Some(time) => time.date().to_string(),
        None => ms.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_two_decimals_and_a_unit() {
        for (n, text) in [
            (0, "0 B"),
            (1, "1 B"),
            (1023, "1023 B"),
            (1024, "1.00 KiB"),
            (1536, "1.50 KiB"),
            (10 * 1024, "10.00 KiB"),
            (1 << 20, "1.00 MiB"),
            (123 << 20, "123.00 MiB"),
            (u64::MAX, "16.00 EiB"),
        ] {
            assert_eq!(bytes(n), text);
        }
    }

    #[test]
    fn counts_have_commas() {
        for (n, text) in [
            (0, "0"),
            (999, "999"),
            (1000, "1,000"),
            (1_234_567, "1,234,567"),
        ] {
            assert_eq!(count(n), text);
        }
        assert_eq!(signed(i64::MIN), "-9,223,372,036,854,775,808");
        assert_eq!(
            (counted(1, "log", "logs"), counted(2, "log", "logs")),
            ("1 log".into(), "2 logs".into())
        );
        assert_eq!(
            (percent(1, 8), percent(1, 0)),
            ("12.5 %".into(), "-".into())
        );
    }

    #[test]
    fn spans_have_their_two_largest_units() {
        for (ms, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (1000, "1 s"),
            (61_000, "1 min 1 s"),
            (604_799_000, "6 d 23 h"),
            (604_800_000, "7 d"),
            (86_400_000 * 800, "2 a 70 d"),
        ] {
            assert_eq!(duration(ms), text);
        }
    }

    #[test]
    fn times_are_those_of_the_calendar() {
        const YEAR_10000_MS: i64 = 253_402_300_800_000;
        for (ms, text) in [
            (0, "1970-01-01 00:00 UTC"),
            (951_782_400_000, "2000-02-29 00:00 UTC"),
            (1_767_000_000_000, "2025-12-29 09:20 UTC"),
            (YEAR_10000_MS - 1, "9999-12-31 23:59 UTC"),
            (YEAR_10000_MS, "253402300800000 ms"),
            (-1, "-1 ms"),
        ] {
            assert_eq!(time(ms), text);
        }
    }
}
