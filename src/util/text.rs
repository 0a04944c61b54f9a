//! Shortens text and lists for messages.

use std::fmt::Display;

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

/// Joins the first `max_listed` items with commas and counts the rest: `a, b and 3 more`.
pub(crate) fn join_limited(items: &[impl Display], max_listed: usize) -> String {
    let listed: Vec<String> = items.iter().take(max_listed).map(ToString::to_string).collect();
    match items.len() - listed.len() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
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
    fn long_list_ends_with_a_count() {
        assert_eq!(join_limited(&["a", "b"], 2), "a, b");
        assert_eq!(join_limited(&["a", "b", "c", "d"], 2), "a, b and 2 more");
    }
}
