//! Builds buffered HTTP responses.

use serde::{Serialize, Serializer};

use crate::api::error::{ApiError, Code};
use crate::api::wire;
use crate::limits;

/// The status of a response that has no body because the client's copy is current.
pub const NOT_MODIFIED: u16 = 304;

/// The headers that a response has unless it sets them itself. `nosniff` prevents a browser from
/// rendering a container's log as a web page.
const DEFAULT_HEADERS: [(&str, &str); 2] =
    [("Cache-Control", "no-store"), ("X-Content-Type-Options", "nosniff")];

/// A fully buffered HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reply {
    pub status: u16,
    pub content_type: &'static str,
    pub body: Vec<u8>,
    /// Headers in addition to `Content-Type` and `Content-Length`.
    pub headers: Vec<(&'static str, String)>,
}

impl Reply {
    /// Creates a response with `body` serialized as JSON.
    pub fn json(status: u16, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("wire types should always serialize to JSON");
        Self { status, content_type: "application/json", body, headers: Vec::new() }
    }

    /// Creates a 200 response with `body` serialized as JSON.
    pub fn ok(body: &impl Serialize) -> Self {
        Self::json(200, body)
    }

    /// Creates a 200 response whose body is a [`wire::List`] of `items`. Each item is serialized
    /// before the next is taken, so that a long list is in memory only as text.
    pub fn list<T: Serialize>(items: impl IntoIterator<Item = T>) -> Self {
        let mut body = br#"{"items":"#.to_vec();
        let written = serde_json::Serializer::new(&mut body).collect_seq(items);
        written.expect("wire types should always serialize to JSON");
        body.push(b'}');
        Self { status: 200, content_type: "application/json", body, headers: Vec::new() }
    }

    /// Serializes the response with `Connection: close`, as the last one on its connection.
    pub fn into_final_bytes(mut self) -> Vec<u8> {
        self.headers.push(("Connection", "close".into()));
        self.into_bytes()
    }

    /// Serializes the response.
    pub fn into_bytes(mut self) -> Vec<u8> {
        if self.status != NOT_MODIFIED {
            self.headers.push(("Content-Type", self.content_type.into()));
            self.headers.push(("Content-Length", self.body.len().to_string()));
        }
        // The body can be many megabytes, so it is not copied.
        self.body.splice(..0, head(self.status, &self.headers).into_bytes());
        self.body
    }
}

/// Formats the status line and headers of a response.
pub fn head(status: u16, headers: &[(&str, String)]) -> String {
    let reason = tiny_http::StatusCode(status).default_reason_phrase();
    let mut head = format!("HTTP/1.1 {status} {reason}\r\n");
    for (name, value) in with_defaults(headers) {
        head.extend([name, ": ", value, "\r\n"]);
    }
    head + "\r\n"
}

/// Returns `headers`, followed by the default headers that are not among them.
pub fn with_defaults<'a>(headers: &'a [(&str, String)]) -> Vec<(&'a str, &'a str)> {
    let is_unset = |(name, _): &(&str, &str)| headers.iter().all(|(other, _)| other != name);
    let own = headers.iter().map(|(name, value)| (*name, value.as_str()));
    own.chain(DEFAULT_HEADERS.into_iter().filter(is_unset)).collect()
}

impl From<ApiError> for Reply {
    fn from(error: ApiError) -> Self {
        let code = error.code.as_str().to_owned();
        let detail = wire::ErrorDetail { code, message: error.message, details: error.details };
        let mut reply = Reply::json(error.code.status(), &wire::ErrorBody { error: detail });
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::backend::BackendError;
    use crate::domain::protocol::Rejection;
    use crate::domain::runtime::{EngineError, EngineErrorKind};
    use crate::domain::spec::ValidationError;

    fn status_of(error: impl Into<ApiError>) -> (u16, String) {
        let reply = Reply::from(error.into());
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
            conflict: None,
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
            assert_eq!(Reply::from(error).headers, [("Retry-After", "1".to_owned())]);
        }
        assert!(Reply::from(ApiError::new(Code::Unavailable, "x")).headers.is_empty());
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
