//! A log whose frames begin with their times, line by line.

use std::io::{self, Read};

use crate::domain::output::Logged;
use crate::domain::time::rfc3339;
use crate::limits::{ENGINE_LINE_BYTES, ENGINE_WORDS_BYTES};
use crate::os::frames::{self, Frames, GAP};

/// The longest time that an engine writes, and the blank behind it.
const TIME_BYTES: usize = 36;

/// The lines of a log. An error is the last thing that makes sense.
pub struct Entries {
    frames: Frames<Box<dyn Read + Send>>,
    /// The last line of each output, where the engine may repeat itself.
    last: Option<[(u64, Vec<u8>); 2]>,
    /// The line behind a doubt.
    waiting: Option<Logged>,
}

impl Entries {
    /// `may_repeat`: Docker 20.10, when it follows a log over a rotation, at times reads the new
    /// file twice. Else the times of one output go up there, unless the clock is set.
    pub(super) fn new(log: Box<dyn Read + Send>, may_repeat: bool) -> Self {
        Self { frames: Frames::new(log), last: may_repeat.then(Default::default), waiting: None }
    }

    fn line(&mut self, stream: u8, bytes: Vec<u8>) -> Logged {
        let line = timed(bytes);
        let Some(both) = &mut self.last else { return Logged::Text(line.0, line.1) };
        let last = std::mem::replace(&mut both[usize::from(stream == frames::ERR)], line.clone());
        // The parts of a long line have one time.
        let is_old = line.0 != 0 && (line.0 < last.0 || line == last && line.1.ends_with(b"\n"));
        let line = Logged::Text(line.0, line.1);
        if !is_old {
            return line;
        }
        self.waiting = Some(line);
        Logged::Doubt
    }
}

impl Iterator for Entries {
    type Item = io::Result<Logged>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(line) = self.waiting.take() {
            return Some(Ok(line));
        }
        let frame = self.frames.whole(ENGINE_LINE_BYTES + TIME_BYTES).transpose()?;
        Some(frame.and_then(|(stream, bytes)| match stream {
            GAP => Ok(Logged::Gap),
            frames::SERVER => {
                let words = &bytes[..bytes.len().min(ENGINE_WORDS_BYTES)];
                Err(io::Error::other(String::from_utf8_lossy(words).trim_end().to_owned()))
            }
            _ => Ok(self.line(stream, bytes)),
        }))
    }
}

/// The time at the beginning of `bytes`, or 0, and the rest.
fn timed(mut bytes: Vec<u8>) -> (u64, Vec<u8>) {
    let blank = bytes.iter().take(TIME_BYTES).position(|byte| *byte == b' ');
    let time = blank.and_then(|at| rfc3339::unix_ns(std::str::from_utf8(&bytes[..at]).ok()?));
    if let Some((blank, _)) = blank.zip(time) {
        bytes.drain(..=blank);
    }
    (time.unwrap_or(0), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_that_goes_back_within_one_output_is_doubted() {
        let lines =
            [(1, 5, "a\n"), (2, 4, "b\n"), (1, 6, "c"), (1, 6, "c"), (1, 5, "a\n"), (2, 4, "b\n")];
        let frame = |(stream, second, text)| {
            frames::frame(stream, format!("1970-01-01T00:00:0{second}Z {text}").as_bytes())
        };
        let read = Entries::new(Box::new(io::Cursor::new(lines.map(frame).concat())), true);
        let doubts: Vec<_> = read.map(|entry| entry.unwrap() == Logged::Doubt).collect();
        assert_eq!(doubts, [false, false, false, false, true, false, true, false]);
    }

    #[test]
    fn a_time_is_taken_off_and_nothing_else() {
        let log = [
            frames::frame(frames::OUT, b"1970-01-01T00:00:01.5Z a b\n"),
            frames::frame(GAP, b" "),
            frames::frame(frames::ERR, b"no time\n"),
            frames::frame(frames::SERVER, b"the disk failed\n"),
        ];
        let read = Entries::new(Box::new(io::Cursor::new(log.concat())), false);
        let read: Vec<_> = read.map(|entry| entry.map_err(|error| error.to_string())).collect();
        let text = |at, text: &str| Ok(Logged::Text(at, text.into()));
        let failed = Err("the disk failed".to_owned());
        assert_eq!(
            read,
            [text(1_500_000_000, "a b\n"), Ok(Logged::Gap), text(0, "no time\n"), failed]
        );
    }
}
