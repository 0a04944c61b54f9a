//! The errors that the API returns to clients, and their HTTP status codes.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde_json::Value;

use super::backend::BackendError;
use super::wire;
use crate::cluster::coordinator::{ClusterError, NotServing};
use crate::domain::protocol::Rejection;
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::spec::ValidationError;
use crate::domain::status::{ControllerError, ControllerErrorReason};
use crate::util::feature::NotCompiledIn;

/// The result of an operation whose error is sent to the client.
pub type ApiResult<T> = Result<T, ApiError>;

/// The kind of an API error. Each kind maps to one HTTP status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// The request is malformed or has an invalid parameter.
    InvalidArgument,
    /// The request is well formed, but its manifests are invalid.
    InvalidManifest,
    /// The device's `policy` forbids the access to the host that the request needs.
    PolicyViolation,
    /// The bearer token is missing or unknown.
    Unauthenticated,
    /// The client is not allowed to make this request.
    Forbidden,
    /// The client did not send the request in time.
    RequestTimeout,
    /// The request line and headers exceed the size limit.
    HeadTooLarge,
    /// The route, workload or task does not exist.
    NotFound,
    /// The route does not support this HTTP method.
    MethodNotAllowed,
    /// The API request conflicts with the current state of the agent or of a workload.
    Conflict,
    /// The request would remove many instances of a cluster workload, without `allowRemoval`.
    RemovalNotAllowed,
    /// The request body exceeds the size limit.
    TooLarge,
    /// Too many requests or tasks are already queued.
    Busy,
    /// The request hit a bug in bargee.
    Internal,
    /// The request needs a feature that the agent was built without.
    NotCompiledIn,
    /// Something that the request needs, such as the engine or the store, is unavailable.
    Unavailable,
    /// After a restart, the agent is still replaying its journal of unfinished container
    /// operations. It will accept the request soon.
    Recovering,
    /// The agent or the engine did not respond in time.
    DeadlineExceeded,
    /// An exec command did not start in time.
    ExecStartTimeout,
}

impl Code {
    /// Returns the HTTP status code for this kind of API error.
    pub fn status(self) -> u16 {
        self.status_and_name().0
    }

    /// Returns the value of `error.code` in the JSON error body.
    pub fn as_str(self) -> &'static str {
        self.status_and_name().1
    }

    fn status_and_name(self) -> (u16, &'static str) {
        match self {
            Self::InvalidArgument => (400, "INVALID_ARGUMENT"),
            Self::Unauthenticated => (401, "UNAUTHENTICATED"),
            Self::Forbidden => (403, "FORBIDDEN"),
            Self::NotFound => (404, "NOT_FOUND"),
            Self::MethodNotAllowed => (405, "METHOD_NOT_ALLOWED"),
            Self::RequestTimeout => (408, "REQUEST_TIMEOUT"),
            Self::Conflict => (409, "CONFLICT"),
            Self::RemovalNotAllowed => (409, "REMOVAL_NOT_ALLOWED"),
            Self::TooLarge => (413, "TOO_LARGE"),
            Self::InvalidManifest => (422, "INVALID_ARGUMENT"),
            Self::PolicyViolation => (422, "POLICY_VIOLATION"),
            Self::Busy => (429, "BUSY"),
            Self::HeadTooLarge => (431, "TOO_LARGE"),
            Self::Internal => (500, "INTERNAL"),
            Self::NotCompiledIn => (501, "NOT_COMPILED_IN"),
            Self::Unavailable | Self::Recovering => (503, "UNAVAILABLE"),
            Self::DeadlineExceeded => (504, "DEADLINE_EXCEEDED"),
            Self::ExecStartTimeout => (504, "EXEC_START_TIMEOUT"),
        }
    }
}

/// An error that the API returns to the client.
#[derive(Clone, PartialEq, Debug)]
pub struct ApiError {
    pub code: Code,
    /// A message that says what failed, where, and what the user can do.
    pub message: String,
    /// Machine-readable details of the error, or null if there are none.
    pub details: Value,
    /// Value of the `Allow` header in a 405 response: the methods that the route supports.
    pub allow: &'static str,
}

impl ApiError {
    /// Creates an API error that has a code and a message but no machine-readable details.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), details: Value::Null, allow: "" }
    }

    /// Creates a 400 error for a malformed request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidArgument, message)
    }

    /// Creates a 404 error.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Code::NotFound, message)
    }

    /// Creates a 409 error for a request that conflicts with the current state.
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(Code::Conflict, message)
    }

    /// Creates a 503 error.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(Code::Unavailable, message)
    }

    /// Logs that handling a request panicked, and creates the 500 error for it.
    pub fn bug(method: &str, target: &str) -> Self {
        let message = format!("internal error in bargee while handling {method} {target}");
        // The URL stays out of error reports, because a client may have put a secret in it.
        log::warn!("API: panic: {message}");
        Self::new(Code::Internal, message)
    }

    /// Creates the API error returned while the agent replays its journal of unfinished container
    /// operations at startup, with `done` of `total` entries finished.
    pub fn recovering(done: usize, total: usize) -> Self {
        let progress = wire::RecoveryProgress { done, total };
        let message = format!(
            "recovering {progress}: only the journal and status are available until the journal \
             replay finishes"
        );
        Self::new(Code::Recovering, message).with_details(&progress)
    }

    /// Attaches machine-readable details to the error.
    pub fn with_details(self, details: &impl Serialize) -> Self {
        Self { details: serde_json::to_value(details).unwrap_or_default(), ..self }
    }

    /// Creates a 422 error that lists all validation errors in the manifests.
    pub fn invalid_manifests(problems: &[ValidationError]) -> Self {
        let message = match problems {
            [only] => only.to_string(),
            _ => format!("the manifests have {} problems; nothing was applied", problems.len()),
        };
        let details: Vec<wire::ManifestError> = problems.iter().map(wire_problem).collect();
        Self::new(Code::InvalidManifest, message).with_details(&details)
    }
}

/// Runs the handler of a request, and turns a panic into a 500 error.
pub(super) fn catch_panic<T>(
    method: &str,
    target: &str,
    handle: impl FnOnce() -> ApiResult<T>,
) -> ApiResult<T> {
    catch_unwind(AssertUnwindSafe(handle)).unwrap_or_else(|_| Err(ApiError::bug(method, target)))
}

fn wire_problem(problem: &ValidationError) -> wire::ManifestError {
    let ValidationError { file, line, field, message, conflict } = problem.clone();
    let (conflict_file, conflict_line) = conflict.map(|other| (other.file, other.line)).unzip();
    wire::ManifestError { file, line, field, message, conflict_file, conflict_line }
}

impl From<BackendError> for ApiError {
    fn from(error: BackendError) -> Self {
        match error {
            BackendError::Invalid(problems) => Self::invalid_manifests(&problems),
            BackendError::Rejected(rejection) => rejection.into(),
            BackendError::Engine(engine_error) => engine_error.into(),
            BackendError::Controller(ControllerError { reason, message }) => {
                let is_bad_key = reason == ControllerErrorReason::Unauthorized;
                let code = if is_bad_key { Code::InvalidArgument } else { Code::Unavailable };
                Self::new(code, message)
                    .with_details(&wire::ControllerFailure { reason: reason.into() })
            }
            BackendError::Join(join_error, message) => {
                use wire::JoinErrorReason::*;
                let code = match join_error {
                    InvalidToken | UnknownToken | TokenExpired | TokenUsed | WrongCa => {
                        Code::InvalidArgument
                    }
                    NameTaken | NameReserved | OtherCluster | Other => Code::Conflict,
                    Unreachable | Unavailable => Code::Unavailable,
                };
                Self::new(code, message).with_details(&wire::JoinFailure { join_error })
            }
            BackendError::InvalidBody(message) => Self::invalid(message),
            BackendError::Timeout => Self::new(
                Code::DeadlineExceeded,
                "timed out waiting for the agent; the request may still take effect",
            ),
            BackendError::Unavailable(message) => Self::unavailable(message),
        }
    }
}

/// Formats the message that an API client would get.
impl fmt::Display for BackendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&ApiError::from(self.clone()).message)
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::NotFound(text) => Self::not_found(text),
            Rejection::Manifest(text) => Self::new(Code::InvalidManifest, text),
            Rejection::Policy(text) => Self::new(Code::PolicyViolation, text),
            Rejection::Conflict(text) => Self::conflict(text),
            Rejection::Removal(text) => Self::new(Code::RemovalNotAllowed, text),
            Rejection::Busy(text) => Self::new(Code::Busy, text),
            Rejection::Store(text) | Rejection::ShuttingDown(text) => Self::unavailable(text),
        }
    }
}

impl From<NotCompiledIn> for ApiError {
    fn from(error: NotCompiledIn) -> Self {
        Self::new(Code::NotCompiledIn, error)
    }
}

impl From<NotServing> for ApiError {
    fn from(reason: NotServing) -> Self {
        Self::unavailable(reason.to_string())
    }
}

impl From<ClusterError> for ApiError {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Rejected(rejection) => rejection.into(),
            ClusterError::NotServing(reason) => reason.into(),
            ClusterError::OutcomeUnknown(_) => Self::new(Code::DeadlineExceeded, error.to_string()),
        }
    }
}

impl From<EngineError> for ApiError {
    fn from(error: EngineError) -> Self {
        let code = match error.kind {
            EngineErrorKind::ContainerNotFound => Code::NotFound,
            EngineErrorKind::Conflict => Code::Conflict,
            EngineErrorKind::InvalidSpec => Code::InvalidArgument,
            EngineErrorKind::PolicyViolation => Code::PolicyViolation,
            EngineErrorKind::Timeout => Code::DeadlineExceeded,
            _ => Code::Unavailable,
        };
        Self::new(code, error.to_string())
    }
}
