//! The event watcher thread. Detects the container engine, forwards its event stream to the monitor
//! thread, and reconnects after the engine or the stream goes down.

use std::convert::Infallible;
use std::io;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};

use super::detect::EngineDetector;
use crate::agent::AgentContext;
use crate::agent::workers::operation::catch_panic;
use crate::domain::protocol::Event;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineInfo};
use crate::engine::Engine;

/// Starts the event watcher thread. The thread exits once `stopped` has disconnected and the event
/// stream has been closed.
pub fn start(
    context: &AgentContext,
    detector: EngineDetector,
    stopped: Receiver<()>,
) -> io::Result<JoinHandle<()>> {
    context.spawn("engine-events", move |context| {
        let pause = Duration::from(context.timing.retry);
        loop {
            let watched = catch_panic("watch the engine", || Ok(watch(&context, &detector)));
            if context.status_cache.is_stopping() {
                return;
            }
            if context.engine.reopen_requested.swap(false, Ordering::AcqRel) {
                continue;
            }
            let error = match watched {
                Ok(WatchError::Unreachable(error)) => error,
                Ok(WatchError::Stream(error)) | Err(error) => {
                    context.send(Event::StreamLost);
                    classify_stream_error(&context, error)
                }
            };
            let is_sent = context.send(Event::StreamDown(error));
            if !is_sent || stopped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })
}

/// The reason why watching the engine's events stopped.
enum WatchError {
    /// The engine was not found or did not respond to a ping.
    Unreachable(EngineError),
    /// The engine's event stream ended or could not be opened.
    Stream(EngineError),
}

/// Pings the engine after its event stream ended, to tell a broken stream from an unreachable
/// engine. If the engine still responds, the error is transient and the agent falls back to
/// polling.
fn classify_stream_error(context: &AgentContext, error: EngineError) -> EngineError {
    match context.engine.get().and_then(Engine::ping) {
        Ok(_) => EngineError { kind: EngineErrorKind::Transient, ..error },
        Err(error) => as_unreachable(error),
    }
}

/// Reclassifies a failed ping as `Unreachable`. An engine that cannot even report its version is
/// unusable, whatever the original error was.
fn as_unreachable(error: EngineError) -> EngineError {
    EngineError { kind: EngineErrorKind::Unreachable, ..error }
}

/// Detects the engine, opens its event stream, and forwards events until the stream ends.
fn watch(context: &AgentContext, detector: &EngineDetector) -> WatchError {
    // Clear any pending request to reopen the event stream, because a new one is about to be
    // opened.
    context.engine.reopen_requested.store(false, Ordering::Release);
    let reached = detector.detect(&context.engine).and_then(|engine| Ok((engine, engine.ping()?)));
    let (engine, info) = match reached {
        Ok(reached) => reached,
        Err(error) => return WatchError::Unreachable(as_unreachable(error)),
    };
    let Err(error) = forward_events(context, engine, info);
    WatchError::Stream(error)
}

fn forward_events(
    context: &AgentContext,
    engine: &Engine,
    info: EngineInfo,
) -> Result<Infallible, EngineError> {
    let mut stream = engine.events()?;
    // Open the engine's event stream before telling the reconciler that the stream is up. The
    // reconciler then lists the containers, and every change after that list must arrive as an
    // event.
    context.send(Event::StreamUp(info));
    loop {
        context.send(Event::Container(stream.next()?));
    }
}
