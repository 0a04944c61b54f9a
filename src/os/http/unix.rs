//! HTTP over a Unix socket, or over any other [`Endpoint`]. This is the transport to container
//! engines and to agents.

use std::fmt::Debug;
use std::io::{self, Read};
use std::net::{Ipv4Addr, Shutdown, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{self, MsgFlags};
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, ShutdownHandle, Transport,
};
use ureq::{Agent, Error, Timeout};

use crate::limits::UNIX_HTTP_IDLE;
use crate::os::{ffi, unix_socket};

/// Size of the input buffer and of the output buffer of one HTTP connection. This also limits the
/// size of a response's headers.
const BUFFER_BYTES: usize = 16 << 10;

/// An HTTP server that can be connected to: the path of a Unix socket, or a remote agent.
pub trait Endpoint: Debug + Send + Sync {
    /// Opens a connection, waiting at most `wait`, which stays set as its write timeout.
    fn connect(&self, wait: Option<Duration>) -> Result<UnixStream, Error>;

    /// Returns the names and values of the headers that every request to this server needs.
    fn headers(&self) -> Vec<(&'static str, String)>;

    /// Formats [`Self::headers`] as lines that end in CRLF.
    fn header_lines(&self) -> String {
        self.headers().iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect()
    }
}

impl Endpoint for PathBuf {
    fn connect(&self, wait: Option<Duration>) -> Result<UnixStream, Error> {
        connect(self, wait)
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        vec![("Host", "local".to_owned())]
    }
}

/// Returns an HTTP client that connects to the Unix socket `socket`. See [`agent_for`].
pub fn agent(socket: &Path, connect_timeout: Duration) -> Agent {
    agent_for(Arc::new(socket.to_owned()), connect_timeout)
}

/// Returns an HTTP client that makes all its connections to `endpoint`, whatever host a request's
/// URL names. The caller adds the endpoint's headers.
///
/// Error statuses are returned as responses, redirects are not followed, and proxy environment
/// variables are ignored. Calling `Agent::shutdown` on a clone interrupts reads that are blocked in
/// other threads.
pub fn agent_for(endpoint: Arc<dyn Endpoint>, connect_timeout: Duration) -> Agent {
    let config = Config::builder()
        .proxy(None)
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .timeout_connect(Some(connect_timeout))
        .max_idle_connections(UNIX_HTTP_IDLE)
        .max_idle_connections_per_host(UNIX_HTTP_IDLE)
        .input_buffer_size(BUFFER_BYTES)
        .output_buffer_size(BUFFER_BYTES)
        .user_agent(concat!("bargee/", env!("CARGO_PKG_VERSION")))
        .build();
    Agent::with_parts(config, UnixConnector(endpoint), NoLookup)
}

/// The reason why an HTTP request over a Unix socket got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// The server's Unix socket file does not exist.
    NoSocket,
    /// The socket file exists, but no process is listening on it.
    Refused,
    /// This user does not have permission to connect to the socket.
    NoPermission,
    /// The server did not accept the connection in time.
    ConnectTimeout,
    /// The HTTP response did not arrive in time.
    Timeout,
    /// The connection closed before the response was complete, or connecting failed for a reason
    /// that no other variant covers.
    ConnectionLost,
    /// The server sent something that is not a valid HTTP response.
    Protocol,
}

/// Classifies the error of a failed HTTP request.
pub fn classify(error: &Error) -> Failure {
    match error {
        Error::Io(error) => classify_io(error),
        Error::Timeout(Timeout::Connect) => Failure::ConnectTimeout,
        Error::Timeout(_) => Failure::Timeout,
        Error::ConnectionFailed => Failure::ConnectionLost,
        _ => Failure::Protocol,
    }
}

/// Classifies an I/O error, such as one from reading an HTTP response body.
pub fn classify_io(error: &io::Error) -> Failure {
    if let Some(inner) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        return classify(inner);
    }
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Failure::NoSocket,
        io::ErrorKind::ConnectionRefused => Failure::Refused,
        io::ErrorKind::PermissionDenied => Failure::NoPermission,
        _ => Failure::ConnectionLost,
    }
}

/// The result of an HTTP upgrade request: the raw connection, and the server's error response if it
/// declined.
#[derive(Debug)]
pub struct Upgraded {
    /// The HTTP status of the response. 101 means that the server upgraded the connection.
    pub status: u16,
    /// The bytes already read after the response head: the start of the upgraded stream, or the
    /// error body if the server declined.
    pub initial_bytes: Vec<u8>,
    /// The raw socket of the HTTP upgrade request, with its read and write timeouts still set.
    pub stream: UnixStream,
}

/// POSTs `body` as JSON with an `Upgrade: tcp` header and returns the raw connection, which an
/// [`Agent`] does not expose. Errors are of the same kinds as for requests through an [`agent`].
pub fn upgrade(
    endpoint: &dyn Endpoint,
    target: &str,
    body: &[u8],
    timeout: Duration,
) -> Result<Upgraded, Error> {
    upgrade_with("POST", endpoint, target, body, timeout)
}

/// Like [`upgrade`], with another HTTP method.
pub fn upgrade_with(
    method: &str,
    endpoint: &dyn Endpoint,
    target: &str,
    body: &[u8],
    timeout: Duration,
) -> Result<Upgraded, Error> {
    let mut stream = endpoint.connect(Some(timeout))?;
    stream.set_read_timeout(Some(timeout))?;
    let head = format!(
        "{method} {target} HTTP/1.1\r\n{}Connection: Upgrade\r\nUpgrade: tcp\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        endpoint.header_lines(),
        body.len()
    );
    send_all(&stream, &[head.as_bytes(), body].concat()).map_err(io::Error::from)?;
    let map_timeout = |error: io::Error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::Timeout(Timeout::RecvResponse),
        _ => error.into(),
    };
    let (mut response, mut buffer) = (Vec::new(), [0; 1024]);
    let end = loop {
        if let Some(at) = response.windows(4).position(|window| window == b"\r\n\r\n") {
            break at + 4;
        }
        match receive(&stream, &mut buffer).map_err(|errno| map_timeout(errno.into()))? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            _ if response.len() > BUFFER_BYTES => {
                return Err(Error::LargeResponseHeader(response.len(), BUFFER_BYTES));
            }
            amount => response.extend_from_slice(&buffer[..amount]),
        }
    };
    let mut initial_bytes = response.split_off(end);
    let (status, length) =
        parse_head(&response).ok_or(io::Error::from(io::ErrorKind::InvalidData))?;
    if status != SWITCHING_PROTOCOLS {
        let remaining = length.min(BUFFER_BYTES as u64).saturating_sub(initial_bytes.len() as u64);
        (&mut stream).take(remaining).read_to_end(&mut initial_bytes).map_err(map_timeout)?;
    }
    Ok(Upgraded { status, initial_bytes, stream })
}

/// Sends a GET request and returns the PID of the process that responds, if it is visible.
///
/// `SO_PEERCRED` cannot tell this: it names the process that created the listening socket, which
/// with socket activation is systemd.
pub(crate) fn responder_pid(path: &Path, target: &str, timeout: Duration) -> Option<u32> {
    let mut stream = connect(path, Some(timeout)).ok()?;
    stream.set_read_timeout(Some(timeout)).ok()?;
    socket::setsockopt(&stream, socket::sockopt::PassCred, &true).ok()?;
    send_all(&stream, format!("GET {target} HTTP/1.1\r\nHost: local\r\n\r\n").as_bytes()).ok()?;
    let pid = ffi::sender_pid(stream.as_fd())?;
    // Read the response, because closing a socket with unread data resets the connection.
    stream.read(&mut [0; 1024]).ok().map(|_| pid)
}

/// Parses an HTTP response head into its status and `Content-Length` (0 if absent). Returns
/// `None` if it is not a valid response head.
pub(crate) fn parse_head(head: &[u8]) -> Option<(u16, u64)> {
    let mut lines = std::str::from_utf8(head).ok()?.split("\r\n");
    let status = lines.next()?.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    let mut fields = lines.filter_map(|line| line.split_once(':'));
    let length = fields.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    Some((status, length.and_then(|(_, value)| value.trim().parse().ok()).unwrap_or(0)))
}

/// The HTTP status with which a server accepts a connection upgrade.
pub const SWITCHING_PROTOCOLS: u16 = 101;

/// A resolver that returns a dummy address for every host, because connections go to the
/// endpoint instead.
#[derive(Debug)]
struct NoLookup;

impl Resolver for NoLookup {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let mut addresses = self.empty();
        addresses.push(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        Ok(addresses)
    }
}

#[derive(Debug)]
struct UnixConnector(Arc<dyn Endpoint>);

impl Connector for UnixConnector {
    type Out = UnixTransport;

    fn connect(
        &self,
        details: &ConnectionDetails,
        _: Option<()>,
    ) -> Result<Option<UnixTransport>, Error> {
        let wait = details.timeout.not_zero().map(|wait| *wait);
        let socket = Arc::new(Socket(self.0.connect(wait)?));
        let handle: Weak<dyn ShutdownHandle> = Arc::<Socket>::downgrade(&socket);
        (details.register_shutdown)(handle)?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(UnixTransport { socket, buffers, read_timeout: None, write_timeout: wait }))
    }
}

pub(crate) fn connect(path: &Path, wait: Option<Duration>) -> Result<UnixStream, Error> {
    unix_socket::connect(path, wait).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::Timeout(Timeout::Connect),
        _ => error.into(),
    })
}

/// The Unix socket, shared with the `ureq::Agent` so that shutting the client down interrupts a
/// blocked read.
#[derive(Debug)]
struct Socket(UnixStream);

impl ShutdownHandle for Socket {
    fn shutdown(&self) {
        // Shutting down fails only if the socket is already shut down.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

#[derive(Debug)]
struct UnixTransport {
    socket: Arc<Socket>,
    buffers: LazyBuffers,
    /// The read and write timeouts currently set on the socket, cached to avoid a system call when
    /// they do not change.
    read_timeout: Option<Duration>,
    write_timeout: Option<Duration>,
}

impl Transport for UnixTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        let timeout = timeout.for_write();
        let wait = timeout.not_zero().map(|wait| *wait);
        if wait != self.write_timeout {
            self.socket.0.set_write_timeout(wait)?;
            self.write_timeout = wait;
        }
        match send_all(&self.socket.0, &self.buffers.output()[..amount]) {
            Ok(()) => Ok(()),
            Err(Errno::EAGAIN) => Err(Error::Timeout(timeout.reason)),
            // A server may send an error response and close the connection before it has read the
            // whole request body. The next read then returns that response, or reports the lost
            // connection.
            Err(Errno::EPIPE | Errno::ECONNRESET) => Ok(()),
            Err(errno) => Err(io::Error::from(errno).into()),
        }
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        let timeout = timeout.for_read();
        let wait = timeout.not_zero().map(|wait| *wait);
        if wait != self.read_timeout {
            self.socket.0.set_read_timeout(wait)?;
            self.read_timeout = wait;
        }
        let buffer = self.buffers.input_append_buf();
        if buffer.is_empty() {
            // A read into a full buffer would return 0 bytes and be mistaken for the end of the
            // connection.
            return Err(Error::LargeResponseHeader(BUFFER_BYTES + 1, BUFFER_BYTES));
        }
        let amount = match receive(&self.socket.0, buffer) {
            Ok(amount) => amount,
            Err(Errno::EAGAIN) => return Err(Error::Timeout(timeout.reason)),
            Err(errno) => return Err(io::Error::from(errno).into()),
        };
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        // A healthy idle connection has nothing to read. If there is data, EOF or an error, the
        // connection must not be reused.
        let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
        socket::recv(self.socket.0.as_raw_fd(), &mut [0], flags) == Err(Errno::EAGAIN)
    }
}

/// Sends all of `bytes` without ever raising SIGPIPE, which the CLI may have configured to
/// terminate the process.
pub(crate) fn send_all(socket: &UnixStream, mut bytes: &[u8]) -> nix::Result<()> {
    while !bytes.is_empty() {
        match socket::send(socket.as_raw_fd(), bytes, MsgFlags::MSG_NOSIGNAL) {
            Ok(sent) => bytes = &bytes[sent..],
            Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(())
}

/// Receives the available bytes, retrying if a signal interrupts the call. The kernel does not
/// restart a read on a socket with a timeout. Each retry restarts the full timeout, which is
/// acceptable because signals are rare.
fn receive(socket: &UnixStream, buffer: &mut [u8]) -> nix::Result<usize> {
    loop {
        match socket::recv(socket.as_raw_fd(), buffer, MsgFlags::empty()) {
            Err(Errno::EINTR) => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixListener;
    use std::thread;

    use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, UnixAddr};

    use super::*;
    use crate::os::http::stub::{
        AfterResponse, HttpStub, begin_chunks, chunk, send_response, until_closed,
    };

    const SHORT: Duration = Duration::from_millis(100);
    const LONG: Duration = Duration::from_secs(60);

    fn get(agent: &Agent, wait: Duration) -> Result<(u16, String), Error> {
        let request = agent.get("http://host/x").config().timeout_global(Some(wait)).build();
        let mut response = request.call()?;
        Ok((response.status().as_u16(), response.body_mut().read_to_string()?))
    }

    #[test]
    fn error_status_is_a_response_and_connection_is_reused() {
        let server = HttpStub::new(|_, stream| send_response(stream, 404, "gone"));
        let agent = agent(&server.socket(), LONG);
        for _ in 0..5 {
            assert_eq!(get(&agent, LONG).unwrap(), (404, "gone".into()));
        }
        assert_eq!((server.connections(), server.requests().len()), (1, 5));
    }

    #[test]
    fn a_redirect_is_not_followed() {
        let server = HttpStub::new(|_, stream| {
            let head = "HTTP/1.1 302 X\r\nLocation: /y\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(head.as_bytes()).unwrap();
            AfterResponse::Keep
        });
        assert_eq!(get(&agent(&server.socket(), LONG), LONG).unwrap().0, 302);
        assert_eq!(server.requests(), ["GET /x"]);
    }

    #[test]
    fn connection_closed_by_server_is_not_reused() {
        let server = HttpStub::new(|_, stream| {
            send_response(stream, 200, "");
            AfterResponse::Close
        });
        let agent = agent(&server.socket(), LONG);
        // The stub server closes each connection after responding, but the client may already have
        // sent its next request on that connection. Some requests are therefore allowed to fail.
        let succeeded = (0..100).filter(|_| get(&agent, LONG).is_ok()).count();
        assert!(succeeded >= 50, "{succeeded}");
        assert_eq!(server.connections(), server.requests().len());
    }

    #[test]
    fn reads_response_sent_before_large_body_is_complete() {
        let server = HttpStub::new(|_, stream| {
            send_response(stream, 413, "too large");
            AfterResponse::Close
        });
        let body = vec![0; 8 << 20];
        let mut response =
            agent(&server.socket(), LONG).post("http://host/x").send(&body[..]).unwrap();
        assert_eq!(response.status(), 413);
        assert_eq!(response.body_mut().read_to_string().unwrap(), "too large");
    }

    #[test]
    fn distinguishes_missing_socket_from_refused_connection() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("s");
        let agent = agent(&socket, LONG);
        let failure = || classify(&get(&agent, LONG).unwrap_err());
        assert_eq!(failure(), Failure::NoSocket);
        drop(UnixListener::bind(&socket).unwrap());
        assert_eq!(failure(), Failure::Refused);
        let denied = Error::Io(io::Error::from(Errno::EACCES));
        assert_eq!(classify(&denied), Failure::NoPermission);
    }

    #[test]
    fn connect_times_out_when_backlog_is_full() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("s");
        let kind = SockType::Stream;
        let fd = socket::socket(AddressFamily::Unix, kind, SockFlag::empty(), None).unwrap();
        socket::bind(fd.as_raw_fd(), &UnixAddr::new(&socket).unwrap()).unwrap();
        socket::listen(&fd, Backlog::new(1).unwrap()).unwrap();
        let mut waiting = Vec::new();
        let error = loop {
            match connect(&socket, Some(SHORT)) {
                Ok(stream) => waiting.push(stream),
                Err(error) => break error,
            }
        };
        assert_eq!(classify(&error), Failure::ConnectTimeout);
        let error = get(&agent(&socket, SHORT), LONG).unwrap_err();
        assert_eq!(classify(&error), Failure::ConnectTimeout);
    }

    #[test]
    fn distinguishes_timeout_from_lost_connection() {
        let silent = HttpStub::new(|_, stream| until_closed(stream));
        let error = get(&agent(&silent.socket(), LONG), SHORT).unwrap_err();
        assert_eq!(classify(&error), Failure::Timeout);
        let gone = HttpStub::new(|_, _| AfterResponse::Close);
        let error = get(&agent(&gone.socket(), LONG), LONG).unwrap_err();
        assert_eq!(classify(&error), Failure::ConnectionLost);
    }

    #[test]
    fn invalid_response_is_a_protocol_failure() {
        let other = HttpStub::new(|_, stream| {
            stream.write_all(b"220 mail.example ESMTP\r\n\r\n").unwrap();
            AfterResponse::Close
        });
        let error = get(&agent(&other.socket(), LONG), LONG).unwrap_err();
        assert_eq!(classify(&error), Failure::Protocol);
        let endless = HttpStub::new(|_, stream| {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nX: ");
            let _ = stream.write_all(&vec![b'x'; BUFFER_BYTES * 2]);
            until_closed(stream)
        });
        let error = get(&agent(&endless.socket(), LONG), LONG).unwrap_err();
        assert_eq!(classify(&error), Failure::Protocol);
    }

    #[test]
    fn shutdown_interrupts_blocked_read() {
        let server = HttpStub::new(|_, stream| {
            begin_chunks(stream);
            chunk(stream, b"first");
            until_closed(stream)
        });
        let agent = agent(&server.socket(), LONG);
        let mut reader = agent.get("http://host/x").call().unwrap().into_body().into_reader();
        let mut buffer = [0; 64];
        assert_eq!(io::Read::read(&mut reader, &mut buffer).unwrap(), 5);
        thread::scope(|scope| {
            let waiting = scope.spawn(|| io::Read::read(&mut reader, &mut buffer));
            agent.clone().shutdown();
            let error = waiting.join().unwrap().unwrap_err();
            assert_eq!(classify_io(&error), Failure::ConnectionLost);
        });
        assert_eq!(classify(&get(&agent, LONG).unwrap_err()), Failure::ConnectionLost);
    }
}
