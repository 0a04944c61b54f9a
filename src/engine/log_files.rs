//! Logs as files of this device. They are read into the frames of both output streams.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, PipeWriter, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::LogAsk;
use super::ends::{End, Ends};
use super::log_lines::{Lines, entry};
use crate::limits::{
    ENGINE_LINE_BYTES, ENGINE_SETTLE_MS, ENGINE_SETTLE_STEP_MS, LOG_CHUNK_BYTES, LOG_FOLLOW_MS,
};
use crate::os::cancel::Cancel;
use crate::os::directory_watch::{Change, DirectoryWatch, Woken};
use crate::os::{clock, frames};

/// The files of a log that are in this place, the newest first.
pub(super) type Series = fn(&Path) -> Vec<File>;

/// Appends the frame of one line of such a file, with its time if that is wanted.
pub(super) type Framer = fn(line: &[u8], is_timed: bool, to: &mut VecDeque<u8>);

/// So much of a line says whether it is a part of a longer one.
const TAG_BYTES: usize = 64;

/// Whether the container has ended, so that nothing more will come.
pub(super) type Ended = Box<dyn Fn() -> io::Result<bool> + Send>;

/// The log of a container.
pub(super) struct Log {
    place: PathBuf,
    series: Series,
    framer: Framer,
    /// The file that is read.
    file: Option<File>,
    /// Those that follow it.
    later: VecDeque<File>,
    lines: Lines,
    /// Bytes that were read and not handed out.
    ready: VecDeque<u8>,
    is_timed: bool,
    /// Files may have come and gone between the one that is read and the next.
    has_gap: bool,
    follow: Option<Follow>,
}

impl Log {
    /// The log in `place`, in the form of the CRI, or its last lines.
    pub fn new(place: PathBuf, series: Series, follow: Option<Follow>, ask: LogAsk) -> Self {
        // Open before anything is read, so that a rotation takes none away.
        let mut files = series(&place);
        if let Some(tail) = ask.options.tail {
            keep_tail(&mut files, tail);
        }
        let mut later: VecDeque<File> = files.into_iter().rev().collect();
        let (file, lines, ready) = (later.pop_front(), Lines::default(), VecDeque::new());
        let (is_timed, has_gap) = (ask.is_timed, false);
        Self { place, series, framer: frame, file, later, lines, ready, is_timed, has_gap, follow }
    }

    /// The same of files in another form. Of those no last lines can be asked for.
    pub fn in_form(self, framer: Framer) -> Self {
        Self { framer, ..self }
    }

    /// Puts the text of lines that came whole where it is handed out from.
    fn take_lines(&mut self, at_end: bool) {
        loop {
            let line = match self.lines.take(ENGINE_LINE_BYTES) {
                None if at_end => self.lines.rest(),
                line => line,
            };
            let Some(line) = line else { return };
            (self.framer)(line, self.is_timed, &mut self.ready);
        }
    }

    /// Goes on to the next file; `false`: there is none yet.
    fn next_file(&mut self) -> bool {
        if self.later.is_empty() && self.follow.is_some() && self.look_for_rotation() {
            // What was written to the old one before the new one was begun has to be read first.
            return true;
        }
        match self.later.pop_front() {
            Some(next) => {
                self.file = Some(next);
                true
            }
            None => false,
        }
    }

    /// Takes the files that were begun after the one that is read; `false`: that one is the newest.
    fn look_for_rotation(&mut self) -> bool {
        let number = |file: &File| file.metadata().ok().map(|meta| meta.ino());
        let mine = self.file.as_ref().and_then(number);
        self.follow.iter_mut().for_each(Follow::catch_up);
        let mut newer = (self.series)(&self.place);
        match newer.iter().position(|file| number(file) == mine) {
            Some(at) => newer.truncate(at),
            // Where one file is all that is kept, that is so after each rotation.
            None => self.has_gap = mine.is_some() && newer.len() > 1,
        }
        if let Some(follow) = self.follow.as_mut().filter(|_| mine.is_some() && !newer.is_empty()) {
            self.has_gap |= follow.has_skipped();
            follow.wait_for_close();
        }
        self.later.extend(newer.into_iter().rev());
        !self.later.is_empty()
    }

    /// Reads on; `false`: that was all.
    fn advance(&mut self) -> io::Result<bool> {
        let mut room = [0; LOG_CHUNK_BYTES];
        let amount = self.file.as_mut().map_or(Ok(0), |file| file.read(&mut room))?;
        self.lines.push(&room[..amount]);
        if amount > 0 {
            self.take_lines(false);
            return Ok(true);
        }
        let has_later = !self.later.is_empty();
        if self.next_file() {
            if has_later {
                self.take_lines(true);
                if std::mem::take(&mut self.has_gap) {
                    self.ready.extend(frames::frame(frames::GAP, b" "));
                }
            }
            return Ok(true);
        }
        if let Some(follow) = &mut self.follow
            && follow.wait()?
        {
            return Ok(true);
        }
        self.follow = None;
        self.take_lines(true);
        Ok(!self.ready.is_empty())
    }
}

/// The [`Framer`] of the CRI.
fn frame(line: &[u8], is_timed: bool, to: &mut VecDeque<u8>) {
    let entry = entry(line);
    let stream = if entry.is_error { frames::ERR } else { frames::OUT };
    let has_time = is_timed && !entry.time.is_empty();
    let [time, blank]: [&[u8]; 2] = if has_time { [entry.time, b" "] } else { [b"", b""] };
    let parts = [time, blank, entry.text, if entry.is_partial { b"" } else { b"\n" }];
    to.extend(frames::header(stream, parts.iter().map(|part| part.len()).sum()));
    parts.into_iter().for_each(|part| to.extend(part));
}

/// Leaves of `files`, the newest first, what has the last `tail` lines of the process. They are
/// read from their ends, so that this costs what is wanted, however large they are.
fn keep_tail(files: &mut Vec<File>, mut tail: u64) {
    let mut is_last = true;
    let found = files.iter().enumerate().find_map(|(age, file)| {
        let mut ends_one_too_many = |line: &[u8]| {
            // The last one has no end where the process wrote none.
            let ends = std::mem::take(&mut is_last) || !entry(line).is_partial;
            let is_too_many = ends && tail == 0;
            tail = tail.saturating_sub(u64::from(ends));
            is_too_many
        };
        Some((age, after_last(file, &mut ends_one_too_many)?))
    });
    if let Some((age, at)) = found {
        files.truncate(age + 1);
        // Where that fails, there are more lines than were asked for.
        let _ = files[age].seek(SeekFrom::Start(at));
    }
}

/// Where the last line of `file` ends whose beginning `is_it`; `None`: none does.
fn after_last(file: &File, is_it: &mut dyn FnMut(&[u8]) -> bool) -> Option<u64> {
    let length = file.metadata().ok()?.len();
    let (mut end, mut next_line) = (length, length);
    let mut room = [0; 1 + LOG_CHUNK_BYTES + TAG_BYTES];
    while end > 0 {
        let begin = end.saturating_sub(LOG_CHUNK_BYTES as u64);
        // With the byte before it, which says whether a line begins there.
        let from = begin.saturating_sub(1);
        let amount = file.read_at(&mut room, from).ok()?;
        for at in (begin..end).rev() {
            let index = usize::try_from(at - from).ok().filter(|index| *index < amount)?;
            if at == 0 || room[index - 1] == b'\n' {
                let line = &room[index..amount.min(index + TAG_BYTES)];
                if is_it(line.split(|byte| *byte == b'\n').next()?) {
                    return Some(next_line);
                }
                next_line = at;
            }
        }
        end = begin;
    }
    None
}

impl Read for Log {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        while self.ready.is_empty() {
            if !self.advance()? {
                return Ok(0);
            }
        }
        self.ready.read(room)
    }
}

const UNWANTED: &str = "its reader has left, or the agent is stopping";

/// Waits for more of a log, and for the end of its container.
pub(super) struct Follow {
    ended: Ended,
    watch: DirectoryWatch,
    _stopper: Arc<Stopper>,
    /// Its container has ended: what is there is read once more.
    has_ended: bool,
    /// Until then the container is looked at often: its log was closed.
    closed_until_ms: u64,
    /// How long the next wait is. The first are short: it may have been closed before the watch.
    wait_ms: u64,
    /// What each new file is called until it takes the place of the only one.
    draft: Option<String>,
    /// Such files that came, less those that the reader turned to.
    unread: i64,
}

/// Ends the wait when it is dropped.
#[derive(Debug)]
struct Stopper(Mutex<Option<PipeWriter>>);

impl End for Stopper {
    fn end(&self) {
        self.0.lock().take();
    }
}

impl Follow {
    /// Waits for what is written in `folder`.
    ///
    /// # Errors
    /// It cannot be watched, or all has ended.
    pub fn new(folder: &Path, ends: &Ends, cancel: &Cancel, ended: Ended) -> io::Result<Self> {
        let (mut watch, stopper) = DirectoryWatch::new()?;
        watch.watch(&File::open(folder)?);
        let stopper = Arc::new(Stopper(Mutex::new(Some(stopper))));
        let cancelled = Arc::clone(&stopper);
        if !ends.add(&stopper) || !cancel.begin(move || cancelled.end()) {
            return Err(io::Error::other(UNWANTED));
        }
        // Nothing that is written now is missed. What has ended before is not waited for.
        let has_ended = ended().unwrap_or(false);
        let (closed_until_ms, wait_ms, draft, unread) = (0, LOG_FOLLOW_MS / 16, None, 0);
        let _stopper = stopper;
        Ok(Self { ended, watch, _stopper, has_ended, closed_until_ms, wait_ms, draft, unread })
    }

    /// For a log of one file, whose successors are called `draft` at first: nothing but their
    /// number tells that one came and went unread.
    pub fn counting(self, draft: String) -> Self {
        Self { draft: Some(draft), ..self }
    }

    /// Hears of what happened while the log was read.
    fn catch_up(&mut self) {
        if self.draft.is_some()
            && let Ok(Woken::Changed(changes)) = self.watch.wait(0, false)
        {
            self.note(&changes);
        }
    }

    /// The reader turns to the newest file; whether there was one before it.
    fn has_skipped(&mut self) -> bool {
        let has_skipped = self.unread > 1;
        // Below 0 where the newest came after the last that was heard of.
        self.unread = self.unread.min(1) - 1;
        has_skipped
    }

    /// Waits until a file that has a successor is closed: its writer may have had more for it.
    fn wait_for_close(&mut self) {
        let by = clock::boot_ms() + ENGINE_SETTLE_MS;
        while !self.has_ended && clock::boot_ms() >= self.closed_until_ms {
            match self.watch.wait(by, false) {
                Ok(Woken::Changed(changes)) if clock::boot_ms() < by => self.note(&changes),
                _ => return,
            }
        }
        // That close was not the end of the container, and says nothing of the next rotation.
        self.closed_until_ms = 0;
    }

    fn note(&mut self, changes: &[Change]) {
        for change in changes {
            let came = matches!(change, Change::Gone(name) if self.draft.as_ref() == Some(name));
            self.unread += i64::from(came);
        }
        if changes.iter().any(|change| matches!(change, Change::Closed(_))) {
            self.closed_until_ms = clock::boot_ms() + ENGINE_SETTLE_MS;
        }
    }

    /// Waits; `false`: nothing more will come.
    fn wait(&mut self) -> io::Result<bool> {
        if self.has_ended {
            return Ok(false);
        }
        let now = clock::boot_ms();
        let is_closed = now < self.closed_until_ms;
        let by = now + if is_closed { ENGINE_SETTLE_STEP_MS } else { self.wait_ms };
        match self.watch.wait(by, false)? {
            Woken::Stopped => Err(io::Error::other(UNWANTED)),
            Woken::Changed(changes) => {
                self.note(&changes);
                Ok(true)
            }
            Woken::Late | Woken::Mounted => {
                self.wait_ms = (2 * self.wait_ms).min(LOG_FOLLOW_MS);
                self.has_ended = (self.ended)()?;
                Ok(true)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::engine::LogOptions;

    fn series(folder: &Path) -> Vec<File> {
        ["new", "old"].iter().filter_map(|name| File::open(folder.join(name)).ok()).collect()
    }

    #[test]
    fn a_file_that_came_and_went_unread_is_a_gap() {
        for (rotations, expected) in [(1, "a\nb\n"), (2, "a\n b\n")] {
            let folder = tempfile::tempdir().unwrap();
            let put = |text: &str| {
                let draft = folder.path().join("draft");
                writeln!(File::create(&draft).unwrap(), "1 stdout F {text}").unwrap();
                std::fs::rename(draft, folder.path().join("new")).unwrap();
            };
            put("a");
            let (ends, cancel) = (Ends::default(), &Cancel::default());
            let follow = Follow::new(folder.path(), &ends, cancel, Box::new(|| Ok(true))).unwrap();
            let follow = Some(follow.counting("draft".into()));
            let ask = LogAsk { options: LogOptions::default(), is_timed: false, cancel };
            let mut log = frames::Frames::new(Log::new(folder.path().into(), series, follow, ask));
            (0..rotations).for_each(|_| put("b"));
            let all = std::iter::from_fn(|| log.whole(99).unwrap()).flat_map(|(_, text)| text);
            assert_eq!(all.collect::<Vec<_>>(), expected.as_bytes());
        }
    }

    #[test]
    fn a_tail_counts_lines_of_the_process_over_parts_and_files() {
        let folder = tempfile::tempdir().unwrap();
        let long = "x".repeat(3 * LOG_CHUNK_BYTES);
        let old = format!("1 stdout F a\n1 stdout P {long}\n");
        let new = "1 stdout F b\n1 stderr F \n1 stdout P c\n".to_owned();
        for (name, text) in [("old", old), ("new", new)] {
            File::create(folder.path().join(name)).unwrap().write_all(text.as_bytes()).unwrap();
        }
        let lines = ["a\n".to_owned(), format!("{long}b\n"), "\n".to_owned(), "c".to_owned()];
        for tail in 0..=5_usize {
            let options = LogOptions { follow: false, tail: Some(tail as u64) };
            let ask = LogAsk { options, is_timed: false, cancel: &Cancel::default() };
            let mut text = String::new();
            let log = Log::new(folder.path().to_owned(), series, None, ask);
            frames::Joined::new(log).read_to_string(&mut text).unwrap();
            assert!(text == lines[lines.len().saturating_sub(tail)..].concat(), "{tail}");
        }
    }
}
