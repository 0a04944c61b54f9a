//! Parses sizes, durations, CPU amounts and counts in manifests.

use crate::domain::time::Millis;
use crate::limits::{MAX_LOG_FILES, MAX_MANIFEST_DURATION_MS, SCHEDULE_MAX};
use crate::yaml::quoted;
use crate::yaml::size::number_and_unit;

pub use crate::yaml::size::{SIZE, digits, format_size, size};

/// Describes a valid duration, for error messages.
pub const DURATION: &str = "a duration such as 500ms, 10s, 2m or 1h30m";
/// Describes a valid CPU amount, for error messages.
pub const CPUS: &str = "a number of CPUs such as 0.5 or 2, at least 0.01, in steps of 0.001";

/// Duration units with their length in milliseconds, largest first, which is the order they must be
/// written in.
const DURATION_UNITS: &[(&str, u64)] = &[("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Parses a duration such as `1h30m`. Zero is allowed.
pub fn duration(text: &str) -> Result<Millis, String> {
    let invalid = || format!("must be {DURATION}, found {}", quoted(text));
    let (mut rest, mut units, mut total) = (text, DURATION_UNITS, 0_u64);
    while !rest.is_empty() {
        let (number, after) = number_and_unit(rest);
        let end = after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len());
        let (unit, next) = after.split_at(end);
        let at = units.iter().position(|(name, _)| *name == unit).ok_or_else(invalid)?;
        let number: u64 = digits(number).ok_or_else(invalid)?;
        total = total.saturating_add(number.saturating_mul(units[at].1));
        (rest, units) = (next, &units[at + 1..]);
    }
    if text.is_empty() {
        return Err(invalid());
    }
    if total > MAX_MANIFEST_DURATION_MS {
        let hours = MAX_MANIFEST_DURATION_MS / 3_600_000;
        return Err(format!("{} is longer than {hours}h", quoted(text)));
    }
    Ok(Millis(total))
}

/// Parses a duration that must be at least `min`.
pub fn duration_at_least(min: Millis, text: &str) -> Result<Millis, String> {
    let parsed = duration(text)?;
    let short = || format!("must be at least {min}, found {}", quoted(text));
    (parsed >= min).then_some(parsed).ok_or_else(short)
}

/// Parses a CPU amount such as `0.5` into thousandths of a CPU.
pub fn cpus(text: &str) -> Result<u32, String> {
    let invalid = || format!("must be {CPUS}, found {}", quoted(text));
    let (integer, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let cores: u32 = digits(integer).ok_or_else(invalid)?;
    let significant = fraction.trim_end_matches('0');
    if fraction.is_empty() || significant.len() > 3 || !fraction.bytes().all(|b| b.is_ascii_digit())
    {
        return Err(invalid());
    }
    let thousandths: u32 = digits(&format!("{significant:0<3}")).ok_or_else(invalid)?;
    let milli = cores.checked_mul(1_000).and_then(|milli| milli.checked_add(thousandths));
    milli.filter(|milli| *milli >= 10).ok_or_else(invalid)
}

/// Parses `log.maxFiles`.
pub fn log_files(text: &str) -> Result<u32, String> {
    digits(text).filter(|number| (1..=MAX_LOG_FILES).contains(number)).ok_or_else(|| {
        format!("must be a number from 1 to {MAX_LOG_FILES}, found {}", quoted(text))
    })
}

/// Parses `spec.schedule`, the workload's position in the start order.
pub fn schedule(text: &str) -> Result<u32, String> {
    digits(text)
        .filter(|number| *number <= SCHEDULE_MAX)
        .ok_or_else(|| format!("must be a number from 0 to {SCHEDULE_MAX}, found {}", quoted(text)))
}
