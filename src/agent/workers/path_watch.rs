//! Frees a worker whose engine call hangs on one of the workload's host paths. The paths are
//! checked before the call, but a mount can stop responding at any moment.

use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};

use super::preflight;
use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::Spec;
use crate::engine::Engine;
use crate::limits::HOST_PATH_WATCH_INTERVAL_MS;
use crate::os::path_guard;

/// Makes an engine call that creates or starts a container for `spec`.
///
/// # Errors
/// The error of the call, or a `Timeout` that names a host path that does not respond. The call
/// then goes on in the background until its own timeout.
pub fn call_engine<T: Send + 'static>(
    context: &AgentContext,
    spec: Option<&Spec>,
    call: impl FnOnce(&Engine) -> EngineResult<T> + Send + 'static,
) -> EngineResult<T> {
    let paths: Vec<&str> = spec.into_iter().flat_map(preflight::mounted_paths).collect();
    if paths.is_empty() {
        return call(context.engine.get()?);
    }
    let (sender, receiver) = bounded(1);
    let failed = |kind, text: String| EngineError::new(kind, "call the engine", "", text);
    let spawned = context.spawn("engine-call", move |context| {
        drop(sender.send(catch_panic("call the engine", || call(context.engine.get()?))));
    });
    spawned.map_err(|error| failed(EngineErrorKind::Transient, error.to_string()))?;
    loop {
        match receiver.recv_timeout(Duration::from_millis(HOST_PATH_WATCH_INTERVAL_MS)) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) => {}
            Err(error) => return Err(failed(EngineErrorKind::Panicked, error.to_string())),
        }
        let hang = paths.iter().find_map(|path| Some((*path, path_guard::hang_of(path)?)));
        if let Some((path, cause)) = hang.filter(|_| receiver.is_empty()) {
            let text = format!("{cause}; the workload starts once it does");
            let error = EngineError::new(EngineErrorKind::Timeout, "mount", path, text);
            return Err(EngineError { is_host_fault: true, ..error });
        }
    }
}
