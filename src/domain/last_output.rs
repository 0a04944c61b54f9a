//! The last lines of a version that failed its update. Its container goes, and its log with it; so
//! they are read before that, and kept with what is known of the failure.

use std::sync::Arc;

use super::environment;
use super::lifecycle::Workload;
use super::names::ContainerId;
use super::record::Desired;
use crate::limits;

/// The last lines of a version that failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FailureOutput {
    /// They are to be read before this container is removed.
    Pending(ContainerId),
    /// All that is known of them; empty: it wrote nothing, or that could not be read.
    Captured(Arc<str>),
}

impl FailureOutput {
    /// That of a version that had this container, or none.
    pub fn for_container(container: Option<ContainerId>) -> Self {
        container.map_or_else(|| Self::Captured(Arc::default()), Self::Pending)
    }

    /// The lines, as far as they are known.
    pub fn text(&self) -> Arc<str> {
        match self {
            Self::Pending(_) => Arc::default(),
            Self::Captured(text) => text.clone(),
        }
    }
}

impl Workload {
    /// The container whose last lines are still to be read: one of those that are to go.
    pub fn pending_output_container(&self) -> Option<&ContainerId> {
        let FailureOutput::Pending(id) = &self.failed_update()?.output else { return None };
        let is_retired = self.record.retired.iter().any(|one| one.id.as_ref() == Some(id));
        (is_retired && self.record.desired != Desired::Deleted).then_some(id)
    }

    /// The first of those that are to go is that container.
    pub(super) fn must_read_output(&self) -> bool {
        let first = self.record.retired.first().and_then(|first| first.id.as_ref());
        first.is_some() && first == self.pending_output_container()
    }

    /// The reading has ended. It is not tried again: the removal waits for it.
    pub fn store_failure_output(&mut self, text: &str) {
        if let Some(failed) = &mut self.record.failed_update
            && matches!(failed.output, FailureOutput::Pending(_))
        {
            failed.output = FailureOutput::Captured(text.into());
            self.dirty = true;
        }
    }
}

/// What is kept of `output`: the last lines of it, without any of the `secrets`.
pub fn last_lines(output: &[u8], secrets: &[&str]) -> String {
    let mut text = String::from_utf8_lossy(output).into_owned();
    for secret in environment::secret_fragments(secrets) {
        text = text.replace(secret, "***");
    }
    let text = text.trim_end();
    let lines = text.rmatch_indices('\n').nth(limits::FAILED_OUTPUT_LINES - 1);
    let text = &text[lines.map_or(0, |(at, _)| at + 1)..];
    let mut begin = text.len().saturating_sub(limits::FAILED_OUTPUT_BYTES);
    while !text.is_char_boundary(begin) {
        begin += 1;
    }
    text[begin..].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(output: &str, secrets: &[&str]) -> String {
        last_lines(output.as_bytes(), secrets)
    }

    #[test]
    fn output_is_limited_in_lines_and_bytes() {
        assert_eq!(kept("", &[]), "");
        assert_eq!(kept("one\n\ntwo\n\n", &[]), "one\n\ntwo");
        let all: Vec<String> = (1..=30).map(|line| line.to_string()).collect();
        assert_eq!(kept(&all.join("\n"), &[]), all[10..].join("\n"));
        assert_eq!(kept(&all[..20].join("\n"), &[]), all[..20].join("\n"));
        let long = format!("begin{}end", "ä".repeat(limits::FAILED_OUTPUT_BYTES));
        let end = kept(&long, &[]);
        assert!(end.len() <= limits::FAILED_OUTPUT_BYTES, "{}", end.len());
        assert!(end.len() > limits::FAILED_OUTPUT_BYTES - 4 && end.ends_with("ääend"), "{end}");
        assert_eq!(last_lines(b"\xffend", &[]), "\u{fffd}end");
    }

    #[test]
    fn secrets_are_redacted() {
        let output = "login hunter2 as hunter\nKEY\nabc\ndef\nEND\n";
        let kept = kept(output, &["hunter", "hunter2", "abc\n\ndef\n", ""]);
        assert_eq!(kept, "login *** as ***\nKEY\n***\n***\nEND");
    }
}
