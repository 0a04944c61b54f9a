//! Generates a CA and certificates for TLS tests.

use std::path::PathBuf;
use std::sync::Arc;

use bargee::os::tls::{self, ClientOptions};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;

use super::agent::write_file;

/// The PEM files of a new CA, and of a server and a client certificate that it has signed. Both
/// certificates are valid for `localhost` and `127.0.0.1`, and for server and client use.
pub struct Certificates {
    pub ca: PathBuf,
    pub server_cert: PathBuf,
    pub server_key: PathBuf,
    pub client_cert: PathBuf,
    pub client_key: PathBuf,
    _directory: TempDir,
}

impl Certificates {
    pub fn new() -> Self {
        Self::valid_from(2000)
    }

    /// Generates certificates that are not valid before the start of `year`.
    pub fn valid_from(year: i32) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: String, pem: String| {
            let path = directory.path().join(name);
            write_file(&path, pem.as_bytes());
            path
        };
        let params = |name: &str| {
            let hosts = ["localhost", "127.0.0.1"].map(str::to_owned);
            let mut params = CertificateParams::new(hosts).unwrap();
            // etcd's JSON gateway rejects a client certificate that has a common name.
            params.distinguished_name = rcgen::DistinguishedName::new();
            params.distinguished_name.push(DnType::OrganizationName, name);
            params.not_before = rcgen::date_time_ymd(year, 1, 1);
            params
        };
        let mut ca = params("bargee test CA");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let [(server_cert, server_key), (client_cert, client_key)] =
            ["server", "client"].map(|name| {
                let key = KeyPair::generate().unwrap();
                let cert = params(name).signed_by(&key, &ca).unwrap();
                (
                    write(format!("{name}.crt"), cert.pem()),
                    write(format!("{name}.key"), key.serialize_pem()),
                )
            });
        let ca = write("ca.crt".to_owned(), ca.pem());
        Self { ca, server_cert, server_key, client_cert, client_key, _directory: directory }
    }

    /// Returns the options of a client that trusts the CA and has the client certificate.
    pub fn client_options(&self) -> ClientOptions {
        ClientOptions {
            ca_fingerprints: Vec::new(),
            ca_file: Some(self.ca.clone()),
            ca_pem: None,
            cert_file: Some(self.client_cert.clone()),
            key_file: Some(self.client_key.clone()),
        }
    }

    pub fn server_config(&self) -> Arc<rustls::ServerConfig> {
        tls::server_config(&self.server_cert, &self.server_key).unwrap()
    }
}
