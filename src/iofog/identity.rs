//! The node's identity at an ioFog Controller, and the `Authorization` header that proves it.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::{SystemRandom, generate};
use ring::signature::Ed25519KeyPair;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::domain::ids::Uid;
use crate::limits::CONTROLLER_JWT_LIFETIME_MS;

/// The result of provisioning, as stored in `identity.json`. Has no `Debug` implementation, so that
/// the credential cannot be logged by accident.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The ioFog Controller's scheme, host and port.
    pub url: String,
    /// The ID under which the ioFog Controller knows this node.
    pub uuid: String,
    pub(super) credential: Credential,
    /// CA certificates in PEM format that are trusted in addition to the system's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ca: Option<String>,
}

/// The secret that an ioFog Controller issues once, during provisioning.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Credential {
    /// A fixed token, issued by Controller 3.0.
    Token(String),
    /// An Ed25519 key as a base64-encoded JSON Web Key, issued by Controller 3.5 and later.
    PrivateKey(String),
}

impl Identity {
    /// Checks that the node's ID and credential can be used in requests and in messages.
    pub(super) fn validate(&self) -> Result<(), &'static str> {
        let is_printable = |text: &str, max_bytes| {
            (1..=max_bytes).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
        };
        match &self.credential {
            _ if !is_printable(&self.uuid, 64) => Err("the agent ID is invalid"),
            Credential::Token(token) if is_printable(token, 1_024) => Ok(()),
            Credential::Token(_) => Err("the token is invalid"),
            Credential::PrivateKey(key) => parse_key(key).map(drop),
        }
    }

    /// Returns the `Authorization` header for one request. `now_ms` is the Unix time on the ioFog
    /// Controller's clock. The Controller accepts each JSON Web Token (JWT) only once.
    pub(super) fn authorization(&self, now_ms: u64) -> Result<String, &'static str> {
        let key = match &self.credential {
            Credential::Token(token) => return Ok(token.clone()),
            Credential::PrivateKey(key) => parse_key(key)?,
        };
        let random = generate(&SystemRandom::new()).map_err(|_| "no random numbers available")?;
        // There is no `nbf` claim, because the Controller allows no clock skew for it.
        let claims = json!({
            "sub": self.uuid,
            "iss": "iofog-agent",
            "jti": Uid::from_random(random.expose()).as_str(),
            "iat": now_ms / 1_000,
            "exp": now_ms.saturating_add(CONTROLLER_JWT_LIFETIME_MS) / 1_000,
        });
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"EdDSA","typ":"JWT"}"#);
        let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
        Ok(format!("Bearer {signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()))))
    }
}

fn parse_key(encoded: &str) -> Result<Ed25519KeyPair, &'static str> {
    let parse = || {
        let jwk: Value = serde_json::from_slice(&STANDARD.decode(encoded).ok()?).ok()?;
        let part = |name: &str| URL_SAFE_NO_PAD.decode(jwk[name].as_str()?).ok();
        Ed25519KeyPair::from_seed_and_public_key(&part("d")?, &part("x")?).ok()
    };
    parse().ok_or("the private key is not an Ed25519 JSON Web Key")
}

#[cfg(test)]
pub(super) mod tests {
    use ring::signature::{ED25519, UnparsedPublicKey};

    use super::*;

    // The example key of RFC 8037, appendix A.1.
    const SEED: &str = "nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A";
    const PUBLIC_KEY: &str = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";

    fn private_key(public_key: &str) -> Credential {
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "d": SEED, "x": public_key});
        Credential::PrivateKey(STANDARD.encode(jwk.to_string()))
    }

    pub fn identity(url: &str) -> Identity {
        let credential = private_key(PUBLIC_KEY);
        Identity { url: url.to_owned(), uuid: "agent-1".to_owned(), credential, ca: None }
    }

    /// Verifies the signature of the JWT in an `Authorization` header, and returns its claims.
    pub fn verified_claims(authorization: &str) -> Value {
        let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).unwrap();
        let jwt = authorization.strip_prefix("Bearer ").unwrap();
        let (signed, signature) = jwt.rsplit_once('.').unwrap();
        let key = UnparsedPublicKey::new(&ED25519, decode(PUBLIC_KEY));
        key.verify(signed.as_bytes(), &decode(signature)).unwrap();
        let (header, claims) = signed.split_once('.').unwrap();
        assert_eq!(decode(header), br#"{"alg":"EdDSA","typ":"JWT"}"#);
        serde_json::from_slice(&decode(claims)).unwrap()
    }

    #[test]
    fn each_jwt_is_signed_has_its_own_id_and_uses_the_given_time() {
        let [mut first, second] =
            [(); 2].map(|()| verified_claims(&identity("").authorization(5_000_999).unwrap()));
        assert_ne!(first.as_object_mut().unwrap().remove("jti").unwrap(), second["jti"]);
        assert_eq!(
            first,
            json!({"sub": "agent-1", "iss": "iofog-agent", "iat": 5000, "exp": 5600})
        );
    }

    #[test]
    fn token_is_sent_without_a_scheme() {
        let identity = Identity { credential: Credential::Token("abc".into()), ..identity("") };
        assert_eq!(identity.authorization(0).as_deref(), Ok("abc"));
    }

    #[test]
    fn unusable_id_or_credential_is_rejected() {
        assert_eq!(identity("").validate(), Ok(()));
        assert!(Identity { uuid: "a\x1b[2J".into(), ..identity("") }.validate().is_err());
        for credential in [
            Credential::Token("a\r\nHost: b".into()),
            Credential::Token(String::new()),
            Credential::PrivateKey("e30=".into()),
            private_key(SEED),
        ] {
            assert!(Identity { credential, ..identity("") }.validate().is_err());
        }
    }
}
