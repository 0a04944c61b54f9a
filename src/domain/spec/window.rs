//! The times of the week at which an update may replace a workload's container.

use jiff::Timestamp;
use jiff::civil::{Date, Time, Weekday};
use jiff::tz::TimeZone;

/// How many days are searched for an opening. Daylight saving time can skip one week's window.
const DAYS_SEARCHED: usize = 16;

/// The `update.window` section of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdateWindow {
    /// The days on which the window opens. Empty means every day.
    pub days: Vec<Weekday>,
    /// The local time at which the window opens.
    pub start: Time,
    /// The local time at which the window closes, on the next day unless it is after `start`.
    pub end: Time,
    /// The time zone of the days and times.
    pub time_zone: TimeZone,
}

impl UpdateWindow {
    /// Returns the start of the first window that ends after `now_ms`, in Unix milliseconds. The
    /// window is open if that is not in the future. Returns `None` for a time beyond the calendar.
    pub fn opens_at_ms(&self, now_ms: u64) -> Option<u64> {
        let now = Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?;
        let yesterday = self.time_zone.to_datetime(now).date().yesterday().ok();
        let days = std::iter::successors(yesterday, |day| day.tomorrow().ok()).take(DAYS_SEARCHED);
        let mut windows = days.filter_map(|day| self.opening_on(day));
        let (start, _) = windows.find(|(start, end)| start < end && now < *end)?;
        Some(start.as_millisecond().try_into().unwrap_or(0))
    }

    /// Returns the start and the end of the window that opens on `day`, if one does.
    fn opening_on(&self, day: Date) -> Option<(Timestamp, Timestamp)> {
        if !self.days.is_empty() && !self.days.contains(&day.weekday()) {
            return None;
        }
        let last_day = if self.end > self.start { day } else { day.tomorrow().ok()? };
        let at = |day: Date, time| self.time_zone.to_timestamp(day.to_datetime(time)).ok();
        at(day, self.start).zip(at(last_day, self.end))
    }
}

#[cfg(test)]
mod tests {
    use jiff::civil::time;

    use super::*;
    use crate::util::rfc3339;

    #[test]
    fn opening_follows_midnight_and_daylight_saving_time() {
        let window = |day, start, end| UpdateWindow {
            days: vec![day],
            start: time(start, 0, 0, 0),
            end: time(end, 0, 0, 0),
            time_zone: TimeZone::get("Europe/Oslo").unwrap(),
        };
        let (night, early) = (window(Weekday::Saturday, 22, 4), window(Weekday::Sunday, 2, 3));
        let whole_day = window(Weekday::Sunday, 0, 0);
        // 2026-03-21 is a Saturday. On Sunday the 29th, 02:00 is skipped and UTC+1 becomes UTC+2.
        for (window, now, opens) in [
            (&night, "2026-03-21T20:59:59Z", "2026-03-21T21:00:00Z"),
            (&night, "2026-03-22T02:59:59Z", "2026-03-21T21:00:00Z"),
            (&night, "2026-03-22T03:00:00Z", "2026-03-28T21:00:00Z"),
            (&night, "2026-03-29T02:00:00Z", "2026-04-04T20:00:00Z"),
            (&early, "2026-03-22T02:00:00Z", "2026-04-05T00:00:00Z"),
            (&whole_day, "2026-03-22T22:59:59Z", "2026-03-21T23:00:00Z"),
        ] {
            let now_ms = rfc3339::unix_ns(now).unwrap() / 1_000_000;
            assert_eq!(rfc3339::utc(window.opens_at_ms(now_ms).unwrap()), opens, "{now}");
        }
        assert_eq!(night.opens_at_ms(u64::MAX), None);
    }
}
