//! Formats durations, sizes and percentages for people to read.

/// Formats a duration in its largest whole unit: `42s`, `7m`, `3h`, `12d`.
pub(crate) fn duration(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats the offset of a clock, such as `+7m` or `-12d`. Returns an empty string for 0.
pub(crate) fn offset(ms: i64) -> String {
    match ms {
        0 => String::new(),
        1.. => format!("+{}", duration(ms.unsigned_abs())),
        _ => format!("-{}", duration(ms.unsigned_abs())),
    }
}

/// Formats a size with one decimal, rounded down: `812 B`, `12.3 MiB`.
pub(crate) fn bytes(count: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if count < 1_024 {
        return format!("{count} B");
    }
    let mut tenths = count.saturating_mul(10) / 1_024;
    let mut unit = 0;
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1_024;
        unit += 1;
    }
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
}

/// Formats a percentage with one decimal: `12.3%`.
pub(crate) fn percent(value: f64) -> String {
    format!("{value:.1}%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_use_binary_units() {
        let sizes = [0, 1_023, 1_024, 1_536, 96 << 20, 5 << 30].map(bytes);
        assert_eq!(sizes, ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "96.0 MiB", "5.0 GiB"]);
        assert!(bytes(u64::MAX).ends_with(" TiB"));
    }

    #[test]
    fn durations_use_the_largest_whole_unit() {
        let durations = [0, 59_999, 60_000, 3_599_999, 3_600_000, 86_400_000].map(duration);
        assert_eq!(durations, ["0s", "59s", "1m", "59m", "1h", "1d"]);
    }
}
