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
];

/// Parses a size in bytes, which must be greater than zero.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let invalid = || must_be(SIZE, text);
    let (number, unit) = number_and_unit(text);
    let factor = match unit {
        "" => 1,
        _ => SIZE_UNITS.iter().find(|(known, _)| *known == unit).ok_or_else(invalid)?.1,
    };
    let number: u64 = digits(number).ok_or_else(invalid)?;
    // The size must fit in an `i64`, because container engines use signed 64-bit integers.
    let bytes = number.checked_mul(factor).filter(|bytes| i64::try_from(*bytes).is_ok());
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
