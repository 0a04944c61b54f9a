//! Parses a Sentry DSN, the address of Sentry or a compatible server.

use std::fmt;

use crate::util::feature::Feature;

/// A Sentry DSN: the server, project and key for error reports.
#[derive(Clone, PartialEq, Eq)]
pub struct Dsn {
    uses_tls: bool,
    key: String,
    /// The Sentry server's host, with the port and path if present.
    server: String,
    project: String,
}

impl Dsn {
    /// Parses `http[s]://KEY@HOST[:PORT][/PATH]/PROJECT`. The error message never includes the
    /// input, because the key is a secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parts = || {
            let (scheme, rest) = text.split_once("://")?;
            let uses_tls = matches!(scheme, "http" | "https").then_some(scheme == "https")?;
            let (login, rest) = rest.split_once('@')?;
            let (server, project) = rest.rsplit_once('/')?;
            // Old Sentry DSNs have a secret after the key, which servers no longer use.
            let parts = [login.split(':').next()?, server, project];
            let is_word =
                |word: &&str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_graphic());
            let [key, server, project] = parts.map(str::to_owned);
            parts.iter().all(is_word).then_some(Self { uses_tls, key, server, project })
        };
        let dsn = parts().filter(|dsn| dsn.url().parse::<ureq::http::Uri>().is_ok());
        if dsn.as_ref().is_some_and(Self::uses_tls) {
            Feature::Tls.require()?;
        }
        dsn.ok_or_else(|| {
            "the Sentry DSN must be http[s]://KEY@HOST[:PORT]/PROJECT, or none".to_owned()
        })
    }

    pub(super) fn uses_tls(&self) -> bool {
        self.uses_tls
    }

    fn scheme(&self) -> &'static str {
        if self.uses_tls { "https" } else { "http" }
    }

    pub(super) fn url(&self) -> String {
        format!("{}://{}/api/{}/envelope/", self.scheme(), self.server, self.project)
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
        write!(f, "{}://***@{}/{}", self.scheme(), self.server, self.project)
    }
}

impl fmt::Debug for Dsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
