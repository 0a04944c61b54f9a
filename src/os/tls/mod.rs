//! Loads certificates and keys, and builds the TLS settings of outgoing connections and of the API
//! listener. Each function reads its files when it is called, so call it only if TLS is in use.

pub mod relay;

use std::fmt::Display;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use super::open;
use crate::limits::PEM_FILE_BYTES;

/// The certificates and key with which a client verifies a server and identifies itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientOptions {
    /// CA certificates that are trusted in addition to the system's trust store.
    pub ca_file: Option<PathBuf>,
    /// Further trusted CA certificates, as PEM text.
    pub ca_pem: Option<String>,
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

/// A certificate chain and the private key that belongs to it.
struct Identity {
    certified: CertifiedKey,
    key_pem: Vec<u8>,
}

/// Returns the TLS settings for a ureq agent.
pub fn ureq_config(options: &ClientOptions) -> Result<ureq::tls::TlsConfig, TlsError> {
    use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
    let convert = |certificates: &[CertificateDer]| -> Vec<Certificate<'static>> {
        certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
    };
    let client_cert = options.identity()?.map(|Identity { certified, key_pem }| {
        let key = PrivateKey::from_pem(&key_pem).expect("the key was parsed when it was loaded");
        ClientCert::new_with_certs(&convert(&certified.cert), key)
    });
    let roots = RootCerts::Specific(Arc::new(convert(&options.trusted_certificates()?)));
    let builder = TlsConfig::builder().unversioned_rustls_crypto_provider(provider());
    Ok(builder.root_certs(roots).client_cert(client_cert).build())
}

/// Returns TLS settings for a ureq agent that accepts any server certificate.
pub fn unverified_ureq_config() -> ureq::tls::TlsConfig {
    let builder = ureq::tls::TlsConfig::builder().unversioned_rustls_crypto_provider(provider());
    builder.disable_verification(true).build()
}

/// Returns the TLS settings for a client that uses rustls directly.
pub fn client_config(options: &ClientOptions) -> Result<Arc<ClientConfig>, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(options.trusted_certificates()?);
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_root_certificates(roots);
    Ok(Arc::new(match options.identity()? {
        Some(identity) => builder.with_client_cert_resolver(identity.into_resolver()),
        None => builder.with_no_client_auth(),
    }))
}

/// Returns the TLS settings for a server. Clients are not asked for a certificate.
pub fn server_config(cert_file: &Path, key_file: &Path) -> Result<Arc<ServerConfig>, TlsError> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_no_client_auth()
        .with_cert_resolver(Identity::load(cert_file, key_file)?.into_resolver());
    Ok(Arc::new(config))
}

/// Formats a connection error, and adds the likely cause if the TLS handshake failed. Works on
/// the error's text, because each client library wraps the errors of rustls in its own way.
pub fn explain(error: &impl Display) -> String {
    const ADVICE: [(&str, &str); 5] = [
        ("InvalidContentType", "the server does not use TLS on this port"),
        ("certificate not valid yet", "this device's clock may be wrong"),
        ("certificate expired", "renew the certificate, or check this device's clock"),
        ("UnknownIssuer", "the certificate's CA is neither in the trust store nor in the CA file"),
        ("CaUsedAsEndEntity", "the server's certificate must not be a CA certificate"),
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
/// CA that the client does not trust.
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

/// Returns why ureq rejected the server's certificate, or `None` if `error` has another cause.
pub fn certificate_problem(error: &ureq::Error) -> Option<CertificateProblem> {
    let cause = match error {
        ureq::Error::Rustls(cause) => cause,
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref::<rustls::Error>()?,
        _ => return None,
    };
    match cause {
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        ) => Some(CertificateProblem::ClockSkew),
        rustls::Error::InvalidCertificate(_) => Some(CertificateProblem::Untrusted),
        _ => None,
    }
}

impl ClientOptions {
    /// Returns the certificates of the system's trust store, `ca_file` and `ca_pem`. Errors in the
    /// trust store are ignored, because many devices have none and need only their own CA.
    fn trusted_certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let check = |der: &CertificateDer| RootCertStore::empty().add(der.clone());
        let mut trusted = rustls_native_certs::load_native_certs().certs;
        trusted.retain(|der| check(der).is_ok());
        let file = self.ca_file.as_deref().map(|path| (path, read_certificates(path)));
        let name = Path::new("the CA certificate");
        let inline =
            self.ca_pem.as_ref().map(|pem| (name, parse_certificates(name, pem.as_bytes())));
        for (path, certificates) in file.into_iter().chain(inline) {
            let certificates = certificates?;
            certificates.iter().try_for_each(check).map_err(|error| TlsError::new(path, error))?;
            trusted.extend(certificates);
        }
        Ok(trusted)
    }

    fn identity(&self) -> Result<Option<Identity>, TlsError> {
        match (&self.cert_file, &self.key_file) {
            (Some(cert_file), Some(key_file)) => Identity::load(cert_file, key_file).map(Some),
            (Some(path), None) | (None, Some(path)) => {
                Err(TlsError::new(path, "a client certificate and its key must both be set"))
            }
            (None, None) => Ok(None),
        }
    }
}

impl Identity {
    fn load(cert_file: &Path, key_file: &Path) -> Result<Self, TlsError> {
        let (chain, key_pem) = (read_certificates(cert_file)?, read(key_file)?);
        // The PEM parser's error is left out, because it may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(&key_pem).map_err(|_| {
            TlsError::new(key_file, "the file contains no unencrypted private key in PEM format")
        })?;
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(certified) => Ok(Self { certified, key_pem }),
            Err(rustls::Error::InconsistentKeys(_)) => {
                let cause = format!("the key does not belong to {}", cert_file.display());
                Err(TlsError::new(key_file, cause))
            }
            Err(rustls::Error::InvalidCertificate(cause)) => {
                Err(TlsError::new(cert_file, format!("invalid certificate: {cause}")))
            }
            Err(error) => Err(TlsError::new(key_file, error)),
        }
    }

    fn into_resolver(self) -> Arc<SingleCertAndKey> {
        Arc::new(self.certified.into())
    }
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange, but is small and portable")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    parse_certificates(path, &read(path)?)
}

fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(TlsError::new(path, "the file is not a list of certificates in PEM format")),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    match open::file(path).and_then(|file| file.take(PEM_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= PEM_FILE_BYTES => Ok(bytes),
        Ok(_) => Err(TlsError::new(path, format!("the file has more than {PEM_FILE_BYTES} bytes"))),
        Err(error) => Err(TlsError::new(path, error)),
    }
}
