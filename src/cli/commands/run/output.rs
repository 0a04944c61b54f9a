//! Copies the output of `bargee run` without duplicates.
//!
//! After every reconnect, the agent sends the container's log again from the beginning, and the CLI
//! skips the bytes that it already printed. If the engine rotated the log in between, the CLI skips
//! nothing, because repeating output is better than losing it.

use std::io::{self, ErrorKind, Read};

use crate::api::wire::OutputEvent;
use crate::cli::client::stream_error;
use crate::cli::error::{self, CliError, Exit};
use crate::cli::io::Io;
use crate::limits;
use crate::os::http::stdcopy::{self, Frames};

const ROTATION_WARNING: &str = "the log was rotated; output may be missing or duplicated";

#[derive(Default)]
pub(crate) struct OutputCopier {
    container_id: String,
    stdout: StreamCursor,
    stderr: StreamCursor,
    /// Why the workload is not running yet.
    waiting_message: String,
    /// When the agent first reported the current reason why the workload is not running. `None`
    /// once the CLI has printed that reason.
    waiting_since_ms: Option<u64>,
}

impl OutputCopier {
    /// Copies a workload's output from one response of the agent to stdout and stderr. Returns the
    /// final message with the exit code, or `None` if the caller must reconnect. Only write errors
    /// are returned.
    pub(crate) fn copy(
        &mut self,
        stream: impl Read,
        io: &mut Io,
    ) -> io::Result<Option<OutputEvent>> {
        let mut frames = Frames::new(stream);
        let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
        loop {
            match frames.next(&mut buffer) {
                Ok(Some((stdcopy::SERVER, length))) => {
                    let Some(event) = read_event(&mut frames, &buffer[..length]) else {
                        return Ok(None);
                    };
                    if event.exit_code.is_some() || !event.error.is_empty() {
                        return Ok(self.finish(event, io));
                    }
                    self.handle_event(event, io);
                }
                Ok(Some((stream, length))) => self.write(stream, &buffer[..length], io)?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    fn write(&mut self, stream: u8, bytes: &[u8], io: &mut Io) -> io::Result<()> {
        let is_stderr = stream == stdcopy::ERR;
        let cursor = if is_stderr { &mut self.stderr } else { &mut self.stdout };
        if cursor.prefix_differs(bytes) {
            io.warn(ROTATION_WARNING);
            cursor.stop_skipping();
        }
        let writer = if is_stderr { &mut *io.stderr } else { &mut *io.stdout };
        writer.write_all(cursor.advance(bytes))?;
        writer.flush()
    }

    fn handle_event(&mut self, event: OutputEvent, io: &mut Io) {
        let now_ms = io.clock.now_ms();
        if event.gap {
            io.warn("lines may be missing here: the log was rotated before they were read");
        } else if event.container_id.is_empty() {
            self.report_long_wait(event.state_info, now_ms, io);
        } else if event.container_id == self.container_id {
            self.stdout.position = 0;
            self.stderr.position = 0;
        } else {
            self.container_id = event.container_id;
            self.stdout = StreamCursor::default();
            self.stderr = StreamCursor::default();
        }
    }

    /// Prints the reason why the workload is not running yet, once, if it stays the same for
    /// several seconds.
    fn report_long_wait(&mut self, message: String, now_ms: u64, io: &mut Io) {
        if message != self.waiting_message {
            self.waiting_message = message;
            self.waiting_since_ms = Some(now_ms);
        } else if !message.is_empty()
            && self.waiting_since_ms.is_some_and(|since| now_ms - since >= limits::TASK_NOTICE_MS)
        {
            self.waiting_since_ms = None;
            io.note(&message);
        }
    }

    /// Returns the output stream's final message `end`, or `None` if the container's log has to be
    /// read again.
    ///
    /// If the log is shorter than the output already printed, the engine has rotated the log. The
    /// CLI then skipped new output by mistake and must reread it.
    fn finish(&mut self, end: OutputEvent, io: &mut Io) -> Option<OutputEvent> {
        let mut rotated = false;
        for cursor in [&mut self.stdout, &mut self.stderr] {
            if cursor.position < cursor.printed {
                *cursor = StreamCursor::default();
                rotated = true;
            }
        }
        if rotated {
            io.warn(ROTATION_WARNING);
            return None;
        }
        Some(end)
    }
}

/// Reads the agent's messages about an interactive run until its container has started, and prints
/// the reason for a long wait. Fails if the run ends without starting.
pub(super) fn await_start(stream: &mut dyn Read, io: &mut Io) -> error::Result {
    let (mut frames, mut copier) = (Frames::new(stream), OutputCopier::default());
    loop {
        let frame = frames.read_frame(limits::LOG_CHUNK_BYTES);
        let event = frame.and_then(|frame| {
            let (_, json) = frame.ok_or(ErrorKind::UnexpectedEof)?;
            Ok(serde_json::from_slice::<OutputEvent>(&json)?)
        });
        let event = event.map_err(|error| stream_error("the command's output", &error))?;
        if !event.container_id.is_empty() {
            return Ok(());
        }
        if event.exit_code.is_some() || !event.error.is_empty() {
            let exit = event.exit_code.map_or(Exit::Failure, Exit::from_process);
            return Err(CliError::new(exit, event.error));
        }
        copier.handle_event(event, io);
    }
}

fn read_event(frames: &mut Frames<impl Read>, first_chunk: &[u8]) -> Option<OutputEvent> {
    let json = frames.read_text(first_chunk, limits::LOG_CHUNK_BYTES).ok()?;
    serde_json::from_str(&json).ok()
}

/// The position in a container's stdout or stderr.
#[derive(Default)]
struct StreamCursor {
    /// Bytes of container output received since the agent last began sending the log from its
    /// start. Never more than the number of bytes printed.
    position: u64,
    printed: u64,
    /// The first bytes of the container's stdout or stderr, used to detect log rotation.
    prefix: Vec<u8>,
}

impl StreamCursor {
    /// Returns true if the resent container output `bytes` differs from what was printed earlier at
    /// the same position, which means that the log was rotated.
    fn prefix_differs(&self, bytes: &[u8]) -> bool {
        let expected = self.prefix.iter().skip(saturating_usize(self.position));
        expected.zip(bytes).any(|(expected, actual)| expected != actual)
    }

    fn stop_skipping(&mut self) {
        self.printed = self.position;
        self.prefix.truncate(saturating_usize(self.position));
    }

    /// Consumes the container output `bytes` and returns the part that has not been printed yet.
    fn advance<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let new = &bytes[saturating_usize(self.printed - self.position).min(bytes.len())..];
        self.position += bytes.len() as u64;
        self.printed += new.len() as u64;
        self.prefix.extend(new.iter().take(limits::RUN_LOG_PREFIX_BYTES - self.prefix.len()));
        new
    }
}

fn saturating_usize(offset: u64) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}
