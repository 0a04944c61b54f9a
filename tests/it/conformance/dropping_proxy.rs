//! A Unix socket proxy in front of an engine that drops all responses after it has seen a given
//! request.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tempfile::TempDir;

/// A proxy that can drop an engine's responses. Its threads run until the test process exits.
#[derive(Debug)]
pub struct DroppingProxy {
    dir: TempDir,
}

impl DroppingProxy {
    /// Starts a proxy for the engine on `socket`. Once a client has sent `trigger`, its connection
    /// receives no more responses.
    pub fn after(trigger: &str, socket: &Path) -> Self {
        let dir = tempfile::Builder::new().prefix("bargee-deaf-").tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("engine.sock")).unwrap();
        let (trigger, socket) = (trigger.as_bytes().to_owned(), socket.to_owned());
        let accept = move || {
            while let Ok((client, _)) = listener.accept() {
                serve(client, UnixStream::connect(&socket).unwrap(), trigger.clone());
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        Self { dir }
    }

    /// Returns the proxy's socket as an engine URL.
    pub fn url(&self) -> String {
        format!("unix://{}", self.dir.path().join("engine.sock").display())
    }
}

fn serve(client: UnixStream, engine: UnixStream, trigger: Vec<u8>) {
    let (responses, to_client) = (engine.try_clone().unwrap(), client.try_clone().unwrap());
    let triggered = Arc::new(AtomicBool::new(false));
    let should_drop = Arc::clone(&triggered);
    let mut sent = Vec::new();
    let on_request = move |bytes: &[u8]| {
        sent.extend_from_slice(bytes);
        // Start dropping responses before the triggering request is forwarded, so that its response
        // cannot reach the client.
        triggered
            .fetch_or(sent.windows(trigger.len()).any(|part| part == trigger), Ordering::SeqCst);
        true
    };
    let on_response = move |_: &[u8]| !should_drop.load(Ordering::SeqCst);
    thread::Builder::new().spawn(move || forward(client, engine, on_request)).unwrap();
    thread::Builder::new().spawn(move || forward(responses, to_client, on_response)).unwrap();
}

/// Copies data from one socket to the other until either closes, dropping the chunks that
/// `should_forward` rejects.
fn forward(
    mut from: UnixStream,
    mut to: UnixStream,
    mut should_forward: impl FnMut(&[u8]) -> bool,
) {
    let mut buffer = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let bytes = &buffer[..length];
        if should_forward(bytes) && to.write_all(bytes).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
