//! Suggests the closest known word for a misspelled one, for "did you mean" hints.

/// The longest misspelled word that gets a "did you mean" suggestion. No known key is longer.
const MAX_WORD_BYTES: usize = 32;

/// Returns the word in `known` that is most similar to `word`, if any is similar enough.
pub fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    if word.len() > MAX_WORD_BYTES {
        return None;
    }
    let normalize = |text: &str| text.replace(['_', '-'], "").to_ascii_lowercase();
    let normalized = normalize(word);
    let allowed = if normalized.len() < 4 { 1 } else { 2 };
    known
        .into_iter()
        .map(|known| (strsim::osa_distance(&normalized, &normalize(known)), known))
        .filter(|(distance, known)| *distance <= allowed && *distance < known.len())
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}

/// Returns `; did you mean X?` for the end of an error message, or nothing if no word is similar.
pub fn did_you_mean<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> String {
    nearest(word, known).map(|word| format!("; did you mean {word}?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_the_closest_word_for_typos() {
        let known = ["image", "env", "ports", "workingDir", "stop"];
        for (word, suggestion) in [
            ("imgae", Some("image")),
            ("Image", Some("image")),
            ("working_dir", Some("workingDir")),
            ("port", Some("ports")),
            ("envs", Some("env")),
            ("x", None),
            ("volumes", None),
            ("", None),
            ("imageimageimageimageimageimageimage", None),
        ] {
            assert_eq!(nearest(word, known), suggestion, "{word}");
        }
    }
}
