//! The one duration syntax of manifests, the configuration, the command line and API queries.

use super::text::{digits, number_and_unit};

/// The duration units with their length in milliseconds, in the order in which they must be
/// written, as in `1h30m`.
const UNITS: &[(&str, u64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Parses a duration such as `500ms` or `1h30m` into milliseconds. A bare number means seconds.
pub(crate) fn parse_ms(text: &str) -> Option<u64> {
    if let (seconds, "") = number_and_unit(text) {
        return digits::<u64>(seconds)?.checked_mul(1_000);
    }
    let (mut rest, mut units, mut total) = (text, UNITS.iter(), 0_u64);
    while !rest.is_empty() {
        let (number, after) = number_and_unit(rest);
        rest = after.trim_start_matches(|c: char| !c.is_ascii_digit());
        let unit = &after[..after.len() - rest.len()];
        let (_, scale) = units.find(|(name, _)| *name == unit)?;
        total = total.checked_add(digits::<u64>(number)?.checked_mul(*scale)?)?;
    }
    Some(total)
}

/// Formats a duration as seconds if it is a whole number of them (`32s`), and otherwise as
/// milliseconds (`850ms`).
pub(crate) fn format_ms(ms: u64) -> String {
    if ms.is_multiple_of(1_000) { format!("{}s", ms / 1_000) } else { format!("{ms}ms") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_units_in_descending_order_and_bare_seconds() {
        for (text, ms) in [("0s", 0), ("500ms", 500), ("90", 90_000), ("1d1h1m1s1ms", 90_061_001)] {
            assert_eq!(parse_ms(text), Some(ms), "{text}");
        }
        for text in ["", "s", "-1s", "1.5s", "1w", "1 s", "1s1h", "1s1s", "1m30", "9999999999999h"]
        {
            assert_eq!(parse_ms(text), None, "{text}");
        }
    }
}
