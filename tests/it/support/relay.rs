//! A TCP relay that behaves like a bad link on request, counts bytes, and can act as an HTTP proxy.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::{Condvar, Mutex};

/// A relay on a loopback port. Limits and counts apply to the bytes that go toward the clients.
pub struct Relay {
    /// The relay's `address:port`.
    pub host: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

type RequestFilter = Box<dyn FnMut(&str) -> bool + Send>;

#[derive(Default)]
struct State {
    clients: Vec<TcpStream>,
    is_refusing: bool,
    drops_request: Option<RequestFilter>,
    reset_after: Option<u64>,
    pause_at: Option<u64>,
    received: u64,
    uploaded: usize,
}

impl Relay {
    /// Passes each connection on to `target`.
    pub fn to(target: &str) -> Self {
        Self::start(target, |_| true)
    }

    /// Starts an HTTP proxy that accepts only `CONNECT public_address`, and connects to `target`.
    pub fn http_proxy(public_address: &str, target: &str) -> Self {
        let expected = format!("CONNECT {public_address} HTTP/1.1");
        Self::start(target, move |mut client| {
            let lines = BufReader::new(client).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            head.first() == Some(&expected) && client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").is_ok()
        })
    }

    fn start(target: &str, admit: impl Fn(&TcpStream) -> bool + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (host, target) = (listener.local_addr().unwrap().to_string(), target.to_owned());
        let relay = Self { host, shared: Arc::default() };
        let shared = Arc::clone(&relay.shared);
        let accept = move || {
            for client in listener.incoming().flatten().filter(admit) {
                let mut state = shared.state.lock();
                if !state.is_refusing
                    && let Ok(server) = TcpStream::connect(&target)
                {
                    let _ = (client.set_nodelay(true), server.set_nodelay(true));
                    let sender = Arc::clone(&shared);
                    spawn_copy(&client, &server, move |from, to| sender.copy_to_server(from, to));
                    let shared = Arc::clone(&shared);
                    spawn_copy(&server, &client, move |from, to| shared.copy_to_client(from, to));
                    state.clients.push(client);
                }
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        relay
    }

    /// With `true`, closes all connections, and closes new ones at once until called with `false`.
    pub fn refuse(&self, is_refusing: bool) {
        let mut state = self.shared.state.lock();
        state.is_refusing = is_refusing;
        if is_refusing {
            for client in state.clients.drain(..) {
                let _ = client.shutdown(Shutdown::Both);
            }
        }
    }

    /// Closes a connection instead of passing on a plain HTTP request that `filter` selects.
    pub fn drop_requests(&self, filter: impl FnMut(&str) -> bool + Send + 'static) {
        self.shared.state.lock().drops_request = Some(Box::new(filter));
    }

    /// Closes each connection once it has carried `bytes`.
    pub fn reset_after(&self, bytes: Option<u64>) {
        self.shared.state.lock().reset_after = bytes;
    }

    /// Passes nothing on once [`Self::received`] has reached `total_bytes`. Connections stay open.
    pub fn pause_at(&self, total_bytes: u64) {
        self.shared.state.lock().pause_at = Some(total_bytes);
        self.shared.changed.notify_all();
    }

    /// Waits until the limit of [`Self::pause_at`] is reached.
    pub fn wait_until_paused(&self) {
        super::until("the relay to pause", || {
            let state = self.shared.state.lock();
            (state.received >= state.pause_at.unwrap()).then_some(())
        });
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.shared.state.lock().pause_at = None;
        self.shared.changed.notify_all();
    }

    /// Returns the number of bytes that all clients together were sent.
    pub fn received(&self) -> u64 {
        self.shared.state.lock().received
    }

    /// Returns the number of bytes that all clients together have sent.
    pub fn uploaded_bytes(&self) -> usize {
        self.shared.state.lock().uploaded
    }
}

impl Shared {
    fn copy_to_server(&self, client: &mut TcpStream, server: &mut TcpStream) -> io::Result<()> {
        let mut buffer = [0; 16 << 10];
        while let length @ 1.. = client.read(&mut buffer)? {
            let request = String::from_utf8_lossy(&buffer[..length]);
            if self.state.lock().drops_request.as_mut().is_some_and(|drops| drops(&request)) {
                break;
            }
            self.state.lock().uploaded += length;
            server.write_all(&buffer[..length])?;
        }
        Ok(())
    }

    fn copy_to_client(&self, server: &mut TcpStream, client: &mut TcpStream) -> io::Result<()> {
        let (mut buffer, mut sent) = ([0; 16 << 10], 0);
        while let length @ 1.. = server.read(&mut buffer)? {
            let mut rest = &buffer[..length];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(self.take(rest.len(), sent)?);
                if let Err(error) = client.write_all(now) {
                    self.state.lock().received -= now.len() as u64;
                    self.changed.notify_all();
                    return Err(error);
                }
                (rest, sent) = (later, sent + now.len() as u64);
            }
        }
        Ok(())
    }

    /// Waits out a pause, and returns how many of `wanted` bytes may pass on a connection that has
    /// `sent` bytes. Fails if the connection must be closed.
    fn take(&self, wanted: usize, sent: u64) -> io::Result<usize> {
        let left = |limit: Option<u64>, used| limit.unwrap_or(u64::MAX).saturating_sub(used);
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| left(state.pause_at, state.received) == 0);
        let allowed = left(state.pause_at, state.received).min(left(state.reset_after, sent));
        let taken = allowed.min(wanted as u64);
        state.received += taken;
        if taken == 0 { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(taken as usize) }
    }
}

/// Runs `copy` on a thread, and closes the connection `to` when it ends.
fn spawn_copy(
    from: &TcpStream,
    to: &TcpStream,
    copy: impl FnOnce(&mut TcpStream, &mut TcpStream) -> io::Result<()> + Send + 'static,
) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    let run = move || {
        let _ = copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::Builder::new().spawn(run).unwrap();
}
