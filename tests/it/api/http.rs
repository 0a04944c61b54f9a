//! A minimal HTTP client that sends exactly the bytes a test gives it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

/// Socket timeout: long enough for a slow machine, short enough to end a hung test.
const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// A raw client connection to the API.
pub struct Connection {
    reader: BufReader<UnixStream>,
}

/// An HTTP response received by the test client.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: Vec<String>,
    pub body: String,
}

impl HttpResponse {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Returns `error.code` from an error response.
    pub fn code(&self) -> String {
        self.json()["error"]["code"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns `error.message` from an error response.
    pub fn message(&self) -> String {
        self.json()["error"]["message"].as_str().unwrap_or_default().to_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find_map(|line| {
            let (known, value) = line.split_once(": ")?;
            known.eq_ignore_ascii_case(name).then_some(value)
        })
    }
}

impl Connection {
    pub fn open(socket: &Path) -> Self {
        Self::from_stream(UnixStream::connect(socket).unwrap())
    }

    pub fn tcp(address: SocketAddr) -> Self {
        // Wrap the TCP socket in a `UnixStream`, since reading and writing work the same on both.
        Self::from_stream(OwnedFd::from(TcpStream::connect(address).unwrap()).into())
    }

    pub fn from_stream(stream: UnixStream) -> Self {
        stream.set_read_timeout(Some(IO_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(IO_TIMEOUT)).unwrap();
        Self { reader: BufReader::new(stream) }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.reader.get_mut().write_all(bytes).unwrap();
    }

    /// Sends a request with a `Content-Length` header and the given body.
    pub fn request(&mut self, method: &str, path: &str, headers: &str, body: &[u8]) {
        let length = body.len();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\n{headers}Content-Length: {length}\r\n\r\n"
        );
        self.send(head.as_bytes());
        self.send(body);
    }

    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.reader.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    pub fn head(&mut self) -> HttpResponse {
        let line = self.line();
        let status = line.split(' ').nth(1).and_then(|word| word.parse().ok());
        let status = status.unwrap_or_else(|| panic!("no status: {line}"));
        let mut headers = Vec::new();
        loop {
            match self.line() {
                line if line.is_empty() => break,
                line => headers.push(line),
            }
        }
        HttpResponse { status, headers, body: String::new() }
    }

    /// Reads a response that has a `Content-Length` header or a chunked body.
    pub fn read_response(&mut self) -> HttpResponse {
        let mut response = self.head();
        if response.header("Transfer-Encoding").is_some() {
            let chunks = std::iter::repeat_with(|| self.chunk());
            response.body = chunks.take_while(|chunk| !chunk.is_empty()).collect();
            return response;
        }
        let length = response.header("Content-Length").unwrap().parse().unwrap();
        let mut body = vec![0; length];
        self.reader.read_exact(&mut body).unwrap();
        response.body = String::from_utf8(body).unwrap();
        response
    }

    /// Reads the next chunk of a streaming response. An empty string marks the end of the stream.
    pub fn chunk(&mut self) -> String {
        let size = self.line();
        let size = usize::from_str_radix(&size, 16).unwrap_or_else(|_| panic!("no size: {size}"));
        let mut chunk = vec![0; size + 2];
        self.reader.read_exact(&mut chunk).unwrap();
        assert_eq!(&chunk[size..], b"\r\n");
        String::from_utf8(chunk[..size].to_vec()).unwrap()
    }

    /// Returns a reader of the bytes that have not been read yet.
    pub fn into_reader(self) -> impl Read {
        self.reader
    }

    /// Reads everything until the server closes the connection.
    pub fn read_to_end(&mut self) -> String {
        let mut rest = String::new();
        self.reader.read_to_string(&mut rest).unwrap();
        rest
    }
}

/// Sends one request without a body on a new connection and returns the response.
pub fn call(socket: &Path, method: &str, path: &str) -> HttpResponse {
    let mut connection = Connection::open(socket);
    connection.request(method, path, "", b"");
    connection.read_response()
}

/// Sends a GET request on a new connection and returns the response.
pub fn get(socket: &Path, path: &str) -> HttpResponse {
    call(socket, "GET", path)
}

/// Sends a POST request with a body on a new connection and returns the response.
pub fn post(socket: &Path, path: &str, content_type: &str, body: &[u8]) -> HttpResponse {
    let mut connection = Connection::open(socket);
    connection.request("POST", path, &format!("Content-Type: {content_type}\r\n"), body);
    connection.read_response()
}
