//! Turns TLS connections into plain sockets. A thread encrypts and decrypts between each TCP socket
//! and one end of a socket pair, so the user of the other end can poll it, shut it down, and read
//! and write from different threads.

use std::any::Any;
use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use crossbeam_channel::{Receiver, Sender, bounded};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustls::Connection;

use crate::limits::{MAX_CLOSING_TLS_CONNECTIONS, MAX_IDLE_TCP_CONNECTIONS, WRITE_TIMEOUT_MS};
use crate::os::{clock, thread};

/// The most plaintext that fits in one TLS record.
const RECORD_BYTES: usize = 16 << 10;
/// Number of reads from one TCP socket before the other connections are served.
const READS_PER_POLL: usize = 16;
/// The poll events that the kernel reports for a socket that can no longer be written to.
const HUNG_UP: PollFlags = PollFlags::POLLHUP.union(PollFlags::POLLERR);

/// A handle to a thread that relays TLS connections. The thread exits once the handle is dropped
/// and all connections have closed.
///
/// A connection lasts until the plain socket is closed, so its user enforces all timeouts and
/// limits, including those for a handshake that stalls.
#[derive(Debug)]
pub struct RelayThread {
    new_relays: Sender<Relay>,
    wakeup: UnixStream,
}

impl RelayThread {
    /// Starts the TLS relay thread, which drops `guard` when it exits.
    pub fn spawn(guard: impl Send + 'static) -> io::Result<Self> {
        let (new_relays, receiver) = bounded(MAX_IDLE_TCP_CONNECTIONS);
        let (wakeup, woken) = UnixStream::pair()?;
        wakeup.set_nonblocking(true)?;
        thread::spawn("tls", move || {
            run(&receiver, woken);
            drop(guard);
        })?;
        Ok(Self { new_relays, wakeup })
    }

    /// Takes over a TLS connection, whose handshake need not have finished, and returns a blocking
    /// socket for its plaintext. If the thread is too far behind, that socket is already closed.
    pub fn add(&self, tls: Connection, network: TcpStream) -> io::Result<UnixStream> {
        let (local, plain) = UnixStream::pair()?;
        self.attach(tls, network, local, Box::new(()))?;
        Ok(plain)
    }

    /// Relays between a TLS connection and `local`, and drops `guard` when either has ended. With
    /// the result of [`Self::add`] as `local`, this joins two TLS connections.
    pub fn attach(
        &self,
        tls: Connection,
        network: TcpStream,
        local: UnixStream,
        guard: Box<dyn Any + Send>,
    ) -> io::Result<()> {
        local.set_nonblocking(true)?;
        network.set_nonblocking(true)?;
        let (is_receiving, is_sending) = (true, true);
        let relay = Relay {
            tls,
            network,
            local,
            is_receiving,
            is_sending,
            closing_until_ms: None,
            _guard: guard,
        };
        if self.new_relays.try_send(relay).is_ok() {
            // A write that would block means that a wakeup is already pending.
            let _ = (&self.wakeup).write(&[0]);
        }
        Ok(())
    }
}

fn run(new_relays: &Receiver<Relay>, woken: UnixStream) {
    let (mut relays, mut woken) = (Vec::new(), Some(woken));
    while woken.is_some() || !relays.is_empty() {
        let mut events = wait(&relays, woken.as_ref()).into_iter();
        let mut next = || events.next().unwrap_or(PollFlags::empty());
        let now_ms = clock::boot_ms();
        relays.retain_mut(|relay| relay.on_events(next(), next(), now_ms));
        if let Some(mut socket) = woken.as_ref().filter(|_| !next().is_empty()) {
            if matches!(socket.read(&mut [0; 256]), Ok(0)) {
                woken = None;
            }
            relays.extend(new_relays.try_iter());
        }
        let is_closing = |relay: &Relay| relay.closing_until_ms.is_some();
        let closing = relays.iter().filter(|relay| is_closing(relay)).count();
        let mut surplus = 0..closing.saturating_sub(MAX_CLOSING_TLS_CONNECTIONS);
        relays.retain(|relay| !is_closing(relay) || surplus.next().is_none());
    }
}

/// Waits for a socket event or a deadline. Returns two events for each relay, in the order of
/// [`Relay::poll_entries`], followed by the event of `woken`.
fn wait(relays: &[Relay], woken: Option<&UnixStream>) -> Vec<PollFlags> {
    let woken = woken.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN));
    let mut entries: Vec<_> = relays.iter().flat_map(Relay::poll_entries).chain(woken).collect();
    let deadline_ms = relays.iter().filter_map(|relay| relay.closing_until_ms).min();
    let wait_ms = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(clock::boot_ms()));
    let timeout = wait_ms.and_then(|ms| ms.try_into().ok()).unwrap_or(PollTimeout::NONE);
    // A poll that a signal interrupts reports no events, and the caller polls again.
    let _ = poll(&mut entries, timeout);
    entries.iter().map(|entry| entry.revents().unwrap_or(PollFlags::empty())).collect()
}

/// One TLS connection. Neither socket is read until the previous data has been passed on, so a slow
/// reader slows the writer down and the buffers stay small.
#[derive(Debug)]
struct Relay {
    tls: Connection,
    network: TcpStream,
    /// The relay's end of the socket pair.
    local: UnixStream,
    /// False once no more data can pass from the network to the plaintext socket.
    is_receiving: bool,
    /// False once the plaintext socket has reached end of file and a TLS `close_notify` is queued.
    is_sending: bool,
    /// Set once the plain socket is closed: the time on the boot clock at which the data that the
    /// TLS peer has still not read is discarded.
    closing_until_ms: Option<u64>,
    _guard: Box<dyn Any + Send>,
}

impl Relay {
    /// Returns the poll entries of the TCP socket and of the socket pair.
    fn poll_entries(&self) -> [PollFd<'_>; 2] {
        let (tls, mut network, mut local) = (&self.tls, PollFlags::empty(), PollFlags::empty());
        let is_delivering = self.is_receiving && !tls.is_handshaking() && !tls.wants_read();
        network.set(PollFlags::POLLIN, self.is_receiving && tls.wants_read());
        network.set(PollFlags::POLLOUT, tls.wants_write());
        local.set(PollFlags::POLLIN, self.can_encrypt());
        local.set(PollFlags::POLLOUT, is_delivering);
        // A closed socket pair would report its hang-up in every poll, so the TCP socket takes its
        // place while there is nothing to do with it.
        let is_unused = local.is_empty() && self.closing_until_ms.is_some();
        let socket = if is_unused { self.network.as_fd() } else { self.local.as_fd() };
        [PollFd::new(self.network.as_fd(), network), PollFd::new(socket, local)]
    }

    fn can_encrypt(&self) -> bool {
        self.is_sending && !self.tls.is_handshaking() && !self.tls.wants_write()
    }

    /// Moves data in both directions. Returns false if the connection has ended.
    fn on_events(&mut self, network: PollFlags, local: PollFlags, now_ms: u64) -> bool {
        if local.intersects(HUNG_UP) {
            self.is_receiving = false;
            self.closing_until_ms.get_or_insert(now_ms + WRITE_TIMEOUT_MS);
        }
        if self.closing_until_ms.is_some_and(|until| until <= now_ms || self.tls.is_handshaking()) {
            return false;
        } else if network.is_empty() && local.is_empty() {
            return true;
        }
        let result = self.receive().and_then(|()| self.send());
        if let Err(error) = &result {
            log::debug!("TLS connection failed: {error}");
            // Send the alert that tells the TLS peer why the connection failed.
            let _ = self.tls.write_tls(&mut self.network);
        }
        if result.is_err() || network.intersects(HUNG_UP) {
            // A server may respond and then reset the connection, so pass on what has arrived.
            let _ = self.receive();
            return false;
        }
        self.is_receiving || self.is_sending || self.tls.wants_write()
    }

    /// Decrypts data from the network and writes it to the socket pair.
    fn receive(&mut self) -> io::Result<()> {
        for _ in 0..READS_PER_POLL {
            self.deliver();
            if !self.is_receiving || !self.tls.wants_read() {
                break;
            }
            match self.tls.read_tls(&mut self.network) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => result?,
            };
            self.tls.process_new_packets().map_err(io::Error::other)?;
        }
        self.deliver();
        Ok(())
    }

    /// Writes the decrypted data to the socket pair until that is full.
    fn deliver(&mut self) {
        while self.is_receiving {
            let mut reader = self.tls.reader();
            let written = match reader.fill_buf() {
                Ok([]) => Ok(0),
                Ok(plaintext) => self.local.write(plaintext),
                Err(error) => Err(error),
            };
            match written {
                Ok(count @ 1..) => reader.consume(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                // An end without TLS's `close_notify` is passed on like any other. HTTP's own
                // framing reveals a truncated message.
                Ok(0) | Err(_) => {
                    self.is_receiving = false;
                    let _ = self.local.shutdown(Shutdown::Write);
                }
            }
        }
    }

    /// Encrypts one record of data from the socket pair, and writes to the network until that is
    /// full.
    fn send(&mut self) -> io::Result<()> {
        if self.can_encrypt() {
            let mut buffer = [0; RECORD_BYTES];
            match self.local.read(&mut buffer) {
                Ok(count @ 1..) => self.tls.writer().write_all(&buffer[..count])?,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => {
                    self.is_sending = false;
                    self.tls.send_close_notify();
                }
            }
        }
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.network) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                result => result?,
            };
        }
        Ok(())
    }
}
