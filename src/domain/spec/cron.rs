//! The times at which a scheduled job runs.

use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

/// The `cron` section of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cron {
    expression: String,
    pattern: croner::Cron,
    time_zone: TimeZone,
}

impl Cron {
    /// Parses a cron `expression` whose times are in `time_zone`. Fails if it never matches.
    pub fn new(expression: &str, time_zone: TimeZone) -> Result<Self, String> {
        // With this rule, each time in `30 2,14 * * *` runs once on a day when the clocks change.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
        let pattern = parser.year(Year::Disallowed).build().parse(expression);
        let pattern = pattern.map_err(|error| error.to_string())?;
        let cron = Self { expression: expression.to_owned(), pattern, time_zone };
        cron.next_after(0).ok_or("no date matches it")?;
        Ok(cron)
    }

    /// Returns the cron expression as the manifest has it.
    pub fn expression(&self) -> &str {
        &self.expression
    }

    /// Returns the IANA name of the time zone.
    pub fn time_zone(&self) -> &str {
        self.time_zone.iana_name().unwrap_or("UTC")
    }

    /// Returns the first scheduled time after `at_ms`, both in Unix milliseconds. Returns `None`
    /// for a time beyond the calendar.
    pub fn next_after(&self, at_ms: u64) -> Option<u64> {
        let next = self.pattern.find_next_occurrence(&self.local_time(at_ms)?, false).ok()?;
        next.timestamp().as_millisecond().try_into().ok()
    }

    /// Returns the second that contains `at_ms`, in the schedule's time zone.
    pub fn local_time(&self, at_ms: u64) -> Option<ZonedDateTime> {
        let at = Timestamp::from_second((at_ms / 1_000).try_into().ok()?).ok()?;
        Some(at.to_zoned_datetime(self.time_zone.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::rfc3339;

    #[test]
    fn time_that_is_skipped_or_repeated_runs_once() {
        let cron = Cron::new("30 2,14 * * *", TimeZone::get("Europe/Oslo").unwrap()).unwrap();
        // In 2026, 02:30 is skipped on March 29 and repeated on October 25.
        for (now, next) in [
            ("2026-03-28T13:30:00Z", "2026-03-29T01:00:00Z"),
            ("2026-03-29T01:00:00Z", "2026-03-29T12:30:00Z"),
            ("2026-10-25T00:29:59.999Z", "2026-10-25T00:30:00Z"),
            ("2026-10-25T00:30:00Z", "2026-10-25T13:30:00Z"),
            ("2026-10-25T01:10:00Z", "2026-10-25T13:30:00Z"),
        ] {
            let now_ms = rfc3339::unix_ns(now).unwrap() / 1_000_000;
            assert_eq!(rfc3339::utc(cron.next_after(now_ms).unwrap()), next, "{now}");
        }
        assert_eq!(cron.next_after(u64::MAX), None);
    }
}
