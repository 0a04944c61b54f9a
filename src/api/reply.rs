//! Answers: status, body, headers; and refusals in their one shape.

use serde::Serialize;
use serde_json::Value;

use super::backend::BackendError;
use super::wire;
use crate::domain::declared::ValidationError;
use crate::domain::effect::Rejection;
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::limits;

/// An answer that is sent whole.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    /// HTTP status.
    pub status: u16,
    /// What the body is.
    pub content_type: &'static str,
    /// The body.
    pub body: Vec<u8>,
    /// Headers beside those of the body.
    pub headers: Vec<(&'static str, String)>,
}

impl Reply {
    /// `body` as JSON under `status`.
    pub fn json(status: u16, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("wire types should always serialize to JSON");
        Self { status, content_type: "application/json", body, headers: Vec::new() }
    }

    /// As it is sent where no other answer follows.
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

/// The head of an answer; `closes`: no other one follows on its connection.
pub fn head(status: u16, headers: &[(&str, String)], closes: bool) -> String {
    let reason = tiny_http::StatusCode(status).default_reason_phrase();
    let mut head = format!("HTTP/1.1 {status} {reason}\r\n");
    for (name, value) in headers {
        head.extend([name, ": ", value, "\r\n"]);
    }
    // A browser is not to take a log for a page.
    head.push_str("Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n");
    head + if closes { "Connection: close\r\n\r\n" } else { "\r\n" }
}

/// What kind of refusal it is; each has one status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// The request itself is wrong.
    InvalidArgument,
    /// The request is well formed, the manifests in it are wrong.
    InvalidManifest,
    /// The token is missing or wrong.
    Unauthenticated,
    /// The caller may not.
    Forbidden,
    /// The request did not come in time.
    RequestTimeout,
    /// Its head is too large.
    HeadTooLarge,
    /// No such route, workload, task.
    NotFound,
    /// The route has other methods.
    MethodNotAllowed,
    /// Something stands in the way.
    Conflict,
    /// The body is too large.
    TooLarge,
    /// Too much waits already.
    Busy,
    /// A bug of ours.
    Internal,
    /// Something that it needs is away.
    Unavailable,
    /// The journal is being replayed; served soon.
    Recovering,
    /// No answer in time.
    DeadlineExceeded,
    /// A command in a container did not begin in time.
    ExecStartTimeout,
}

impl Code {
    /// As it stands in the body.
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

    /// Its HTTP status.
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

/// A refusal.
#[derive(Clone, PartialEq, Debug)]
pub struct ApiError {
    /// Its kind.
    pub code: Code,
    /// What was wrong, where, and what to do.
    pub message: String,
    /// Whatever a program may want to know beside it; null: nothing.
    pub details: Value,
    /// The methods that the route has, for 405.
    pub allow: &'static str,
}

impl ApiError {
    /// A refusal without details.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), details: Value::Null, allow: "" }
    }

    /// The request is wrong.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidArgument, message)
    }

    /// It is not there.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(Code::NotFound, message)
    }

    /// Answering `method` on `target` panicked; that is logged, too.
    pub fn bug(method: &str, target: &str) -> Self {
        let message = format!("internal error in bargee while handling {method} {target}");
        log::error!("API: panic: {message}");
        Self::new(Code::Internal, message)
    }

    /// The journal is being replayed, and so many of its entries are done.
    pub fn recovering(done: usize, total: usize) -> Self {
        let progress = wire::Recovering { done, total };
        let message = format!(
            "recovering {progress}: only the journal and status are available until the journal \
             replay finishes"
        );
        Self::new(Code::Recovering, message).with_details(&progress)
    }

    /// The same with details.
    pub fn with_details(mut self, details: &impl Serialize) -> Self {
        // By way of text: the code that writes a type is in the program already.
        let text = serde_json::to_string(details).unwrap_or_default();
        self.details = serde_json::from_str(&text).unwrap_or(Value::Null);
        self
    }

    /// The manifests are wrong, and this is all that is.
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
