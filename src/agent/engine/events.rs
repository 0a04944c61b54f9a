//! The event watcher thread. Detects the container engine, forwards its event stream to the monitor
//! thread, and reconnects after the engine or the stream goes down.

use std::convert::Infallible;
use std::io;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};

use super::detect::EngineDetector;
use crate::agent::panic::catch_panic;
use crate::agent::{AgentContext, now};
use crate::domain::protocol::Event;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineInfo};
use crate::domain::time::BootInstant;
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
            let (error, pause) = match watched {
                Ok(WatchError::Unreachable(error)) => (error, pause),
                Ok(WatchError::Stream(error, reached_at)) => {
                    diagnose(&context, error, reached_at, pause)
                }
                Err(error) => diagnose(&context, error, now().instant, pause),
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
    /// The engine responded to a ping at this time, but its event stream then ended or could not be
    /// opened.
    Stream(EngineError, BootInstant),
}

/// Tells a broken event stream from an engine outage. Returns the error to report, and how long to
/// wait before reconnecting. The error is transient only if the daemon that responded at
/// `reached_at` still responds; the agent then falls back to polling.
fn diagnose(
    context: &AgentContext,
    error: EngineError,
    reached_at: BootInstant,
    pause: Duration,
) -> (EngineError, Duration) {
    context.send(Event::StreamLost);
    match context.engine.get().and_then(|engine| engine.ping().map(|_| engine.started_at())) {
        Err(error) => (as_unreachable(error), pause),
        // With systemd socket activation, a ping during an engine restart waits for the new daemon
        // and succeeds, so only the daemon's start time reveals the restart.
        Ok(Some(started_at)) if started_at > reached_at => {
            let message = "the engine was restarted".to_owned();
            (as_unreachable(EngineError { message, ..error }), Duration::ZERO)
        }
        Ok(_) => (EngineError { kind: EngineErrorKind::Transient, ..error }, pause),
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
    let reached_at = now().instant;
    let Err(error) = forward_events(context, engine, info);
    WatchError::Stream(error, reached_at)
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
    context.send(Event::StreamUp(EngineInfo { started_at: engine.started_at(), ..info }));
    loop {
        context.send(Event::Container(stream.next()?));
    }
}
