//! Gets a node's certificate from a coordinator, in exchange for a join token.

use std::io;

use crate::api::backend::{BackendError, BackendResult};
use crate::api::wire::JoinErrorReason;
use crate::cluster::identity::IdentityFile;
use crate::cluster::net::{self, DialError, DialErrorKind};
use crate::cluster::pki;
use crate::domain::cluster::membership::{
    Der, Enrollment, JoinToken, Joined, Refusal, RefusalReason,
};
use crate::domain::ids::NodeName;
use crate::limits;

/// The number of hex digits of a key's fingerprint in a node's name.
const FINGERPRINT_DIGITS: usize = 8;

/// The name that a device asks for. A token for one node overrides it.
#[derive(Clone, Copy)]
pub enum Naming<'a> {
    Exact(&'a str),
    /// This host name with the key's fingerprint appended, for devices that share a disk image.
    Unique(&'a str),
}

impl Naming<'_> {
    fn name_for(self, public_key: &Der) -> Result<NodeName, &'static str> {
        match self {
            Self::Exact(name) => NodeName::parse(name),
            Self::Unique(host) => {
                let length = limits::NODE_BYTES - FINGERPRINT_DIGITS - 1;
                let fingerprint = public_key.fingerprint();
                NodeName::parse(&format!("{host:.length$}-{fingerprint:.FINGERPRINT_DIGITS$}"))
            }
        }
    }
}

/// Parses the text of a join token. The error contains nothing of the text.
pub fn parse_token(text: &str) -> BackendResult<JoinToken> {
    let invalid = |rule: &str| BackendError::Join(JoinErrorReason::InvalidToken, rule.to_owned());
    text.parse().map_err(invalid)
}

/// Joins the cluster of `token` and stores the enrollment. The key is stored before the request, so
/// an interrupted join can be repeated. If this fails, an earlier enrollment stays in effect.
pub fn join(identity: &IdentityFile, token: &JoinToken, naming: Naming) -> BackendResult<Joined> {
    let earlier = identity.enrollment();
    if let Some(earlier) = earlier.as_ref().filter(|earlier| !is_same_cluster(earlier, token)) {
        let message = format!(
            "this device is node {} of another cluster, at {}; run `bargee cluster leave` first",
            earlier.name,
            earlier.addresses.join(", ")
        );
        return Err(BackendError::Join(JoinErrorReason::OtherCluster, message));
    }
    let naming = earlier.as_ref().map_or(naming, |earlier| Naming::Exact(earlier.name.as_str()));
    let request = |key: io::Result<Der>| -> BackendResult<_> {
        let key = key.map_err(local_failure)?;
        let name = naming.name_for(&pki::public_key(&key).map_err(local_failure)?);
        net::join(token, &key, &name.map_err(local_failure)?).map_err(dial_failure)
    };
    let (mut response, mut address) = request(identity.key())?;
    if response.as_ref().is_err_and(|refusal| refusal.reason == RefusalReason::Revoked) {
        (response, address) = request(identity.replace_key())?;
    }
    let joined = response.map_err(refused)?;
    identity.set_enrollment(joined.enrollment.clone()).map_err(local_failure)?;
    if let Err(error) = identity.set_last_address(&address) {
        log::warn!("cluster: {error}");
    }
    log::info!("cluster: joined at {address} as node {}", joined.enrollment.name);
    Ok(joined)
}

/// Returns true if `token` names one of the node's CAs or addresses. The CA alone would not do,
/// because a node that has missed a forced rotation must be able to join again.
fn is_same_cluster(enrollment: &Enrollment, token: &JoinToken) -> bool {
    enrollment.authorities.iter().any(|ca| token.authorities.contains(&ca.fingerprint()))
        || enrollment.addresses.iter().any(|address| token.addresses.contains(address))
}

fn local_failure(cause: impl std::fmt::Display) -> BackendError {
    BackendError::Unavailable(format!("failed to join: {cause}"))
}

fn dial_failure(error: DialError) -> BackendError {
    let reason = match error.kind {
        DialErrorKind::WrongCa => JoinErrorReason::WrongCa,
        DialErrorKind::Unreachable | DialErrorKind::Incompatible => JoinErrorReason::Unreachable,
        DialErrorKind::Identity => return local_failure(error),
    };
    BackendError::Join(reason, error.message)
}

fn refused(Refusal { reason, message }: Refusal) -> BackendError {
    let reason = match reason {
        RefusalReason::UnknownToken => JoinErrorReason::UnknownToken,
        RefusalReason::TokenExpired => JoinErrorReason::TokenExpired,
        RefusalReason::TokenUsed => JoinErrorReason::TokenUsed,
        RefusalReason::NameTaken => JoinErrorReason::NameTaken,
        RefusalReason::NameReserved => JoinErrorReason::NameReserved,
        RefusalReason::Unavailable => JoinErrorReason::Unavailable,
        _ => JoinErrorReason::Other,
    };
    BackendError::Join(reason, format!("failed to join: {message}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unique_name_fits_even_the_longest_host_name() {
        let key = Der(b"key".to_vec());
        assert_eq!(Naming::Unique("pi").name_for(&key).unwrap().as_str(), "pi-2c70e12b");
        let longest = "h".repeat(limits::NODE_BYTES);
        assert!(Naming::Unique(&longest).name_for(&key).unwrap().as_str().ends_with("h-2c70e12b"));
    }
}
