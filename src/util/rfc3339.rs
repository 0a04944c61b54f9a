//! Converts between RFC 3339 timestamps and Unix time.

use jiff::Timestamp;

/// Parses a timestamp such as `2026-11-30T12:06:39.729876324Z` into Unix nanoseconds. A time before
/// 1970 becomes 0, because engines report `0001-01-01T00:00:00Z` for something that never happened.
pub fn unix_ns(text: &str) -> Option<u64> {
    let timestamp: Timestamp = text.parse().ok()?;
    timestamp.as_nanosecond().max(0).try_into().ok()
}

/// Formats Unix nanoseconds with all nine decimal places: `2026-11-30T12:06:39.729876324Z`.
pub fn exact(unix_ns: u64) -> String {
    format!("{:.9}", Timestamp::from_nanosecond(unix_ns.into()).unwrap_or(Timestamp::MAX))
}

/// Formats Unix milliseconds, rounded down to whole seconds: `2026-11-30T12:03:04Z`.
pub fn utc(unix_ms: u64) -> String {
    let seconds = (unix_ms / 1_000).cast_signed();
    format!("{:.0}", Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_engine_timestamps() {
        // The expected Unix times were checked with `date -u -d TIME +%s%N`.
        for (text, ns) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2026-11-30T12:06:39.729876324Z", 1_796_040_399_729_876_324),
            ("2026-11-30T12:06:39Z", 1_796_040_399_000_000_000),
            ("2026-11-30T14:06:39.5+02:00", 1_796_040_399_500_000_000),
            ("2026-11-30T06:36:39-05:30", 1_796_040_399_000_000_000),
        ] {
            assert_eq!(unix_ns(text), Some(ns), "{text}");
        }
    }

    #[test]
    fn times_before_1970_are_zero() {
        assert_eq!(unix_ns("0001-01-01T00:00:00Z"), Some(0));
        assert_eq!(unix_ns("0001-01-01T00:53:28+00:53"), Some(0));
        assert_eq!(unix_ns("1969-12-31T23:59:59.9Z"), Some(0));
    }

    #[test]
    fn rejects_incomplete_and_out_of_range_times() {
        for text in ["", "now", "2026-11-30", "2026-11-30T12:06:39", "9999-01-01T00:00:00Z"] {
            assert_eq!(unix_ns(text), None, "{text}");
        }
    }

    #[test]
    fn formats_with_fixed_precision() {
        assert_eq!(exact(1_796_040_399_500_000_000), "2026-11-30T12:06:39.500000000Z");
        assert_eq!(exact(0), "1970-01-01T00:00:00.000000000Z");
        assert_eq!(utc(1_796_040_399_999), "2026-11-30T12:06:39Z");
    }
}
