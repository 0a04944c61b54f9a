//! The settings of a cluster store's client.

use std::fmt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::os::{open, tls};
use crate::util::store_url::StoreUrl;

/// The size at which a credentials file is rejected.
const CREDENTIALS_FILE_BYTES: usize = 4096;

/// Where a cluster's keys are, and how to connect there.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// The store's kind and endpoints.
    pub url: StoreUrl,
    /// The prefix of the cluster's keys, such as `/bargee`.
    pub prefix: String,
    /// The user to authenticate as, if the store requires one.
    pub credentials: Option<Credentials>,
    /// The CA and client certificate for connecting to the cluster store over TLS.
    pub tls: tls::ClientOptions,
}

impl StoreOptions {
    /// Returns the SHA-256, in hex, of the store's kind, endpoints, prefix and database. Neither
    /// credentials nor the use of TLS change it.
    pub fn identifier(&self) -> String {
        let Self { url, prefix, .. } = self;
        let text =
            format!("{} {} {prefix} {}", url.kind(), url.endpoints().join(","), url.database());
        Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// A user of the cluster store. The `Debug` output leaves the password out.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user's name, which contains no colon.
    pub user: String,
    /// The user's password.
    pub password: String,
}

impl Credentials {
    /// Reads a file that contains the single line `user:password`.
    pub fn read(path: &Path) -> Result<Self, ConnectError> {
        let fail = |cause| ConnectError::Credentials { path: path.to_owned(), cause };
        let text = open::file(path)
            .and_then(|file| open::read_text(file, CREDENTIALS_FILE_BYTES as u64))
            .map_err(|error| fail(error.to_string()))?;
        Self::parse(&text).ok_or_else(|| fail("expected one line with USER:PASSWORD".to_owned()))
    }

    fn parse(text: &str) -> Option<Self> {
        let line = text.trim_end_matches(['\r', '\n']);
        let (user, password) = line.split_once(':')?;
        let is_one_line = text.len() < CREDENTIALS_FILE_BYTES && !line.contains('\n');
        (is_one_line && !user.is_empty() && !password.is_empty())
            .then(|| Self { user: user.to_owned(), password: password.to_owned() })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Why the client of a cluster store cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The credentials file cannot be used.
    #[error("failed to read the cluster store's credentials from {}: {cause}", path.display())]
    Credentials {
        /// The path of the file.
        path: PathBuf,
        /// Why the file cannot be used.
        cause: String,
    },
    /// `cluster.prefix` is invalid. Holds the rule that it violates.
    #[error("the prefix of the cluster's keys {0}")]
    Prefix(&'static str),
    /// The embedded store's thread cannot be started.
    #[error("failed to start the thread of the embedded cluster store: {0}")]
    Thread(std::io::Error),
    /// A certificate or key cannot be used.
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_one_line_and_the_password_may_contain_colons() {
        let credentials = Credentials::parse("n1@/bargee:se:cret\r\n").unwrap();
        assert_eq!((&*credentials.user, &*credentials.password), ("n1@/bargee", "se:cret"));
        assert!(!format!("{credentials:?}").contains("cret"));
        let truncated = format!("a:{}", "b".repeat(CREDENTIALS_FILE_BYTES - 2));
        for invalid in ["", "a", "a:", ":b", "a:b\nc:d", &truncated] {
            assert_eq!(Credentials::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn identifier_depends_only_on_where_the_keys_are() {
        let identifier = |url, prefix: &str, credentials| {
            let (url, credentials) =
                (StoreUrl::parse(url).unwrap(), Credentials::parse(credentials));
            let tls = tls::ClientOptions::default();
            StoreOptions { url, prefix: prefix.to_owned(), credentials, tls }.identifier()
        };
        let base = identifier("redis://a:1", "/p", "");
        assert_eq!(identifier("rediss://A:1/0", "/p", "user:secret"), base);
        for url in ["etcd://a:1", "redis://a:2", "redis://a:1/1"] {
            assert_ne!(identifier(url, "/p", ""), base, "{url}");
        }
        assert_ne!(identifier("redis://a:1", "/q", ""), base);
    }
}
