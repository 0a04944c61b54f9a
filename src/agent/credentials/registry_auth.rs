//! Provides registry credentials and TLS trust settings for image pulls. Every pull gets its
//! credentials here, and only this module tells the engine which registries to trust.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::registry_trust::{RegistryTrustFiles, TrustError};
use super::secret_files;
use super::secret_store::SecretStore;
use crate::agent::policy::Policy;
use crate::config::ImagesConfig;
use crate::domain::ids::{DnsLabel, Token};
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, PullErrorReason};
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::{
    CaCertificate, Image, Login, PEM_CERTIFICATE_HEADER, Password, Registries, Registry, Secret,
    registry_for,
};
use crate::engine::trust::Trust;
use crate::engine::{Engine, PullRequest, RegistryAuth};
use crate::os::thread;
use crate::os::writable_mounts::WritableMounts;
use crate::registry::logins::Logins;
use crate::util::text::BOM;

/// The configured image registries as of the last committed change, and the files written to make
/// the engine trust them.
#[derive(Debug)]
pub struct RegistryCredentials {
    registries: Mutex<Arc<Registries>>,
    /// The device's own credentials, for the registries whose resource has none.
    logins: Mutex<Logins>,
    /// Locked while the files that make the engine trust a registry are written or removed. Lock
    /// order: this mutex first, then `registries`.
    trust_files: Mutex<RegistryTrustFiles>,
    policy: Arc<Policy>,
    secrets: Arc<SecretStore>,
}

impl RegistryCredentials {
    /// Creates an empty set of registry credentials. The list of files written to make engines
    /// trust a registry is kept in `data_dir`.
    pub fn new(data_dir: &Path, policy: Arc<Policy>, secrets: &Arc<SecretStore>) -> Self {
        let trust_files = Mutex::new(RegistryTrustFiles::new(data_dir));
        Self {
            registries: Mutex::default(),
            logins: Mutex::default(),
            trust_files,
            policy,
            secrets: secrets.clone(),
        }
    }

    /// Returns the versions of the secrets that hold the registries' passwords.
    pub fn secret_versions(&self) -> BTreeSet<Token> {
        self.registries.lock().values().filter_map(|it| it.secret_ref()?.1.cloned()).collect()
    }

    pub fn set_logins(&self, logins: Logins) {
        *self.logins.lock() = logins;
    }

    /// Replaces the configured image registries. Files that made the engine trust a registry and
    /// are now obsolete are removed on a separate thread, so that the caller never waits for the
    /// disk.
    pub fn set_registries(self: &Arc<Self>, registries: Arc<Registries>) {
        *self.registries.lock() = registries;
        let credentials = self.clone();
        let warn = |error: &dyn Display| {
            log::warn!(
                "failed to clean up registry trust files: {error}; retrying at the next pull"
            );
        };
        let clean_up =
            move || credentials.remove_obsolete_trust_files().unwrap_or_else(|e| warn(&e));
        if let Err(error) = thread::spawn("trust-cleanup", clean_up) {
            warn(&error);
        }
    }

    /// Removes the CA certificates and TLS settings written for the engine that no configured
    /// registry needs anymore.
    fn remove_obsolete_trust_files(&self) -> Result<(), TrustError> {
        let trust_files = self.trust_files.lock();
        let registries = self.registries.lock().clone();
        trust_files.remove_obsolete(&registries)
    }

    /// Returns the credentials for pulling `image`, based on the current registry configuration and
    /// password files. Also writes the registry's trust file if `engine` needs one.
    ///
    /// # Errors
    /// A pull error with reason `Auth` if the password file cannot be read, or `Tls` if the trust
    /// settings cannot be applied. A transient error if the Registry resource that `image` refers
    /// to cannot be used. Engine connection errors are passed on.
    pub fn prepare_pull(
        &self,
        engine: &Engine,
        image: &Image,
        mounts: &WritableMounts,
    ) -> EngineResult<RegistryAuth> {
        // First remove the registry certificates and TLS settings that are no longer configured, so
        // that the engine stops trusting those registries. Errors are ignored because
        // `set_registries` logs them.
        let _ = self.remove_obsolete_trust_files();
        let registry = self.resource_for(image)?;
        let credentials = self.credentials_for(&registry, &image.name, mounts)?;
        self.apply_trust(engine, &registry, &image.name, mounts)?;
        Ok(RegistryAuth { credentials, insecure: registry.insecure })
    }

    /// Returns the settings with which the agent itself connects to the registry of `image`, with
    /// the password and the CA already read from their files. Fails like [`Self::prepare_pull`].
    pub fn registry_for(&self, image: &Image, mounts: &WritableMounts) -> EngineResult<Registry> {
        self.complete(self.resource_for(image)?, &image.name, mounts)
    }

    /// Like [`Self::registry_for`], for a Registry resource that the caller has selected.
    pub fn complete(
        &self,
        mut registry: Registry,
        image: &str,
        mounts: &WritableMounts,
    ) -> EngineResult<Registry> {
        let credentials = self.credentials_for(&registry, image, mounts)?;
        registry.login =
            credentials.map(|(username, text)| Login { username, password: Password::Text(text) });
        if let Some(CaCertificate::File(path)) = &registry.ca {
            let text = read_certificate(path, mounts).map_err(|error| {
                EngineError::pull(PullErrorReason::Tls, image, error.to_string())
            })?;
            registry.ca = Some(CaCertificate::Pem(text));
        }
        Ok(registry)
    }

    fn resource_for(&self, image: &Image) -> EngineResult<Registry> {
        let registries = self.registries.lock().clone();
        let found = registry_for(&registries, image).map_err(|mismatch| {
            EngineError::new(EngineErrorKind::Transient, "pull", &*image.name, mismatch.to_string())
        })?;
        Ok(found.cloned().unwrap_or_else(|| Registry::unnamed(host_of(&image.name))))
    }

    /// Returns the user name and password of the Registry resource, or else the device's own. Call
    /// this before reading the registry's CA, because it also checks that file against the policy.
    fn credentials_for(
        &self,
        registry: &Registry,
        image: &str,
        mounts: &WritableMounts,
    ) -> EngineResult<Option<(String, Secret)>> {
        let failed = |text| EngineError::pull(PullErrorReason::Auth, image, text);
        self.policy.check_registry(registry).map_err(failed)?;
        let login = match registry.login.clone() {
            Some(login) => Some(login),
            None => {
                // Do not hold the lock while a credential helper runs.
                let logins = self.logins.lock().clone();
                logins.find(&registry.host).map_err(failed)?
            }
        };
        let Some(Login { username, password }) = login else { return Ok(None) };
        let password = read_password(&password, &registry.name, mounts, &self.secrets);
        Ok(Some((username, password.map_err(failed)?)))
    }

    fn apply_trust(
        &self,
        engine: &Engine,
        registry: &Registry,
        image: &str,
        mounts: &WritableMounts,
    ) -> EngineResult<()> {
        let tls_error =
            |error: TrustError| EngineError::pull(PullErrorReason::Tls, image, error.to_string());
        let text;
        let trust = match &registry.ca {
            Some(CaCertificate::Pem(pem)) => Trust::Ca(pem),
            Some(CaCertificate::File(path)) => {
                text = read_certificate(path, mounts).map_err(tls_error)?;
                Trust::Ca(&text)
            }
            None if registry.insecure => Trust::Insecure,
            None => return Ok(()),
        };
        let Some(file) = engine.trust_file(&registry.host, trust)? else { return Ok(()) };
        let trust_files = self.trust_files.lock();
        // If the registry's configuration changed while this pull was being prepared, do not write
        // its stale TLS trust settings. The change causes the registry's pulls to be retried.
        if self.registries.lock().get(&registry.name) != Some(registry) {
            return Ok(());
        }
        trust_files.ensure(&registry.host, &file).map_err(|error| match error {
            // The advice for a TLS error would send the user to a certificate that is fine.
            TrustError::Io { .. } => {
                let text = format!("cannot make the engine trust {}: {error}", registry.host);
                let error = EngineError::new(EngineErrorKind::Transient, "pull", image, text);
                EngineError { is_host_fault: true, ..error }
            }
            error => tls_error(error),
        })
    }
}

/// Returns the places in which the device's own credentials are looked up.
pub fn logins(config: &ImagesConfig) -> Logins {
    Logins {
        file: config.auth_file.value.clone(),
        helpers: config.credential_helpers.value.clone(),
    }
}

/// Returns the password of the registry `name`, or a message that says why it cannot be read.
pub fn read_password(
    password: &Password,
    name: &DnsLabel,
    mounts: &WritableMounts,
    secrets: &SecretStore,
) -> Result<Secret, String> {
    match password {
        Password::Text(text) => Ok(text.clone()),
        Password::Secret { name: key, version: None } => Err(format!(
            "secret {key}, the password of registry {name}, does not exist; create it with \
             `bargee secret set {key}`"
        )),
        Password::Secret { name: key, version: Some(version) } => {
            let value = secrets.get(version).map_err(|error| error.to_string());
            let text = value.and_then(|value| {
                value.reveal_text().map(Secret::new).ok_or_else(|| "it is not text".to_owned())
            });
            text.map_err(|error| format!("failed to read secret {key} of registry {name}: {error}"))
        }
        Password::File(path) => {
            secret_files::read(path, mounts).map(Secret::new).map_err(|error| {
                format!("failed to read password file {path} of registry {name}: {error}")
            })
        }
    }
}

/// Reads a CA file and checks that it contains a PEM certificate, because engines silently ignore a
/// file without one.
fn read_certificate(path: &str, mounts: &WritableMounts) -> Result<String, TrustError> {
    let text =
        secret_files::read(path, mounts).map_err(|e| TrustError::UnreadableCa(path.into(), e))?;
    let has_certificate = text.contains(PEM_CERTIFICATE_HEADER);
    // Engines skip a certificate that follows a byte order mark, as in a file joined from several.
    has_certificate
        .then(|| text.replace(BOM, ""))
        .ok_or_else(|| TrustError::NoCertificate(path.into()))
}

/// Builds the request to pull `image` with the given credentials.
pub fn pull_request<'a>(image: &'a Image, auth: &'a RegistryAuth) -> PullRequest<'a> {
    PullRequest { auth: Some(auth), ..image.into() }
}
