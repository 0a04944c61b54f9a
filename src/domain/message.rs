//! Messages that may quote a secret: the output of a health probe, a value from an invalid
//! manifest, or a container's command.
//!
//! Only administrators may see these. [`Message`] has no `Display`: code that needs a string must
//! choose between the full and the redacted text.

use std::ops::Range;

use crate::util::text::truncate;

/// The label that precedes health probe output in a status message. Must not change, because
/// [`Message::from_stored`] searches stored messages for it.
const OUTPUT_LABEL: &str = " output=";

/// The texts with which runc and crun start to quote a command that they failed to execute.
const COMMAND_QUOTES: [&str; 5] =
    ["exec: \"", "exec: \\", "executable file `", "the path `", "exec container process"];

/// The causes that follow a quoted command, in lowercase.
const COMMAND_FAILURES: [&str; 7] = [
    "not found in $path",
    "no such file or directory",
    "permission denied",
    "operation not permitted",
    "is a directory",
    "not a directory",
    "exec format error",
];

/// Removes the command from the error of a failed start, and keeps the cause. The runtime quotes
/// only the first word, but a whole command line is often given as one word by mistake.
pub fn redact_command(text: &str) -> String {
    let Some(start) = COMMAND_QUOTES.iter().filter_map(|quote| text.find(quote)).min() else {
        return text.to_owned();
    };
    // The command can be quoted twice and can contain anything, so look for the last cause.
    let lowercase = text[start..].to_ascii_lowercase();
    let cause = COMMAND_FAILURES.iter().filter_map(|cause| lowercase.rfind(cause)).max();
    let cause = cause.map(|at| format!(": {}", &text[start + at..])).unwrap_or_default();
    format!("{}failed to execute the command{cause}", &text[..start])
}

/// A one-line status message whose sensitive parts are marked, so that they can be redacted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Message {
    text: String,
    /// The byte ranges of the message that only administrators may see, in ascending order. Health
    /// probe output includes its `output=` label.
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
    pub fn with_probe_output(self, output: &str) -> Self {
        if output.is_empty() { self } else { self.with_sensitive(&[OUTPUT_LABEL, output].concat()) }
    }

    /// Appends text that only administrators may see. [`Self::from_stored`] does not recognize it,
    /// so it must not be used in a message that is stored.
    pub fn with_sensitive(mut self, text: &str) -> Self {
        let start = self.text.len();
        self.text.push_str(text);
        self.sensitive.push(start..self.text.len());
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

    /// Returns the message without its sensitive parts and without a quoted command.
    pub fn redacted(&self) -> String {
        let mut text = self.text.clone();
        for part in self.sensitive.iter().rev() {
            text.replace_range(part.clone(), "");
        }
        redact_command(&text)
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
    fn redaction_removes_a_quoted_command_and_keeps_the_cause() {
        for (error, cause) in [
            (r#"exec: "a secret": executable file not found in $PATH"#, ": not found in $PATH"),
            (
                r#"exec: "/a \"secret\"": stat /a "secret": no such file or directory: unknown"#,
                ": no such file or directory: unknown",
            ),
            (r#"exec: \"/a secret\": permission denied"#, ": permission denied"),
            (
                "executable file `a secret` not found in $PATH: No such file or directory",
                ": No such file or directory",
            ),
            (r#"exec: "a secr"#, ""),
        ] {
            let redacted = Message::from(format!("start: {error}")).redacted();
            assert_eq!(redacted, format!("start: failed to execute the command{cause}"));
        }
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
