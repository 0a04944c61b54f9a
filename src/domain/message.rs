//! Messages that may quote the output of a health probe.
//!
//! A probe can print secrets, so only administrators may see its output. [`Message`] has no
//! `Display`: code that needs a string must choose between the full and the redacted text.

use std::ops::Range;

use crate::util::text::truncate;

/// The label that precedes health probe output in a status message. Must not change, because
/// [`Message::from_stored`] searches stored messages for it.
const OUTPUT_LABEL: &str = " output=";

/// A one-line status message in which any health probe output is marked as sensitive, so that it
/// can be redacted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    text: String,
    /// The byte ranges of the message that hold health probe output, including its `output=` label,
    /// in ascending order.
    sensitive: Vec<Range<usize>>,
}

impl Message {
    /// Restores a status message from its stored text. The store does not record where health probe
    /// output ends, so everything from the start of that output counts as sensitive.
    pub fn from_stored(text: String) -> Self {
        let sensitive = text.find(OUTPUT_LABEL).map(|start| start..text.len());
        Self { text, sensitive: sensitive.into_iter().collect() }
    }

    /// Joins the parts that [`Self::parts`] returned.
    pub fn from_parts(parts: &[String]) -> Self {
        let mut message = Self::default();
        for (index, part) in parts.iter().enumerate() {
            let start = message.text.len();
            message.text.push_str(part);
            message.sensitive.extend((index % 2 == 1).then_some(start..message.text.len()));
        }
        message
    }

    /// Splits the message so that every second part is health probe output.
    pub fn parts(&self) -> Vec<String> {
        let (mut parts, mut start) = (Vec::new(), 0);
        for end in self.sensitive.iter().flat_map(|output| [output.start, output.end]) {
            parts.push(self.text[start..end].to_owned());
            start = end;
        }
        parts.extend((start < self.text.len()).then(|| self.text[start..].to_owned()));
        parts
    }

    /// Appends the output of a health probe, unless it is empty.
    pub fn with_probe_output(mut self, output: &str) -> Self {
        if !output.is_empty() {
            let start = self.text.len();
            self.text.extend([OUTPUT_LABEL, output]);
            self.sensitive.push(start..self.text.len());
        }
        self
    }

    /// Appends the message `next`. Any health probe output in it stays marked as sensitive.
    pub fn then(mut self, next: impl Into<Self>) -> Self {
        let (next, offset) = (next.into(), self.text.len());
        self.text.push_str(&next.text);
        let shifted = next.sensitive.iter().map(|part| part.start + offset..part.end + offset);
        self.sensitive.extend(shifted);
        self
    }

    /// Appends the message `next` after a semicolon, which is left out if either message is empty.
    pub fn and(self, next: impl Into<Self>) -> Self {
        let next = next.into();
        let separator = if self.is_empty() || next.is_empty() { "" } else { "; " };
        self.then(separator).then(next)
    }

    /// Truncates the message to at most `max_bytes` bytes.
    pub fn truncated(mut self, max_bytes: usize) -> Self {
        let end = truncate(&self.text, max_bytes).len();
        self.text.truncate(end);
        for part in &mut self.sensitive {
            *part = part.start.min(end)..part.end.min(end);
        }
        self
    }

    /// Returns true if the message has no text.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Returns the message including any health probe output, for administrators, the log and the
    /// store.
    pub fn full(&self) -> &str {
        &self.text
    }

    /// Returns the message without health probe output, which may contain secrets.
    pub fn redacted(&self) -> String {
        let mut text = self.text.clone();
        for part in self.sensitive.iter().rev() {
            text.replace_range(part.clone(), "");
        }
        text
    }

    /// Returns the first probe output in the message.
    pub fn probe_output(&self) -> Option<&str> {
        self.text[self.sensitive.first()?.clone()].get(OUTPUT_LABEL.len()..)
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self { text, sensitive: Vec::new() }
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<&Message> for Message {
    fn from(message: &Message) -> Self {
        message.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets unit tests treat a message as its full text.
    impl std::ops::Deref for Message {
        type Target = str;

        fn deref(&self) -> &str {
            self.full()
        }
    }

    impl PartialEq<&str> for Message {
        fn eq(&self, other: &&str) -> bool {
            self.full() == *other
        }
    }

    fn two_probes() -> Message {
        let probe = |code: &str, output| Message::from(code).with_probe_output(output);
        probe("a", "sécret").and("b").and("").and(probe("c", "token")).then("!")
    }

    #[test]
    fn redaction_removes_every_output_and_keeps_what_follows() {
        assert_eq!(two_probes().full(), "a output=sécret; b; c output=token!");
        assert_eq!(two_probes().redacted(), "a; b; c!");
        assert_eq!(two_probes().probe_output(), Some("sécret"));
    }

    #[test]
    fn output_stays_hidden_after_truncating_and_storing() {
        for max_bytes in 0..40 {
            let short = two_probes().truncated(max_bytes);
            assert!("a; b; c!".starts_with(&short.redacted()), "{short:?}");
            let loaded = Message::from_stored(short.full().to_owned());
            assert_eq!(loaded.full(), short.full());
            assert_eq!(Message::from_parts(&short.parts()), short);
            assert!("a output".starts_with(&loaded.redacted()), "{loaded:?}");
        }
    }
}
