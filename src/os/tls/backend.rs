//! Loads certificates and keys, and sets up TLS for outgoing connections and for the API listener.
//! Each function reads its files when it is called, so call it only if TLS is in use.

use std::io::{self, ErrorKind, Read};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConnection, RootCertStore, ServerConnection};
pub use rustls::{ClientConfig, ServerConfig};

use super::pinned::PinnedCa;
use super::relay::RelayThread;
use super::{CertificateProblem, ClientOptions, TlsError, explain};
use crate::limits::PEM_FILE_BYTES;
use crate::os::{clock, open};
use crate::util::text::BOM;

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
        .expect("ring supports the default TLS versions");
    let builder = if options.ca_fingerprints.is_empty() {
        builder.with_root_certificates(roots)
    } else {
        let algorithms = provider().signature_verification_algorithms;
        let verifier =
            PinnedCa { fingerprints: options.ca_fingerprints.clone(), roots, algorithms };
        builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
    };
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

/// The server side of a listener's TLS connections.
pub struct TlsServer {
    config: Arc<ServerConfig>,
    relay: RelayThread,
}

impl TlsServer {
    /// Starts the thread that encrypts the connections, which drops `guard` when it exits.
    pub(crate) fn start(config: Arc<ServerConfig>, guard: impl Send + 'static) -> io::Result<Self> {
        Ok(Self { config, relay: RelayThread::spawn(guard)? })
    }

    /// Takes over a client's connection, and returns a blocking socket for its plaintext.
    pub(crate) fn accept(&self, stream: TcpStream) -> io::Result<UnixStream> {
        let tls = ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?;
        self.relay.add(tls.into(), stream)
    }
}

/// Starts TLS on a connection to `host`, and returns a blocking socket for its plaintext.
pub(crate) fn connect(
    config: &Arc<ClientConfig>,
    host: &str,
    mut stream: TcpStream,
    timeout: Duration,
) -> io::Result<UnixStream> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
    handshake(&mut tls, &mut stream, timeout)?;
    RelayThread::spawn(())?.add(tls.into(), stream)
}

/// Completes the TLS handshake within `timeout`, however slowly the server sends its bytes.
fn handshake(
    tls: &mut ClientConnection,
    stream: &mut TcpStream,
    timeout: Duration,
) -> io::Result<()> {
    let started_ms = clock::boot_ms();
    let timed_out = || io::Error::new(ErrorKind::TimedOut, "the TLS handshake timed out");
    stream.set_write_timeout(Some(timeout))?;
    while tls.is_handshaking() {
        let remaining =
            timeout.saturating_sub(Duration::from_millis(clock::boot_ms() - started_ms));
        if remaining.is_zero() {
            return Err(timed_out());
        }
        stream.set_read_timeout(Some(remaining))?;
        match if tls.wants_write() { tls.write_tls(stream) } else { tls.read_tls(stream) } {
            Ok(0) => return Err(io::Error::other("the server ended the TLS handshake")),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(timed_out()),
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        tls.process_new_packets().map_err(|error| match error {
            rustls::Error::InvalidMessage(_) => io::Error::other("the server does not use TLS"),
            error => io::Error::other(error),
        })?;
    }
    Ok(())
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
        let (chain, key_pem) =
            (read_certificates(cert_file)?, without_byte_order_marks(&read(key_file)?));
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
                Err(TlsError::new(cert_file, explain(&format!("invalid certificate: {cause}"))))
            }
            Err(error) => Err(TlsError::new(key_file, error)),
        }
    }

    fn into_resolver(self) -> Arc<SingleCertAndKey> {
        Arc::new(self.certified.into())
    }
}

#[expect(deprecated, reason = "ring has no post-quantum key exchange, but is small and portable")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    parse_certificates(path, &read(path)?)
}

fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let pem = without_byte_order_marks(pem);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(TlsError::new(path, "the file is not a list of certificates in PEM format")),
    }
}

/// Removes the byte order marks from PEM text, which has one for each file that it was joined from.
/// The parser would silently skip the certificate after a mark.
fn without_byte_order_marks(pem: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(pem).replace(BOM, "").into_bytes()
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    match open::file(path).and_then(|file| file.take(PEM_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= PEM_FILE_BYTES => Ok(bytes),
        Ok(_) => Err(TlsError::new(path, format!("the file has more than {PEM_FILE_BYTES} bytes"))),
        Err(error) => Err(TlsError::new(path, error)),
    }
}
