//! Reads and follows container logs directly from their files, across rotations. The output is
//! converted to multiplexed stdout and stderr frames.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, PipeWriter, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::cri_format::{LineSplitter, parse_entry};
use crate::engine::LogRequest;
use crate::engine::cancel_set::{CancelSet, Cancelable};
use crate::limits::{
    ENGINE_LINE_BYTES, ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS,
    IDLE_STREAM_CHECK_MS, LOG_CHUNK_BYTES,
};
use crate::os::cancel::Cancel;
use crate::os::clock;
use crate::os::directory_watch::{Change, DirectoryWatch, WakeReason};
use crate::os::http::stdcopy;

/// Interval for inspecting a container whose log is being followed, in case its exit was missed.
/// With inotify, which reports the close of the log, the interval grows to `IDLE_STREAM_CHECK_MS`.
const LOG_FOLLOW_MS: u64 = 2_000;
/// The interval for those inspects after a log was opened or closed. It doubles each time.
const LOG_FOLLOW_FIRST_MS: u64 = LOG_FOLLOW_MS / 16;

/// A function that opens a container's current and rotated log files, newest first, given the log's
/// path.
pub(crate) type OpenFiles = fn(&Path) -> Vec<File>;

/// A function that converts one line of a container's log file to a Docker-style stdout or stderr
/// frame, optionally with its timestamp, and appends the frame to a buffer.
pub(crate) type LineEncoder = fn(line: &[u8], is_timed: bool, to: &mut VecDeque<u8>);

/// The number of bytes at the start of a CRI log line that suffice to tell whether it is a partial
/// line.
const TAG_BYTES: usize = 64;

/// A callback that returns true if the container has exited, so that its log will not grow any
/// more.
pub(crate) type ExitCheck = Box<dyn Fn() -> io::Result<bool> + Send>;

/// A reader over a container's log files, which yields stdout and stderr frames.
pub(crate) struct Log {
    path: PathBuf,
    open_files: OpenFiles,
    encoder: LineEncoder,
    /// The log file that is currently being read.
    file: Option<File>,
    /// The newer log files that remain to be read, oldest first.
    newer_files: VecDeque<File>,
    lines: LineSplitter,
    /// Container log output, encoded as stdout and stderr frames, that has not been returned to the
    /// caller yet.
    ready: VecDeque<u8>,
    with_timestamps: bool,
    /// Whether log files may have been rotated away unread between the current file and the next.
    has_gap: bool,
    follow: Option<Follower>,
}

impl Log {
    /// Opens the CRI-format container log at `path`. If the request sets `tail`, reading starts
    /// that many lines before the end.
    pub fn new(
        path: PathBuf,
        open_files: OpenFiles,
        follow: Option<Follower>,
        request: LogRequest,
    ) -> Self {
        // Open all of the container's log files before reading any, so that a log rotation cannot
        // remove one in between.
        let mut files = open_files(&path);
        if let Some(tail) = request.options.tail {
            keep_tail(&mut files, tail);
        }
        let mut newer_files: VecDeque<File> = files.into_iter().rev().collect();
        Self {
            path,
            open_files,
            encoder: encode_cri_line,
            file: newer_files.pop_front(),
            newer_files,
            lines: LineSplitter::default(),
            ready: VecDeque::new(),
            with_timestamps: request.with_timestamps,
            has_gap: false,
            follow,
        }
    }

    /// Sets the line encoder for log files that are not in CRI format. Such logs do not support the
    /// `tail` option.
    pub fn with_encoder(self, encoder: LineEncoder) -> Self {
        Self { encoder, ..self }
    }

    /// Encodes all complete buffered log lines as stdout and stderr frames. With `at_end`, also
    /// encodes a final unterminated line.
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

    /// Advances to the next log file. Returns false if there is no newer file yet.
    fn next_file(&mut self) -> bool {
        if self.newer_files.is_empty() && self.follow.is_some() && self.check_for_rotation() {
            // Stay on the old log file for one more read, to get what was written to it just before
            // the log was rotated.
            return true;
        }
        let Some(next) = self.newer_files.pop_front() else { return false };
        self.file = Some(next);
        true
    }

    /// Queues any log files that are newer than the current one. Returns false if the current file
    /// is the newest.
    fn check_for_rotation(&mut self) -> bool {
        let inode = |file: &File| file.metadata().ok().map(|meta| meta.ino());
        let current = self.file.as_ref().and_then(inode);
        self.follow.iter_mut().for_each(Follower::catch_up);
        let mut newer = (self.open_files)(&self.path);
        let is_copy = |file| self.file.as_ref().is_some_and(|current| is_end_of(current, file));
        let position = newer.iter().position(|file| inode(file) == current);
        match position.or_else(|| newer.iter().position(is_copy)) {
            Some(at) => newer.truncate(at),
            // The log file being read was deleted by rotation, so lines may be missing. For a log
            // that keeps only one file, this happens on every rotation and does not indicate a gap.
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

    /// Reads the next chunk of the log, waiting for more if it is followed. Returns false at the
    /// end of the log.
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
                    self.ready.extend(stdcopy::frame(stdcopy::GAP, b" "));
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

/// Returns true if `copy` holds the last lines of `original`, as it does after the rotation of an
/// oversized log file. Comparing the start of one line is enough, because it has a timestamp.
fn is_end_of(original: &File, copy: &File) -> bool {
    let length = |file: &File| file.metadata().ok().map(|meta| meta.len());
    let read = |file: &File, offset| {
        let mut bytes = [0; TAG_BYTES];
        file.read_exact_at(&mut bytes, offset).ok().map(|()| bytes)
    };
    let compare = || {
        let offset = length(original)?.checked_sub(length(copy)?).filter(|offset| *offset > 0)?;
        Some(read(original, offset)? == read(copy, 0)?)
    };
    compare() == Some(true)
}

/// The [`LineEncoder`] for log files in CRI format.
fn encode_cri_line(line: &[u8], with_timestamps: bool, out: &mut VecDeque<u8>) {
    let entry = parse_entry(line);
    let stream = if entry.is_stderr { stdcopy::ERR } else { stdcopy::OUT };
    let has_time = with_timestamps && !entry.time.is_empty();
    let [time, space]: [&[u8]; 2] = if has_time { [entry.time, b" "] } else { [b"", b""] };
    let parts = [time, space, entry.text, if entry.is_partial { b"" } else { b"\n" }];
    out.extend(stdcopy::header(stream, parts.iter().map(|part| part.len()).sum()));
    parts.into_iter().for_each(|part| out.extend(part));
}

/// Positions a container's log files so that reading them yields only the last `tail` output lines.
/// `files` is ordered newest first, and files that are not needed are removed from it. The files
/// are scanned backward, so the cost depends on `tail` and not on their size.
fn keep_tail(files: &mut Vec<File>, mut tail: u64) {
    let mut is_last = true;
    let found = files.iter().enumerate().find_map(|(age, file)| {
        let mut is_before_tail = |line: &[u8]| {
            // The log's last entry always counts as a line, even if the container did not terminate
            // it with a newline.
            let ends_line = std::mem::take(&mut is_last) || !parse_entry(line).is_partial;
            let is_too_many = ends_line && tail == 0;
            tail = tail.saturating_sub(u64::from(ends_line));
            is_too_many
        };
        Some((age, find_last_line_end(file, &mut is_before_tail)?))
    });
    if let Some((age, at)) = found {
        files.truncate(age + 1);
        // Ignore errors: if seeking to the log's tail fails, the caller just gets more log lines
        // than requested.
        let _ = files[age].seek(SeekFrom::Start(at));
    }
}

/// Scans a log file backward, passing the start of each line to `predicate`. Returns the offset
/// just past the last line that matches, or `None` if none does.
fn find_last_line_end(file: &File, predicate: &mut dyn FnMut(&[u8]) -> bool) -> Option<u64> {
    let length = file.metadata().ok()?.len();
    let (mut end, mut next_line) = (length, length);
    let mut buffer = [0; 1 + LOG_CHUNK_BYTES + TAG_BYTES];
    while end > 0 {
        let start = end.saturating_sub(LOG_CHUNK_BYTES as u64);
        // Also read the preceding byte, to tell whether a line starts at the first byte of the
        // chunk.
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

/// Waits until a followed log grows or its container exits.
pub(crate) struct Follower {
    check_exited: ExitCheck,
    watch: DirectoryWatch,
    _stopper: Arc<Stopper>,
    /// Whether the container has exited. The log is then read to its end once more, without further
    /// waiting.
    has_exited: bool,
    /// The boot-clock time in milliseconds until which the container is polled frequently, because
    /// its log file was closed and it has probably exited.
    fast_poll_until_ms: u64,
    /// The time until the log follower next checks whether the container has exited. It starts
    /// short, because the log file may have been closed before the directory watch was set up.
    wait_ms: u64,
    /// For a single-file log, the temporary name of each new file before it is renamed over the
    /// current one.
    temp_name: Option<String>,
    /// For a log that keeps only one file: the number of times that log rotation replaced the file,
    /// minus the number of times that the reader opened the replacement. More than 1 means that the
    /// reader missed a file.
    unread_files: i64,
}

/// The write end of the directory watch's stop pipe. Closing it interrupts a thread that is waiting
/// for log changes.
#[derive(Debug)]
struct Stopper(Mutex<Option<PipeWriter>>);

impl Cancelable for Stopper {
    fn cancel(&self) {
        self.0.lock().take();
    }
}

impl Follower {
    /// Starts watching `dir` for changes to a log. Fails if the directory cannot be watched, or the
    /// read has already been canceled.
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
        // Check whether the container has exited only after the log directory is being watched, so
        // that no write is missed and an already exited container is not waited for.
        let has_exited = check_exited().unwrap_or(false);
        Ok(Self {
            check_exited,
            watch,
            _stopper: stopper,
            has_exited,
            fast_poll_until_ms: 0,
            wait_ms: LOG_FOLLOW_FIRST_MS,
            temp_name: None,
            unread_files: 0,
        })
    }

    /// Enables the detection of lost lines in a log that keeps only one file. Log rotation creates
    /// each new file as `temp_name` and renames it over the old one. Counting those renames is the
    /// only way to notice that a file was replaced before being read.
    pub fn with_temp_name(self, temp_name: String) -> Self {
        Self { temp_name: Some(temp_name), ..self }
    }

    /// Processes the changes to the log directory that occurred while the log was being read,
    /// without blocking.
    fn catch_up(&mut self) {
        if self.temp_name.is_some()
            && let Ok(WakeReason::Changed(changes)) = self.watch.wait(0, false)
        {
            self.record_changes(&changes);
        }
    }

    /// Records that the reader switches to the newest log file. Returns true if an intermediate
    /// file was skipped.
    fn record_file_switch(&mut self) -> bool {
        let has_skipped = self.unread_files > 1;
        // The count of unread log files becomes -1 if the reader switches to a new file before
        // inotify has reported that file.
        self.unread_files = self.unread_files.min(1) - 1;
        has_skipped
    }

    /// Waits briefly until a rotated log file is closed, because its writer may still append to it.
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
        // The log file was closed because of log rotation, not because the container exited, so
        // clear the record of that close. Otherwise the reader would not wait for the next rotated
        // file to be closed.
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
            self.wait_ms = LOG_FOLLOW_FIRST_MS;
        }
    }

    /// Waits until the container's log changes or it is time to check whether the container has
    /// exited. Returns false if it has exited and no more output will come.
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
                if !is_closed {
                    let max_ms =
                        if self.watch.is_watching() { IDLE_STREAM_CHECK_MS } else { LOG_FOLLOW_MS };
                    self.wait_ms = (2 * self.wait_ms).min(max_ms);
                }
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
                stdcopy::Frames::new(Log::new(dir.path().into(), open_log_files, follow, request));
            (0..rotations).for_each(|_| replace_log("b"));
            let all = std::iter::from_fn(|| log.read_frame(99).unwrap()).flat_map(|(_, text)| text);
            assert_eq!(all.collect::<Vec<_>>(), expected.as_bytes());
        }
    }

    /// containerd keeps writing to a renamed log file until it has opened the next one.
    #[test]
    fn follower_does_not_take_the_rename_of_a_log_for_its_close() {
        let dir = tempfile::tempdir().unwrap();
        let writer = File::create(dir.path().join("new")).unwrap();
        let (cancel_set, cancel) = (CancelSet::default(), &Cancel::default());
        let mut follower =
            Follower::new(dir.path(), &cancel_set, cancel, Box::new(|| Ok(false))).unwrap();
        let mut sees_close = || {
            follower.wait_ms = 60_000;
            assert!(follower.wait().unwrap());
            follower.fast_poll_until_ms > 0
        };
        std::fs::rename(dir.path().join("new"), dir.path().join("old")).unwrap();
        assert!(!sees_close());
        drop(writer);
        assert!(sees_close());
        // The engine may report the exit late, so the close also ends the long idle interval.
        assert!(follower.wait().unwrap());
        assert!(follower.wait_ms < LOG_FOLLOW_MS);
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
            stdcopy::MergedOutput::new(log).read_to_string(&mut text).unwrap();
            assert!(text == lines[lines.len().saturating_sub(tail)..].concat(), "{tail}");
        }
    }

    #[test]
    fn follower_does_not_repeat_the_kept_end_of_an_oversized_file() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, times: &[u32]| {
            let mut file = File::create(dir.path().join("draft")).unwrap();
            for time in times {
                writeln!(file, "{time:064} stdout F {time}").unwrap();
            }
            std::fs::rename(dir.path().join("draft"), dir.path().join(name)).unwrap();
        };
        write("new", &[1, 2]);
        let (cancel_set, cancel) = (CancelSet::default(), &Cancel::default());
        let follow = Follower::new(dir.path(), &cancel_set, cancel, Box::new(|| Ok(true))).unwrap();
        let request = LogRequest { options: LogOptions::default(), with_timestamps: false, cancel };
        let log = Log::new(dir.path().into(), open_log_files, Some(follow), request);
        write("old", &[2]);
        write("new", &[3]);
        let mut text = String::new();
        stdcopy::MergedOutput::new(log).read_to_string(&mut text).unwrap();
        assert_eq!(text, "1\n2\n3\n");
    }
}
