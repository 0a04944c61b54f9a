//! The TLS settings of nodes and coordinators: TLS 1.3 with Ed25519 certificates on both sides.
//! Sessions are never resumed, so every connection proves its key.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};

use super::Protocol;
use crate::cluster::pki::{self, PkiError, Subject};
use crate::domain::cluster::membership::{Authority, Der};
use crate::os::tls::provider;

/// The certificates with which one side identifies itself, its own first, and its private key.
pub(super) struct Credentials {
    pub chain: Vec<Der>,
    pub key: Der,
}

impl Credentials {
    /// Creates a key and a certificate for a coordinator. The chain includes the CA, because a
    /// joining device knows only its fingerprint.
    pub fn coordinator(authority: &Authority) -> Result<Self, PkiError> {
        let (ca, key) = (&authority.current, pki::generate_key()?);
        let certificate = pki::issue_coordinator(ca, &pki::public_key(&key)?)?;
        Ok(Self { chain: vec![certificate, ca.certificate.clone()], key })
    }

    pub fn into_rustls(self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        let chain = self.chain.into_iter().map(|der| CertificateDer::from(der.0));
        (chain.collect(), PrivateKeyDer::Pkcs8(self.key.0.into()))
    }
}

/// The CAs from which a client accepts a coordinator's certificate. The host name is not checked,
/// because every coordinator of a cluster may answer at any of its addresses.
#[derive(Debug)]
pub(super) enum Trust {
    /// These CA certificates.
    Authorities(Vec<Der>),
    /// The CA certificates that the server sends, if they have one of these fingerprints.
    Fingerprints(Vec<String>),
}

/// Returns the certificates of the CAs that a coordinator trusts.
pub(super) fn trusted_certificates(authority: &Authority) -> Vec<Der> {
    authority.trusted().map(|ca| ca.certificate.clone()).collect()
}

/// Returns the settings of a client that speaks `protocol`, and only to a coordinator.
pub(super) fn client_config(
    protocol: Protocol,
    credentials: Credentials,
    trust: Trust,
) -> io::Result<Arc<ClientConfig>> {
    let (chain, key) = credentials.into_rustls();
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_client_auth_cert(chain, key)
        .map_err(io::Error::other)?;
    config.alpn_protocols = vec![protocol.alpn().to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the settings of a coordinator's listener. Its handshake proves only that the client
/// holds the key in its certificate, so the caller must check who has signed that certificate.
pub(super) fn server_config(credentials: Credentials) -> io::Result<Arc<ServerConfig>> {
    let (chain, key) = credentials.into_rustls();
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .with_client_cert_verifier(Arc::new(AnyKeyHolder))
        .with_single_cert(chain, key)
        .map_err(io::Error::other)?;
    config.alpn_protocols = Protocol::ALL.map(|protocol| protocol.alpn().to_vec()).into();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authorities = match self {
            Self::Authorities(authorities) => authorities.clone(),
            Self::Fingerprints(fingerprints) => {
                let sent = intermediates.iter().map(|der| Der(der.to_vec()));
                sent.filter(|der| fingerprints.contains(&der.fingerprint())).collect()
            }
        };
        match pki::verify(&Der(end_entity.to_vec()), &authorities) {
            Ok(Subject::Coordinator) => Ok(ServerCertVerified::assertion()),
            Ok(Subject::Node(_)) => Err(CertificateError::InvalidPurpose.into()),
            Err(_) => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

/// Accepts any client certificate, because that of a joining device is self-signed.
#[derive(Debug)]
struct AnyKeyHolder;

impl ClientCertVerifier for AnyKeyHolder {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

fn verify_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    // A large RSA key would let an unauthenticated client use far more CPU time.
    if signature.scheme != SignatureScheme::ED25519 {
        return Err(CertificateError::BadSignature.into());
    }
    let algorithms = provider().signature_verification_algorithms;
    rustls::crypto::verify_tls13_signature(message, certificate, signature, &algorithms)
}
