//! A way to an engine on which no answer comes back any more after a certain request.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tempfile::TempDir;

/// The way; it is open until the test process ends.
#[derive(Debug)]
pub struct Deaf {
    folder: TempDir,
}

impl Deaf {
    /// To the engine behind `socket`. Whoever sends `words` hears nothing from then on.
    pub fn after(words: &str, socket: &Path) -> Self {
        let folder = tempfile::Builder::new().prefix("bargee-deaf-").tempdir().unwrap();
        let listener = UnixListener::bind(folder.path().join("engine.sock")).unwrap();
        let (words, socket) = (words.as_bytes().to_owned(), socket.to_owned());
        let accept = move || {
            while let Ok((client, _)) = listener.accept() {
                serve(client, UnixStream::connect(&socket).unwrap(), words.clone());
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        Self { folder }
    }

    /// Where it begins, as an engine URL.
    pub fn url(&self) -> String {
        format!("unix://{}", self.folder.path().join("engine.sock").display())
    }
}

fn serve(client: UnixStream, engine: UnixStream, words: Vec<u8>) {
    let (answers, to_client) = (engine.try_clone().unwrap(), client.try_clone().unwrap());
    let said = Arc::new(AtomicBool::new(false));
    let is_deaf = Arc::clone(&said);
    let mut sent = Vec::new();
    let forth = move |bytes: &[u8]| {
        sent.extend_from_slice(bytes);
        // Ahead of the request, so that its answer cannot come first.
        said.fetch_or(sent.windows(words.len()).any(|part| part == words), Ordering::SeqCst);
        true
    };
    let back = move |_: &[u8]| !is_deaf.load(Ordering::SeqCst);
    thread::Builder::new().spawn(move || pass(client, engine, forth)).unwrap();
    thread::Builder::new().spawn(move || pass(answers, to_client, back)).unwrap();
}

/// Passes on what `passes` lets through, until a side has ended.
fn pass(mut from: UnixStream, mut to: UnixStream, mut passes: impl FnMut(&[u8]) -> bool) {
    let mut buffer = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        let bytes = &buffer[..length];
        if passes(bytes) && to.write_all(bytes).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}
