//! What is kept of the words of a container: those of a version that failed its update, and those
//! of a health check. Neither has the values that it takes from files.

use std::io::Read;

use super::AgentContext;
use super::worker::catch_panic;
use crate::domain::declared::Spec;
use crate::domain::fault::EngineError;
use crate::domain::health_check::{self, HealthResult};
use crate::domain::last_output::last_lines;
use crate::domain::names::{ContainerId, Uid};
use crate::engine::{Engine, LogOptions};
use crate::limits::{FAILED_OUTPUT_BYTES, FAILED_OUTPUT_LINES, LOG_CHUNK_BYTES, SECRET_BYTES};

/// Of a line that is too long, the end is read, with a value of a file that may be in it.
const READ_BYTES: usize = SECRET_BYTES + FAILED_OUTPUT_BYTES;

/// The last lines in the log of a container of a workload that is declared as `spec`.
///
/// # Errors
/// Those of [`Engine::environment`] and [`Engine::logs`].
pub fn read(engine: &Engine, id: &ContainerId, spec: &Spec) -> Result<String, EngineError> {
    let environment = engine.environment(id)?;
    let tail = Some(FAILED_OUTPUT_LINES as u64);
    let log = engine.logs(id, LogOptions { follow: false, tail })?;
    Ok(last_lines(&read_tail(log), &environment.secrets(Some(spec))))
}

/// Takes them out of the `verdict` on a container of the workload `uid`; where the engine does not
/// tell them, all its output. One with output costs an inspect.
pub fn redact_health_output(
    context: &AgentContext,
    uid: &Uid,
    id: &ContainerId,
    health: &mut HealthResult,
) {
    let (code, output) = health_check::split_output(&health.last_failure);
    if output.is_empty() {
        return;
    }
    let status = context.status_cache.workload(uid);
    let spec = status.as_ref().map(|status| &status.manifest.spec);
    health.last_failure = match catch_panic("read the container's environment", || {
        context.engine.get()?.environment(id)
    }) {
        Ok(environment) => {
            health_check::redact_secrets(&health.last_failure, &environment.secrets(spec))
        }
        Err(_) => code.to_owned(),
    };
}

/// The end of what can be read.
fn read_tail(mut log: impl Read) -> Vec<u8> {
    let (mut tail, mut chunk) = (Vec::new(), [0; LOG_CHUNK_BYTES]);
    while let Some(amount) = log.read(&mut chunk).ok().filter(|amount| *amount > 0) {
        tail.extend_from_slice(&chunk[..amount]);
        tail.drain(..tail.len().saturating_sub(READ_BYTES));
    }
    tail
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_the_tail_of_a_long_log() {
        let log = [vec![b'a'; 10], vec![b'b'; READ_BYTES - 1], vec![b'c']].concat();
        assert_eq!(read_tail(&log[..]), log[10..]);
        assert_eq!(read_tail(&b""[..]), b"");
    }
}
