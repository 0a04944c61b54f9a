//! Serves one request of an identified microservice: a read of its configuration, or its control
//! WebSocket.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::Duration;

use serde_json::json;
use tungstenite::handshake::derive_accept_key;
use tungstenite::protocol::{Role, WebSocketConfig};
use tungstenite::{Message, WebSocket};

use super::Server;
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::connection::Connection;
use crate::api::http::head::{self, RequestHead};
use crate::api::http::response::{self, Reply};
use crate::domain::ids::Uid;
use crate::domain::iofog::local_api::{Refusal, Route, route};
use crate::limits::{self, LOCAL_API_MESSAGE_BYTES};
use crate::manifest::iofog::CONFIG_FILE;
use crate::os::clock;

/// The binary message that tells a microservice to read its configuration again.
const CONFIG_CHANGED: &[u8] = &[0x0C];

/// Answers the request that the microservice `uid` sends on `stream`, and closes the connection.
pub fn serve(server: &Server, uid: &Uid, stream: TcpStream) {
    let connection = Connection::new(stream.into());
    let reply = match respond(server, uid, &connection) {
        Ok(Some(reply)) => reply,
        Ok(None) => return,
        // Not JSON, which the Go SDK would take for a successful response.
        Err(refusal) => Reply {
            status: refusal.status(),
            content_type: "text/plain",
            body: format!("{refusal}\n").into_bytes(),
            headers: Vec::new(),
        },
    };
    // Sending fails only if the microservice has disconnected or does not read.
    let _ = connection.send(&reply.into_final_bytes());
}

/// Returns the reply to send, or `None` after serving a WebSocket until its end.
fn respond(server: &Server, uid: &Uid, connection: &Connection) -> Result<Option<Reply>, Refusal> {
    let (head, body) =
        read_request(connection).ok_or(Refusal::Invalid("malformed, too large or too slow"))?;
    match route(uid, &head.method, &head.target, &body)? {
        Route::GetConfig => Ok(Some(Reply::ok(&json!({"config": read_config(server, uid)?})))),
        Route::ControlSocket => {
            let mut headers = head.headers.iter();
            let (_, key) = headers
                .find(|(name, _)| name.eq_ignore_ascii_case("Sec-WebSocket-Key"))
                .ok_or(Refusal::Invalid("this route needs a WebSocket"))?;
            if let Err(error) = signal_changes(server, uid, connection, key) {
                log::debug!("local API: the control socket of {uid} has ended: {error}");
            }
            Ok(None)
        }
    }
}

/// Reads a request's head and the start of its body.
fn read_request(connection: &Connection) -> Option<(RequestHead, Vec<u8>)> {
    let deadline_ms = clock::boot_ms() + limits::HEADER_TIMEOUT_MS;
    let (mut unread, mut buffer) = (Vec::new(), [0; limits::HEAD_BYTES]);
    let (head, length) = loop {
        let count = connection.receive(&mut buffer, deadline_ms).ok().filter(|count| *count > 0)?;
        unread.extend_from_slice(&buffer[..count]);
        if let Some(parsed) = head::parse(&unread).ok()? {
            break parsed;
        }
    };
    unread.drain(..length);
    let reader = TimedReader::new(connection, &mut unread, &head, None);
    let mut reader = BodyReader::new(reader, head.length).take(limits::BODY_BYTES as u64);
    let mut body = Vec::new();
    reader.by_ref().take(LOCAL_API_MESSAGE_BYTES as u64).read_to_end(&mut body).ok()?;
    // Closing a socket with unread input resets the connection, and the client loses the response.
    io::copy(&mut reader, &mut io::sink()).ok()?;
    Some((head, body))
}

fn read_config(server: &Server, uid: &Uid) -> Result<String, Refusal> {
    // The microservice needs no signal for the changes that it is about to read.
    server.watch(uid);
    let path = server.config_dir.join(uid.as_str()).join(CONFIG_FILE);
    // An update can delete the old version while the first read follows the links to it.
    fs::read_to_string(&path).or_else(|_| fs::read_to_string(&path)).map_err(|error| {
        log::debug!("local API: failed to read {}: {error}", path.display());
        Refusal::Unreadable
    })
}

/// Accepts the WebSocket handshake with `key`, and signals each change of the configuration until
/// the local API stops. Fails when the client closes the socket or stops reading.
fn signal_changes(
    server: &Server,
    uid: &Uid,
    connection: &Connection,
    key: &str,
) -> tungstenite::Result<()> {
    // A change may have happened while the microservice was connecting, as after an agent restart.
    let (mut change, mut must_signal) = server.watch(uid);
    let headers = [
        ("Connection", "Upgrade".to_owned()),
        ("Upgrade", "websocket".to_owned()),
        ("Sec-WebSocket-Accept", derive_accept_key(key.as_bytes())),
    ];
    connection.send(response::head(101, &headers).as_bytes())?;
    let stream = TcpStream::from(connection.as_fd().try_clone_to_owned()?);
    stream.set_nonblocking(true)?;
    let config = WebSocketConfig::default()
        .read_buffer_size(LOCAL_API_MESSAGE_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(LOCAL_API_MESSAGE_BYTES)
        .max_frame_size(Some(LOCAL_API_MESSAGE_BYTES))
        .max_message_size(Some(LOCAL_API_MESSAGE_BYTES));
    let mut socket = WebSocket::from_raw_socket(stream, Role::Server, Some(config));
    while !server.stop.is_cancelled() {
        if must_signal {
            socket.send(Message::binary(CONFIG_CHANGED))?;
        }
        // Reading answers pings and close frames. The client's acknowledgments need no action.
        match socket.read() {
            Ok(_) => {}
            Err(tungstenite::Error::Io(error)) if error.kind() == ErrorKind::WouldBlock => {
                change.wait_readable(&[connection.as_fd()], Duration::MAX);
            }
            Err(error) => return Err(error),
        }
        must_signal = change.is_cancelled();
        if must_signal {
            change = server.watch(uid).0;
        }
    }
    Ok(())
}
