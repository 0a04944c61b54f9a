//! Posting a stream over a Unix socket, piece by piece. The client of `unix_http` would go on
//! reading its source after the server has refused it; over a slow link that takes hours.

use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use ureq::{Error, Timeout};

use super::unix_http::{connect, parse_head, send_all};
use crate::limits::{MAX_UPLOAD_RESPONSE_BYTES, UPLOAD_CHUNK_BYTES};

/// How long the server may take.
#[derive(Clone, Copy, Debug)]
pub struct UploadTimeouts {
    /// To accept the connection.
    pub connect: Duration,
    /// To take a piece.
    pub chunk: Duration,
    /// To answer, once it has all.
    pub response: Duration,
}

/// Why there is no answer.
#[derive(Debug)]
pub enum UploadError {
    /// The source of the body failed; the server was not told that this was all.
    Source(io::Error),
    /// As for other requests.
    Request(Error),
}

impl From<Error> for UploadError {
    fn from(error: Error) -> Self {
        Self::Request(error)
    }
}

impl From<io::Error> for UploadError {
    fn from(error: io::Error) -> Self {
        Self::Request(match error.kind() {
            ErrorKind::WouldBlock => Error::Timeout(Timeout::RecvResponse),
            _ => error.into(),
        })
    }
}

/// Posts `source` to `target`: status and body of the answer. One that comes before all was sent
/// ends the reading.
///
/// # Errors
/// There is no answer, or one without end.
pub fn upload(
    socket: &Path,
    target: &str,
    source: &mut dyn Read,
    timeouts: UploadTimeouts,
) -> Result<(u16, Vec<u8>), UploadError> {
    let mut stream = connect(socket, Some(timeouts.connect))?;
    stream.set_write_timeout(Some(timeouts.chunk))?;
    stream.set_read_timeout(Some(timeouts.response))?;
    let head = format!(
        "POST {target} HTTP/1.1\r\nHost: local\r\nConnection: close\r\n\
         Content-Type: application/x-tar\r\nTransfer-Encoding: chunked\r\n\r\n"
    );
    let send = |bytes: &[u8]| match send_all(&stream, bytes) {
        Ok(()) => Ok(true),
        // It has answered and closed: it does not want the rest.
        Err(Errno::EPIPE | Errno::ECONNRESET) => Ok(false),
        Err(errno) => Err(io::Error::from(errno)),
    };
    let mut buffer = vec![0; UPLOAD_CHUNK_BYTES];
    let mut keep_sending = send(head.as_bytes())?;
    while keep_sending {
        let length = read(source, &mut buffer).map_err(UploadError::Source)?;
        // An empty one is the last.
        let chunk = [format!("{length:x}\r\n").as_bytes(), &buffer[..length], b"\r\n"].concat();
        keep_sending = send(&chunk)? && length > 0;
    }
    let mut response = Vec::new();
    match (&mut stream).take(MAX_UPLOAD_RESPONSE_BYTES).read_to_end(&mut response) {
        // The same, heard of only now.
        Err(error) if error.kind() == ErrorKind::ConnectionReset && !response.is_empty() => {}
        read => drop(read?),
    }
    let invalid_response = || io::Error::from(ErrorKind::InvalidData);
    parse(response).ok_or_else(invalid_response).map_err(UploadError::from)
}

fn read(source: &mut dyn Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match source.read(buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

/// Status and body of a whole answer; `None`: it is none.
fn parse(mut response: Vec<u8>) -> Option<(u16, Vec<u8>)> {
    let end = response.windows(4).position(|window| window == b"\r\n\r\n")? + 4;
    let body = response.split_off(end);
    let (status, _) = parse_head(&response)?;
    let head = String::from_utf8(response).ok()?.to_ascii_lowercase();
    let is_chunked = head.lines().any(|line| line == "transfer-encoding: chunked");
    Some((status, if is_chunked { decode_chunked(&body)? } else { body }))
}

/// A body that came in chunks; `None`: its end is missing.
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

    /// Gives `left` bytes, and counts them.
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

    /// A server that reads so many bytes, says `text` and closes; what it read.
    fn serve(read_limit: u64, text: &'static str) -> (TempDir, JoinHandle<String>) {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("s")).unwrap();
        let serve = move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut received = String::new();
            (&mut stream).take(read_limit).read_to_string(&mut received).unwrap();
            // Who gave up is gone.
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
