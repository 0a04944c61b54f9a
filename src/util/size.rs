//! Parses and formats byte sizes such as `64Mi`, as used in manifests and in the config.

use super::text::{digits, must_be, number_and_unit, quoted};

/// Describes the syntax of a valid byte size, for error messages.
pub(crate) const SIZE: &str = "a size such as 64Mi, 1Gi, 500k or a number of bytes";
const SIZE_UNITS: &[(&str, u64)] = &[
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("Ti", 1 << 40),
    ("k", 1_000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    // Docker's units, which are powers of 1024. Kubernetes would read `m` as a thousandth.
    ("b", 1),
    ("kb", 1 << 10),
    ("m", 1 << 20),
    ("mb", 1 << 20),
    ("g", 1 << 30),
    ("gb", 1 << 30),
    ("t", 1 << 40),
    ("tb", 1 << 40),
];

/// Parses a size in bytes, which must be greater than zero. A size with a fraction, such as
/// `1.5Gi`, is rounded down to whole bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let invalid = || must_be(SIZE, text);
    let (number, rest) = number_and_unit(text);
    let (fraction, unit) = rest.strip_prefix('.').map_or(("0", rest), number_and_unit);
    let factor = match unit {
        "" if rest.is_empty() => 1,
        _ => SIZE_UNITS.iter().find(|(known, _)| *known == unit).ok_or_else(invalid)?.1,
    };
    let number: u64 = digits(number).ok_or_else(invalid)?;
    digits::<u64>(fraction).ok_or_else(invalid)?;
    let add_digit = |bytes: u64, digit: u8| (bytes + u64::from(digit - b'0') * factor) / 10;
    let fraction_bytes = fraction.bytes().rfold(0, add_digit);
    let bytes = number.checked_mul(factor).and_then(|bytes| bytes.checked_add(fraction_bytes));
    // The size must fit in an `i64`, because container engines use signed 64-bit integers.
    let bytes = bytes.filter(|bytes| i64::try_from(*bytes).is_ok());
    match bytes {
        Some(0) => Err("must be greater than zero".to_owned()),
        Some(bytes) => Ok(bytes),
        None => Err(format!("{} is too large", quoted(text))),
    }
}

/// Formats a size in the syntax that [`size`] parses, using the largest of Ti, Gi and Mi that
/// divides it evenly, or else plain bytes.
pub(crate) fn format_size(bytes: u64) -> String {
    match SIZE_UNITS[1..4].iter().rfind(|(_, factor)| bytes.is_multiple_of(*factor)) {
        Some((unit, factor)) => format!("{}{unit}", bytes / factor),
        None => bytes.to_string(),
    }
}
