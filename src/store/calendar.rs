//! Computes when a send for later is due: after a delay, at a time, or repeatedly by an interval or a cron expression.
//!
//! All times are milliseconds since 1970.

use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use once_cell::sync::OnceCell;

use crate::error::{Error, Result};
use crate::format::timer::whole_ms;
use crate::store::When;

const EXPRESSION_BYTES_MAX: usize = 512;

/// Holds a time zone database of its own, because the locks of the global one can stay locked in a forked child.
#[derive(Default)]
pub(super) struct Calendar(OnceCell<TimeZoneDatabase>);

impl Calendar {
    /// The due time of a timer that is set at `now_ms`.
    pub(super) fn first(&self, when: &When, now_ms: i64) -> Result<i64> {
        match when {
            // The clock has rounded `now_ms` down. The extra millisecond keeps the send from being early.
            When::After(delay) if !delay.is_zero() => {
                Ok((now_ms + 1).saturating_add(whole_ms(*delay)))
            }
            When::After(_) => Ok(now_ms),
            When::At(time) if time.0 >= 0 => Ok(time.0),
            When::At(time) => Err(Error::invalid_argument(format!(
                "the time {} is before 1970; pass milliseconds since then",
                time.0
            ))),
            When::Every(interval) if interval.is_zero() => Err(Error::invalid_argument(
                "the interval of a schedule is 0; use at least 1 ms",
            )),
            When::Every(interval) => Ok(now_ms.saturating_add(whole_ms(*interval))),
            When::Cron(expression, zone) => self.next_of_cron(expression, zone, now_ms),
        }
    }

    /// The first time after `now_ms` of a schedule that was due at `due_ms`. The times in between are dropped.
    pub(super) fn next(&self, when: &When, due_ms: i64, now_ms: i64) -> Result<i64> {
        let now_ms = now_ms.max(due_ms);
        let When::Every(interval) = when else {
            return self.first(when, now_ms);
        };
        let interval_ms = whole_ms(*interval);
        Ok((now_ms - (now_ms - due_ms) % interval_ms).saturating_add(interval_ms))
    }

    fn next_of_cron(&self, expression: &str, zone: &str, now_ms: i64) -> Result<i64> {
        let invalid = |why: &dyn std::fmt::Display| {
            Error::invalid_argument(format!(
                "invalid cron expression {expression:.80?}: {why}; write minute, hour, day, month and weekday, as in \"30 7 * * MON-FRI\""
            ))
        };
        if expression.len() > EXPRESSION_BYTES_MAX {
            return Err(invalid(&"it is too long"));
        }
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .fixed_time_rule(FixedTimeRule::NoWildcard)
            .build();
        let cron = parser.parse(expression).map_err(|e| invalid(&e))?;
        let zone = self.zone(zone)?;
        let now = Timestamp::from_second(now_ms.div_euclid(1000)).map_err(|e| invalid(&e))?;
        let next = cron.find_next_occurrence(&now.to_zoned_datetime(zone), false);
        let next = next.map_err(|_| invalid(&"no time matches it"))?;
        Ok(next.timestamp().as_millisecond())
    }

    /// The system's zone comes first, because the system gets updates. It may have only a few, so the bundled ones fill the gaps.
    fn zone(&self, name: &str) -> Result<TimeZone> {
        let of_system = self.0.get_or_init(TimeZoneDatabase::from_env).get(name);
        let found = of_system.or_else(|_| TimeZoneDatabase::bundled().get(name));
        found.ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
            Error::invalid_argument(format!(
                "unknown time zone {name:.80?}; use an IANA name, such as Europe/Berlin or UTC"
            ))
        })
    }

    /// The next three times of a cron expression, for people.
    pub(super) fn preview(&self, expression: &str, zone: &str, now_ms: i64) -> Result<String> {
        let mut times = Vec::new();
        let mut time_ms = now_ms;
        for _ in 0..3 {
            time_ms = self.next_of_cron(expression, zone, time_ms)?;
            let time = Timestamp::from_millisecond(time_ms)
                .map_err(|e| Error::invalid_argument(e.to_string()))?;
            let local = time.to_zoned_datetime(self.zone(zone)?);
            times.push(local.strftime("%a %Y-%m-%d %H:%M:%S").to_string());
        }
        Ok(times.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The next `count` times in Berlin after `start`, in UTC.
    fn times(expression: &str, start: &str, count: usize) -> Vec<String> {
        let calendar = Calendar::default();
        let when = When::Cron(expression.into(), "Europe/Berlin".into());
        let mut now_ms = start.parse::<Timestamp>().unwrap().as_millisecond();
        let next = |_| {
            now_ms = calendar.next(&when, now_ms, now_ms).unwrap();
            Timestamp::from_millisecond(now_ms).unwrap().to_string()[5..16].to_owned()
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn a_fixed_time_fires_once_on_the_days_when_daylight_saving_changes() {
        // 02:30 does not exist on 28 March, and exists twice on 31 October.
        let spring = times("30 2 * * *", "2027-03-26T12:00Z", 3);
        assert_eq!(spring, ["03-27T01:30", "03-28T01:00", "03-29T00:30"]);
        let autumn = times("30 2 * * *", "2027-10-29T12:00Z", 3);
        assert_eq!(autumn, ["10-30T00:30", "10-31T00:30", "11-01T01:30"]);
        let list = times("30 2,14 * * *", "2027-10-30T20:00Z", 2);
        assert_eq!(list, ["10-31T00:30", "10-31T13:30"]);
    }

    #[test]
    fn a_wildcard_hour_fires_every_real_hour() {
        let spring = times("30 * * * *", "2027-03-28T00:00Z", 3);
        assert_eq!(spring, ["03-28T00:30", "03-28T01:30", "03-28T02:30"]);
        let autumn = times("30 * * * *", "2027-10-31T00:00Z", 3);
        assert_eq!(autumn, ["10-31T00:30", "10-31T01:30", "10-31T02:30"]);
    }

    #[test]
    fn a_zone_that_the_system_lacks_comes_from_the_bundled_ones() {
        let calendar = Calendar(TimeZoneDatabase::none().into());
        assert_eq!(
            calendar.preview("0 9 * * MON", "Asia/Tokyo", 0).unwrap(),
            "Mon 1970-01-05 09:00:00, Mon 1970-01-12 09:00:00, Mon 1970-01-19 09:00:00"
        );
    }

    #[test]
    fn an_interval_keeps_its_phase() {
        let calendar = Calendar::default();
        let when = When::Every(Duration::from_millis(100));
        let next = [1030, 1129, 1130, 9000].map(|now| calendar.next(&when, 1030, now).unwrap());
        assert_eq!(next, [1130, 1130, 1230, 9030]);
    }
}
