//! Signals by their numbers, which is how containerd wants them. Pure.

use nix::sys::signal::Signal;

/// The number of a signal that is named with `SIG`, as the kernel of this device has it; `None`:
/// there is no such signal. Real-time ones are `SIGRTMIN+n` and `SIGRTMAX-n`.
pub(super) fn number(name: &str) -> Option<u32> {
    /// As the C libraries have them: the kernel's are two or three less, and those are taken.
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
