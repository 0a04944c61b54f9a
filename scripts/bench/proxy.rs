//! A proxy between the agent and the engine that records requests and events with their timestamps.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::Builder;
use std::time::Instant;

use bargee::domain::ids::EngineKind;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::Result;
use crate::engine::TargetEngine;
use crate::http::Request;
use crate::stopwatch::now;

/// The name recorded for every HTTP/2 call. The real path is HPACK-compressed, and the proxy does
/// not decode it.
pub const HTTP2_CALL: &str = "call";

/// A recording proxy on a Unix socket. Its threads run until the process exits.
pub struct Proxy {
    directory: TempDir,
    record: Arc<Recording>,
}

/// One request to the engine, with its timing.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// The request's method and path, such as `GET /containers/json`, or [`HTTP2_CALL`] for an
    /// HTTP/2 request.
    pub line: String,
    /// When the proxy received the request from the agent.
    pub requested_at: Instant,
    /// When the proxy received the last part of the response.
    pub responded_at: Instant,
}

#[derive(Default)]
struct Recording {
    exchanges: Mutex<BTreeMap<u64, Exchange>>,
    /// Sequence number of the latest request that the proxy recorded, starting at 1.
    last: AtomicU64,
    /// Chunks of the event streams, each with the time just before it was forwarded to the agent.
    events: Mutex<Vec<(Instant, String)>>,
}

impl Proxy {
    /// Starts the recording proxy, which listens on a new socket and forwards all connections to
    /// `engine`.
    pub fn start(engine: &TargetEngine) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let listener = UnixListener::bind(directory.path().join("s"))?;
        let record = Arc::new(Recording::default());
        let (engine, shared) = (engine.clone(), Arc::clone(&record));
        let accept = move || {
            while let Ok((agent, _)) = listener.accept() {
                let shared = Arc::clone(&shared);
                // If the engine is unreachable, close the agent's connection, so that the agent
                // sees a failure as it would without the proxy.
                if let Ok(stream) = UnixStream::connect(&engine.socket) {
                    let _ = proxy_connection(agent, stream, (shared, engine.name));
                }
            }
        };
        Builder::new().spawn(accept)?;
        Ok(Self { directory, record })
    }

    /// Returns the path of the proxy's socket.
    pub fn socket(&self) -> PathBuf {
        self.directory.path().join("s")
    }

    /// Clears the engine requests and events that the proxy has recorded.
    pub fn clear(&self) {
        self.record.exchanges.lock().clear();
        self.record.events.lock().clear();
    }

    /// Returns the engine requests that the proxy has recorded since the last call to `clear`.
    pub fn exchanges(&self) -> Vec<Exchange> {
        self.record.exchanges.lock().values().cloned().collect()
    }

    /// Returns when the proxy forwarded to the agent the first engine event that contains all the
    /// strings in `needles`.
    pub fn event_forwarded_at(&self, needles: &[&str]) -> Option<Instant> {
        let events = self.record.events.lock();
        let matches = |text: &str| needles.iter().all(|needle| text.contains(needle));
        events.iter().find(|(_, text)| matches(text)).map(|(at, _)| *at)
    }
}

impl Recording {
    /// Records a new request from the agent in the proxy. Stores the request's sequence number in
    /// `current`, which identifies the latest request on the same connection.
    fn begin(&self, line: String, current: &AtomicU64) {
        let number = self.last.fetch_add(1, Ordering::SeqCst) + 1;
        current.store(number, Ordering::SeqCst);
        let started = now();
        self.exchanges
            .lock()
            .insert(number, Exchange { line, requested_at: started, responded_at: started });
    }
}

fn proxy_connection(
    agent: UnixStream,
    engine: UnixStream,
    (record, name): (Arc<Recording>, EngineKind),
) -> Result<()> {
    let current = Arc::new(AtomicU64::new(0));
    let (from_agent, to_engine) = (agent.try_clone()?, engine.try_clone()?);
    let (log, index) = (Arc::clone(&record), Arc::clone(&current));
    Builder::new().spawn(move || {
        let _ = match name {
            EngineKind::Containerd => forward_http2_calls(from_agent, &to_engine, &log, &index),
            _ => forward_http1_requests(from_agent, &to_engine, &log, &index),
        };
        let _ = to_engine.shutdown(Shutdown::Both);
    })?;
    Builder::new().spawn(move || {
        let _ = forward_responses(engine, &agent, &record, &current);
        let _ = agent.shutdown(Shutdown::Both);
    })?;
    Ok(())
}

fn forward_http1_requests(
    agent: UnixStream,
    mut engine: &UnixStream,
    record: &Recording,
    current: &AtomicU64,
) -> Result<()> {
    let mut reader = BufReader::new(agent);
    while let Some(request) = Request::read(&mut reader)? {
        record.begin(request.method_and_path(), current);
        engine.write_all(&request.bytes)?;
    }
    Ok(())
}

/// Forwards HTTP/2 frames from the agent to the engine, and records each HEADERS frame as the start
/// of a call.
fn forward_http2_calls(
    mut agent: UnixStream,
    mut engine: &UnixStream,
    record: &Recording,
    current: &AtomicU64,
) -> Result<()> {
    const PREFACE: usize = 24;
    const HEAD: usize = 9;
    const HEADERS: u8 = 1;
    let mut bytes = vec![0; PREFACE];
    agent.read_exact(&mut bytes)?;
    loop {
        engine.write_all(&bytes)?;
        bytes.resize(HEAD, 0);
        agent.read_exact(&mut bytes)?;
        if bytes[3] == HEADERS {
            record.begin(HTTP2_CALL.to_owned(), current);
        }
        let length = u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]);
        bytes.resize(HEAD + usize::try_from(length)?, 0);
        agent.read_exact(&mut bytes[HEAD..])?;
    }
}

fn forward_responses(
    mut engine: UnixStream,
    mut agent: &UnixStream,
    record: &Recording,
    current: &AtomicU64,
) -> Result<()> {
    let mut buffer = vec![0; 64 << 10];
    let mut is_events = false;
    loop {
        let length = engine.read(&mut buffer)?;
        if length == 0 {
            return Ok(());
        }
        let at = now();
        let mut exchanges = record.exchanges.lock();
        if let Some(exchange) = exchanges.get_mut(&current.load(Ordering::SeqCst)) {
            exchange.responded_at = at;
            is_events |= [HTTP2_CALL, "GET /events"].contains(&exchange.line.as_str());
        }
        drop(exchanges);
        if is_events {
            let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
            record.events.lock().push((at, text));
        }
        agent.write_all(&buffer[..length])?;
    }
}
