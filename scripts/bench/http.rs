//! A minimal HTTP/1.1 implementation for the benchmark proxy and fake engine. Request bodies must
//! have a `Content-Length`.

use std::io::{self, BufRead, Write};

/// A raw HTTP request.
#[derive(Debug, Default)]
pub struct Request {
    pub method: String,
    /// The request path, including the query string.
    pub target: String,
    /// The unmodified request head and body, for forwarding.
    pub bytes: Vec<u8>,
    /// The offset at which the body starts in the raw bytes of the HTTP request.
    pub body_offset: usize,
}

impl Request {
    /// Reads one HTTP request. Returns `None` if the client has disconnected.
    pub fn read(reader: &mut impl BufRead) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        let mut length = 0;
        loop {
            let line_start = bytes.len();
            if reader.read_until(b'\n', &mut bytes)? == 0 {
                return Ok(None);
            }
            let line = String::from_utf8_lossy(&bytes[line_start..]).trim_end().to_owned();
            if line.is_empty() {
                break;
            }
            if let Some((name, value)) = line.split_once(':')
                && name.eq_ignore_ascii_case("content-length")
            {
                length = value.trim().parse().map_err(io::Error::other)?;
            }
        }
        let body_offset = bytes.len();
        bytes.resize(body_offset + length, 0);
        reader.read_exact(&mut bytes[body_offset..])?;
        let first = bytes.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let first = String::from_utf8_lossy(first).into_owned();
        let mut parts = first.split(' ').map(str::to_owned);
        let (method, target) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        Ok(Some(Self { method, target, bytes, body_offset }))
    }

    pub fn body(&self) -> &[u8] {
        &self.bytes[self.body_offset..]
    }

    /// Returns the method and path without API version and query, for example `GET
    /// /containers/json`.
    pub fn method_and_path(&self) -> String {
        let path = self.target.split('?').next().unwrap_or_default();
        let path = match path.strip_prefix("/v1.") {
            Some(rest) => rest.find('/').map_or(rest, |at| &rest[at..]),
            None => path,
        };
        format!("{} {path}", self.method)
    }
}

/// Sends a complete JSON response.
pub fn write_response(stream: &mut impl Write, status: u16, body: &str) -> io::Result<()> {
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} X\r\nApi-Version: 1.41\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), body.as_bytes()].concat())
}

/// Sends the head of a chunked response.
pub fn begin_chunks(stream: &mut impl Write) -> io::Result<()> {
    stream.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
}

/// Sends one chunk of a chunked response.
pub fn chunk(stream: &mut impl Write, text: &str) -> io::Result<()> {
    stream.write_all(format!("{:x}\r\n{text}\r\n", text.len()).as_bytes())
}
