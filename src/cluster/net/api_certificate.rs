//! The certificate with which a coordinator serves its HTTP API if `api.clusterTls` is set.

use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::tls::Credentials;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::membership::Der;
use crate::os::tls::provider;

/// Issues a certificate from the cluster's current CA when a client first needs it.
struct Resolver {
    coordinator: Option<Coordinator>,
    /// The CA's certificate, and the chain and key that were issued with it.
    issued: Mutex<Option<(Der, Arc<CertifiedKey>)>>,
}

/// Returns the TLS settings of the API's TCP listener. Handshakes fail until there is a
/// `coordinator` that has the cluster's CA.
pub fn api_server_config(coordinator: Option<Coordinator>) -> io::Result<Arc<ServerConfig>> {
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver { coordinator, issued: Mutex::default() }));
    Ok(Arc::new(config))
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let authority = self.coordinator.as_ref()?.authority()?;
        let (ca, mut issued) = (&authority.current.certificate, self.issued.lock());
        if issued.as_ref().is_none_or(|(issuer, _)| issuer != ca) {
            let (chain, key) = Credentials::coordinator(&authority).ok()?.into_rustls();
            let certified = CertifiedKey::from_der(chain, key, &provider()).ok()?;
            *issued = Some((ca.clone(), Arc::new(certified)));
        }
        issued.as_ref().map(|(_, certified)| Arc::clone(certified))
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}
