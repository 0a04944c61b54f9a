//! Entry points that expose the engine response parsers to the fuzz targets. This module is not
//! part of release builds.

use std::io::Cursor;

use super::logs::cri_format::{self, LineSplitter};
use super::logs::entries::LogEntries;

/// Parses `bytes` as each kind of Docker API response.
pub fn docker_reply(bytes: &[u8]) {
    super::docker::parse_as_every_response(bytes);
    LogEntries::new(Box::new(Cursor::new(bytes.to_vec())), true)
        .take_while(Result::is_ok)
        .for_each(drop);
}

/// Parses `bytes` as a CRI log, both all at once and in chunks of `step` bytes, and asserts that
/// the results are equal.
pub fn cri_log(bytes: &[u8], step: usize) {
    let read = |step: usize| {
        let (mut lines, mut texts) = (LineSplitter::default(), Vec::new());
        for chunk in bytes.chunks(step.max(1)) {
            lines.push(chunk);
            while let Some(line) = lines.next_line(64) {
                let entry = cri_format::parse_entry(line);
                assert!(line.ends_with(entry.text) && line.starts_with(entry.time));
                texts.push(entry.text.to_vec());
            }
        }
        texts.extend(lines.take_remainder().map(<[u8]>::to_vec));
        texts
    };
    assert_eq!(read(step), read(bytes.len()));
}
