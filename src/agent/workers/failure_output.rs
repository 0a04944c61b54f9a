//! Prepares the container output that the agent keeps: the last log lines of a failed update, and
//! the output of health checks and hooks. The workload's secret values are redacted.

use std::io::{ErrorKind, Read};

use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::ids::{ContainerId, Uid};
use crate::domain::runtime::redact::{last_lines, with_secret_files};
use crate::domain::runtime::{
    EngineError, EngineErrorKind, EngineResult, Environment, HealthResult, health,
};
use crate::domain::spec::{ConfigContent, WorkloadManifest};
use crate::domain::status::WorkloadStatus;
use crate::engine::LogOptions;
use crate::limits::{FAILED_OUTPUT_BYTES, FAILED_OUTPUT_LINES, LOG_CHUNK_BYTES, SECRET_BYTES};

/// How many bytes to keep from the end of a container's log. Includes extra space for one whole
/// secret value, so that a secret is still redacted when a long line is truncated in the middle of
/// that secret.
pub(super) const READ_BYTES: usize = SECRET_BYTES + FAILED_OUTPUT_BYTES;

/// Returns the last lines of the container's log, with its secrets redacted. The container may be
/// from an older revision than `manifest`, with other versions of the secrets.
pub fn read(
    context: &AgentContext,
    id: &ContainerId,
    manifest: &WorkloadManifest,
) -> EngineResult<String> {
    let engine = context.engine.get()?;
    let environment = engine.environment(id)?;
    let tail = Some(FAILED_OUTPUT_LINES as u64);
    let log = engine.logs(id, LogOptions { follow: false, tail })?;
    redact(context, &environment, manifest, &read_tail(log))
}

/// Returns the last lines of `output` without the secrets of a container that has `environment`.
pub(super) fn redact(
    context: &AgentContext,
    environment: &Environment,
    manifest: &WorkloadManifest,
    output: &[u8],
) -> EngineResult<String> {
    let workloads = context.status_cache.workloads();
    let named = workloads.iter().filter(|status| status.manifest.key == manifest.key);
    let files = secret_files(context, named.flat_map(|it| revisions(it)).chain([manifest]))?;
    let secrets = with_secret_files(environment.secrets(Some(&manifest.spec)), &files);
    Ok(last_lines(output, &secrets))
}

/// Returns the manifests that the workload's containers may have.
fn revisions(status: &WorkloadStatus) -> impl Iterator<Item = &WorkloadManifest> {
    status.rollout.rollback_manifests.iter().chain([&status.manifest]).map(|it| &**it)
}

/// Returns the contents of the secrets that `manifests` mount as files. Fails if one is on the
/// device but cannot be read, because output could then not be redacted.
fn secret_files<'a>(
    context: &AgentContext,
    manifests: impl Iterator<Item = &'a WorkloadManifest>,
) -> EngineResult<Vec<String>> {
    let mut files = Vec::new();
    for config in manifests.flat_map(|manifest| &manifest.spec.configs) {
        let ConfigContent::Secret(secret) = &config.content else { continue };
        let Some(version) = &secret.version else { continue };
        match context.secret_store.get(version) {
            Ok(value) => files.push(String::from_utf8_lossy(value.reveal()).into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                let (kind, name) = (EngineErrorKind::Transient, secret.name.as_str());
                return Err(EngineError::new(kind, "read secret", name, error.to_string()));
            }
        }
    }
    Ok(files)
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
    let read = || {
        let files = secret_files(context, status.iter().flat_map(|it| revisions(it)))?;
        Ok((context.engine.get()?.environment(id)?, files))
    };
    health.last_failure = match catch_panic("read the container's secrets", read) {
        Ok((environment, files)) => health::redact_secrets(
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
