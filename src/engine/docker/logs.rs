//! Reads a container's log through the Docker logs API, as multiplexed stdout and stderr frames.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;

use ureq::{Agent, BodyReader};

use super::transport::TimeoutClass::{DeferredStream, FiniteStream};
use super::transport::{ApiRequest, Transport};
use super::url;
use crate::domain::ids::ContainerId;
use crate::domain::runtime::{EngineErrorKind, EngineResult};
use crate::engine::cancel_set::{CancelSet, Cancelable};
use crate::engine::{LogOptions, LogRequest};
use crate::os::http::stdcopy;

/// The size of a full log message with its timestamp. Docker splits a longer line into several
/// messages of 16 KiB, and puts a timestamp of 31 bytes before each.
const MESSAGE_BYTES: usize = (16 << 10) + 31;

/// A container log read from the Docker API. A followed log is requested on the first read, because
/// Docker sends no response until there is output.
pub(super) struct Log {
    transport: Arc<Transport>,
    id: ContainerId,
    options: LogOptions,
    with_timestamps: bool,
    /// A dedicated HTTP client, so that the log stream can be canceled without affecting other
    /// requests.
    connection: Arc<Agent>,
    frames: Option<BodyReader<'static>>,
}

impl Log {
    /// Prepares to read a container's log. No request is sent yet.
    pub fn new(
        transport: Arc<Transport>,
        id: ContainerId,
        request: LogRequest,
        cancel_set: &CancelSet,
    ) -> Self {
        let connection = Arc::new(transport.dedicated_agent());
        let cancelled = Arc::clone(&connection);
        if !cancel_set.add(&connection) || !request.cancel.begin(move || cancelled.cancel()) {
            connection.cancel();
        }
        let LogRequest { options, with_timestamps, .. } = request;
        Self { transport, id, options, with_timestamps, connection, frames: None }
    }

    /// Sends the container logs request to Docker and returns the response body. Fails with
    /// `ContainerNotFound` if the container does not exist.
    pub fn open(&mut self) -> EngineResult<&mut BodyReader<'static>> {
        let tail = self.options.tail.map_or("all".to_owned(), |lines| lines.to_string());
        let target = format!(
            "{}/logs?stdout=1&stderr=1&follow={}&tail={tail}{}",
            url::container(self.id.as_str()),
            u8::from(self.options.follow),
            if self.with_timestamps { "&timestamps=1" } else { "" },
        );
        let mut request = ApiRequest::get("read the log of", self.id.as_str(), target);
        request.timeout_class = if self.options.follow { DeferredStream } else { FiniteStream };
        let errors = [(404, EngineErrorKind::ContainerNotFound)];
        let body = self.transport.stream(&self.connection, &request, &errors)?;
        Ok(self.frames.insert(body))
    }
}

impl Read for Log {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.frames {
            Some(frames) => frames.read(buffer),
            None => self.open().map_err(io::Error::other)?.read(buffer),
        }
    }
}

/// Encodes the log of a container that has a terminal as stdout frames, one for each log message.
/// Docker and Podman send such a log as plain text.
pub(super) struct TerminalLog<R> {
    text: BufReader<R>,
    /// The partially read log message, which is kept so that no data is lost if a read fails.
    message: Vec<u8>,
    frame: VecDeque<u8>,
}

impl<R: Read> TerminalLog<R> {
    pub fn new(text: R) -> Self {
        Self { text: BufReader::new(text), message: Vec::new(), frame: VecDeque::new() }
    }
}

impl<R: Read> Read for TerminalLog<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.frame.is_empty() {
            let room = MESSAGE_BYTES.saturating_sub(self.message.len());
            (&mut self.text).take(room as u64).read_until(b'\n', &mut self.message)?;
            if !self.message.is_empty() {
                self.frame = stdcopy::frame(stdcopy::OUT, &self.message).into();
                self.message.clear();
            }
        }
        self.frame.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_log_has_one_frame_per_message() {
        let full = "x".repeat(MESSAGE_BYTES);
        let messages = ["one\r\n", full.as_str(), "rest\r\n", "unterminated"];
        let mut frames = Vec::new();
        TerminalLog::new(messages.concat().as_bytes()).read_to_end(&mut frames).unwrap();
        let expected = messages.map(|message| stdcopy::frame(stdcopy::OUT, message.as_bytes()));
        assert_eq!(frames, expected.concat());
    }
}
