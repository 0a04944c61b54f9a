//! Converts between signal names and numbers.

use super::text::digits;

/// The names of signals 1 to 31, in order. The numbers are the same on x86 and ARM.
pub(crate) const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
/// `SIGRTMIN` as glibc defines it. Signals 32 and 33 are reserved by the C library.
const RTMIN: u32 = 34;
const RTMAX: u32 = 64;

/// Parses a signal given as `SIGHUP`, `hup`, `1` or `SIGRTMIN+3`, and returns its number.
pub(crate) fn number(text: &str) -> Option<u32> {
    if let Some(number) = digits(text) {
        return name(number).map(|_| number);
    }
    let upper = text.to_ascii_uppercase();
    let offset = |text: &str| digits::<u32>(text).filter(|offset| *offset <= RTMAX - RTMIN);
    match upper.strip_prefix("SIG").unwrap_or(&upper) {
        "RTMIN" => Some(RTMIN),
        "RTMAX" => Some(RTMAX),
        name if name.starts_with("RTMIN+") => Some(RTMIN + offset(&name[6..])?),
        name if name.starts_with("RTMAX-") => Some(RTMAX - offset(&name[6..])?),
        "IOT" => number("ABRT"),
        "CLD" => number("CHLD"),
        "POLL" => number("IO"),
        name => (1..).zip(NAMES).find_map(|(number, known)| (known == name).then_some(number)),
    }
}

/// Returns the standard name of a signal, as `kill -l` prints it.
pub(crate) fn name(number: u32) -> Option<String> {
    match number {
        1..=31 => Some(format!("SIG{}", NAMES[number as usize - 1])),
        RTMIN => Some("SIGRTMIN".to_owned()),
        35..=49 => Some(format!("SIGRTMIN+{}", number - RTMIN)),
        50..=63 => Some(format!("SIGRTMAX-{}", RTMAX - number)),
        RTMAX => Some("SIGRTMAX".to_owned()),
        _ => None,
    }
}

/// Returns the standard name of a signal given in any form that [`number`] accepts.
pub(crate) fn normalize(text: &str) -> Option<String> {
    name(number(text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_names_aliases_and_numbers() {
        for (text, expected) in
            [("SIGTERM", 15), ("int", 2), ("9", 9), ("IOT", 6), ("RTMIN+3", 37), ("RTMAX-1", 63)]
        {
            assert_eq!(number(text), Some(expected), "{text}");
        }
        for text in ["", "SIG", "SIGNONE", "SIGRTMIN-1", "SIGRTMIN+31", "SIGRTMIN+", "0", "32"] {
            assert_eq!(number(text), None, "{text}");
        }
    }

    #[test]
    fn every_name_parses_to_its_number() {
        for signal in (1..=31).chain(RTMIN..=RTMAX) {
            assert_eq!(number(&name(signal).unwrap()), Some(signal));
        }
    }

    #[test]
    fn names_match_the_c_library() {
        for signal in nix::sys::signal::Signal::iterator() {
            assert_eq!(number(signal.as_str()), Some(signal as u32), "{signal}");
        }
    }
}
