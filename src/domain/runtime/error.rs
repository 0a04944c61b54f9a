//! The error type for failed container engine calls.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A failed call to the container engine, or a failed check before such a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineError {
    /// The kind of engine failure. The agent's decisions never depend on the message text.
    pub kind: EngineErrorKind,
    /// The engine call that failed, as a verb phrase such as `create container`.
    pub call: &'static str,
    /// The target of the failed engine call: a container name, a container ID or an image.
    pub object: String,
    /// The engine's error message, or the agent's own if the engine gave none.
    pub message: String,
    /// If the container's command could not be executed, the exit code that a shell would report,
    /// such as 127. 0 for all other engine errors.
    pub exit_code: i32,
    /// True if a container did not start because a port, address, device or mount of the host is
    /// unavailable, which says nothing about the container's files.
    pub is_host_fault: bool,
}

/// The kind of a failed engine call, which determines how the agent reacts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineErrorKind {
    /// The engine is unreachable: its socket is missing, the connection was refused or not
    /// permitted, or it was lost before the response.
    Unreachable,
    /// The engine accepted the call but did not respond in time. The call's effect is unknown.
    Timeout,
    /// The engine's response could not be parsed. The call's effect is unknown.
    InvalidResponse,
    /// The engine has no container with the given ID or name.
    ContainerNotFound,
    /// The image is not on the device.
    ImageNotFound,
    /// The network that the engine call or its container refers to does not exist.
    NetworkNotFound,
    /// Another container already has the requested name.
    NameConflict,
    /// The container's state does not allow the engine call, for example because it is not running
    /// or is being removed.
    Conflict,
    /// The engine rejected the container spec as invalid. Retrying will not help, but a different
    /// manifest may.
    InvalidSpec,
    /// A failure that may go away on a retry, such as a port in use, a full disk or a busy device.
    Transient,
    /// The engine's own state is inconsistent, for example after a power cut. The call keeps
    /// failing until the engine is restarted.
    RestartRequired,
    /// An image pull failed for a known reason. All pull failures are worth retrying: the tag may
    /// be pushed, the registry may come back, or the credentials may be fixed.
    Pull(PullErrorReason),
    /// A host path to mount does not exist, or is not on a separate file system although the
    /// manifest requires that.
    HostPath,
    /// A host path is on a file system that has just stopped responding, and may only be slow.
    HostPathSlow,
    /// An external volume that the manifest mounts does not exist.
    VolumeNotFound,
    /// The device does not have the value of a secret that the manifest refers to.
    SecretMissing,
    /// A container that bargee does not manage writes to the workload's data, or belongs to its
    /// Compose project.
    DataInUse,
    /// The device's `policy` forbids the container's access to the host.
    PolicyViolation,
    /// The code that ran the engine operation panicked. This is a bug in the agent.
    Panicked,
}

/// Why an image pull failed.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum PullErrorReason {
    /// The registry's host name does not resolve.
    Dns,
    /// The registry is unreachable, the connection broke, or the registry reported a server error.
    Connect,
    /// The registry's certificate is not trusted, or the registry does not support TLS.
    Tls,
    /// The registry's certificate is not valid yet according to the device's clock, so that clock
    /// must be wrong.
    ClockSkew,
    /// The registry requires credentials, or rejected the ones it was given.
    Auth,
    /// The registry does not have the image or tag.
    NotFound,
    /// The registry's rate limit was exceeded.
    RateLimited,
    /// The disk of the engine or of the agent is full.
    DiskFull,
    /// The image pull stopped making progress.
    Stalled,
    /// The device's `images.trust` refuses the image.
    NotTrusted,
}

impl PullErrorReason {
    /// Returns the name of the pull failure reason in the API, such as `notFound`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Dns => "dns",
            Self::Connect => "connect",
            Self::Tls => "tls",
            Self::ClockSkew => "clockSkew",
            Self::Auth => "auth",
            Self::NotFound => "notFound",
            Self::RateLimited => "rateLimited",
            Self::DiskFull => "diskFull",
            Self::Stalled => "stalled",
            Self::NotTrusted => "notTrusted",
        }
    }

    /// Returns a message for the user that explains the pull failure and how to fix it.
    fn advice(self) -> &'static str {
        match self {
            Self::Dns => {
                "the registry's host name does not resolve; check the name and this device's DNS \
                 settings"
            }
            Self::Connect => {
                "the registry is unreachable; check that it is running and that the network is up"
            }
            Self::Tls => {
                "the TLS connection to the registry is not trusted; check its certificate and \
                 the `ca` in its manifest, or mark a plain HTTP registry as insecure"
            }
            Self::ClockSkew => {
                "the registry's certificate is not valid yet because this device's clock is \
                 behind; set the clock"
            }
            Self::Auth => {
                "the registry denied access; check that the image exists, and the credentials in a \
                 Registry, images.authFile or images.credentialHelpers"
            }
            Self::NotFound => {
                "the image was not found in the registry; push it or correct the image reference"
            }
            Self::RateLimited => "the registry's rate limit was exceeded; wait or add credentials",
            Self::DiskFull => "the disk is full; free up some space",
            Self::Stalled => "the download stalled; check the network connection to the registry",
            Self::NotTrusted => "the image is not trusted",
        }
    }
}

impl EngineErrorKind {
    /// Returns why a pull that ended with this kind of error failed, or `None` if the reason is
    /// unknown.
    pub fn pull_error_reason(self) -> Option<PullErrorReason> {
        match self {
            Self::Pull(reason) => Some(reason),
            Self::Timeout => Some(PullErrorReason::Stalled),
            _ => None,
        }
    }

    /// Returns true if it is unknown whether the failed engine call took effect.
    pub fn is_result_unknown(self) -> bool {
        matches!(self, Self::Unreachable | Self::Timeout | Self::InvalidResponse | Self::Panicked)
    }
}

/// The result of a call to the container engine.
pub type EngineResult<T> = Result<T, EngineError>;

impl EngineError {
    /// Creates an error of the given kind for the engine call `call` on `object`.
    pub fn new(
        kind: EngineErrorKind,
        call: &'static str,
        object: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        let (object, message) = (object.into(), message.into());
        Self { kind, call, object, message, exit_code: 0, is_host_fault: false }
    }

    /// Creates the error for a pull of `image` that failed for a known reason.
    pub(crate) fn pull(reason: PullErrorReason, image: &str, message: String) -> Self {
        Self::new(EngineErrorKind::Pull(reason), "pull", image, message)
    }
}

impl fmt::Display for EngineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.object.as_str() {
            "" => write!(f, "{}: ", self.call)?,
            object => write!(f, "{} {}: ", self.call, shorten_id(object))?,
        }
        match self.kind {
            // The remedy depends on why the image was refused, so the message has it.
            EngineErrorKind::Pull(reason @ PullErrorReason::NotTrusted) => {
                write!(f, "{}; {}", reason.advice(), self.message)
            }
            EngineErrorKind::Pull(reason) => write!(f, "{} ({})", reason.advice(), self.message),
            _ => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for EngineError {}

/// Shortens a full container ID to its first 12 digits, as Docker does. Any other string is
/// returned unchanged.
fn shorten_id(object: &str) -> &str {
    let is_id = object.len() == 64 && object.bytes().all(|b| b.is_ascii_hexdigit());
    if is_id { &object[..12] } else { object }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pull_error_shows_advice_before_engine_message() {
        let kind = EngineErrorKind::Pull(PullErrorReason::NotFound);
        let error = EngineError::new(kind, "pull", "shop/web:2", "manifest unknown");
        let text = "pull shop/web:2: the image was not found in the registry; push it or correct \
                 the image reference (manifest unknown)";
        assert_eq!(error.to_string(), text);
    }

    #[test]
    fn container_ids_are_shortened_but_names_are_not() {
        let message = |object: &str| {
            EngineError::new(EngineErrorKind::Transient, "start container", object, "no")
                .to_string()
        };
        assert_eq!(message(&"ab".repeat(32)), "start container abababababab: no");
        assert_eq!(message(&"xy".repeat(32)), format!("start container {}: no", "xy".repeat(32)));
        assert_eq!(message("bargee-web-1"), "start container bargee-web-1: no");
    }
}
