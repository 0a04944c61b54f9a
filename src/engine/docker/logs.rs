//! Logs, in the frames of both output streams.

use std::io::{self, Read};
use std::sync::Arc;

use ureq::{Agent, BodyReader};

use super::transport::{self, Ask, Patience, Transport};
use super::url;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::ContainerId;
use crate::engine::ends::{End, Ends};
use crate::engine::{LogAsk, LogOptions};

/// The log of a container. A followed one is asked for at the first read, because Docker answers
/// only when there is output.
pub(super) struct Log {
    transport: Arc<Transport>,
    id: ContainerId,
    options: LogOptions,
    is_timed: bool,
    connection: Arc<Connection>,
    frames: Option<BodyReader<'static>>,
}

/// One of its own, which can be ended alone.
#[derive(Debug)]
struct Connection(Agent);

impl End for Connection {
    fn end(&self) {
        self.0.clone().shutdown();
    }
}

impl Log {
    /// Nothing is asked yet.
    pub fn new(transport: Arc<Transport>, id: ContainerId, ask: LogAsk, ends: &Ends) -> Self {
        let connection = Arc::new(Connection(transport.own_agent()));
        let cancelled = Arc::clone(&connection);
        if !ends.add(&connection) || !ask.cancel.begin(move || cancelled.end()) {
            connection.end();
        }
        let LogAsk { options, is_timed, .. } = ask;
        Self { transport, id, options, is_timed, connection, frames: None }
    }

    /// Asks for the log.
    ///
    /// # Errors
    /// `NoContainer`, `Trouble` and those of the connection.
    pub fn open(&mut self) -> Result<&mut BodyReader<'static>, Fault> {
        let tail = self.options.tail.map_or("all".to_owned(), |lines| lines.to_string());
        let target = format!(
            "{}/logs?stdout=1&stderr=1&follow={}&tail={tail}{}",
            url::container(self.id.as_str()),
            u8::from(self.options.follow),
            if self.is_timed { "&timestamps=1" } else { "" },
        );
        let ask = Ask::get("read the log of", self.id.as_str(), target)
            .with(if self.options.follow { Patience::SilentStream } else { Patience::Flowing });
        let response = self.transport.open(&self.connection.0, &ask)?;
        let body = transport::body(&ask, response, |status| match status {
            404 => FaultKind::NoContainer,
            _ => FaultKind::Trouble,
        })?;
        Ok(self.frames.insert(body.into_reader()))
    }
}

impl Read for Log {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        match &mut self.frames {
            Some(frames) => frames.read(room),
            None => self.open().map_err(io::Error::other)?.read(room),
        }
    }
}
