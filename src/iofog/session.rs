//! The WebSocket of one logs or exec session with an ioFog Controller.
//!
//! Each message is a MessagePack map. The Controller has no flow control, so the agent paces its
//! output, and uses pings to learn that the Controller has received it.

use std::error::Error;
use std::io::ErrorKind;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tungstenite::client::{IntoClientRequest, client_with_config};
use tungstenite::protocol::frame::coding::CloseCode;
use tungstenite::protocol::{CloseFrame, WebSocketConfig};
use tungstenite::{Message, WebSocket};

use super::{Client, Identity};
use crate::domain::ids::Uid;
use crate::domain::iofog::{LogSession, LogSource, Session};
use crate::domain::time::Millis;
use crate::limits::{
    CONTROLLER_SESSION_FRAME_GAP_MS, CONTROLLER_SESSION_INPUT_BYTES,
    CONTROLLER_SESSION_OUTPUT_BYTES, CONTROLLER_SESSION_PAUSE_MS,
};
use crate::os::cancel::Cancel;
use crate::os::http::remote::{Remote, RemoteUrl};
use crate::os::http::tunnel::Proxy;
use crate::os::tls::ClientOptions;
use crate::os::{clock, random};
use crate::util::text::quoted;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

// The values of a frame's `type`.
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const CLOSE: u8 = 4;
const ACTIVATION: u8 = 5;
const LOG_LINE: u8 = 6;
const LOG_START: u8 = 7;
const LOG_STOP: u8 = 8;
const LOG_ERROR: u8 = 9;

/// The nesting at which a frame is rejected, so that decoding cannot overflow the stack.
const MAX_DEPTH: usize = 8;
/// How many request timeouts a ping may take. It can wait behind output on a slow link.
const PING_TIMEOUTS: u64 = 2;

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct OutgoingFrame {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    microservice_uuid: Option<Uid>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exec_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session_id: Option<Uid>,
}

#[derive(Deserialize)]
struct IncomingFrame {
    #[serde(rename = "type")]
    kind: Option<u8>,
    data: Option<Bytes>,
}

/// A message that the ioFog Controller has sent in a session.
#[derive(PartialEq, Eq, Debug)]
pub enum Incoming {
    /// The Controller is ready for output. May be repeated.
    Start,
    /// Input for the shell.
    Input(Bytes),
    /// The session has ended.
    Close,
}

/// The agent's end of a session.
pub struct SessionSocket {
    socket: WebSocket<UnixStream>,
    client: Client,
    /// The IDs that each frame has.
    ids: OutgoingFrame,
    timeout: Millis,
    /// When the last message arrived, on the boot clock.
    received_at_ms: u64,
    /// When the unanswered ping was sent.
    pinged_at_ms: Option<u64>,
    /// The amount of output that was sent since the last pong.
    unconfirmed_bytes: usize,
    /// When the next output may be sent, or `None` before the first.
    next_output_at_ms: Option<u64>,
}

impl SessionSocket {
    /// Connects `session` to the Controller of `identity`, whose time `client` knows. `timeout`
    /// applies to each step, and is also the silence after which the agent sends a ping.
    pub fn connect(
        client: Client,
        identity: &Identity,
        session: &Session,
        timeout: Millis,
    ) -> Result<Self> {
        let mut ids = OutgoingFrame::default();
        let path = match session {
            Session::Exec(uid) => {
                ids.microservice_uuid = Some(uid.clone());
                ids.exec_id = Some(format!("{:016x}", random::number()?));
                format!("exec/{uid}")
            }
            Session::Logs(LogSession { id, source, .. }) => {
                ids.session_id = Some(id.clone());
                match source {
                    LogSource::Microservice(uid) => {
                        ids.microservice_uuid = Some(uid.clone());
                        format!("logs/microservice/{uid}/{id}")
                    }
                    LogSource::Agent(uid) => format!("logs/iofog/{uid}/{id}"),
                }
            }
        };
        let url = format!("{}/api/v3/agent/{path}", identity.url.replacen("http", "ws", 1));
        let mut request = url.into_client_request()?;
        let authorization = identity.authorization(client.controller_time_ms())?;
        request.headers_mut().insert("authorization", authorization.parse()?);
        let config = WebSocketConfig::default()
            .read_buffer_size(4 << 10)
            .max_write_buffer_size(CONTROLLER_SESSION_INPUT_BYTES)
            .max_frame_size(Some(CONTROLLER_SESSION_INPUT_BYTES))
            .max_message_size(Some(CONTROLLER_SESSION_INPUT_BYTES));
        let (socket, _) = client_with_config(request, dial(identity, timeout)?, Some(config))?;
        let mut this = Self {
            socket,
            client,
            ids,
            timeout,
            received_at_ms: clock::boot_ms(),
            pinged_at_ms: None,
            unconfirmed_bytes: 0,
            next_output_at_ms: None,
        };
        if this.is_exec() {
            // The agent speaks first, with a frame that has only the IDs.
            this.socket.send(Message::binary(rmp_serde::to_vec_named(&this.ids)?))?;
        }
        Ok(this)
    }

    /// Returns the next message. If there is none, waits until one arrives, `other` is readable,
    /// `cancel` is canceled or `wait_ms` have passed, and returns `None`. Fails if the connection
    /// breaks or stalls.
    pub fn receive(
        &mut self,
        other: Option<BorrowedFd>,
        cancel: &Cancel,
        wait_ms: u64,
    ) -> Result<Option<Incoming>> {
        self.socket.get_ref().set_nonblocking(true)?;
        let read = self.socket.read();
        self.socket.get_ref().set_nonblocking(false)?;
        let message = match read {
            Err(tungstenite::Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => {
                let wait = Duration::from_millis(wait_ms.min(self.check_link()?));
                let own = self.socket.get_ref().as_fd();
                cancel.wait_readable(&[own, other.unwrap_or(own)], wait);
                return Ok(None);
            }
            read => read?,
        };
        self.received_at_ms = clock::boot_ms();
        match message {
            Message::Binary(bytes) => decode(&bytes),
            Message::Pong(_) => {
                (self.pinged_at_ms, self.unconfirmed_bytes) = (None, 0);
                Ok(None)
            }
            Message::Close(Some(CloseFrame { code, reason })) if code != CloseCode::Normal => {
                Err(format!("the Controller closed it with code {code}: {}", quoted(&reason))
                    .into())
            }
            Message::Close(_) => Ok(Some(Incoming::Close)),
            _ => Ok(None),
        }
    }

    /// Sends a ping if one is due, and fails if the last one has no answer. Returns the number of
    /// milliseconds until the next check.
    fn check_link(&mut self) -> Result<u64> {
        let (now_ms, timeout_ms) = (clock::boot_ms(), self.timeout.0);
        let due_ms = match self.pinged_at_ms {
            Some(at_ms) => at_ms + PING_TIMEOUTS * timeout_ms,
            None if self.unconfirmed_bytes >= CONTROLLER_SESSION_OUTPUT_BYTES => now_ms,
            None => self.received_at_ms + timeout_ms,
        };
        if now_ms >= due_ms {
            if self.pinged_at_ms.replace(now_ms).is_some() {
                return Err("the Controller has stopped responding".into());
            }
            self.socket.send(Message::Ping(Bytes::new()))?;
        }
        Ok(due_ms.saturating_sub(now_ms))
    }

    /// Returns how long the caller must call [`Self::receive`] before it may send more output.
    pub fn output_delay_ms(&self) -> u64 {
        if self.unconfirmed_bytes >= CONTROLLER_SESSION_OUTPUT_BYTES {
            return u64::MAX;
        }
        self.next_output_at_ms.unwrap_or(0).saturating_sub(clock::boot_ms())
    }

    /// Sends log lines or the output of the shell.
    pub fn send_output(&mut self, output: Vec<u8>) -> Result<()> {
        self.unconfirmed_bytes += output.len();
        self.send(if self.is_exec() { STDOUT } else { LOG_LINE }, output)?;
        let gap_ms = match self.next_output_at_ms {
            None => CONTROLLER_SESSION_PAUSE_MS,
            Some(_) => CONTROLLER_SESSION_FRAME_GAP_MS,
        };
        self.next_output_at_ms = Some(clock::boot_ms() + gap_ms);
        Ok(())
    }

    /// Ends the session, and shows `error` to its user. Failures are ignored, because the
    /// Controller may have closed the connection already.
    pub fn close(mut self, error: Option<&str>) {
        let (error_kind, end_kind, newline) =
            if self.is_exec() { (STDERR, CLOSE, "\r\n") } else { (LOG_ERROR, LOG_STOP, "\n") };
        if let Some(error) = error {
            let _ = self.send(error_kind, format!("bargee: {error}{newline}").into_bytes());
        }
        self.discard_input(CONTROLLER_SESSION_PAUSE_MS);
        let _ = self.send(end_kind, Vec::new());
        let _ = self.socket.close(Some(CloseFrame { code: CloseCode::Normal, reason: "".into() }));
        // Closing a socket with unread input would reset the connection and lose the last output.
        self.discard_input(self.timeout.0);
    }

    /// Reads until the connection has ended or `wait_ms` have passed.
    fn discard_input(&mut self, wait_ms: u64) {
        let (deadline_ms, cancel) = (clock::boot_ms() + wait_ms, Cancel::default());
        while let wait_ms @ 1.. = deadline_ms.saturating_sub(clock::boot_ms())
            && self.socket.can_read()
            && self.receive(None, &cancel, wait_ms).is_ok()
        {}
    }

    fn is_exec(&self) -> bool {
        self.ids.exec_id.is_some()
    }

    fn send(&mut self, kind: u8, data: Vec<u8>) -> Result<()> {
        let timestamp = Some(self.client.controller_time_ms());
        let frame = OutgoingFrame {
            kind: Some(kind),
            data: Some(data.into()),
            timestamp,
            ..self.ids.clone()
        };
        Ok(self.socket.send(Message::binary(rmp_serde::to_vec_named(&frame)?))?)
    }
}

/// Opens a connection with the same CAs and proxy as [`Client`].
fn dial(identity: &Identity, timeout: Millis) -> Result<UnixStream> {
    let options = ClientOptions { ca_pem: identity.ca.clone(), ..Default::default() };
    let remote = Remote::new(RemoteUrl::parse(&identity.url)?, None, &options)?;
    let proxy = Proxy::for_url(&identity.url.parse()?)?;
    let stream = remote.open_through(proxy.as_ref(), timeout.into())?;
    stream.set_read_timeout(Some(timeout.into()))?;
    stream.set_write_timeout(Some(timeout.into()))?;
    Ok(stream)
}

fn decode(bytes: &[u8]) -> Result<Option<Incoming>> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(MAX_DEPTH);
    // The decoder's error is left out, because it may quote what the user has typed.
    let frame = IncomingFrame::deserialize(&mut decoder)
        .map_err(|_| "the Controller sent an invalid MessagePack frame")?;
    Ok(match frame.kind {
        Some(ACTIVATION | LOG_START) => Some(Incoming::Start),
        Some(STDIN) => frame.data.map(Incoming::Input),
        Some(CLOSE | LOG_STOP) => Some(Incoming::Close),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::super::identity::tests::identity;
    use super::*;
    use crate::os::thread;

    /// Returns both ends of an exec session.
    fn connect(timeout: Millis) -> (SessionSocket, WebSocket<TcpStream>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let identity = identity(&format!("http://{}", listener.local_addr().unwrap()));
        let accept = move || tungstenite::accept(listener.accept().unwrap().0).unwrap();
        let server = thread::spawn("controller", accept).unwrap();
        let (client, setup) = (Client::for_identity(&identity, timeout).unwrap(), Millis(60_000));
        let session = Session::Exec(Uid::new("a"));
        let socket = SessionSocket::connect(client, &identity, &session, setup).unwrap();
        (SessionSocket { timeout, ..socket }, server.join().unwrap())
    }

    #[test]
    fn unanswered_ping_ends_the_session() {
        let ((mut socket, _silent), cancel) = (connect(Millis(10)), Cancel::default());
        assert!((0..100).any(|_| socket.receive(None, &cancel, 100).is_err()));
    }

    #[test]
    fn full_frame_of_output_must_be_confirmed_before_the_next() {
        let ((mut socket, mut server), cancel) = (connect(Millis(60_000)), Cancel::default());
        socket.send_output(vec![0; CONTROLLER_SESSION_OUTPUT_BYTES]).unwrap();
        socket.receive(None, &cancel, 0).unwrap();
        assert_eq!(socket.output_delay_ms(), u64::MAX);
        while !server.read().unwrap().is_ping() {}
        server.flush().unwrap();
        while socket.output_delay_ms() == u64::MAX {
            socket.receive(None, &cancel, u64::MAX).unwrap();
        }
    }

    #[test]
    fn unknown_fields_are_skipped_unless_they_nest_too_deeply() {
        let frame = |depth| {
            [&b"\x83\xa4type\x00\xa4data\xc4\x02ls\xa1x"[..], &vec![0x91; depth], &[0]].concat()
        };
        assert_eq!(decode(&frame(1)).unwrap(), Some(Incoming::Input("ls".into())));
        assert!(decode(&frame(100)).is_err());
    }
}
