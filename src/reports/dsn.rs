//! The address of a Sentry, or of what speaks like one.

/// Where reports go, and as whose.
#[derive(Clone, PartialEq, Eq)]
pub struct Dsn {
    key: String,
    /// Host, port, and a path if there is one.
    server: String,
    project: String,
}

impl Dsn {
    /// Reads `http://KEY@HOST[:PORT][/PATH]/PROJECT`.
    ///
    /// # Errors
    /// What is wrong, without the text itself: the key is nobody's business.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.starts_with("https://") {
            return Err(
                "uses https, but this build has no TLS support; use a relay that accepts http"
                    .into(),
            );
        }
        let parts = || {
            let (login, rest) = text.strip_prefix("http://")?.split_once('@')?;
            let (server, project) = rest.rsplit_once('/')?;
            // Old ones have a secret behind the key, which no server looks at any more.
            let [key, server, project] =
                [login.split(':').next()?, server, project].map(str::to_owned);
            let is_word =
                |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_graphic());
            (is_word(&key) && is_word(&server) && is_word(&project)).then_some(Self {
                key,
                server,
                project,
            })
        };
        let dsn = parts().filter(|dsn| dsn.url().parse::<ureq::http::Uri>().is_ok());
        dsn.ok_or_else(|| "must be http://KEY@HOST[:PORT]/PROJECT, or none".to_owned())
    }

    /// As it may be shown.
    pub fn redacted(&self) -> String {
        format!("http://***@{}/{}", self.server, self.project)
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/api/{}/envelope/", self.server, self.project)
    }

    /// The value of `X-Sentry-Auth`.
    pub(super) fn auth_header(&self) -> String {
        let client = concat!("bargee/", env!("CARGO_PKG_VERSION"));
        format!("Sentry sentry_version=7, sentry_client={client}, sentry_key={}", self.key)
    }
}

impl std::fmt::Debug for Dsn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.redacted())
    }
}
