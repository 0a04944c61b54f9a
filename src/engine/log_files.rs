//! Logs as files of this device. They are read into the frames of both output streams.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, PipeWriter, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::LogRequest;
use super::ends::{CancelSet, Cancelable};
use super::log_lines::{LineSplitter, parse_entry};
use crate::limits::{
    ENGINE_LINE_BYTES, ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, LOG_CHUNK_BYTES,
    LOG_FOLLOW_MS,
};
use crate::os::cancel::Cancel;
use crate::os::directory_watch::{Change, DirectoryWatch, WakeReason};
use crate::os::{clock, frames};

/// The files of a log that are in this place, the newest first.
pub(super) type OpenFiles = fn(&Path) -> Vec<File>;

/// Appends the frame of one line of such a file, with its time if that is wanted.
pub(super) type LineEncoder = fn(line: &[u8], is_timed: bool, to: &mut VecDeque<u8>);

/// So much of a line says whether it is a part of a longer one.
const TAG_BYTES: usize = 64;

/// Whether the container has ended, so that nothing more will come.
pub(super) type ExitCheck = Box<dyn Fn() -> io::Result<bool> + Send>;

/// The log of a container.
pub(super) struct Log {
    path: PathBuf,
    open_files: OpenFiles,
    encoder: LineEncoder,
    /// The file that is read.
    file: Option<File>,
    /// Those that follow it.
    newer_files: VecDeque<File>,
    lines: LineSplitter,
    /// Bytes that were read and not handed out.
    ready: VecDeque<u8>,
    with_timestamps: bool,
    /// Files may have come and gone between the one that is read and the next.
    has_gap: bool,
    follow: Option<Follower>,
}

impl Log {
    /// The log in `place`, in the form of the CRI, or its last lines.
    pub fn new(
        path: PathBuf,
        open_files: OpenFiles,
        follow: Option<Follower>,
        request: LogRequest,
    ) -> Self {
        // Open before anything is read, so that a rotation takes none away.
        let mut files = open_files(&path);
        if let Some(tail) = request.options.tail {
            keep_tail(&mut files, tail);
        }
        let mut newer_files: VecDeque<File> = files.into_iter().rev().collect();
        let (file, lines, ready) =
            (newer_files.pop_front(), LineSplitter::default(), VecDeque::new());
        let (with_timestamps, has_gap) = (request.with_timestamps, false);
        Self {
            path,
            open_files,
            encoder: encode_cri_line,
            file,
            newer_files,
            lines,
            ready,
            with_timestamps,
            has_gap,
            follow,
        }
    }

    /// The same of files in another form. Of those no last lines can be asked for.
    pub fn with_encoder(self, encoder: LineEncoder) -> Self {
        Self { encoder, ..self }
    }

    /// Puts the text of lines that came whole where it is handed out from.
    fn encode_lines(&mut self, at_end: bool) {
        loop {
            let line = match self.lines.next_line(ENGINE_LINE_BYTES) {
                None if at_end => self.lines.take_remainder(),
                line => line,
            };
            let Some(line) = line else { return };
            (self.encoder)(line, self.with_timestamps, &mut self.ready);
        }
    }

    /// Goes on to the next file; `false`: there is none yet.
    fn next_file(&mut self) -> bool {
        if self.newer_files.is_empty() && self.follow.is_some() && self.check_for_rotation() {
            // What was written to the old one before the new one was begun has to be read first.
            return true;
        }
        match self.newer_files.pop_front() {
            Some(next) => {
                self.file = Some(next);
                true
            }
            None => false,
        }
    }

    /// Takes the files that were begun after the one that is read; `false`: that one is the newest.
    fn check_for_rotation(&mut self) -> bool {
        let inode = |file: &File| file.metadata().ok().map(|meta| meta.ino());
        let current = self.file.as_ref().and_then(inode);
        self.follow.iter_mut().for_each(Follower::catch_up);
        let mut newer = (self.open_files)(&self.path);
        match newer.iter().position(|file| inode(file) == current) {
            Some(at) => newer.truncate(at),
            // Where one file is all that is kept, that is so after each rotation.
            None => self.has_gap = current.is_some() && newer.len() > 1,
        }
        if let Some(follow) =
            self.follow.as_mut().filter(|_| current.is_some() && !newer.is_empty())
        {
            self.has_gap |= follow.record_file_switch();
            follow.wait_for_close();
        }
        self.newer_files.extend(newer.into_iter().rev());
        !self.newer_files.is_empty()
    }

    /// Reads on; `false`: that was all.
    fn advance(&mut self) -> io::Result<bool> {
        let mut buffer = [0; LOG_CHUNK_BYTES];
        let count = self.file.as_mut().map_or(Ok(0), |file| file.read(&mut buffer))?;
        self.lines.push(&buffer[..count]);
        if count > 0 {
            self.encode_lines(false);
            return Ok(true);
        }
        let has_newer = !self.newer_files.is_empty();
        if self.next_file() {
            if has_newer {
                self.encode_lines(true);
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
        self.encode_lines(true);
        Ok(!self.ready.is_empty())
    }
}

/// The [`Framer`] of the CRI.
fn encode_cri_line(line: &[u8], with_timestamps: bool, out: &mut VecDeque<u8>) {
    let entry = parse_entry(line);
    let stream = if entry.is_stderr { frames::ERR } else { frames::OUT };
    let has_time = with_timestamps && !entry.time.is_empty();
    let [time, space]: [&[u8]; 2] = if has_time { [entry.time, b" "] } else { [b"", b""] };
    let parts = [time, space, entry.text, if entry.is_partial { b"" } else { b"\n" }];
    out.extend(frames::header(stream, parts.iter().map(|part| part.len()).sum()));
    parts.into_iter().for_each(|part| out.extend(part));
}

/// Leaves of `files`, the newest first, what has the last `tail` lines of the process. They are
/// read from their ends, so that this costs what is wanted, however large they are.
fn keep_tail(files: &mut Vec<File>, mut tail: u64) {
    let mut is_last = true;
    let found = files.iter().enumerate().find_map(|(age, file)| {
        let mut is_before_tail = |line: &[u8]| {
            // The last one has no end where the process wrote none.
            let ends_line = std::mem::take(&mut is_last) || !parse_entry(line).is_partial;
            let is_too_many = ends_line && tail == 0;
            tail = tail.saturating_sub(u64::from(ends_line));
            is_too_many
        };
        Some((age, find_last_line_end(file, &mut is_before_tail)?))
    });
    if let Some((age, at)) = found {
        files.truncate(age + 1);
        // Where that fails, there are more lines than were asked for.
        let _ = files[age].seek(SeekFrom::Start(at));
    }
}

/// Where the last line of `file` ends whose beginning `is_it`; `None`: none does.
fn find_last_line_end(file: &File, predicate: &mut dyn FnMut(&[u8]) -> bool) -> Option<u64> {
    let length = file.metadata().ok()?.len();
    let (mut end, mut next_line) = (length, length);
    let mut buffer = [0; 1 + LOG_CHUNK_BYTES + TAG_BYTES];
    while end > 0 {
        let start = end.saturating_sub(LOG_CHUNK_BYTES as u64);
        // With the byte before it, which says whether a line begins there.
        let from = start.saturating_sub(1);
        let count = file.read_at(&mut buffer, from).ok()?;
        for at in (start..end).rev() {
            let index = usize::try_from(at - from).ok().filter(|index| *index < count)?;
            if at == 0 || buffer[index - 1] == b'\n' {
                let line = &buffer[index..count.min(index + TAG_BYTES)];
                if predicate(line.split(|byte| *byte == b'\n').next()?) {
                    return Some(next_line);
                }
                next_line = at;
            }
        }
        end = start;
    }
    None
}

impl Read for Log {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.ready.is_empty() {
            if !self.advance()? {
                return Ok(0);
            }
        }
        self.ready.read(buffer)
    }
}

const CANCELED_MESSAGE: &str = "the log reader disconnected or the agent is stopping";

/// Waits for more of a log, and for the end of its container.
pub(super) struct Follower {
    check_exited: ExitCheck,
    watch: DirectoryWatch,
    _stopper: Arc<Stopper>,
    /// Its container has ended: what is there is read once more.
    has_exited: bool,
    /// Until then the container is looked at often: its log was closed.
    fast_poll_until_ms: u64,
    /// How long the next wait is. The first are short: it may have been closed before the watch.
    wait_ms: u64,
    /// What each new file is called until it takes the place of the only one.
    temp_name: Option<String>,
    /// Such files that came, less those that the reader turned to.
    unread_files: i64,
}

/// Ends the wait when it is dropped.
#[derive(Debug)]
struct Stopper(Mutex<Option<PipeWriter>>);

impl Cancelable for Stopper {
    fn cancel(&self) {
        self.0.lock().take();
    }
}

impl Follower {
    /// Waits for what is written in `folder`.
    ///
    /// # Errors
    /// It cannot be watched, or all has ended.
    pub fn new(
        dir: &Path,
        cancel_set: &CancelSet,
        cancel: &Cancel,
        check_exited: ExitCheck,
    ) -> io::Result<Self> {
        let (mut watch, stopper) = DirectoryWatch::new()?;
        watch.watch(&File::open(dir)?);
        let stopper = Arc::new(Stopper(Mutex::new(Some(stopper))));
        let cancelled = Arc::clone(&stopper);
        if !cancel_set.add(&stopper) || !cancel.begin(move || cancelled.cancel()) {
            return Err(io::Error::other(CANCELED_MESSAGE));
        }
        // Nothing that is written now is missed. What has ended before is not waited for.
        let has_ended = check_exited().unwrap_or(false);
        let (fast_poll_until_ms, wait_ms, temp_name, unread_files) =
            (0, LOG_FOLLOW_MS / 16, None, 0);
        let _stopper = stopper;
        Ok(Self {
            check_exited,
            watch,
            _stopper,
            has_exited: has_ended,
            fast_poll_until_ms,
            wait_ms,
            temp_name,
            unread_files,
        })
    }

    /// For a log of one file, whose successors are called `draft` at first: nothing but their
    /// number tells that one came and went unread.
    pub fn with_temp_name(self, temp_name: String) -> Self {
        Self { temp_name: Some(temp_name), ..self }
    }

    /// Hears of what happened while the log was read.
    fn catch_up(&mut self) {
        if self.temp_name.is_some()
            && let Ok(WakeReason::Changed(changes)) = self.watch.wait(0, false)
        {
            self.record_changes(&changes);
        }
    }

    /// The reader turns to the newest file; whether there was one before it.
    fn record_file_switch(&mut self) -> bool {
        let has_skipped = self.unread_files > 1;
        // Below 0 where the newest came after the last that was heard of.
        self.unread_files = self.unread_files.min(1) - 1;
        has_skipped
    }

    /// Waits until a file that has a successor is closed: its writer may have had more for it.
    fn wait_for_close(&mut self) {
        let deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        while !self.has_exited && clock::boot_ms() >= self.fast_poll_until_ms {
            match self.watch.wait(deadline_ms, false) {
                Ok(WakeReason::Changed(changes)) if clock::boot_ms() < deadline_ms => {
                    self.record_changes(&changes)
                }
                _ => return,
            }
        }
        // That close was not the end of the container, and says nothing of the next rotation.
        self.fast_poll_until_ms = 0;
    }

    fn record_changes(&mut self, changes: &[Change]) {
        for change in changes {
            let was_replaced =
                matches!(change, Change::Removed(name) if self.temp_name.as_ref() == Some(name));
            self.unread_files += i64::from(was_replaced);
        }
        if changes.iter().any(|change| matches!(change, Change::Closed(_))) {
            self.fast_poll_until_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        }
    }

    /// Waits; `false`: nothing more will come.
    fn wait(&mut self) -> io::Result<bool> {
        if self.has_exited {
            return Ok(false);
        }
        let now = clock::boot_ms();
        let is_closed = now < self.fast_poll_until_ms;
        let deadline_ms =
            now + if is_closed { ENGINE_STATE_LAG_POLL_INTERVAL_MS } else { self.wait_ms };
        match self.watch.wait(deadline_ms, false)? {
            WakeReason::Stopped => Err(io::Error::other(CANCELED_MESSAGE)),
            WakeReason::Changed(changes) => {
                self.record_changes(&changes);
                Ok(true)
            }
            WakeReason::TimedOut | WakeReason::MountsChanged => {
                self.wait_ms = (2 * self.wait_ms).min(LOG_FOLLOW_MS);
                self.has_exited = (self.check_exited)()?;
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

    fn open_log_files(dir: &Path) -> Vec<File> {
        ["new", "old"].iter().filter_map(|name| File::open(dir.join(name)).ok()).collect()
    }

    #[test]
    fn reports_gap_if_file_was_replaced_before_being_read() {
        for (rotations, expected) in [(1, "a\nb\n"), (2, "a\n b\n")] {
            let dir = tempfile::tempdir().unwrap();
            let replace_log = |text: &str| {
                let temp_path = dir.path().join("draft");
                writeln!(File::create(&temp_path).unwrap(), "1 stdout F {text}").unwrap();
                std::fs::rename(temp_path, dir.path().join("new")).unwrap();
            };
            replace_log("a");
            let (cancel_set, cancel) = (CancelSet::default(), &Cancel::default());
            let follow =
                Follower::new(dir.path(), &cancel_set, cancel, Box::new(|| Ok(true))).unwrap();
            let follow = Some(follow.with_temp_name("draft".into()));
            let request =
                LogRequest { options: LogOptions::default(), with_timestamps: false, cancel };
            let mut log =
                frames::Frames::new(Log::new(dir.path().into(), open_log_files, follow, request));
            (0..rotations).for_each(|_| replace_log("b"));
            let all = std::iter::from_fn(|| log.read_frame(99).unwrap()).flat_map(|(_, text)| text);
            assert_eq!(all.collect::<Vec<_>>(), expected.as_bytes());
        }
    }

    #[test]
    fn tail_counts_whole_lines_across_parts_and_files() {
        let dir = tempfile::tempdir().unwrap();
        let long = "x".repeat(3 * LOG_CHUNK_BYTES);
        let old = format!("1 stdout F a\n1 stdout P {long}\n");
        let new = "1 stdout F b\n1 stderr F \n1 stdout P c\n".to_owned();
        for (name, text) in [("old", old), ("new", new)] {
            File::create(dir.path().join(name)).unwrap().write_all(text.as_bytes()).unwrap();
        }
        let lines = ["a\n".to_owned(), format!("{long}b\n"), "\n".to_owned(), "c".to_owned()];
        for tail in 0..=5_usize {
            let options = LogOptions { follow: false, tail: Some(tail as u64) };
            let request =
                LogRequest { options, with_timestamps: false, cancel: &Cancel::default() };
            let mut text = String::new();
            let log = Log::new(dir.path().to_owned(), open_log_files, None, request);
            frames::MergedOutput::new(log).read_to_string(&mut text).unwrap();
            assert!(text == lines[lines.len().saturating_sub(tail)..].concat(), "{tail}");
        }
    }
}
