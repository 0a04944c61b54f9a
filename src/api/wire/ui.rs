//! JSON types for logging in to the dashboard.

use serde::{Deserialize, Serialize};

/// A one-time code that logs one browser in to the dashboard, within five minutes.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LoginCode {
    /// The secret that the browser exchanges for a session, in the URL `/ui/#code=...`.
    pub code: String,
}

/// The body of a request to log in to the dashboard.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Login {
    /// A one-time code from `bargee ui`.
    Code(String),
    /// An API token.
    Token(String),
}

/// The response to a successful login. The session's other secret is in a cookie.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// The value that the dashboard sends as `X-CSRF-Token` with every request.
    pub csrf_token: String,
    /// Whether the session may only read status.
    pub read_only: bool,
}
