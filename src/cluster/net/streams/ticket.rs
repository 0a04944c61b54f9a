//! The one-time IDs with which a node answers a request for a stream.
//!
//! A ticket has the form `ID.SIGNATURE.COORDINATOR`. The signature binds it to one node, and lets
//! any coordinator reject a forged ticket without contacting the coordinator that it names.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::domain::cluster::membership::{Authority, Ca};
use crate::domain::ids::NodeName;

/// The node for which a ticket is issued.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Recipient {
    pub name: NodeName,
    /// The fingerprint of the node's public key. A removed node's name can be given to another key.
    pub key: String,
}

/// Returns a ticket with which `node` reaches the coordinator that is registered as `issuer`.
pub fn issue(authority: &Authority, random: [u8; 16], node: &Recipient, issuer: &str) -> String {
    let id = URL_SAFE_NO_PAD.encode(random);
    let signature = hmac::sign(&key(&authority.current), &signed_bytes(&id, node, issuer));
    format!("{id}.{}.{issuer}", URL_SAFE_NO_PAD.encode(signature))
}

/// Returns the address of the coordinator that issued `ticket`, or `None` unless a coordinator of
/// this cluster issued it for `node`.
pub fn verify<'a>(authority: &Authority, ticket: &'a str, node: &Recipient) -> Option<&'a str> {
    let (id, rest) = ticket.split_once('.')?;
    let (signature, issuer) = rest.split_once('.')?;
    let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
    let signed = signed_bytes(id, node, issuer);
    let is_valid =
        authority.trusted().any(|ca| hmac::verify(&key(ca), &signed, &signature).is_ok());
    is_valid.then_some(issuer)
}

/// Returns the signing key. The CA's private key is a secret that only the coordinators share.
fn key(ca: &Ca) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &ca.key.0)
}

fn signed_bytes(id: &str, node: &Recipient, issuer: &str) -> Vec<u8> {
    ["bargee stream ticket", node.name.as_str(), &node.key, issuer, id].join("\0").into_bytes()
}
