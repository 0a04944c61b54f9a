//! Parses, validates and formats the value of each configuration key.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use log::{Level, LevelFilter};

use super::{EngineSetting, ShutdownPolicy};
use crate::limits::{
    AGENT_LOG_MAX_BYTES, AGENT_LOG_MIN_BYTES, DRAIN_TIMEOUT_MS, NODE_BYTES, SOCKET_PATH_BYTES,
    WORKERS_MAX,
};
use crate::util::duration;
use crate::util::feature::Feature;
use crate::util::size::{format_size, size};
use crate::util::text::{join_limited, must_be, number_in, quoted};

/// Maximum value of the `log.reconcileEvery` setting.
const RECONCILE_EVERY_MAX: u64 = 1_000_000;
/// Maximum number of sockets that `engineUrl` may list for engine detection.
const MAX_ENGINE_SOCKETS: usize = 8;
/// The `log.file` value that selects standard error instead of a file.
pub const STDERR: &str = "stderr";

/// Parses the `node` setting, the name of this device.
pub fn node(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if text.is_empty() || text.len() > NODE_BYTES || !text.bytes().all(is_allowed) {
        let expected = format!("1 to {NODE_BYTES} letters, digits, '.', '_' or '-'");
        return Err(must_be(&expected, text));
    }
    Ok(text.to_owned())
}

/// Parses the `engine` setting, which selects the container engine.
pub fn engine(text: &str) -> Result<EngineSetting, String> {
    use EngineSetting::{Auto, Containerd, Docker, Podman};
    let found = [Auto, Docker, Podman, Containerd].into_iter().find(|kind| kind.as_str() == text);
    found.ok_or_else(|| must_be("auto, docker, podman or containerd", text))
}

/// Parses the `engineUrl` setting, a comma-separated list of socket URLs.
pub fn engine_urls(text: &str) -> Result<Vec<PathBuf>, String> {
    let urls: Vec<&str> = text.split(',').map(str::trim).collect();
    let count = urls.len();
    if count > MAX_ENGINE_SOCKETS {
        return Err(format!(
            "the setting lists {count} sockets; at most {MAX_ENGINE_SOCKETS} are allowed"
        ));
    }
    urls.into_iter().map(engine_url).collect()
}

/// Formats socket paths as an `engineUrl` value. The inverse of [`engine_urls`].
pub fn format_engine_urls(sockets: &[PathBuf]) -> String {
    let urls = sockets.iter().map(|socket| format!("unix://{}", socket.display()));
    urls.collect::<Vec<_>>().join(", ")
}

fn engine_url(text: &str) -> Result<PathBuf, String> {
    let expected = "unix:// and an absolute path, such as unix:///var/run/docker.sock";
    match text.strip_prefix("unix://") {
        Some(path) if path.starts_with('/') => socket(path),
        _ => Err(must_be(expected, text)),
    }
}

/// Parses a setting that must be an absolute path, such as `dataDir`.
pub fn absolute_path(text: &str) -> Result<PathBuf, String> {
    if text.starts_with('/') && !text.contains('\0') {
        return Ok(PathBuf::from(text));
    }
    Err(must_be("an absolute path", text))
}

/// Parses the path of a Unix socket, such as `api.socket`.
pub fn socket(text: &str) -> Result<PathBuf, String> {
    match text.len() {
        ..=SOCKET_PATH_BYTES => absolute_path(text),
        len => Err(format!(
            "the path is {len} bytes long; a socket path can be at most {SOCKET_PATH_BYTES}"
        )),
    }
}

/// Parses the port of the local API for ioFog microservices.
pub fn local_api_port(text: &str) -> Result<u16, String> {
    Feature::Iofog.require()?;
    let port = text.parse().ok().filter(|port| *port != 0);
    port.ok_or_else(|| "must be a port from 1 to 65535, or none".to_owned())
}

/// Parses the `workers` setting, the maximum number of concurrent container engine operations.
pub fn workers(text: &str) -> Result<usize, String> {
    number_in(1..=WORKERS_MAX, text)
}

/// Parses a threshold of image garbage collection.
pub fn percent(text: &str) -> Result<u8, String> {
    number_in(0..=100, text)
}

/// Parses the `log.level` setting.
pub fn log_level(text: &str) -> Result<LevelFilter, String> {
    let found = Level::iter().find(|level| level.as_str().to_ascii_lowercase() == text);
    let level = found.ok_or_else(|| must_be("error, warn, info, debug or trace", text))?;
    Ok(level.to_level_filter())
}

/// Parses the `log.file` setting. Returns `None` for standard error.
pub fn log_file(text: &str) -> Result<Option<PathBuf>, String> {
    if text == STDERR {
        return Ok(None);
    }
    match absolute_path(text) {
        Ok(path) if path.file_name().is_some() && !text.ends_with('/') => Ok(Some(path)),
        Ok(_) => Err(format!("the log path must name a file, found {}", quoted(text))),
        Err(_) => Err(must_be(&format!("{STDERR} or an absolute path"), text)),
    }
}

/// Parses the `log.maxSize` setting into bytes.
pub fn log_max_size(text: &str) -> Result<u64, String> {
    let bytes = size(text)?;
    if (AGENT_LOG_MIN_BYTES..=AGENT_LOG_MAX_BYTES).contains(&bytes) {
        return Ok(bytes);
    }
    let (min, max) = (AGENT_LOG_MIN_BYTES >> 10, format_size(AGENT_LOG_MAX_BYTES));
    Err(format!("the log size must be from {min}Ki to {max}, found {}", quoted(text)))
}

/// Parses the `log.reconcileEvery` setting, the number of reconcile passes summarized in one log
/// line.
pub fn reconcile_every(text: &str) -> Result<u64, String> {
    number_in(0..=RECONCILE_EVERY_MAX, text)
}

/// The value of `memory` and `storage` that selects the default share of what the device has.
const DEFAULT_SHARE: &str = "80%";

/// Parses the `memory` or `storage` setting into bytes. Returns `None` for the default share.
pub fn budget(text: &str) -> Result<Option<u64>, String> {
    if text == DEFAULT_SHARE { Ok(None) } else { size(text).map(Some) }
}

/// Formats the `memory` or `storage` setting. The inverse of [`budget`].
pub fn format_budget(value: Option<u64>) -> String {
    value.map_or_else(|| DEFAULT_SHARE.to_owned(), format_size)
}

/// The `gpus` value that selects the GPUs in the device's CDI specifications.
const DETECT_GPUS: &str = "auto";

/// Parses the `gpus` setting into CDI names. Returns `None` if the agent detects them.
pub fn gpus(text: &str) -> Result<Option<Vec<String>>, String> {
    let name = |name: &str| match name.split_once('=').is_some_and(|(kind, _)| kind.contains('/')) {
        true => Ok(name.to_owned()),
        false => {
            Err(must_be("auto, none, or a list of CDI devices such as nvidia.com/gpu=0", name))
        }
    };
    (text != DETECT_GPUS).then(|| list(text, name)).transpose()
}

/// Formats the `gpus` setting. The inverse of [`gpus`].
pub fn format_gpus(names: Option<&[String]>) -> String {
    names.map_or_else(|| DETECT_GPUS.to_owned(), or_none)
}

/// Parses the `shutdown.policy` setting, which decides whether workloads are stopped when the agent
/// exits.
pub fn shutdown_policy(text: &str) -> Result<ShutdownPolicy, String> {
    let mut known = [ShutdownPolicy::LeaveRunning, ShutdownPolicy::Drain].into_iter();
    let found = known.find(|policy| policy.as_str() == text);
    found.ok_or_else(|| must_be("leave-running or drain", text))
}

/// The value of the `shutdown.perContainer` setting that gives each container the stop grace period
/// from its own manifest.
const MANIFEST_GRACE: &str = "stop.grace";

/// Parses the `shutdown.perContainer` setting. Returns `None` if each manifest's own grace period
/// applies.
pub fn per_container(text: &str) -> Result<Option<Duration>, String> {
    if text == MANIFEST_GRACE {
        return Ok(None);
    }
    let ms = duration::parse_ms(text).filter(|ms| (1..=DRAIN_TIMEOUT_MS).contains(ms));
    let expected = format!(
        "a duration such as 20s (at most {}s) or {MANIFEST_GRACE}",
        DRAIN_TIMEOUT_MS / 1_000
    );
    ms.map(|ms| Some(Duration::from_millis(ms))).ok_or_else(|| must_be(&expected, text))
}

/// Formats the `shutdown.perContainer` setting. The inverse of [`per_container`].
pub fn format_per_container(value: Option<Duration>) -> String {
    let ms = value.and_then(|value| value.as_millis().try_into().ok());
    ms.map_or_else(|| MANIFEST_GRACE.to_owned(), duration::format_ms)
}

/// The configuration value that stands for an unset optional setting or an empty list.
pub const NONE: &str = "none";

/// Parses an optional configuration value with `parse`. The word `none` yields `None`.
pub fn optional<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    if text == NONE { Ok(None) } else { parse(text).map(Some) }
}

/// Parses a comma-separated configuration value. The word `none` yields an empty list.
pub fn list<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    text.split(',').map(str::trim).filter(|_| text != NONE).map(parse).collect()
}

/// Formats a list or optional configuration value for display, as `none` if it is empty.
pub fn or_none(items: &[impl Display]) -> String {
    if items.is_empty() { NONE.to_owned() } else { join_limited(items, items.len()) }
}
