//! The typed errors of requests to a registry.

use std::fmt::Display;
use std::io;

use ureq::Timeout;
use ureq::http::StatusCode;

use crate::domain::runtime::{EngineError, EngineErrorKind, PullErrorReason};
use crate::os::tls;
use crate::util::feature::{Feature, NotCompiledIn};
use crate::util::text::single_line;

/// The result of a request to a registry.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed request to a registry, or a failure to store its response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The cause, for code to branch on.
    pub kind: ErrorKind,
    /// The cause, for the user.
    pub message: String,
}

/// Why a request to a registry failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// A cause that an engine's pull can have too, such as a network error or a full disk.
    Pull(PullErrorReason),
    /// The data does not have the digest or the size that the registry announced.
    DigestMismatch,
    /// The content is malformed, unsupported or too large.
    Invalid,
    /// Any other failure, including a cancellation.
    Other,
}

impl Error {
    /// Returns an error whose message is safe to print, even if it quotes a registry.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: single_line(&message.to_string()) }
    }

    /// Returns true if the registry said that it does not have what was requested.
    pub fn is_not_found(&self) -> bool {
        self.kind == ErrorKind::Pull(PullErrorReason::NotFound)
    }

    /// Converts this error to that of a failed pull of `image`.
    pub fn into_engine_error(self, image: &str) -> EngineError {
        let kind = match self.kind {
            ErrorKind::Pull(reason) => EngineErrorKind::Pull(reason),
            _ => EngineErrorKind::Transient,
        };
        EngineError::new(kind, "pull", image, self.message)
    }
}

/// Converts an error of the local disk. Use `network` for errors from reading an HTTP response.
impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        let message = format!("file operation failed: {error}");
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                pull(PullErrorReason::DiskFull, message)
            }
            _ => other(message),
        }
    }
}

pub(crate) fn pull(reason: PullErrorReason, message: impl Display) -> Error {
    Error::new(ErrorKind::Pull(reason), message)
}

pub(crate) fn invalid(message: impl Display) -> Error {
    Error::new(ErrorKind::Invalid, message)
}

pub(crate) fn other(message: impl Display) -> Error {
    Error::new(ErrorKind::Other, message)
}

pub(crate) fn canceled() -> Error {
    other("the download was canceled")
}

pub(super) fn digest_mismatch() -> Error {
    let message = "the registry sent data that does not have the digest and size it announced";
    Error::new(ErrorKind::DigestMismatch, message)
}

/// Returns the retryable error for an HTML page that arrived instead of the requested data.
pub(super) fn web_page(host: &str) -> Error {
    let message = format!(
        "{host} responded with a web page instead of the requested data; the network may require \
         a login (captive portal)"
    );
    pull(PullErrorReason::Connect, message)
}

/// Returns a function that rewrites an error's message as `failed to ACTION: MESSAGE`.
pub(crate) fn failed_to(action: impl Display) -> impl FnOnce(Error) -> Error {
    move |error| Error::new(error.kind, format_args!("failed to {action}: {error}"))
}

/// Converts the error of an HTTP request that got no complete response.
pub(super) fn network(error: ureq::Error) -> Error {
    let reason = match &error {
        #[cfg(feature = "tls")]
        _ if tls::certificate_problem(&error) == Some(tls::CertificateProblem::ClockSkew) => {
            PullErrorReason::ClockSkew
        }
        #[cfg(feature = "tls")]
        ureq::Error::Io(io) if io.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
            PullErrorReason::Tls
        }
        #[cfg(feature = "tls")]
        ureq::Error::Rustls(_) | ureq::Error::Tls(_) => PullErrorReason::Tls,
        ureq::Error::TlsRequired => return pull(PullErrorReason::Tls, NotCompiledIn(Feature::Tls)),
        ureq::Error::HostNotFound => PullErrorReason::Dns,
        ureq::Error::Timeout(Timeout::Connect | Timeout::Global) => PullErrorReason::Connect,
        ureq::Error::Timeout(_) => {
            let message = "the registry stopped sending data, or is too slow";
            return pull(PullErrorReason::Stalled, message);
        }
        _ => PullErrorReason::Connect,
    };
    pull(reason, tls::explain(&error))
}

/// Converts an HTTP error status from `host`. `detail` is the server's explanation, if any.
pub(super) fn status(host: &str, status: StatusCode, detail: Option<&str>) -> Error {
    let kind = match status.as_u16() {
        401 | 403 => ErrorKind::Pull(PullErrorReason::Auth),
        404 => ErrorKind::Pull(PullErrorReason::NotFound),
        429 => ErrorKind::Pull(PullErrorReason::RateLimited),
        408 | 500.. => ErrorKind::Pull(PullErrorReason::Connect),
        _ => ErrorKind::Other,
    };
    let detail = detail.map(|detail| format!(": {detail}")).unwrap_or_default();
    Error::new(kind, format_args!("{host} responded with {status}{detail}"))
}
