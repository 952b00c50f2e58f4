//! Where cron dialects differ. The caller's process applies this, so its own log gets the warning, whichever release owns the store.

use std::ops::RangeInclusive;

/// A field of an expression.
struct Field {
    /// In the plural.
    name: &'static str,
    values: RangeInclusive<u32>,
    /// Whether a step is meant as a fixed interval. Months differ in length, so nobody expects that of the days.
    is_evenly_spaced: bool,
}

impl Field {
    fn count(&self) -> u32 {
        self.values.end() - self.values.start() + 1
    }
}

const fn field(name: &'static str, values: RangeInclusive<u32>, is_evenly_spaced: bool) -> Field {
    Field {
        name,
        values,
        is_evenly_spaced,
    }
}

/// An expression with five fields lacks the first.
static FIELDS: [Field; 6] = [
    field("seconds", 0..=59, true),
    field("minutes", 0..=59, true),
    field("hours", 0..=23, true),
    field("days", 1..=31, false),
    field("months", 1..=12, true),
    field("weekdays", 0..=6, false),
];

/// The texts of an expression with their fields. It is empty for a name such as `@daily`, and for a wrong number of fields.
fn fields_of(expression: &str) -> Vec<(&str, &'static Field)> {
    let texts: Vec<_> = expression.split_whitespace().collect();
    match texts.len() {
        5 | 6 => {
            let fields = &FIELDS[FIELDS.len() - texts.len()..];
            texts.into_iter().zip(fields).collect()
        }
        _ => Vec::new(),
    }
}

/// Splits an entry such as `5/15` or `MON/2`, whose step starts at a single value.
fn step_from_value(entry: &str) -> Option<(&str, &str)> {
    entry.split_once('/').filter(|(start, _)| {
        !start.is_empty() && start.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

/// Writes `5/15` as `5-59/15`. Stored schedules have this form, so an unchanged rule compares equal.
/// Any other expression stays as it is, byte for byte, so that declaring it again keeps its next time.
pub(super) fn with_explicit_ranges(expression: String) -> String {
    let fields = fields_of(&expression);
    let mut entries = fields.iter().flat_map(|(text, _)| text.split(','));
    if !entries.any(|entry| step_from_value(entry).is_some()) {
        return expression;
    }
    let rewrite = |(text, field): &(&str, &Field)| {
        let explicit = text.split(',').map(|entry| match step_from_value(entry) {
            Some((start, step)) => format!("{start}-{}/{step}", field.values.end()),
            None => entry.to_owned(),
        });
        explicit.collect::<Vec<_>>().join(",")
    };
    fields.iter().map(rewrite).collect::<Vec<_>>().join(" ")
}

/// Says why an expression is refused: a step exceeds its field, or another dialect matches other days.
pub(super) fn ambiguity(expression: &str) -> Option<String> {
    let fields = fields_of(expression);
    let [.., (day, _), _, (weekday, _)] = fields[..] else {
        return None;
    };
    let has_seconds = fields.len() == FIELDS.len();
    find_step(expression, |_, field, step| step > field.count())
        .or_else(|| doubt_about_days(day, weekday, has_seconds).map(str::to_owned))
}

/// Describes a step that does not divide its field. That only gets a warning, because it means the same in every dialect.
pub(super) fn uneven_step(expression: &str) -> Option<String> {
    find_step(expression, |entry, field, step| {
        let spans_field = entry.starts_with("*/") || step_from_value(entry).is_some();
        field.is_evenly_spaced && spans_field && !field.count().is_multiple_of(step)
    })
}

/// Describes the first entry for which `is_wanted` accepts the entry, its field and its step.
fn find_step(expression: &str, is_wanted: impl Fn(&str, &Field, u32) -> bool) -> Option<String> {
    let fields = fields_of(expression).into_iter();
    let mut entries =
        fields.flat_map(|(text, field)| text.split(',').map(move |entry| (entry, field)));
    entries.find_map(|(entry, field)| {
        let step: u32 = entry.split_once('/')?.1.parse().ok().filter(|step| *step > 0)?;
        let (name, count) = (field.name, field.count());
        is_wanted(entry, field, step).then(|| format!(
            "{entry} does not mean every {step} {name}, because a step starts again after {count} {name}; use an interval for that"
        ))
    })
}

fn doubt_about_days(day: &str, weekday: &str, has_seconds: bool) -> Option<&'static str> {
    let is_open = |text: &str| matches!(text.split(',').next(), Some("*" | "?"));
    let has_starred_step = day.starts_with("*/") || weekday.starts_with("*/");
    let weekdays = || weekday.split(',');
    if has_starred_step && !is_open(day) && !is_open(weekday) && !weekday.starts_with('+') {
        Some(
            "it matches if the day or the weekday does, but in a crontab both must; write + before the weekday for both, or a range such as 1-31/2 for either",
        )
    } else if has_seconds
        && day == "?"
        && weekdays().any(|entry| entry.starts_with(|c: char| c.is_ascii_digit()))
    {
        Some("Sunday is 0 or 7 here, but 1 in Quartz; write the weekday's name")
    } else if weekdays().any(|entry| step_from_value(entry).is_some()) {
        Some(
            "a step in the weekday ends on Saturday here, but on Sunday in Spring; list the weekdays",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_from_a_value_runs_to_the_end_of_its_field() {
        for (given, stored) in [
            ("5/15 * * * *", "5-59/15 * * * *"),
            ("0/30  1,2/6 2/8 * * ?", "0-59/30 1,2-59/6 2-23/8 * * ?"),
            ("0 0 2/10 feb/3 MON/2", "0 0 2-31/10 feb-12/3 MON-6/2"),
        ] {
            assert_eq!(with_explicit_ranges(given.into()), stored);
        }
        for same in [" */5  1-9/2 * * *", "@daily", "5/15 *", "/5 * * * *"] {
            assert_eq!(with_explicit_ranges(same.into()), same);
        }
    }

    fn doubt(expression: &str) -> Option<String> {
        ambiguity(expression).or_else(|| uneven_step(expression))
    }

    #[test]
    fn only_expressions_with_another_likely_meaning_raise_a_doubt() {
        for (expression, part) in [
            ("*/90 * * * *", "every 90 minutes"),
            ("0 0/45 * * * *", "every 45 minutes"),
            ("0 1,*/5 * * *", "every 5 hours"),
            ("0 0 */45 * *", "every 45 days"),
            ("0 0 * * */14", "every 14 weekdays"),
            ("20 6 */2 * MON", "crontab"),
            ("20 6 1-7 * */7", "crontab"),
            ("0 0 18 ? * 6L", "Quartz"),
            ("0 0 9 ? * 2-6", "Quartz"),
            ("0 0 * * MON/2", "Spring"),
        ] {
            let found = doubt(expression).unwrap_or_default();
            assert!(found.contains(part), "{expression}: {found}");
        }
        for clear in [
            "@hourly",
            "*/15 * * * *",
            "*/60 */24 * * *",
            "5/15 9-17/5 */2 */3 *",
            "20 6 */2 * +MON",
            "0 0 1,15 * MON",
            "0 0 9 * * 1-5",
            "0 0 18 ? * FRIL",
            "0 0 9 ? * MON#2",
            "*/0 * * * *",
        ] {
            assert_eq!(doubt(clear), None, "{clear}");
        }
    }
}
