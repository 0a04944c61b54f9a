//! Identifies a position in a container's log so that reading can resume there. Timestamps are only
//! compared for equality, never for order, because the device's clock can be reset. Does no I/O.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::domain::runtime::LogItem;
use crate::limits::MAX_LOG_LINES_PER_TIMESTAMP;

/// Identifies one log line by its timestamp, a hash of its text, and its occurrence number among
/// identical lines with that timestamp. Timestamps alone are not unique, because engines give the
/// same one to all lines that they read at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogCursor {
    at_ns: u64,
    hash: u64,
    occurrence: u32,
}

/// Assigns a [`LogCursor`] to each line during one pass over a log.
#[derive(Debug, Default)]
pub struct CursorGenerator {
    timestamp_ns: u64,
    counts: HashMap<u64, u32>,
}

impl CursorGenerator {
    /// Returns the cursor of the next item in the log, or `None` if the item is not a line.
    pub fn next(&mut self, item: &LogItem) -> Option<LogCursor> {
        let &LogItem::Text(at_ns, ref text) = item else { return None };
        if at_ns != self.timestamp_ns || self.counts.len() >= MAX_LOG_LINES_PER_TIMESTAMP {
            self.timestamp_ns = at_ns;
            self.counts.clear();
        }
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        let count = self.counts.entry(hash).or_default();
        *count = count.saturating_add(1);
        Some(LogCursor { at_ns, hash, occurrence: *count })
    }
}
