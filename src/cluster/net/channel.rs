//! Sends and receives frames over TLS without blocking. A frame is a message that is preceded by
//! its length, as four big-endian bytes.

use std::io::{self, BufRead, ErrorKind, Write};
use std::mem;
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsRawFd;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustls::Connection;

use super::{Protocol, TlsStream};
use crate::domain::cluster::membership::Der;
use crate::limits::CLUSTER_SEND_BUFFER_BYTES;

const HEADER_BYTES: usize = 4;

/// One end of a TLS connection. After any error, the connection must be dropped.
pub(super) struct Channel {
    tls: Connection,
    socket: TcpStream,
    /// The part of the next frame that has arrived, including its header. It grows with the data,
    /// so a peer cannot reserve memory by announcing a length.
    partial: Vec<u8>,
}

/// The result of [`Channel::receive`].
pub(super) enum Received {
    /// A complete message.
    Message(Vec<u8>),
    /// This many bytes were read from the socket. The next call may return a message.
    Bytes(usize),
    /// The socket has no data until its next event.
    Nothing,
}

impl Channel {
    /// Takes over a TLS connection whose handshake has not begun.
    pub fn new(mut tls: Connection, socket: TcpStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        tls.set_buffer_limit(Some(CLUSTER_SEND_BUFFER_BYTES));
        Ok(Self { tls, socket, partial: Vec::new() })
    }

    /// Registers the socket for edge-triggered events in both directions.
    pub fn register(&self, registry: &Registry, token: Token) -> io::Result<()> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        registry.register(&mut SourceFd(&self.socket.as_raw_fd()), token, interest)
    }

    /// Gives up the connection. Data after the last returned frame stays in its TLS buffer.
    pub fn into_stream(self, registry: &Registry) -> io::Result<TlsStream> {
        registry.deregister(&mut SourceFd(&self.socket.as_raw_fd()))?;
        Ok((self.tls, self.socket))
    }

    pub fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    /// Returns the protocol on which both sides have agreed.
    pub fn protocol(&self) -> Option<Protocol> {
        let name = self.tls.alpn_protocol()?;
        Protocol::ALL.into_iter().find(|protocol| protocol.alpn() == name)
    }

    /// Returns the certificate whose private key the peer holds.
    pub fn peer_certificate(&self) -> Option<Der> {
        Some(Der(self.tls.peer_certificates()?.first()?.to_vec()))
    }

    /// Returns the next message if it is complete, and otherwise reads from the socket once. Fails
    /// as soon as a header announces more than `max_bytes`.
    pub fn receive(&mut self, max_bytes: usize) -> io::Result<Received> {
        if let Some(message) = self.next_message(max_bytes)? {
            return Ok(Received::Message(message));
        }
        let count = match self.tls.read_tls(&mut self.socket) {
            Ok(0) => return Err(closed()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Received::Nothing),
            result => result?,
        };
        if let Err(error) = self.tls.process_new_packets() {
            // Send the alert that tells the peer why the connection failed.
            let _ = self.flush();
            return Err(io::Error::new(ErrorKind::InvalidData, error));
        }
        Ok(Received::Bytes(count))
    }

    fn next_message(&mut self, max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
        loop {
            let header = self.partial.first_chunk::<HEADER_BYTES>();
            let length = header.map_or(0, |header| u32::from_be_bytes(*header) as usize);
            if length > max_bytes {
                let problem = format!("a message has {length} bytes, but the limit is {max_bytes}");
                return Err(io::Error::new(ErrorKind::InvalidData, problem));
            }
            let missing = HEADER_BYTES + length - self.partial.len();
            if missing == 0 {
                return Ok(Some(mem::take(&mut self.partial).split_off(HEADER_BYTES)));
            }
            let mut reader = self.tls.reader();
            let count = match reader.fill_buf() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Ok([]) | Err(_) => return Err(closed()),
                Ok(plaintext) => {
                    let count = missing.min(plaintext.len());
                    self.partial.extend_from_slice(&plaintext[..count]);
                    count
                }
            };
            reader.consume(count);
        }
    }

    /// Sends `messages`, and buffers what the socket does not take. Fails if the buffer is full.
    pub fn send(&mut self, messages: &[impl AsRef<[u8]>]) -> io::Result<()> {
        // One write makes one TLS record, each of which costs 22 bytes.
        let mut frames = Vec::new();
        for message in messages.iter().map(AsRef::as_ref) {
            frames.extend(u32::try_from(message.len()).map_err(io::Error::other)?.to_be_bytes());
            frames.extend_from_slice(message);
        }
        if !frames.is_empty() && self.tls.writer().write(&frames)? < frames.len() {
            return Err(io::Error::other("the peer does not read its messages"));
        }
        self.flush()
    }

    /// Writes buffered data until the socket would block.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => result?,
            };
        }
        Ok(())
    }

    /// Queues the end of the data, after the messages that are still buffered.
    pub fn finish(&mut self) {
        self.tls.send_close_notify();
    }

    /// Ends the connection at once, which also wakes a thread that waits for its events.
    pub fn shut_down(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the connection was closed")
}
