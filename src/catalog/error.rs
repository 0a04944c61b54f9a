//! Builds the typed errors for a failed download of a model or knowledge base.

use std::fmt::Display;
use std::io::{self, ErrorKind};

use ureq::Timeout;
use ureq::http::StatusCode;

use crate::domain::runtime::PullErrorReason;
use crate::domain::status::{ItemError, ItemErrorReason};
use crate::os::tls::{self, CertificateProblem};

pub(super) type Result<T> = std::result::Result<T, ItemError>;

pub(super) fn new(reason: ItemErrorReason, message: impl Display) -> ItemError {
    // Replace control characters: the message may contain text from a registry server, and is later
    // printed on a terminal.
    ItemError { reason, message: message.to_string().replace(char::is_control, " ") }
}

pub(super) fn pull(reason: PullErrorReason, message: impl Display) -> ItemError {
    new(ItemErrorReason::Pull(reason), message)
}

pub(super) fn invalid(message: impl Display) -> ItemError {
    new(ItemErrorReason::InvalidContent, message)
}

pub(super) fn unsafe_path(message: impl Display) -> ItemError {
    new(ItemErrorReason::UnsafePath, message)
}

pub(super) fn other(message: impl Display) -> ItemError {
    new(ItemErrorReason::Other, message)
}

pub(super) fn canceled() -> ItemError {
    other("the download was canceled")
}

/// Returns the retryable error for an HTML page that arrived instead of the requested data.
pub(super) fn web_page(host: &str) -> ItemError {
    let message = format!(
        "{host} responded with a web page instead of the requested data; the network may require \
         a login (captive portal)"
    );
    pull(PullErrorReason::Connect, message)
}

/// Returns a function that rewrites an error's message as `failed to ACTION: MESSAGE`.
pub(super) fn failed_to(action: impl Display) -> impl FnOnce(ItemError) -> ItemError {
    move |error| new(error.reason, format_args!("failed to {action}: {error}"))
}

/// Converts the error of an HTTP request that got no complete response.
#[cfg(feature = "catalog")]
pub(super) fn network(error: ureq::Error) -> ItemError {
    let is_tls = match &error {
        ureq::Error::Io(error) => error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()),
        other => matches!(other, ureq::Error::Rustls(_) | ureq::Error::Tls(_)),
    };
    let reason = match (tls::certificate_problem(&error), &error) {
        (Some(CertificateProblem::ClockSkew), _) => PullErrorReason::ClockSkew,
        _ if is_tls => PullErrorReason::Tls,
        (_, ureq::Error::HostNotFound) => PullErrorReason::Dns,
        (_, ureq::Error::Timeout(Timeout::Connect)) => PullErrorReason::Connect,
        (_, ureq::Error::Timeout(_)) => {
            return pull(
                PullErrorReason::Stalled,
                "the registry stopped sending data, or is too slow",
            );
        }
        _ => PullErrorReason::Connect,
    };
    pull(reason, tls::explain(&error))
}

/// Converts an HTTP error status from `host`.
pub(super) fn status(host: &str, status: StatusCode) -> ItemError {
    let (reason, advice) = match status.as_u16() {
        401 | 403 => (PullErrorReason::Auth, "; check spec.repo and the registry's credentials"),
        404 => (PullErrorReason::NotFound, "; check spec.repo and spec.revision"),
        429 => (PullErrorReason::RateLimited, ""),
        408 | 500.. => (PullErrorReason::Connect, ""),
        _ => return other(format_args!("{host} responded with {status}")),
    };
    pull(reason, format_args!("{host} responded with {status}{advice}"))
}

/// Converts an error of the local disk. Use [`network`] for errors from reading an HTTP response.
impl From<io::Error> for ItemError {
    fn from(error: io::Error) -> Self {
        let message = format!("file operation in the agent's data directory failed: {error}");
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                pull(PullErrorReason::DiskFull, message)
            }
            _ => other(message),
        }
    }
}
