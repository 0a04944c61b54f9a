//! Builds the typed errors for a failed download of a model or knowledge base.

use std::fmt::Display;
use std::io;

use crate::domain::runtime::PullErrorReason;
use crate::domain::status::{ItemError, ItemErrorReason};
use crate::registry::{self, ErrorKind};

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

pub(super) fn canceled() -> ItemError {
    registry::error::canceled().into()
}

/// Returns a function that rewrites an error's message as `failed to ACTION: MESSAGE`.
pub(super) fn failed_to(action: impl Display) -> impl FnOnce(ItemError) -> ItemError {
    move |error| new(error.reason, format_args!("failed to {action}: {error}"))
}

impl From<registry::Error> for ItemError {
    fn from(error: registry::Error) -> Self {
        let reason = match error.kind {
            ErrorKind::Pull(reason) => ItemErrorReason::Pull(reason),
            ErrorKind::DigestMismatch => ItemErrorReason::DigestMismatch,
            ErrorKind::Invalid => ItemErrorReason::InvalidContent,
            ErrorKind::Other => ItemErrorReason::Other,
        };
        let advice = match error.kind {
            ErrorKind::Pull(PullErrorReason::Auth) => {
                "; check spec.repo and the registry's credentials"
            }
            ErrorKind::Pull(PullErrorReason::NotFound) => "; check spec.repo and spec.revision",
            _ => "",
        };
        new(reason, format_args!("{error}{advice}"))
    }
}

/// Converts an error of the local disk.
impl From<io::Error> for ItemError {
    fn from(error: io::Error) -> Self {
        registry::Error::from(error).into()
    }
}
