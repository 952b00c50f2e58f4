//! The parsers for times, durations, sizes and configuration values that all options share.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use klog::{Clock, SystemClock};

use crate::output::units;

/// Parses `90s`, `7d` or `1h 30m`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text)
        .map_err(|e| format!("{e}; expected a duration such as 90s, 15m or 7d"))
}

fn duration_ms(text: &str) -> Option<i64> {
    duration(text).ok()?.as_millis().try_into().ok()
}

/// Parses a number of bytes. As in `dd`, `M` and `MiB` are powers of 1024, and `MB` is a power of 1000.
pub(crate) fn size<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let units = parse_size::Config::new();
    let bytes = match text.chars().last() {
        Some('0'..='9') => text.parse().ok(),
        Some('b' | 'B') => units.with_decimal().parse_size(text).ok(),
        _ => units.with_binary().parse_size(text).ok(),
    };
    let bytes = bytes.ok_or("expected a size such as 16384, 64M or 10GB")?;
    T::try_from(bytes).map_err(|_| format!("{bytes} bytes is too large"))
}

/// Parses a time into ms since 1970. Without a zone offset it is UTC.
pub(crate) fn time(text: &str) -> Result<i64, String> {
    let text = text.strip_prefix('@').unwrap_or(text).trim();
    if let Ok(ms) = text.parse() {
        check_not_seconds(ms)?;
        check_not_date(ms)?;
        return Ok(ms);
    }
    relative_time(text).or_else(|| calendar_time(text)).ok_or_else(|| {
        "expected a time such as 2026-01-31, 2026-01-31T12:00:00+01:00, -1h, now, or ms since 1970".to_owned()
    })
}

fn relative_time(text: &str) -> Option<i64> {
    let now = SystemClock.now().0;
    match text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        Some(age) => Some(now.saturating_sub(duration_ms(age)?).max(0)),
        None if text == "now" => Some(now),
        None => now.checked_add(duration_ms(text.strip_prefix('+')?)?),
    }
}

fn calendar_time(text: &str) -> Option<i64> {
    let text = text
        .trim_end_matches(" UTC")
        .replace(" +", "+")
        .replace(" -", "-");
    let time = match text.parse::<jiff::Timestamp>() {
        Ok(time) => time,
        // `DateTime` would ignore a zone name.
        Err(_) if text.contains('[') => return None,
        Err(_) => Offset::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()?,
    };
    // Negative timestamps have special meanings in Kafka.
    Some(time.as_millisecond().max(0))
}

/// Parses a time, or the name of one of Kafka's special timestamps.
pub(crate) fn lookup_time(text: &str) -> Result<i64, String> {
    match text {
        "latest" | "end" => Ok(-1),
        "earliest" | "start" | "beginning" => Ok(-2),
        "max-timestamp" => Ok(-3),
        "earliest-local" => Ok(-4),
        _ => time(text).map_err(|e| format!("{e}; or earliest, latest or max-timestamp")),
    }
}

/// Refuses a timestamp in early 1970 that would be between 2001 and 2096 if it counted seconds.
pub(crate) fn check_not_seconds(ms: i64) -> Result<(), String> {
    if (1_000_000_000..4_000_000_000).contains(&ms) {
        let (read, meant) = (units::date(ms), units::date(ms * 1000));
        return Err(format!(
            "{ms} looks like epoch seconds but would be read as milliseconds ({read}); for {meant}, write {ms}000"
        ));
    }
    Ok(())
}

/// Refuses a number such as 20250301.
fn check_not_date(ms: i64) -> Result<(), String> {
    let date = format!("{}-{:02}-{:02}", ms / 10_000, ms / 100 % 100, ms % 100);
    if (19_700_101..21_000_000).contains(&ms) && date.parse::<jiff::civil::Date>().is_ok() {
        let read = units::date(ms);
        return Err(format!(
            "{ms} looks like a date but would be read as milliseconds since 1970 ({read}); for the date, write {date}"
        ));
    }
    Ok(())
}

/// Splits `a=1,b=[x,y]` as `kafka-configs.sh` does. `b=x,y` remains one pair.
pub(crate) fn pairs(text: &str) -> Vec<&str> {
    let mut is_in_list = false;
    let is_separator = |c| {
        is_in_list = c == '[' || (is_in_list && c != ']');
        c == ',' && !is_in_list
    };
    let parts: Vec<_> = text.split(is_separator).collect();
    let is_pair = |part: &&str| {
        part.split_once('=')
            .is_some_and(|(key, _)| key.contains('.') || key == "preallocate")
    };
    if parts.iter().all(is_pair) {
        parts
    } else {
        vec![text]
    }
}

/// Rewrites `7d`, `10GB` or `[a,b]` in the form that Kafka has for this key. The key's own check reports any other text.
pub(crate) fn config_value(key: &str, value: &str) -> String {
    if let Some(list) = value
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        return list.to_owned();
    }
    let in_units = |unit| {
        duration_ms(value)
            .filter(|ms| *ms > 0 && ms % unit == 0)
            .map(|ms| ms / unit)
    };
    let number = match key.rsplit('.').next() {
        Some("ms") if duration(value) == Ok(Duration::ZERO) => Some(0),
        Some("ms") => in_units(1),
        Some("minutes") => in_units(60_000),
        Some("hours") => in_units(3_600_000),
        last if last == Some("size") || key.contains(".bytes") => size(value).ok(),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_time_agree() {
        for text in [
            "1769817600000",
            "2026-01-31",
            "@2026-01-31T00:00:00Z",
            "2026-01-31 00:00 UTC",
            "2026-01-31T01:00:00+01:00",
            "2026-01-30 19:00:00 -0500",
        ] {
            assert_eq!(time(text), Ok(1_769_817_600_000), "{text}");
        }
        for text in [
            "01/02/2026",
            "2026-02-30",
            "1h",
            "2026-01-31T00:00[Europe/Rome]",
            "",
        ] {
            assert!(time(text).is_err(), "{text}");
        }
        let [before, hour_ago, after] = ["now", "-1h", "now"].map(|text| time(text).unwrap());
        assert!((before..=after).contains(&(hour_ago + 3_600_000)));
    }

    #[test]
    fn configuration_values_take_the_unit_of_their_key() {
        for (key, typed, value) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "10GB", "10GB"),
            ("log.retention.hours", "2d", "48"),
            ("log.retention.hours", "30m", "30m"),
            ("segment.bytes", "64M", "67108864"),
            ("retention.bytes", "10GB", "10000000000"),
            ("retention.bytes", "1.5GiB", "1610612736"),
            ("retention.bytes", "1.000", "1.000"),
            ("cleanup.policy", "[compact,delete]", "compact,delete"),
        ] {
            assert_eq!(config_value(key, typed), value);
        }
        assert_eq!(pairs("a.b=[x,y],c.d=1"), ["a.b=[x,y]", "c.d=1"]);
        assert_eq!(pairs("a.b=x,y"), ["a.b=x,y"]);
    }
}
