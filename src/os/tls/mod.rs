//! The options and errors of TLS connections. `backend` has the code that needs rustls.

#[cfg_attr(not(feature = "tls"), path = "disabled.rs")]
mod backend;
#[cfg(feature = "tls")]
mod pinned;
#[cfg(feature = "tls")]
pub mod relay;

use std::fmt::Display;
use std::path::{Path, PathBuf};

pub use self::backend::*;

/// The certificates and key with which a client verifies a server and identifies itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientOptions {
    /// CA certificates that are trusted in addition to the system's trust store.
    pub ca_file: Option<PathBuf>,
    /// Further trusted CA certificates, as PEM text.
    pub ca_pem: Option<String>,
    /// The SHA-256 hashes, in hex, of CAs that the server sends itself, and whose certificates are
    /// trusted for any host name. Only `client_config` uses them.
    pub ca_fingerprints: Vec<String>,
    /// The client's certificate, followed by any intermediate certificates. Requires `key_file`.
    pub cert_file: Option<PathBuf>,
    /// The unencrypted private key of the client's certificate.
    pub key_file: Option<PathBuf>,
}

/// A certificate or key file that cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("failed to load {}: {cause}", path.display())]
pub struct TlsError {
    /// The path of the file, or a description of a certificate that was given as text.
    pub path: PathBuf,
    /// Why the file cannot be used.
    pub cause: String,
}

impl TlsError {
    fn new(path: &Path, cause: impl Display) -> Self {
        Self { path: path.to_owned(), cause: cause.to_string() }
    }
}

/// Formats a connection error, and adds the likely cause if the TLS handshake failed.
///
/// Matches the text of rustls, not bargee's own. rustls has no variant for some of these causes,
/// and some callers have only the text. A mismatch only loses the advice. Code that decides
/// anything else must use the typed `certificate_problem`.
pub fn explain(error: &impl Display) -> String {
    const ADVICE: [(&str, &str); 6] = [
        ("InvalidContentType", "the server does not use TLS on this port"),
        ("certificate not valid yet", "this device's clock may be wrong"),
        ("certificate expired", "renew the certificate, or check this device's clock"),
        ("UnknownIssuer", "the certificate's CA is neither in the trust store nor in the CA file"),
        ("CaUsedAsEndEntity", "the server's certificate must not be a CA certificate"),
        ("UnsupportedCertVersion", "the certificate must be X.509 version 3, with extensions"),
    ];
    let text = error.to_string();
    // ureq starts the text of each I/O error with this prefix.
    let text = text.strip_prefix("io: ").unwrap_or(&text);
    match ADVICE.iter().find(|(symptom, _)| text.contains(symptom)) {
        Some((_, advice)) => format!("{text}; {advice}"),
        None => text.to_owned(),
    }
}

/// Returns true if the text of a connection error says that the server's certificate comes from a
/// CA that the client does not trust. Like [`explain`], matches the text of rustls, so use it only
/// to choose a hint.
pub fn is_unknown_ca(error: &str) -> bool {
    error.contains("UnknownIssuer")
}

/// Why a client rejected a server's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CertificateProblem {
    /// According to the device's clock, the certificate is not valid yet. An expired certificate
    /// counts as untrusted instead, because then the clock is probably right.
    ClockSkew,
    /// The certificate has an unknown CA, is for another host, or is invalid in another way.
    Untrusted,
}
