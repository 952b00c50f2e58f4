//! Bounds the rate of the warnings about jobs. Each kind has its own bound, so that many failed attempts hide no dead letter.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::io::Deadline;

const PERIOD: Duration = Duration::from_secs(10);
const WARNINGS_PER_PERIOD: u64 = 10;

#[derive(Default)]
pub(super) struct Throttle(BTreeMap<String, Period>);

struct Period {
    end: Deadline,
    count: u64,
    last_omitted: Option<String>,
}

impl Throttle {
    /// Returns whether to log the warning now.
    pub(super) fn admit(&mut self, kind: &str, text: &str) -> bool {
        let period = self.0.entry(kind.to_owned()).or_insert_with(|| Period {
            end: Deadline::within(PERIOD),
            count: 0,
            last_omitted: None,
        });
        period.count += 1;
        if period.count > WARNINGS_PER_PERIOD {
            period.last_omitted = Some(text.to_owned());
        }
        period.last_omitted.is_none()
    }

    /// Ends the periods that have passed, or all if `is_forced`. Returns a warning for each that has omitted any.
    pub(super) fn end_periods(&mut self, is_forced: bool) -> Vec<String> {
        let ended = self
            .0
            .extract_if(.., |_, period| is_forced || period.end.has_passed());
        let summaries = ended.filter_map(|(_, period)| {
            let last = period.last_omitted?;
            let count = period.count - WARNINGS_PER_PERIOD;
            Some(format!(
                "{count} similar warnings were omitted; the last: {last}"
            ))
        });
        summaries.collect()
    }
}
