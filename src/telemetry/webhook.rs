//! Posts alerts to the user's webhook. The path of a webhook URL is often a secret, so no message
//! from this module contains more of the URL than its scheme, host and port.

use std::fmt;
use std::path::{Path, PathBuf};

use ureq::http::{StatusCode, Uri};

use super::client;
use crate::limits::{WEBHOOK_SECRET_BYTES, WEBHOOK_TIMEOUT_MS};
use crate::os::{open, tls};
use crate::util::feature::Feature;

/// The URL of a webhook. `Display` and `Debug` hide its credentials, path and query.
#[derive(Clone, PartialEq, Eq)]
pub struct WebhookUrl(Uri);

impl WebhookUrl {
    /// Parses an `http` or `https` URL. The error message never includes the input.
    pub fn parse(text: &str) -> Result<Self, String> {
        let is_valid = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| !host.is_empty())
        };
        let url = text.parse().ok().filter(is_valid).map(Self);
        if url.as_ref().is_some_and(|url| url.0.scheme_str() == Some("https")) {
            Feature::Tls.require()?;
        }
        url.ok_or_else(|| "the webhook URL must be http[s]://HOST[:PORT][/PATH]".to_owned())
    }
}

impl fmt::Display for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [scheme, host] = [self.0.scheme_str(), self.0.host()].map(Option::unwrap_or_default);
        let port = self.0.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
        write!(f, "{scheme}://{host}{port}/***")
    }
}

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Where the URL of the webhook comes from.
#[derive(Clone, Debug)]
pub enum UrlSource {
    /// The setting `alerts.url`.
    Inline(WebhookUrl),
    /// The file in the setting `alerts.urlFile`.
    File(PathBuf),
}

/// The settings of a webhook. Its files are read for each request, so that a secret can be replaced
/// while the agent runs.
#[derive(Clone, Debug)]
pub struct Webhook {
    /// The URL to post to.
    pub url: UrlSource,
    /// The file that holds the bearer token, if the receiver needs one.
    pub token_file: Option<PathBuf>,
    /// The CA certificates that are trusted in addition to the system's.
    pub ca_file: Option<PathBuf>,
}

/// A failed webhook request.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    /// The request may succeed later.
    #[error("{0}")]
    Temporary(String),
    /// The receiver answered with a client error, so repeating the request is pointless.
    #[error("{0}")]
    Rejected(String),
}

impl Webhook {
    /// Fails if one of the webhook's files cannot be used. Does not contact the receiver.
    pub fn check_files(&self) -> Result<(), String> {
        self.load().map(drop)
    }

    /// Posts the JSON document `body`, and blocks until the response or a timeout.
    pub fn post(&self, body: &str) -> Result<(), WebhookError> {
        let (client, url, token) = self.load().map_err(WebhookError::Temporary)?;
        let mut request = client.post(&url.0).content_type("application/json");
        if let Some(token) = token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        let message = |cause: &dyn fmt::Display| format!("failed to send alerts to {url}: {cause}");
        let sent = request.config().http_status_as_error(false).build().send(body);
        let response = sent.map_err(|e| WebhookError::Temporary(message(&tls::explain(&e))))?;
        let status = response.status();
        let message = message(&format_args!("the receiver answered {status}"));
        match status {
            _ if status.is_success() => Ok(()),
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
                Err(WebhookError::Temporary(message))
            }
            _ if status.is_client_error() => Err(WebhookError::Rejected(message)),
            _ => Err(WebhookError::Temporary(message)),
        }
    }

    /// Returns the HTTP client, the URL and the bearer token for one request.
    fn load(&self) -> Result<(ureq::Agent, WebhookUrl, Option<String>), String> {
        let url = match &self.url {
            UrlSource::Inline(url) => url.clone(),
            UrlSource::File(path) => read_secret("alerts.urlFile", path, WebhookUrl::parse)?,
        };
        let read_token = |path| read_secret("alerts.tokenFile", path, |text| Ok(text.to_owned()));
        let token = self.token_file.as_deref().map(read_token).transpose()?;
        let uses_tls = url.0.scheme_str() == Some("https");
        if self.ca_file.is_some() && !uses_tls {
            return Err("alerts.caFile requires an https:// webhook URL".to_owned());
        }
        let options = tls::ClientOptions { ca_file: self.ca_file.clone(), ..Default::default() };
        let client = client::new(&url.0, WEBHOOK_TIMEOUT_MS, &options)?;
        Ok((client, url, token))
    }
}

/// Reads and parses a file that holds one word. `key` is the setting that names the file.
fn read_secret<T>(
    key: &str,
    path: &Path,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, String> {
    let read = || {
        let text = open::file(path)
            .and_then(|file| open::read_text(file, WEBHOOK_SECRET_BYTES as u64))
            .map_err(|error| error.to_string())?;
        let word = text.trim();
        let is_word = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_word {
            return Err("expected one line without spaces".to_owned());
        }
        parse(word)
    };
    read().map_err(|cause| format!("{key}: {}: {cause}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_client_errors_other_than_timeouts_and_rate_limits_are_permanent() {
        let server = tiny_http::Server::http("127.0.0.1:0").unwrap();
        let url = WebhookUrl::parse(&format!("http://{}/hook", server.server_addr())).unwrap();
        let webhook = Webhook { url: UrlSource::Inline(url), token_file: None, ca_file: None };
        for status in [302_u16, 400, 404, 408, 429, 503] {
            let error = std::thread::scope(|scope| {
                scope.spawn(|| server.recv().unwrap().respond(tiny_http::Response::empty(status)));
                webhook.post("{}").unwrap_err()
            });
            let is_permanent = matches!(error, WebhookError::Rejected(_));
            assert_eq!(is_permanent, matches!(status, 400 | 404), "{error}");
        }
    }
}
