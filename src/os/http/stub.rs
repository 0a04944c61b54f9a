//! A stub HTTP server on a Unix socket for tests. The test supplies each response, which may be
//! deliberately malformed.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use tempfile::TempDir;

/// An HTTP request received by the stub server.
#[derive(Debug)]
pub(crate) struct StubRequest {
    /// The request's method and target, such as `GET /v1.41/events`.
    pub line: String,
    pub body: String,
}

/// The stub server's choice of keeping a connection open or closing it after a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AfterResponse {
    /// The stub HTTP server keeps the connection open for the next request.
    Keep,
    /// The stub HTTP server closes the connection.
    Close,
}

/// A stub HTTP server that listens on a Unix socket until the test process exits.
#[derive(Debug)]
pub(crate) struct HttpStub {
    directory: TempDir,
    requests: Arc<Mutex<Vec<String>>>,
    connections: Arc<Mutex<usize>>,
}

impl HttpStub {
    /// Starts a stub server that calls `serve` for every request, with one thread per connection.
    pub fn new(
        serve: impl Fn(&StubRequest, &mut UnixStream) -> AfterResponse + Send + Sync + 'static,
    ) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(directory.path().join("s")).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let connections = Arc::new(Mutex::new(0));
        let (log, count, serve) =
            (Arc::clone(&requests), Arc::clone(&connections), Arc::new(serve));
        let accept = move || {
            while let Ok((stream, _)) = listener.accept() {
                *count.lock() += 1;
                let (log, serve) = (Arc::clone(&log), Arc::clone(&serve));
                thread::Builder::new()
                    .spawn(move || serve_connection(stream, &log, &*serve))
                    .unwrap();
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        Self { directory, requests, connections }
    }

    /// Returns the path of the Unix socket that the stub server listens on.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("s")
    }

    /// Returns the method and target of every request that the stub HTTP server has received.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    /// Returns the number of connections that the stub HTTP server has accepted.
    pub fn connections(&self) -> usize {
        *self.connections.lock()
    }
}

fn serve_connection(
    mut stream: UnixStream,
    log: &Mutex<Vec<String>>,
    serve: &dyn Fn(&StubRequest, &mut UnixStream) -> AfterResponse,
) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    while let Some(request) = read_request(&mut reader) {
        log.lock().push(request.line.clone());
        if serve(&request, &mut stream) == AfterResponse::Close {
            return;
        }
    }
}

/// Reads one HTTP request, or returns `None` if the client has disconnected.
fn read_request(reader: &mut impl BufRead) -> Option<StubRequest> {
    let mut head = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok().filter(|amount| *amount > 0)?;
        if line == "\r\n" {
            break;
        }
        head.push(line);
    }
    let length = head.iter().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse().unwrap())
    });
    let mut body = vec![0; length.unwrap_or(0)];
    // Request bodies over 1 MiB are not read, so that a test can respond before the client has sent
    // the whole body.
    if body.len() <= 1 << 20 {
        reader.read_exact(&mut body).ok()?;
    }
    let line = head.first()?.trim_end().trim_end_matches(" HTTP/1.1").to_owned();
    Some(StubRequest { line, body: String::from_utf8_lossy(&body).into_owned() })
}

/// Writes a complete HTTP response and keeps the connection open.
pub(crate) fn send_response(stream: &mut UnixStream, status: u16, body: &str) -> AfterResponse {
    let length = body.len();
    write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
    AfterResponse::Keep
}

/// Writes the head of a chunked HTTP response with status 200.
pub(crate) fn begin_chunks(stream: &mut UnixStream) {
    stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").unwrap();
}

/// Writes one chunk of a chunked response; an empty chunk ends the body. Write errors are ignored,
/// because the client may have disconnected.
pub(crate) fn chunk(stream: &mut UnixStream, bytes: &[u8]) {
    let frame = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    let _ = stream.write_all(&frame);
}

/// Waits until the client closes the connection.
pub(crate) fn until_closed(stream: &mut UnixStream) -> AfterResponse {
    let _ = stream.read(&mut [0]);
    AfterResponse::Close
}
