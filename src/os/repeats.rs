//! Lines of the log that come again and again are written a few times, and counted from then on.

use log::Level;

use crate::limits::{
    AGENT_LOG_MAX_INFO_REPEATS, AGENT_LOG_MAX_WARNING_REPEATS, AGENT_LOG_REPEAT_MS,
    AGENT_LOG_TRACKED_LINES,
};

/// What was written of late. The times are those of the boot clock in milliseconds.
#[derive(Debug, Default)]
pub struct Deduplicator {
    /// The one written last comes last.
    recent: Vec<RecentLine>,
    /// Of lines that had to be forgotten before their time.
    evicted_summaries: Vec<Line>,
}

/// A line, without its time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line {
    /// Its level.
    pub level: Level,
    /// What it says.
    pub text: String,
}

#[derive(Debug)]
struct RecentLine {
    line: Line,
    since_ms: u64,
    written: u32,
    suppressed: u64,
}

impl Deduplicator {
    /// Whether `line` is to be written; otherwise it is counted. A warning or error that says the
    /// same as the line before it is, and so is any that was written a few times within an hour.
    /// Who asks for debug or trace wants all of it.
    pub fn should_write(&mut self, line: &Line, now_ms: u64) -> bool {
        let max = match line.level {
            Level::Debug | Level::Trace => return true,
            Level::Info => AGENT_LOG_MAX_INFO_REPEATS,
            Level::Warn | Level::Error => AGENT_LOG_MAX_WARNING_REPEATS,
        };
        self.recent.retain(|recent| recent.suppressed > 0 || now_ms < recent.until_ms());
        let Some(at) = self.recent.iter().position(|recent| recent.line == *line) else {
            self.evict_if_full();
            let line = line.clone();
            self.recent.push(RecentLine { line, since_ms: now_ms, written: 1, suppressed: 0 });
            return true;
        };
        let repeats_previous = at + 1 == self.recent.len() && line.level <= Level::Warn;
        if repeats_previous || self.recent[at].written >= max {
            self.recent[at].suppressed += 1;
            return false;
        }
        let mut recent = self.recent.remove(at);
        recent.written += 1;
        self.recent.push(recent);
        true
    }

    /// What became due by `now_ms`: for each line that was counted, how often.
    pub fn take_counts(&mut self, now_ms: u64) -> Vec<Line> {
        let mut counts = std::mem::take(&mut self.evicted_summaries);
        let expired = self.recent.extract_if(.., |recent| recent.until_ms() <= now_ms);
        counts.extend(expired.filter_map(|recent| recent.into_summary()));
        counts
    }

    /// When [`Repeats::take_counts`] has something next, if it ever has.
    pub fn next_deadline(&self) -> Option<u64> {
        self.recent.iter().filter(|recent| recent.suppressed > 0).map(RecentLine::until_ms).min()
    }

    fn evict_if_full(&mut self) {
        if self.recent.len() >= AGENT_LOG_TRACKED_LINES {
            let unsuppressed = self.recent.iter().position(|recent| recent.suppressed == 0);
            let oldest = self.recent.remove(unsuppressed.unwrap_or(0));
            self.evicted_summaries.extend(oldest.into_summary());
        }
    }
}

impl RecentLine {
    fn until_ms(&self) -> u64 {
        self.since_ms.saturating_add(AGENT_LOG_REPEAT_MS)
    }

    fn into_summary(self) -> Option<Line> {
        let Line { level, text } = self.line;
        let times = match self.suppressed {
            0 => return None,
            1 => "1 more time".to_owned(),
            count => format!("{count} more times"),
        };
        Some(Line { level, text: format!("{text} (repeated {times} within an hour)") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    /// What is written of lines that are said at these times.
    fn written<'a>(messages: impl IntoIterator<Item = (u64, Level, &'a str)>) -> Vec<String> {
        let mut deduplicator = Deduplicator::default();
        let mut written = Vec::new();
        let mut last = 0;
        for (at, level, text) in messages {
            let counts = deduplicator.take_counts(at);
            written.extend(counts.into_iter().map(|line| line.text));
            if deduplicator.should_write(&Line { level, text: text.to_owned() }, at) {
                written.push(text.to_owned());
            }
            last = at;
        }
        written.extend(deduplicator.take_counts(last + HOUR).into_iter().map(|line| line.text));
        assert_eq!(deduplicator.next_deadline(), None);
        written
    }

    #[test]
    fn repeated_error_is_written_once_then_counted() {
        let messages = (0..100).map(|second| (second * 1_000, Level::Warn, "no"));
        assert_eq!(written(messages), ["no", "no (repeated 99 more times within an hour)"]);
        let messages = [(0, Level::Error, "no"), (5, Level::Error, "no")];
        assert_eq!(written(messages), ["no", "no (repeated 1 more time within an hour)"]);
        let messages = [(0, Level::Warn, "no"), (HOUR, Level::Warn, "no")];
        assert_eq!(written(messages), ["no", "no"], "a repeat after an hour must be written again");
    }

    #[test]
    fn alternating_lines_are_written_a_few_times_then_counted() {
        let messages =
            (0..20).map(|n| (n, Level::Warn, if n % 2 == 0 { "away" } else { "refused" }));
        let lines = written(messages);
        assert_eq!(lines[..6], ["away", "refused", "away", "refused", "away", "refused"]);
        let counts =
            ["away", "refused"].map(|w| format!("{w} (repeated 7 more times within an hour)"));
        assert_eq!(lines[6..], counts);
        // News is not taken for trouble: two changes of the same kind are two lines.
        let info_lines = (0..13).map(|n| (n, Level::Info, "changed"));
        assert_eq!(written(info_lines).len(), 12 + 1);
        let all = (0..50).map(|n| (n, Level::Debug, "detail"));
        assert_eq!(written(all).len(), 50);
    }

    #[test]
    fn tracks_bounded_number_of_lines_without_losing_counts() {
        let texts: Vec<String> = (0..100).map(|n| format!("trouble {n}")).collect();
        let messages = texts.iter().flat_map(|text| {
            let line = (0, Level::Warn, text.as_str());
            [line, line]
        });
        let lines = written(messages);
        assert_eq!(
            lines
                .iter()
                .filter(|line| line.ends_with("(repeated 1 more time within an hour)"))
                .count(),
            100
        );
        let mut deduplicator = Deduplicator::default();
        for text in texts {
            deduplicator.should_write(&Line { level: Level::Warn, text }, 0);
        }
        assert_eq!(deduplicator.recent.len(), AGENT_LOG_TRACKED_LINES);
    }

    /// The engine is looked for every 5 s, and every look finds another reason.
    #[test]
    fn b94_a_day_of_engine_errors_logs_less_than_100_kb() {
        let reasons = ["Connection refused", "No such file or directory", "timed out"];
        let texts = reasons.map(|reason| {
            format!("container engine is unreachable: {reason} (unix:///var/run/docker.sock)")
        });
        let attempts =
            (0..24 * 3_600 / 5).map(|n: usize| (n as u64 * 5_000, Level::Warn, &*texts[n % 3]));
        let input_bytes: usize = attempts.clone().map(|(_, _, text)| text.len()).sum();
        let bytes: usize = written(attempts).iter().map(|line| line.len() + 30).sum();
        assert!(input_bytes > 1_000_000 && bytes < 100_000, "{bytes} of {input_bytes}");
    }
}
