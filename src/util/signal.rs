//! Converts between signal names and numbers.

use nix::sys::signal::Signal;

use super::text::digits;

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
    let signal = match upper.strip_prefix("SIG").unwrap_or(&upper) {
        "RTMIN" => return Some(RTMIN),
        "RTMAX" => return Some(RTMAX),
        name if name.starts_with("RTMIN+") => return Some(RTMIN + offset(&name[6..])?),
        name if name.starts_with("RTMAX-") => return Some(RTMAX - offset(&name[6..])?),
        "IOT" => Signal::SIGABRT,
        "CLD" => Signal::SIGCHLD,
        "POLL" => Signal::SIGIO,
        name => format!("SIG{name}").parse().ok()?,
    };
    Some(signal as u32)
}

/// Returns the standard name of a signal, as `kill -l` prints it.
pub(crate) fn name(number: u32) -> Option<String> {
    match number {
        RTMIN => Some("SIGRTMIN".to_owned()),
        35..=49 => Some(format!("SIGRTMIN+{}", number - RTMIN)),
        50..=63 => Some(format!("SIGRTMAX-{}", RTMAX - number)),
        RTMAX => Some("SIGRTMAX".to_owned()),
        _ => Signal::try_from(number.cast_signed()).ok().map(|signal| signal.to_string()),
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
}
