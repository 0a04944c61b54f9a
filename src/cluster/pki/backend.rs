//! The code that needs rcgen and webpki.

use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKeyData, SanType, SignatureAlgorithm,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::PkiError;
use crate::domain::cluster::membership::{Ca, Der};
use crate::domain::ids::NodeName;
use crate::os::tls;

/// The subject alternative name of every coordinator.
const COORDINATOR_URI: &str = "bargee:coordinator";
/// The start of a node's subject alternative name, which ends with the node's name.
const NODE_URI_PREFIX: &str = "bargee:node:";
/// The Unix time at which certificates are verified instead of the current time. It lies within
/// rcgen's default validity, from 1975 to 4096.
const VERIFICATION_TIME: Duration = Duration::from_secs(1_700_000_000);
/// The length of an Ed25519 public key, which is the end of its SubjectPublicKeyInfo.
const RAW_KEY_BYTES: usize = 32;

/// The holder of a certificate that a cluster's CA has signed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    /// Any coordinator of the cluster.
    Coordinator,
    /// The node with this name.
    Node(NodeName),
}

/// An Ed25519 public key without its ASN.1 header.
struct RawKey<'a>(&'a [u8]);

impl PublicKeyData for RawKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}

impl From<rcgen::Error> for PkiError {
    fn from(error: rcgen::Error) -> Self {
        Self(format!("failed to create a key or certificate: {error}"))
    }
}

impl From<webpki::Error> for PkiError {
    fn from(error: webpki::Error) -> Self {
        Self(format!("invalid certificate: {error}"))
    }
}

/// Returns a new private key.
pub fn generate_key() -> Result<Der, PkiError> {
    Ok(Der(KeyPair::generate_for(&PKCS_ED25519)?.serialize_der()))
}

/// Returns the public key of a private key.
pub fn public_key(private: &Der) -> Result<Der, PkiError> {
    Ok(Der(key_pair(private)?.subject_public_key_info()))
}

/// Returns the public key in a certificate, without verifying the certificate.
pub fn certified_key(certificate: &Der) -> Result<Der, PkiError> {
    let der = CertificateDer::from(certificate.0.as_slice());
    let key = EndEntityCert::try_from(&der)?.subject_public_key_info();
    Ok(Der(key.to_vec()))
}

/// Returns a new CA.
pub fn create_ca() -> Result<Ca, PkiError> {
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let certificate = ca_params(&key).self_signed(&key)?;
    Ok(Ca { certificate: Der(certificate.der().to_vec()), key: Der(key.serialize_der()) })
}

/// Returns a certificate for the node `name`. The same arguments give the same certificate.
pub fn issue_node(ca: &Ca, name: &NodeName, public: &Der) -> Result<Der, PkiError> {
    let uri = format!("{NODE_URI_PREFIX}{name}");
    issue(ca, &uri, vec![ExtendedKeyUsagePurpose::ClientAuth], public)
}

/// Returns a certificate with which a coordinator serves nodes and connects to other coordinators.
pub fn issue_coordinator(ca: &Ca, public: &Der) -> Result<Der, PkiError> {
    let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    issue(ca, COORDINATOR_URI, usages, public)
}

/// Returns a certificate with which a device that has not joined proves that it holds its key.
pub fn self_signed(private: &Der) -> Result<Der, PkiError> {
    let mut params = named("bargee device");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    Ok(Der(params.self_signed(&key_pair(private)?)?.der().to_vec()))
}

/// Returns the holder of `certificate`. Fails unless one of the CA certificates in `authorities`
/// has signed it directly.
pub fn verify(certificate: &Der, authorities: &[Der]) -> Result<Subject, PkiError> {
    let authorities: Vec<_> =
        authorities.iter().map(|ca| CertificateDer::from(ca.0.as_slice())).collect();
    let anchors: Vec<_> =
        authorities.iter().filter_map(|ca| webpki::anchor_from_trusted_cert(ca).ok()).collect();
    let der = CertificateDer::from(certificate.0.as_slice());
    let parsed = EndEntityCert::try_from(&der)?;
    let algorithms = tls::provider().signature_verification_algorithms.all;
    let time = UnixTime::since_unix_epoch(VERIFICATION_TIME);
    parsed.verify_for_usage(
        algorithms,
        &anchors,
        &[],
        time,
        KeyUsage::client_auth(),
        None,
        None,
    )?;
    let uri = parsed.valid_uri_names().next().unwrap_or_default();
    match uri.strip_prefix(NODE_URI_PREFIX).map(NodeName::parse) {
        Some(Ok(name)) => Ok(Subject::Node(name)),
        None if uri == COORDINATOR_URI => Ok(Subject::Coordinator),
        _ => Err(PkiError("the certificate names neither a node nor a coordinator".to_owned())),
    }
}

fn issue(
    ca: &Ca,
    uri: &str,
    usages: Vec<ExtendedKeyUsagePurpose>,
    public: &Der,
) -> Result<Der, PkiError> {
    let raw = RawKey(&public.0[public.0.len().saturating_sub(RAW_KEY_BYTES)..]);
    if raw.0.len() != RAW_KEY_BYTES || raw.subject_public_key_info() != public.0 {
        return Err(PkiError("the public key is not an Ed25519 key".to_owned()));
    }
    let mut params = named("bargee");
    params.subject_alt_names = vec![SanType::URI(Ia5String::try_from(uri)?)];
    params.extended_key_usages = usages;
    let key = key_pair(&ca.key)?;
    let issuer = Issuer::new(ca_params(&key), key);
    Ok(Der(params.signed_by(&raw, &issuer)?.der().to_vec()))
}

/// Returns the fields of a CA's certificate. They are derived from the key again for each
/// certificate that the CA signs, so changing the name would break existing clusters.
fn ca_params(key: &KeyPair) -> CertificateParams {
    let fingerprint = Der(key.subject_public_key_info()).fingerprint();
    let mut params = named(&format!("bargee CA {}", &fingerprint[..8]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn key_pair(private: &Der) -> Result<KeyPair, PkiError> {
    KeyPair::try_from(private.0.as_slice())
        .map_err(|error| PkiError(format!("invalid private key: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_names_its_holder_only_to_those_who_trust_its_ca() {
        let (ca, other) = (create_ca().unwrap(), create_ca().unwrap());
        let both = [other.certificate.clone(), ca.certificate.clone()];
        let key = generate_key().unwrap();
        let public = public_key(&key).unwrap();
        let name = NodeName::parse("coordinator").unwrap();
        let node = issue_node(&ca, &name, &public).unwrap();
        assert_eq!(verify(&node, &both), Ok(Subject::Node(name)));
        assert_eq!(certified_key(&node), Ok(public.clone()));
        let coordinator = issue_coordinator(&ca, &public).unwrap();
        assert_eq!(verify(&coordinator, &both), Ok(Subject::Coordinator));

        assert!(verify(&node, &both[..1]).is_err());
        assert!(verify(&self_signed(&key).unwrap(), &both).is_err());
        assert!(verify(&ca.certificate, &both).is_err());
    }

    #[test]
    fn node_cannot_sign_certificates() {
        let (ca, key) = (create_ca().unwrap(), generate_key().unwrap());
        let public = public_key(&key).unwrap();
        let certificate = issue_node(&ca, &NodeName::parse("a").unwrap(), &public).unwrap();
        let forged = issue_coordinator(&Ca { certificate, key }, &public).unwrap();
        assert!(verify(&forged, &[ca.certificate]).is_err());
    }

    #[test]
    fn only_ed25519_keys_are_certified() {
        let (ca, name) = (create_ca().unwrap(), NodeName::parse("a").unwrap());
        for public in [Vec::new(), KeyPair::generate().unwrap().subject_public_key_info()] {
            assert!(issue_node(&ca, &name, &Der(public)).is_err());
        }
    }
}
