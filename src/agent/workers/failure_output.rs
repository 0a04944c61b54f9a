//! Prepares the container output that the agent keeps: the last log lines of a failed update, and
//! the output of health checks. The workload's secret values are redacted from both.

use std::io::Read;

use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::redact::{last_lines, with_secret_files};
use crate::domain::runtime::{EngineResult, HealthResult, health};
use crate::domain::spec::{ConfigContent, Spec};
use crate::engine::LogOptions;
use crate::limits::{FAILED_OUTPUT_BYTES, FAILED_OUTPUT_LINES, LOG_CHUNK_BYTES, SECRET_BYTES};

/// How many bytes to keep from the end of a container's log. Includes extra space for one whole
/// secret value, so that a secret is still redacted when a long line is truncated in the middle of
/// that secret.
const READ_BYTES: usize = SECRET_BYTES + FAILED_OUTPUT_BYTES;

/// Returns the last lines of the container's log, with the secrets of `spec` redacted.
pub fn read(context: &AgentContext, id: &ContainerId, spec: &Spec) -> EngineResult<String> {
    let engine = context.engine.get()?;
    let environment = engine.environment(id)?;
    let tail = Some(FAILED_OUTPUT_LINES as u64);
    let log = engine.logs(id, LogOptions { follow: false, tail })?;
    let files = secret_files(context, [spec]);
    Ok(last_lines(&read_tail(log), &with_secret_files(environment.secrets(Some(spec)), &files)))
}

/// Returns the contents of the secrets that `specs` mount as files.
fn secret_files<'a>(
    context: &AgentContext,
    specs: impl IntoIterator<Item = &'a Spec>,
) -> Vec<String> {
    let configs = specs.into_iter().flat_map(|spec| &spec.configs);
    let values = configs.filter_map(|config| match &config.content {
        ConfigContent::Secret(secret) => context.secret_store.resolve(secret).ok(),
        ConfigContent::Text(_) => None,
    });
    values.map(|value| String::from_utf8_lossy(value.reveal()).into_owned()).collect()
}

/// Redacts secrets from the health check output of container `id` of workload `uid`. If the engine
/// cannot report the container's environment, all output is dropped. Costs one inspect call when
/// there is output.
pub fn redact_health_output(
    context: &AgentContext,
    uid: &Uid,
    id: &ContainerId,
    health: &mut HealthResult,
) {
    if health.last_failure.probe_output().is_none() {
        return;
    }
    let status = context.status_cache.workload(uid);
    let spec = status.as_ref().map(|status| &status.manifest.spec);
    let manifests = status.iter().flat_map(|status| &status.rollout.rollback_manifests);
    let files = secret_files(context, manifests.map(|manifest| &manifest.spec).chain(spec));
    let read = || context.engine.get()?.environment(id);
    health.last_failure = match catch_panic("read the container's environment", read) {
        Ok(environment) => health::redact_secrets(
            &health.last_failure,
            &with_secret_files(environment.secrets(spec), &files),
        ),
        Err(_) => health.last_failure.redacted().into(),
    };
}

/// Reads `log` until EOF or an error, and returns its last `READ_BYTES` bytes.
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
