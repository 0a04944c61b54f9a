//! Finds and verifies the signatures that `cosign sign --key` stores next to an image.
//!
//! cosign 2 signs a "simple signing" document and stores it under the tag `sha256-HEX.sig`.
//! cosign 3 signs an in-toto statement in a DSSE envelope, and stores it as a referrer in a
//! Sigstore bundle. No transparency log or certificate is involved, so no clock is needed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use super::{Descriptor, Error, ErrorKind, Repository, Result};
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::Digest;
use crate::domain::spec::trust::{PublicKey, Signer};
use crate::limits;

const SIMPLE_SIGNING: &str = "application/vnd.dev.cosign.simplesigning.v1+json";
const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const IN_TOTO: &str = "application/vnd.in-toto+json";
/// The predicate of a signature. An attestation, such as a scan report, has another one.
const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

/// The result of looking for a signature.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// This key has signed the image.
    SignedBy(Signer),
    /// The registry has no signature for the image.
    Unsigned,
    /// Each signature is invalid, is from another key, or is for other content.
    NoMatch,
}

/// Looks for a signature of any of the manifests `subjects` by any of `keys`.
///
/// # Errors
/// The first failed request, if no valid signature was found.
pub fn verify(
    repository: &mut Repository,
    subjects: &[&Digest],
    keys: &[PublicKey],
) -> Result<Verdict> {
    let mut search = Search { repository, keys, reads: 0, has_signatures: false, error: None };
    match (subjects.iter().find_map(|subject| search.check_subject(subject)), search.error) {
        (Some(signer), _) => Ok(Verdict::SignedBy(signer)),
        (None, Some(error)) => Err(error),
        (None, None) if search.has_signatures => Ok(Verdict::NoMatch),
        (None, None) => Ok(Verdict::Unsigned),
    }
}

struct Search<'a> {
    repository: &'a mut Repository,
    keys: &'a [PublicKey],
    reads: usize,
    has_signatures: bool,
    error: Option<Error>,
}

impl Search<'_> {
    fn check_subject(&mut self, subject: &Digest) -> Option<Signer> {
        if let Some(signer) = self.check_manifest(&format!("sha256-{}.sig", subject.hex()), subject)
        {
            return Some(signer);
        }
        let mut referrers = self.read(|repository| repository.referrers(subject))?;
        // The type only orders the referrers, because cosign lists a bundle under the type of its
        // empty configuration in the fallback index.
        let likely = [Some(BUNDLE), Some("application/vnd.oci.empty.v1+json")];
        referrers.sort_by_key(|referrer| !likely.contains(&referrer.artifact_type.as_deref()));
        referrers.iter().find_map(|referrer| self.check_manifest(referrer.digest.as_str(), subject))
    }

    fn check_manifest(&mut self, reference: &str, subject: &Digest) -> Option<Signer> {
        let manifest = self.read(|repository| repository.manifest(reference))?;
        manifest.layers.iter().find_map(|layer| self.check_layer(layer, subject))
    }

    fn check_layer(&mut self, layer: &Descriptor, subject: &Digest) -> Option<Signer> {
        let is_bundle = layer.media_type == BUNDLE;
        if !is_bundle && layer.media_type != SIMPLE_SIGNING || layer.size > limits::SIGNATURE_BYTES
        {
            return None;
        }
        self.has_signatures = true;
        let content = self.read(|repository| repository.blob(layer))?;
        let (message, signature) = match is_bundle {
            true => open_bundle(&content, subject)?,
            false => open_simple_signing(content, layer, subject)?,
        };
        self.keys.iter().find(|key| is_valid(key, &message, &signature)).map(PublicKey::signer)
    }

    /// Makes a request. Returns `None` if it fails or the search has ended.
    fn read<T>(&mut self, request: impl FnOnce(&mut Repository) -> Result<T>) -> Option<T> {
        // One damaged artifact must not hide a valid one, but after a failure of the link or the
        // registry, each further request would only wait as long.
        let is_down = self.error.as_ref().is_some_and(|it| matches!(it.kind, ErrorKind::Pull(_)));
        if is_down || self.reads == limits::SIGNATURE_REQUESTS {
            return None;
        }
        self.reads += 1;
        match request(self.repository) {
            Ok(value) => return Some(value),
            Err(Error { kind: ErrorKind::Pull(PullErrorReason::NotFound), .. }) => {}
            Err(error) => self.error = Some(error),
        }
        None
    }
}

/// Returns the signed message and its signature, if `payload` approves the image `subject`.
fn open_simple_signing(
    payload: Vec<u8>,
    layer: &Descriptor,
    subject: &Digest,
) -> Option<(Vec<u8>, Vec<u8>)> {
    let signature = STANDARD.decode(layer.annotations.get(SIGNATURE_ANNOTATION)?).ok()?;
    let document: Value = serde_json::from_slice(&payload).ok()?;
    let approves = document["critical"]["type"] == "cosign container image signature"
        && document["critical"]["image"]["docker-manifest-digest"] == subject.as_str();
    approves.then_some((payload, signature))
}

/// Returns the signed message and its signature, if `bundle` approves the image `subject`.
fn open_bundle(bundle: &[u8], subject: &Digest) -> Option<(Vec<u8>, Vec<u8>)> {
    let bundle: Value = serde_json::from_slice(bundle).ok()?;
    let envelope = &bundle["dsseEnvelope"];
    let payload = STANDARD.decode(envelope["payload"].as_str()?).ok()?;
    // The envelope of a bundle has exactly one signature.
    let signature = STANDARD.decode(envelope["signatures"][0]["sig"].as_str()?).ok()?;
    let statement: Value = serde_json::from_slice(&payload).ok()?;
    let approves = statement["predicateType"] == SIGN_PREDICATE
        && statement["subject"]
            .as_array()?
            .iter()
            .any(|it| it["digest"]["sha256"] == subject.hex());
    // DSSE signs the payload's type too, so the signature of any other type is invalid here.
    let header = format!("DSSEv1 {} {IN_TOTO} {} ", IN_TOTO.len(), payload.len());
    approves.then(|| ([header.as_bytes(), payload.as_slice()].concat(), signature))
}

#[cfg(feature = "tls")]
fn is_valid(key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
    use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key.point()).verify(message, signature).is_ok()
}

/// A build without `tls` rejects a configuration with keys.
#[cfg(not(feature = "tls"))]
fn is_valid(_: &PublicKey, _: &[u8], _: &[u8]) -> bool {
    false
}
