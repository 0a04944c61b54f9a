//! A failed engine call as a typed answer: what kind, which call, on what.

use std::fmt;

/// Why a call to the engine, or the check before it, failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineError {
    /// The kind; every decision is taken on it, never on the text.
    pub kind: EngineErrorKind,
    /// What was attempted, as a verb: `create container`.
    pub call: &'static str,
    /// What it was attempted on: a name, an id, an image.
    pub object: String,
    /// The engine's own words, or ours where there are none.
    pub message: String,
    /// What a shell would end with, where a command could not be begun; 0: it is about something
    /// else.
    pub exit_code: i32,
}

/// What a failure means for what is done next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EngineErrorKind {
    /// The engine cannot be reached: no socket, refused, no permission, connection lost before
    /// the answer.
    Unreachable,
    /// The engine took the call and did not answer in time. What came of it is unknown.
    Timeout,
    /// The answer could not be read. What came of the call is unknown.
    InvalidResponse,
    /// There is no such container.
    ContainerNotFound,
    /// The image is not on the device.
    ImageNotFound,
    /// The network is not there.
    NetworkNotFound,
    /// The name is held by another container.
    NameConflict,
    /// The container is not in a state for this: not running, being removed.
    Conflict,
    /// Refused as wrong: time cannot heal it, another manifest can.
    InvalidSpec,
    /// Anything that time may heal: port in use, disk full, a device that is busy.
    Transient,
    /// A pull failed, and what is known of why. Time may heal all of it: a tag may be pushed, a
    /// registry come back, a login be repaired.
    Pull(PullErrorReason),
    /// A mount source of the host does not exist, or is not on a file system of its own.
    HostPath,
    /// The code that carried out the step panicked; a bug of ours.
    Panicked,
}

/// Why a pull failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PullErrorReason {
    /// The name of the registry does not resolve.
    Dns,
    /// The registry cannot be reached, the connection broke, or it says that it does not work.
    Connect,
    /// Its certificate is not accepted, or it does not speak TLS.
    Tls,
    /// Its certificate is not valid yet by the clock of the device, so that clock is wrong.
    ClockSkew,
    /// It wants a login, or another one.
    Auth,
    /// It does not have the image, or not this tag.
    NotFound,
    /// It was asked too often.
    RateLimited,
    /// The disk of the engine is full.
    DiskFull,
    /// Nothing came any more.
    Stalled,
}

impl PullErrorReason {
    /// As it stands in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Dns => "name",
            Self::Connect => "connect",
            Self::Tls => "tls",
            Self::ClockSkew => "clock",
            Self::Auth => "auth",
            Self::NotFound => "notFound",
            Self::RateLimited => "rate",
            Self::DiskFull => "space",
            Self::Stalled => "stalled",
        }
    }

    /// What is wrong and what to do, for people.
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
                 the `ca` in its manifest"
            }
            Self::ClockSkew => {
                "the registry's certificate is not valid yet because this device's clock is \
                 behind; set the clock"
            }
            Self::Auth => {
                "the registry denied access; check the credentials and that the image exists"
            }
            Self::NotFound => {
                "the image was not found in the registry; push it or correct the image reference"
            }
            Self::RateLimited => "the registry's rate limit was exceeded; wait or add credentials",
            Self::DiskFull => "the engine's disk is full; free up some space",
            Self::Stalled => "the download stalled; check the network connection to the registry",
        }
    }
}

impl EngineErrorKind {
    /// Why a pull failed that ended with this; `None`: that is not known.
    pub fn pull_error_reason(self) -> Option<PullErrorReason> {
        match self {
            Self::Pull(reason) => Some(reason),
            Self::Timeout => Some(PullErrorReason::Stalled),
            _ => None,
        }
    }

    /// Nothing can be said about what the call did.
    pub fn is_result_unknown(self) -> bool {
        matches!(self, Self::Unreachable | Self::Timeout | Self::InvalidResponse | Self::Panicked)
    }
}

impl EngineError {
    /// A fault of `kind` in `call` on `object`.
    pub fn new(
        kind: EngineErrorKind,
        call: &'static str,
        object: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        let (object, message) = (object.into(), message.into());
        Self { kind, call, object, message, exit_code: 0 }
    }
}

impl fmt::Display for EngineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.object.as_str() {
            "" => write!(f, "{}: ", self.call)?,
            object => write!(f, "{} {}: ", self.call, shorten_id(object))?,
        }
        match self.kind {
            EngineErrorKind::Pull(reason) => write!(f, "{} ({})", reason.advice(), self.message),
            _ => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for EngineError {}

/// A container id as people know it, the first 12 digits; anything else as it is.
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
