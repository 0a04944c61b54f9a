//! Deduplicates the agent's log: a repeated line is written a few times, and further repeats are
//! only counted.

use log::Level;

/// Number of distinct log lines that are tracked to detect repeats.
const AGENT_LOG_TRACKED_LINES: usize = 32;

/// How many times the same info-level log line is written per hour before further repeats are only
/// counted.
const AGENT_LOG_MAX_INFO_REPEATS: u32 = 12;
/// How many times per hour the same warning or error may be written to the log. Further repeats are
/// only counted. Consecutive repeats are never written.
const AGENT_LOG_MAX_WARNING_REPEATS: u32 = 3;
/// The window in which repeats of the same log line are counted instead of written.
const AGENT_LOG_REPEAT_MS: u64 = 3_600_000;

/// Tracks recently written log lines in order to suppress and count repeats. All times are
/// boot-clock milliseconds.
#[derive(Debug, Default)]
pub struct Deduplicator {
    /// Recently written log lines, ordered so that the most recently written is last.
    recent: Vec<RecentLine>,
    /// Repeat-count summaries, not yet logged, for lines that were evicted early because too many
    /// lines were being tracked.
    evicted_summaries: Vec<Line>,
}

/// A log line without its timestamp.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line {
    pub level: Level,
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
    /// Returns whether `line` should be written to the log; if not, it is counted as a repeat.
    ///
    /// A line is suppressed if it has already been written a few times within an hour, or if it is
    /// a warning or error identical to the previous line. Debug and trace lines are never
    /// suppressed.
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

    /// Returns a summary line with the repeat count for each suppressed log line whose counting
    /// window has ended by `now_ms`.
    pub fn take_counts(&mut self, now_ms: u64) -> Vec<Line> {
        let mut counts = std::mem::take(&mut self.evicted_summaries);
        let expired = self.recent.extract_if(.., |recent| recent.until_ms() <= now_ms);
        counts.extend(expired.filter_map(|recent| recent.into_summary()));
        counts
    }

    /// Returns the time at which [`Deduplicator::take_counts`] will next have a summary, or `None`
    /// if no line is being suppressed.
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

    /// Feeds `(time in ms, level, text)` log messages through a deduplicator and returns the lines
    /// that would be written.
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
        // Unlike warnings, identical consecutive info lines are each written, up to a limit,
        // because they describe separate changes.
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

    /// Simulates a day in which the agent tries to reach the container engine every 5 s and each
    /// attempt fails with a different error than the one before.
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
