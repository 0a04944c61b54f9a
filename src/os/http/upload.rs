//! Streams a chunked HTTP POST, and stops as soon as the server rejects it. The regular HTTP client
//! would keep reading its source after a rejection, which can take hours over a slow link.

use std::io::{self, ErrorKind, Read};
use std::time::Duration;

use nix::errno::Errno;
use ureq::{Error, Timeout};

use super::unix::{Endpoint, parse_head, send_all};
use crate::limits::UPLOAD_CHUNK_BYTES;

/// Maximum size of the engine's response to an image archive upload.
const MAX_UPLOAD_RESPONSE_BYTES: u64 = 1 << 20;

/// The timeouts for the phases of an upload.
#[derive(Clone, Copy, Debug)]
pub struct UploadTimeouts {
    /// How long the server may take to accept the connection.
    pub connect: Duration,
    /// How long the server may take to accept one chunk of the request body.
    pub chunk: Duration,
    /// How long the server may take to respond once it has the whole request body.
    pub response: Duration,
}

/// The reason why an upload got no response.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// Reading the data to upload failed. The final chunk was not sent, so the server cannot
    /// mistake the body for complete.
    #[error("the upload was interrupted: {0}")]
    Source(io::Error),
    /// The HTTP request failed, for example because of a timeout or a lost connection.
    #[error(transparent)]
    Request(#[from] Error),
}

impl From<io::Error> for UploadError {
    fn from(error: io::Error) -> Self {
        Self::Request(match error.kind() {
            ErrorKind::WouldBlock => Error::Timeout(Timeout::RecvResponse),
            _ => error.into(),
        })
    }
}

/// POSTs the contents of `source` to `target` and returns the response's status and body. Stops
/// reading `source` if the server responds early and closes the connection.
///
/// # Errors
/// Fails if `source` cannot be read, or if the response is missing or incomplete.
pub fn upload(
    endpoint: &dyn Endpoint,
    target: &str,
    source: &mut dyn Read,
    timeouts: UploadTimeouts,
) -> Result<(u16, Vec<u8>), UploadError> {
    let mut stream = endpoint.connect(Some(timeouts.connect))?;
    stream.set_write_timeout(Some(timeouts.chunk))?;
    stream.set_read_timeout(Some(timeouts.response))?;
    let head = format!(
        "POST {target} HTTP/1.1\r\n{}Connection: close\r\n\
         Content-Type: application/x-tar\r\nTransfer-Encoding: chunked\r\n\r\n",
        endpoint.header_lines()
    );
    let send = |bytes: &[u8]| match send_all(&stream, bytes) {
        Ok(()) => Ok(true),
        // The server has responded and closed the connection, so it does not want the rest of the
        // upload.
        Err(Errno::EPIPE | Errno::ECONNRESET) => Ok(false),
        Err(errno) => Err(io::Error::from(errno)),
    };
    let mut buffer = vec![0; UPLOAD_CHUNK_BYTES];
    let mut keep_sending = send(head.as_bytes())?;
    while keep_sending {
        let length = read(source, &mut buffer).map_err(UploadError::Source)?;
        // At the end of the uploaded data, the read returns 0 bytes, which produces the empty chunk
        // that terminates a chunked HTTP body.
        let chunk = [format!("{length:x}\r\n").as_bytes(), &buffer[..length], b"\r\n"].concat();
        keep_sending = send(&chunk)? && length > 0;
    }
    let mut response = Vec::new();
    match (&mut stream).take(MAX_UPLOAD_RESPONSE_BYTES).read_to_end(&mut response) {
        // A connection reset after some response bytes means that the server responded early and
        // closed the connection without reading the whole body.
        Err(error) if error.kind() == ErrorKind::ConnectionReset && !response.is_empty() => {}
        read => drop(read?),
    }
    parse(response).ok_or_else(|| io::Error::from(ErrorKind::InvalidData).into())
}

fn read(source: &mut dyn Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match source.read(buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

/// Parses a complete HTTP response into its status and body. Returns `None` if the response is
/// malformed.
fn parse(mut response: Vec<u8>) -> Option<(u16, Vec<u8>)> {
    let end = response.windows(4).position(|window| window == b"\r\n\r\n")? + 4;
    let body = response.split_off(end);
    let (status, _) = parse_head(&response)?;
    let head = String::from_utf8(response).ok()?.to_ascii_lowercase();
    let is_chunked = head.lines().any(|line| line == "transfer-encoding: chunked");
    Some((status, if is_chunked { decode_chunked(&body)? } else { body }))
}

/// Decodes a chunked HTTP body. Returns `None` if it is malformed or its final chunk is missing.
fn decode_chunked(mut chunks: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let at = chunks.windows(2).position(|window| window == b"\r\n")?;
        let length = usize::from_str_radix(std::str::from_utf8(&chunks[..at]).ok()?, 16).ok()?;
        if length == 0 {
            return Some(body);
        }
        let rest = &chunks[at + 2..];
        body.extend_from_slice(rest.get(..length)?);
        chunks = rest.get(length.checked_add(2)?..)?;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixListener;
    use std::thread::JoinHandle;

    use tempfile::TempDir;

    use super::*;
    use crate::os::thread;

    const LONG: Duration = Duration::from_secs(60);
    const TIMEOUTS: UploadTimeouts = UploadTimeouts { connect: LONG, chunk: LONG, response: LONG };

    /// A test upload source that yields `remaining` bytes, and then either ends or fails.
    struct Source {
        remaining: usize,
        fails: bool,
    }

    impl Read for Source {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = buffer.len().min(self.remaining);
            self.remaining -= length;
            buffer[..length].fill(b'x');
            if length == 0 && self.fails { Err(ErrorKind::InvalidData.into()) } else { Ok(length) }
        }
    }

    /// Starts a server that reads up to `read_limit` bytes, writes `text` and closes the
    /// connection. Its thread returns the bytes it read.
    fn serve(read_limit: u64, text: &'static str) -> (TempDir, JoinHandle<String>) {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("s")).unwrap();
        let serve = move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut received = String::new();
            (&mut stream).take(read_limit).read_to_string(&mut received).unwrap();
            // Writing the test server's response fails if the client has given up and disconnected,
            // which is expected.
            let _ = stream.write_all(text.as_bytes());
            received
        };
        (dir, thread::spawn("server", serve).unwrap())
    }

    fn send(dir: &TempDir, source: &mut Source) -> Result<(u16, String), UploadError> {
        let result = upload(&dir.path().join("s"), "/load", source, TIMEOUTS);
        result.map(|(status, body)| (status, String::from_utf8(body).unwrap()))
    }

    #[test]
    fn sends_whole_body_and_decodes_chunked_response() {
        let sent = "POST /load HTTP/1.1\r\nHost: local\r\nConnection: close\r\n\
                    Content-Type: application/x-tar\r\nTransfer-Encoding: chunked\r\n\r\n\
                    5\r\nxxxxx\r\n0\r\n\r\n";
        let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                    3\r\nabc\r\na\r\n0123456789\r\n0\r\n\r\n";
        let (dir, server) = serve(sent.len() as u64, response);
        let result = send(&dir, &mut Source { remaining: 5, fails: false }).unwrap();
        assert_eq!(result, (200, "abc0123456789".to_owned()));
        assert_eq!(server.join().unwrap(), sent);
    }

    #[test]
    fn stops_reading_source_after_early_rejection() {
        let (dir, _server) = serve(1_000, "HTTP/1.1 507 X\r\nContent-Length: 4\r\n\r\nfull");
        let source = &mut Source { remaining: 1 << 30, fails: false };
        assert_eq!(send(&dir, source).unwrap(), (507, "full".to_owned()));
        assert!(source.remaining > 1 << 29, "{}", source.remaining);
    }

    #[test]
    fn omits_final_chunk_when_source_fails() {
        let (dir, server) = serve(u64::MAX, "");
        let result = send(&dir, &mut Source { remaining: 5, fails: true });
        assert!(matches!(result, Err(UploadError::Source(_))), "{result:?}");
        assert!(server.join().unwrap().ends_with("xxxxx\r\n"));
    }
}
