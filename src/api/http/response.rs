//! Defines buffered HTTP responses, and the JSON error format shared by all routes.

use serde::Serialize;
use serde_json::Value;

use crate::api::backend::BackendError;
use crate::api::wire;
use crate::domain::protocol::response::Rejection;
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::workload::ValidationError;
use crate::limits;

/// A fully buffered HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    pub status: u16,
    pub content_type: &'static str,
    pub body: Vec<u8>,
    /// Headers in addition to `Content-Type` and `Content-BodyLength`.
    pub headers: Vec<(&'static str, String)>,
}

impl Reply {
    /// Creates a response with `body` serialized as JSON.
    pub fn json(status: u16, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("wire types should always serialize to JSON");
        Self { status, content_type: "application/json", body, headers: Vec::new() }
    }

    /// Serializes the response with `Connection: close`, as the last one on its connection.
    pub fn to_final_bytes(&self) -> Vec<u8> {
        let length = ("Content-Length", self.body.len().to_string());
        let content_headers = [("Content-Type", self.content_type.to_owned()), length];
        [
            head(self.status, &[&content_headers, &self.headers[..]].concat(), true).as_bytes(),
            &self.body,
        ]
        .concat()
    }
}

/// Formats the status line and headers of a response. If `closes` is set, adds `Connection: close`.
pub fn head(status: u16, headers: &[(&str, String)], closes: bool) -> String {
    let reason = tiny_http::StatusCode(status).default_reason_phrase();
    let mut head = format!("HTTP/1.1 {status} {reason}\r\n");
    for (name, value) in headers {
        head.extend([name, ": ", value, "\r\n"]);
    }
    // `nosniff` prevents a browser from rendering a container's log as a web page.
    head.push_str("Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n");
    head + if closes { "Connection: close\r\n\r\n" } else { "\r\n" }
}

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

impl From<&ApiError> for Reply {
    fn from(error: &ApiError) -> Self {
        let body = wire::ErrorBody {
            error: wire::ErrorDetail {
                code: error.code.as_str().to_owned(),
                message: error.message.clone(),
                details: error.details.clone(),
            },
        };
        let mut reply = Reply::json(error.code.status(), &body);
        if matches!(error.code, Code::Busy | Code::Recovering) {
            reply.headers.push(("Retry-After", limits::RETRY_AFTER_S.to_string()));
        }
        if error.code == Code::Unauthenticated {
            reply.headers.push(("WWW-Authenticate", "Bearer".to_owned()));
        }
        if !error.allow.is_empty() {
            reply.headers.push(("Allow", error.allow.to_owned()));
        }
        reply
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

#[cfg(test)]
mod tests {
    use super::*;

    fn status_of(error: impl Into<ApiError>) -> (u16, String) {
        let reply = Reply::from(&error.into());
        (reply.status, String::from_utf8(reply.body).unwrap())
    }

    #[test]
    fn error_body_has_code_and_message() {
        let (status, body) = status_of(ApiError::not_found("no task 7"));
        assert_eq!(status, 404);
        assert_eq!(body, r#"{"error":{"code":"NOT_FOUND","message":"no task 7"}}"#);
    }

    #[test]
    fn manifest_error_lists_every_validation_error() {
        let problem = |line, field: &str| ValidationError {
            file: "web.yaml".into(),
            line,
            field: field.into(),
            message: "is not a port".into(),
        };
        let (status, body) =
            status_of(BackendError::Invalid(vec![problem(3, "spec.ports[0]"), problem(0, "")]));
        assert_eq!(status, 422);
        assert_eq!(
            body,
            r#"{"error":{"code":"INVALID_ARGUMENT","message":"the manifests have 2 problems; "#
                .to_owned()
                + r#"nothing was applied","details":[{"field":"spec.ports[0]","#
                + r#""file":"web.yaml","line":3,"message":"is not a port"},"#
                + r#"{"file":"web.yaml","message":"is not a port"}]}}"#
        );
        assert!(
            status_of(BackendError::Invalid(vec![problem(3, "a")])).1.contains("web.yaml:3: a: ")
        );
    }

    #[test]
    fn agent_rejections_map_to_http_statuses() {
        let rejected = |rejection| status_of(BackendError::Rejected(rejection)).0;
        assert_eq!(rejected(Rejection::NotFound("x".into())), 404);
        assert_eq!(rejected(Rejection::Manifest("x".into())), 422);
        assert_eq!(rejected(Rejection::Conflict("x".into())), 409);
        assert_eq!(rejected(Rejection::Busy("x".into())), 429);
        assert_eq!(rejected(Rejection::Store("x".into())), 503);
        assert_eq!(rejected(Rejection::ShuttingDown("x".into())), 503);
        assert_eq!(status_of(BackendError::Timeout).0, 504);
        assert_eq!(status_of(BackendError::Unavailable("x".into())).0, 503);
    }

    #[test]
    fn temporary_errors_set_retry_after() {
        for error in [ApiError::new(Code::Busy, "x"), ApiError::recovering(3, 12)] {
            assert_eq!(Reply::from(&error).headers, [("Retry-After", "1".to_owned())]);
        }
        assert!(Reply::from(&ApiError::new(Code::Unavailable, "x")).headers.is_empty());
    }

    #[test]
    fn engine_errors_map_to_http_statuses() {
        let status_for = |kind| status_of(EngineError::new(kind, "read log", "abc", "gone")).0;
        assert_eq!(status_for(EngineErrorKind::ContainerNotFound), 404);
        assert_eq!(status_for(EngineErrorKind::Timeout), 504);
        assert_eq!(status_for(EngineErrorKind::Unreachable), 503);
        assert_eq!(status_for(EngineErrorKind::InvalidSpec), 400);
    }
}
