//! Finds the engine, reads its event stream into the inbox, and finds out when it is back.

use std::convert::Infallible;
use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};

use super::AgentContext;
use super::engine::EngineDetector;
use super::inbox::Message;
use super::worker::catch_panic;
use crate::domain::event::Event;
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::observed::EngineInfo;
use crate::engine::Engine;
use crate::os::thread;

/// Starts the watcher. It ends when `stopped` closes and the stream was ended.
///
/// # Errors
/// The system has no more threads.
pub fn start(
    context: &AgentContext,
    detector: EngineDetector,
    stopped: Receiver<()>,
) -> io::Result<JoinHandle<()>> {
    let context = context.clone();
    thread::spawn("events", move || {
        let pause = Duration::from(context.timing.retry);
        loop {
            let watched = catch_panic("watch the engine", || Ok(watch(&context, &detector)));
            if context.status_cache.is_stopping() {
                return;
            }
            if context.status_cache.take_reopen_request() {
                continue;
            }
            let error = match watched {
                Ok(WatchError::Unreachable(error)) => error,
                Ok(WatchError::Stream(error)) | Err(error) => {
                    let _ = context.inbox.send(Message::Event(Event::StreamLost));
                    classify_stream_error(&context, error)
                }
            };
            if context.inbox.send(Message::Event(Event::StreamDown(error))).is_err() {
                return;
            }
            if stopped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })
}

/// How a watch came to its end.
enum WatchError {
    /// The engine did not say what it is.
    Unreachable(EngineError),
    /// Its event stream ended or could not be opened.
    Stream(EngineError),
}

/// The end of a stream says nothing about the engine: one that still answers is only polled.
fn classify_stream_error(context: &AgentContext, error: EngineError) -> EngineError {
    match context.engine.get().and_then(Engine::ping) {
        Ok(_) => EngineError { kind: EngineErrorKind::Transient, ..error },
        Err(error) => as_unreachable(error),
    }
}

/// An engine that does not even say what it is cannot be used, whatever it said instead.
fn as_unreachable(error: EngineError) -> EngineError {
    EngineError { kind: EngineErrorKind::Unreachable, ..error }
}

/// Finds the engine, opens the stream and passes its events on until it ends.
fn watch(context: &AgentContext, detector: &EngineDetector) -> WatchError {
    // A stream that is opened now need not be opened again.
    context.status_cache.take_reopen_request();
    let reached = detector.detect(&context.engine).and_then(|engine| Ok((engine, engine.ping()?)));
    match reached {
        Ok((engine, info)) => match forward_events(context, engine, info) {
            Ok(never) => match never {},
            Err(error) => WatchError::Stream(error),
        },
        Err(error) => WatchError::Unreachable(as_unreachable(error)),
    }
}

fn forward_events(
    context: &AgentContext,
    engine: &Engine,
    info: EngineInfo,
) -> Result<Infallible, EngineError> {
    let mut stream = engine.events()?;
    // After the stream is open, so that nothing falls between the listing that follows and it.
    let _ = context.inbox.send(Message::Event(Event::StreamUp(info)));
    loop {
        let event = stream.next()?;
        let _ = context.inbox.send(Message::Event(Event::Container(event)));
    }
}
