//! Decodes the manifest fields that hold a size, duration, CPU amount, count or signal.

use std::ops::RangeInclusive;

use crate::domain::time::Millis;
use crate::limits::MAX_MANIFEST_DURATION_MS;
use crate::util::text::{digits, must_be, number_in, quoted};
use crate::util::{duration, signal, size};
use crate::yaml::field::{Decoder, Field};
use crate::yaml::nearest::nearest;

/// Decodes a manifest field that holds a size, such as a memory limit, into bytes.
pub fn size(field: &Field) -> Option<u64> {
    field.parse(size::SIZE, size::size)
}

/// Returns a decoder for a manifest field that holds a duration of at least `min_ms`.
pub fn duration(min_ms: u64) -> impl Decoder<Millis> {
    let expected = "a duration such as 500ms, 10s, 2m or 1h30m";
    let max_hours = MAX_MANIFEST_DURATION_MS / 3_600_000;
    move |field| {
        field.parse(expected, |text| match duration::parse_ms(text) {
            None => Err(must_be(expected, text)),
            Some(ms) if ms < min_ms => Err(must_be(&format!("at least {}", Millis(min_ms)), text)),
            Some(ms @ ..=MAX_MANIFEST_DURATION_MS) => Ok(Millis(ms)),
            Some(_) => Err(format!("{} is longer than {max_hours}h", quoted(text))),
        })
    }
}

/// Returns a decoder for a manifest field that holds a whole number within `range`.
pub fn number(range: RangeInclusive<u32>) -> impl Decoder<u32> {
    move |field| field.parse("a number", |text| number_in(range, text))
}

/// Decodes a CPU amount such as `0.5` or `500m` into thousandths of a CPU.
pub fn cpus(field: &Field) -> Option<u32> {
    let expected = "a number of CPUs such as 2, 0.5 or 500m, at least 0.01, in steps of 0.001";
    field.parse_opt(expected, |text| {
        if let Some(milli) = text.strip_suffix('m') {
            return digits(milli).filter(|milli| *milli >= 10);
        }
        let (cores, fraction) = text.split_once('.').unwrap_or((text, "0"));
        let significant = fraction.trim_end_matches('0');
        let is_valid = !cores.is_empty() && !fraction.is_empty() && significant.len() <= 3;
        digits(&format!("{cores}{significant:0<3}")).filter(|milli| is_valid && *milli >= 10)
    })
}

/// Decodes a signal name or number into the standard name, such as `SIGTERM`.
pub fn signal(field: &Field) -> Option<String> {
    let expected = "a signal such as SIGTERM or a number from 1 to 64";
    field.parse(expected, |text| {
        signal::normalize(text).ok_or_else(|| {
            if digits::<u64>(text).is_some() {
                return must_be(&format!("{expected} that has a name"), text);
            }
            let upper = text.to_ascii_uppercase();
            let similar = nearest(upper.trim_start_matches("SIG"), signal::NAMES);
            let hint = similar.map(|name| format!("; did you mean SIG{name}?"));
            must_be(expected, text) + &hint.unwrap_or_default()
        })
    })
}
