//! Decodes text files, parses numbers, and formats text and lists for messages.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// A line of a file, displayed as `file:line`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileLine {
    /// The name of the file.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
}

impl Display for FileLine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// The byte order mark, which Windows tools write at the start of a text file.
pub(crate) const BOM: char = '\u{feff}';

/// Decodes the contents of a text file without its byte order mark. The error is phrased to follow
/// "the file", and contains nothing from the file.
pub(crate) fn decode(bytes: &[u8]) -> Result<&str, &'static str> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    Ok(text.ok_or_else(|| encoding_error(bytes))?.trim_start_matches(BOM))
}

/// Explains why a file with these contents is not text, phrased to follow "the file".
pub(crate) fn encoding_error(bytes: &[u8]) -> &'static str {
    match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, _, 0, ..] | [0, _, 0, _, ..] => {
            "is UTF-16 text; save it as UTF-8"
        }
        _ => "is not UTF-8 text",
    }
}

/// Returns at most the first `max_bytes` bytes of `text`, without splitting a character.
pub(crate) fn truncate(text: &str, max_bytes: usize) -> &str {
    let end = (0..=max_bytes.min(text.len())).rfind(|at| text.is_char_boundary(*at));
    &text[..end.unwrap_or(0)]
}

/// Returns at most the last `max_bytes` bytes of `text`, without splitting a character.
pub(crate) fn tail(text: &str, max_bytes: usize) -> &str {
    let earliest = text.len().saturating_sub(max_bytes);
    (earliest..text.len()).find_map(|at| text.get(at..)).unwrap_or("")
}

/// Returns true for a control character, including those that make a terminal reorder text.
pub(crate) fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` on one line and without control characters, which could start an escape sequence.
pub fn single_line(text: &str) -> String {
    let replace = |c: char| match c {
        '\n' | '\r' | '\t' => ' ',
        c if is_control(c) => '?',
        c => c,
    };
    text.chars().map(replace).collect()
}

/// Joins the first `max_listed` items with commas and counts the rest: `a, b and 3 more`.
pub(crate) fn join_limited(items: &[impl Display], max_listed: usize) -> String {
    let listed: Vec<String> = items.iter().take(max_listed).map(ToString::to_string).collect();
    match items.len() - listed.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// Quotes and escapes `text` for an error message, truncating it if it is long.
pub(crate) fn quoted(text: &str) -> String {
    const MAX_CHARS: usize = 60;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Formats `bytes` as lowercase hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats the error for an invalid value, to be printed after the name of the field.
pub(crate) fn must_be(expected: &str, found: &str) -> String {
    format!("must be {expected}, found {}", quoted(found))
}

/// Parses a number that consists only of digits. `FromStr` alone would also accept a sign.
pub(crate) fn digits<N: FromStr>(text: &str) -> Option<N> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Parses a number within `range`. Fails with a message that states the range.
pub(crate) fn number_in<N>(range: RangeInclusive<N>, text: &str) -> Result<N, String>
where
    N: FromStr + PartialOrd + Display,
{
    let expected = format!("a number from {} to {}", range.start(), range.end());
    digits(text).filter(|number| range.contains(number)).ok_or_else(|| must_be(&expected, text))
}

/// Splits `text` into its leading digits and the rest.
pub(crate) fn number_and_unit(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

/// Implements `Display` for an enum without data by printing its serde name.
macro_rules! display_as_serialized {
    ($name:ty) => {
        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                serde::Serialize::serialize(self, f)
            }
        }
    };
}
pub(crate) use display_as_serialized;

/// Formats a count with its noun, such as `1 entry` or `3 entries`.
pub fn count_of(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortening_never_splits_a_character() {
        assert_eq!([0, 1, 2, 3, 9].map(|max| truncate("aéb", max)), ["", "a", "a", "aé", "aéb"]);
        assert_eq!([0, 1, 2, 3, 9].map(|max| tail("aéb", max)), ["", "b", "b", "éb", "aéb"]);
    }

    #[test]
    fn single_line_replaces_characters_that_reorder_text() {
        assert_eq!(single_line("é\u{202e}a\u{2066}b\u{200f}\x1b\nש"), "é?a?b?? ש");
    }

    #[test]
    fn long_list_ends_with_a_count() {
        assert_eq!(join_limited(&["a", "b"], 2), "a, b");
        assert_eq!(join_limited(&["a", "b", "c", "d"], 2), "a, b and 2 more");
    }
}
