//! Keeps the last lines of output from a container whose update failed. The container's log is
//! deleted along with it, so the lines are read before the removal and stored with the failure.

use std::sync::Arc;

use crate::domain::ids::ContainerId;
use crate::domain::record::Desired;
use crate::domain::runtime::redact;
use crate::domain::workload::Workload;
use crate::limits;
use crate::util::text::tail;

/// The last lines of output from a container whose update failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FailureOutput {
    /// The output still has to be read from this container before it is removed.
    Pending(ContainerId),
    /// The output that was read. Empty if the container wrote nothing or its log was unreadable.
    Captured(Arc<str>),
}

impl FailureOutput {
    /// Returns the initial output state for a failed update: pending if the update had a container,
    /// and empty otherwise.
    pub fn for_container(container: Option<ContainerId>) -> Self {
        container.map_or_else(|| Self::Captured(Arc::default()), Self::Pending)
    }

    /// Returns the captured output, or an empty string if it has not been read yet.
    pub fn text(&self) -> Arc<str> {
        match self {
            Self::Pending(_) => Arc::default(),
            Self::Captured(text) => text.clone(),
        }
    }
}

impl Workload {
    /// Returns the container of a failed update whose output must still be read before the
    /// container is removed.
    pub fn pending_output_container(&self) -> Option<&ContainerId> {
        let FailureOutput::Pending(id) = &self.failed_update()?.output else { return None };
        let is_retired = self.record.retired.iter().any(|one| one.id.as_ref() == Some(id));
        (is_retired && self.record.desired != Desired::Deleted).then_some(id)
    }

    /// Returns true if the next container to be removed belongs to a failed update and its output
    /// has not been read yet.
    pub(crate) fn must_read_output(&self) -> bool {
        let first = self.record.retired.first().and_then(|first| first.id.as_ref());
        first.is_some() && first == self.pending_output_container()
    }

    /// Stores the output of a failed update's container. A failed read is not retried, because the
    /// container's removal is waiting for it.
    pub fn store_failure_output(&mut self, text: &str) {
        if let Some(failed) = &mut self.record.failed_update
            && matches!(failed.output, FailureOutput::Pending(_))
        {
            failed.output = FailureOutput::Captured(text.into());
            self.persist.dirty = true;
        }
    }
}

/// Returns the last lines of `output`, bounded in lines and bytes, with all `secrets` redacted.
pub fn last_lines(output: &[u8], secrets: &[&str]) -> String {
    let mut text = String::from_utf8_lossy(output).into_owned();
    for secret in redact::secret_fragments(secrets) {
        text = text.replace(secret, "***");
    }
    let text = text.trim_end();
    let lines = text.rmatch_indices('\n').nth(limits::FAILED_OUTPUT_LINES - 1);
    let text = &text[lines.map_or(0, |(at, _)| at + 1)..];
    tail(text, limits::FAILED_OUTPUT_BYTES).to_owned()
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
