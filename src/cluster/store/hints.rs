//! Adds the likely cause to errors of the etcd and Redis clients.

use super::{ClusterStoreError, Credentials, StoreKind};
use crate::os::tls;

/// The TLS alerts with which a server rejects a client certificate, or asks for one.
const CLIENT_CERTIFICATE_ALERTS: [&str; 4] =
    ["CertificateRequired", "BadCertificate", "UnsupportedCertificate", "UnknownCA"];

/// Adds advice to the `cause` of a connection that the server accepted but did not respond on. A
/// server that expects another protocol usually closes the connection without an explanation.
pub fn explain_connection(kind: StoreKind, uses_tls: bool, cause: &str) -> String {
    let advice = if CLIENT_CERTIFICATE_ALERTS.iter().any(|alert| cause.contains(alert)) {
        "set cluster.certFile and cluster.keyFile to a client certificate that the store trusts"
            .to_owned()
    } else if tls::is_unknown_ca(cause) {
        "check cluster.caFile".to_owned()
    } else if cause.contains("invalid peer certificate") {
        return cause.to_owned();
    } else if uses_tls {
        format!(
            "if this persists, check that this is the {kind} client port, use {kind}:// if it has \
             no TLS, and set cluster.certFile if it requires a client certificate"
        )
    } else {
        format!(
            "if this persists, check that this is the {kind} client port, and use {kind}s:// if it \
             requires TLS"
        )
    };
    format!("{cause}; {advice}")
}

/// Returns the error for denied access. It names the account, but not the password.
pub fn denied(credentials: Option<&Credentials>, cause: &str) -> ClusterStoreError {
    ClusterStoreError::Denied(match credentials {
        Some(Credentials { user, .. }) => format!("account {user}: {cause}"),
        None => format!("no credentials are configured: {cause}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_client_certificate_points_to_the_certificate_settings() {
        let text = explain_connection(StoreKind::Redis, true, "received fatal alert: UnknownCA");
        assert!(text.ends_with("a client certificate that the store trusts"), "{text}");
    }
}
