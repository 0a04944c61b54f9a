//! Converts signal names to the signal numbers that containerd's API requires.

use nix::sys::signal::Signal;

/// Returns the number of a signal on this device, or `None` if the name is unknown. The `SIG`
/// prefix is optional. Real-time signals are written `SIGRTMIN+n` or `SIGRTMAX-n`.
pub(super) fn number(name: &str) -> Option<u32> {
    /// `SIGRTMIN` as the C library defines it. The kernel's value is two or three lower, but the C
    /// library reserves those signals.
    const RTMIN: u32 = 34;
    const RTMAX: u32 = 64;
    let name = if name.starts_with("SIG") { name.to_owned() } else { format!("SIG{name}") };
    if let Ok(signal) = name.parse::<Signal>() {
        return u32::try_from(signal as i32).ok();
    }
    let offset = |rest: &str, sign: char| match rest {
        "" => Some(0),
        _ => rest.strip_prefix(sign)?.parse::<u32>().ok().filter(|n| *n <= RTMAX - RTMIN),
    };
    match name.strip_prefix("SIGRTMIN") {
        Some(rest) => Some(RTMIN + offset(rest, '+')?),
        None => Some(RTMAX - offset(name.strip_prefix("SIGRTMAX")?, '-')?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_signal_names_to_numbers() {
        assert_eq!(
            (number("SIGTERM"), number("SIGKILL"), number("INT")),
            (Some(15), Some(9), Some(2))
        );
        assert_eq!((number("SIGRTMIN"), number("SIGRTMIN+3")), (Some(34), Some(37)));
        assert_eq!((number("SIGRTMAX-1"), number("SIGRTMAX")), (Some(63), Some(64)));
        for invalid in ["", "SIG", "SIGNONE", "SIGRTMIN-1", "SIGRTMIN+31", "SIGRTMIN+", "9"] {
            assert_eq!(number(invalid), None, "{invalid}");
        }
    }
}
