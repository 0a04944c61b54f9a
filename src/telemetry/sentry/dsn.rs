//! Parses a Sentry DSN, the address of Sentry or a compatible server.

use std::fmt;

/// A Sentry DSN: the server, project and key for error reports.
#[derive(Clone, PartialEq, Eq)]
pub struct Dsn {
    key: String,
    /// The Sentry server's host, with the port and path if present.
    server: String,
    project: String,
}

impl Dsn {
    /// Parses `http://KEY@HOST[:PORT][/PATH]/PROJECT`. The error message never includes the input,
    /// because the key is a secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.starts_with("https://") {
            let hint = "use a relay that accepts http";
            return Err(format!(
                "the Sentry DSN uses https, but this build has no TLS support; {hint}"
            ));
        }
        let parts = || {
            let (login, rest) = text.strip_prefix("http://")?.split_once('@')?;
            let (server, project) = rest.rsplit_once('/')?;
            // Old Sentry DSNs have a secret after the key, which servers no longer use.
            let parts = [login.split(':').next()?, server, project];
            let is_word =
                |word: &&str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_graphic());
            let [key, server, project] = parts.map(str::to_owned);
            parts.iter().all(is_word).then_some(Self { key, server, project })
        };
        let dsn = parts().filter(|dsn| dsn.url().parse::<ureq::http::Uri>().is_ok());
        dsn.ok_or_else(|| {
            "the Sentry DSN must be http://KEY@HOST[:PORT]/PROJECT, or none".to_owned()
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/api/{}/envelope/", self.server, self.project)
    }

    /// Returns the value of the `X-Sentry-Auth` header.
    pub(super) fn auth_header(&self) -> String {
        let client = concat!("bargee/", env!("CARGO_PKG_VERSION"));
        format!("Sentry sentry_version=7, sentry_client={client}, sentry_key={}", self.key)
    }
}

/// Formats the Sentry DSN with its secret key hidden.
impl fmt::Display for Dsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://***@{}/{}", self.server, self.project)
    }
}

impl fmt::Debug for Dsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
