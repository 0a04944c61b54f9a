//! Lets the YAML parser read JSON. JSON escapes a character outside the Basic Multilingual Plane as
//! a surrogate pair (`\ud83d\ude00`), while YAML requires a single escape (`\U0001F600`).

use std::borrow::Cow;

/// If `text` is JSON, replaces its escaped surrogate pairs with YAML escapes. Line numbers are
/// preserved.
pub(super) fn join_surrogate_pairs(text: &str) -> Cow<'_, str> {
    let is_json = text.trim_start_matches('\u{feff}').trim_start().starts_with(['{', '[']);
    if !is_json || !(text.contains("\\ud") || text.contains("\\uD")) {
        return Cow::Borrowed(text);
    }
    let mut joined = String::with_capacity(text.len());
    let mut rest = text;
    // In JSON, a backslash only occurs in strings and always escapes the next character.
    while let Some(at) = rest.find('\\') {
        joined.push_str(&rest[..at]);
        rest = &rest[at..];
        match surrogate_pair(rest) {
            Some(c) => {
                joined.push_str(&format!("\\U{:08x}", u32::from(c)));
                rest = &rest[12..];
            }
            None => {
                let end = rest.char_indices().nth(2).map_or(rest.len(), |(end, _)| end);
                joined.push_str(&rest[..end]);
                rest = &rest[end..];
            }
        }
    }
    joined.push_str(rest);
    Cow::Owned(joined)
}

/// Decodes an escaped surrogate pair at the start of `text`.
fn surrogate_pair(text: &str) -> Option<char> {
    let half = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix("\\u")?;
        // Check the digits first, because `from_str_radix` would also accept a sign.
        let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        u16::from_str_radix(digits, 16).ok().filter(|_| plain)
    };
    let halves = [half(0)?, half(6)?];
    let is_pair = matches!(halves, [0xd800..=0xdbff, 0xdc00..=0xdfff]);
    if is_pair { char::decode_utf16(halves).next()?.ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn surrogate_pairs_are_joined_only_in_json() {
        for (text, expected) in [
            (r#"{"a": "\ud83d\ude00!"}"#, r#"{"a": "\U0001f600!"}"#),
            (r#"["\uD83D\uDE00\ud83d\ude00"]"#, r#"["\U0001f600\U0001f600"]"#),
            // An escaped backslash followed by `ud83d` is not a Unicode escape.
            (r#"["\\ud83d\ude00"]"#, r#"["\\ud83d\ude00"]"#),
            (r#"["\ud83d"]"#, r#"["\ud83d"]"#),
            (r#"["\ud83d\u0041"]"#, r#"["\ud83d\u0041"]"#),
            (r#"["\ud83dä\"#, r#"["\ud83dä\"#),
            (r"a: '\ud83d\ude00'", r"a: '\ud83d\ude00'"),
        ] {
            assert_eq!(join_surrogate_pairs(text), expected);
        }
    }
}
