//! Where a reader is in the log of one container, so that it can go on there. No time is taken for
//! later than another: the clock of a device is set. Pure.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::limits::MAX_LOG_LINES_PER_TIMESTAMP;

/// One line among all: its time, a hash of its text, and the how-manyth such line of that moment it
/// is. Engines give all that they read at once the same time.
pub type LogCursor = (u64, u64, u32);

/// Gives the lines of one reading their marks.
#[derive(Debug, Default)]
pub struct CursorGenerator {
    timestamp_ns: u64,
    counts: HashMap<u64, u32>,
}

impl CursorGenerator {
    /// That of the next line.
    pub fn next(&mut self, at_ns: u64, text: &[u8]) -> LogCursor {
        if at_ns != self.timestamp_ns || self.counts.len() >= MAX_LOG_LINES_PER_TIMESTAMP {
            self.timestamp_ns = at_ns;
            self.counts.clear();
        }
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        let count = self.counts.entry(hash).or_default();
        *count = count.saturating_add(1);
        (at_ns, hash, *count)
    }
}
