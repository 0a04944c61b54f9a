//! The errors that the API returns to clients, and their HTTP status codes.

use serde::Serialize;
use serde_json::Value;

use crate::api::backend::BackendError;
use crate::api::wire;
use crate::domain::protocol::response::Rejection;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::workload::ValidationError;

/// The kind of an API error. Each kind maps to one HTTP status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// The request is malformed or has an invalid parameter.
    InvalidArgument,
    /// The request is well formed, but its manifests are invalid.
    InvalidManifest,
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
    /// The request conflicts with the current state.
    Conflict,
    /// The request body exceeds the size limit.
    TooLarge,
    /// Too many requests or tasks are already queued.
    Busy,
    /// The request hit a bug in bargee.
    Internal,
    /// Something that the request needs, such as the engine or the store, is unavailable.
    Unavailable,
    /// The agent is replaying its journal after a restart and will accept the request soon.
    Recovering,
    /// The agent or the engine did not respond in time.
    DeadlineExceeded,
    /// An exec command did not start in time.
    ExecStartTimeout,
}

impl Code {
    /// Returns the value of `error.code` in the JSON error body.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InvalidArgument | Self::InvalidManifest => "INVALID_ARGUMENT",
            Self::Unauthenticated => "UNAUTHENTICATED",
            Self::Forbidden => "FORBIDDEN",
            Self::RequestTimeout => "REQUEST_TIMEOUT",
            Self::NotFound => "NOT_FOUND",
            Self::MethodNotAllowed => "METHOD_NOT_ALLOWED",
            Self::Conflict => "CONFLICT",
            Self::TooLarge | Self::HeadTooLarge => "TOO_LARGE",
            Self::Busy => "BUSY",
            Self::Internal => "INTERNAL",
            Self::Unavailable | Self::Recovering => "UNAVAILABLE",
            Self::DeadlineExceeded => "LATE",
            Self::ExecStartTimeout => "EXEC_START_TIMEOUT",
        }
    }

    /// Returns the HTTP status code for this kind of error.
    pub fn status(self) -> u16 {
        match self {
            Self::InvalidArgument => 400,
            Self::Unauthenticated => 401,
            Self::Forbidden => 403,
            Self::NotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::RequestTimeout => 408,
            Self::Conflict => 409,
            Self::TooLarge => 413,
            Self::InvalidManifest => 422,
            Self::Busy => 429,
            Self::HeadTooLarge => 431,
            Self::Internal => 500,
            Self::Unavailable | Self::Recovering => 503,
            Self::DeadlineExceeded | Self::ExecStartTimeout => 504,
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
    /// Creates an error without details.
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

    /// Logs that handling a request panicked, and creates the 500 error for it.
    pub fn bug(method: &str, target: &str) -> Self {
        let message = format!("internal error in bargee while handling {method} {target}");
        log::error!("API: panic: {message}");
        Self::new(Code::Internal, message)
    }

    /// Creates the error returned while the journal is being replayed, with `done` of `total`
    /// entries finished.
    pub fn recovering(done: usize, total: usize) -> Self {
        let progress = wire::Recovering { done, total };
        let message = format!(
            "recovering {progress}: only the journal and status are available until the journal \
             replay finishes"
        );
        Self::new(Code::Recovering, message).with_details(&progress)
    }

    /// Attaches machine-readable details to the error.
    pub fn with_details(mut self, details: &impl Serialize) -> Self {
        // Convert through a JSON string to keep the binary small: the code that serializes to a
        // string is already linked in.
        let text = serde_json::to_string(details).unwrap_or_default();
        self.details = serde_json::from_str(&text).unwrap_or(Value::Null);
        self
    }

    /// Creates a 422 error that lists all validation errors in the manifests.
    pub fn invalid_manifests(problems: &[ValidationError]) -> Self {
        let message = match problems {
            [only] => only.to_string(),
            _ => format!("the manifests have {} problems; nothing was applied", problems.len()),
        };
        let details: Vec<wire::Problem> = problems.iter().map(wire_problem).collect();
        Self::new(Code::InvalidManifest, message).with_details(&details)
    }
}

fn wire_problem(problem: &ValidationError) -> wire::Problem {
    wire::Problem {
        file: problem.file.clone(),
        line: problem.line,
        field: problem.field.clone(),
        message: problem.message.clone(),
    }
}

impl From<BackendError> for ApiError {
    fn from(error: BackendError) -> Self {
        match error {
            BackendError::Invalid(problems) => Self::invalid_manifests(&problems),
            BackendError::Rejected(Rejection::NotFound(message)) => Self::not_found(message),
            BackendError::Rejected(Rejection::Manifest(message)) => {
                Self::new(Code::InvalidManifest, message)
            }
            BackendError::Rejected(Rejection::Conflict(message)) => {
                Self::new(Code::Conflict, message)
            }
            BackendError::Rejected(Rejection::Busy(message)) => Self::new(Code::Busy, message),
            BackendError::Rejected(
                Rejection::Store(message) | Rejection::ShuttingDown(message),
            ) => Self::new(Code::Unavailable, message),
            BackendError::Engine(engine_error) => engine_error.into(),
            BackendError::Timeout => Self::new(
                Code::DeadlineExceeded,
                "timed out waiting for the agent; the request may still take effect",
            ),
            BackendError::Unavailable(message) => Self::new(Code::Unavailable, message),
        }
    }
}

impl From<EngineError> for ApiError {
    fn from(error: EngineError) -> Self {
        let code = match error.kind {
            EngineErrorKind::ContainerNotFound => Code::NotFound,
            EngineErrorKind::Conflict => Code::Conflict,
            EngineErrorKind::InvalidSpec => Code::InvalidArgument,
            EngineErrorKind::Timeout => Code::DeadlineExceeded,
            _ => Code::Unavailable,
        };
        Self::new(code, error.to_string())
    }
}
