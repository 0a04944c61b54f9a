//! How to ask the registry of an image: the one place from which credentials reach a pull, and from
//! which the engine learns whom to trust.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::secrets;
use super::trusted::RegistryTrustFiles;
use crate::domain::declared::Image;
use crate::domain::fault::{EngineError, EngineErrorKind, PullErrorReason};
use crate::domain::registry::{Login, Password, Registries, Registry, Secret, host_of};
use crate::engine::trust::Trust;
use crate::engine::{Engine, PullRequest, RegistryAuth};
use crate::os::thread;

/// The registries that were declared, as of the last change that is durable.
#[derive(Debug)]
pub struct RegistryCredentials {
    registries: Mutex<Arc<Registries>>,
    /// Held while files are written or removed, and taken before `declared`.
    trust_files: Mutex<RegistryTrustFiles>,
}

impl RegistryCredentials {
    /// None yet. What is written for engines is listed in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self {
            registries: Mutex::default(),
            trust_files: Mutex::new(RegistryTrustFiles::new(data_dir)),
        }
    }

    /// These count from now on. Files that the engine had for others go on a thread of their own:
    /// the caller waits for no disk.
    pub fn set_registries(self: &Arc<Self>, registries: Arc<Registries>) {
        *self.registries.lock() = registries;
        let credentials = self.clone();
        let clean_up = move || {
            if let Err(reason) = credentials.remove_obsolete_trust_files() {
                log::warn!(
                    "failed to clean up registry trust files: {reason}; retrying at the next pull"
                );
            }
        };
        if let Err(error) = thread::spawn("registries", clean_up) {
            log::warn!(
                "failed to start the cleanup of registry trust files: {error}; retrying at the \
                 next pull"
            );
        }
    }

    /// Removes what the engine was told of registries and does not hold any more.
    fn remove_obsolete_trust_files(&self) -> Result<(), String> {
        let trust_files = self.trust_files.lock();
        let registries = self.registries.lock().clone();
        trust_files.remove_obsolete(&registries)
    }

    /// How to ask for `image`, by what is declared and in files now. `engine` trusts its registry
    /// then, where that is up to its settings.
    ///
    /// # Errors
    /// [`PullTrouble::Auth`]: the password is in a file that cannot be read. [`PullTrouble::Tls`]:
    /// the engine cannot be told whom to trust. Those of the connection.
    pub fn prepare_pull(&self, engine: &Engine, image: &str) -> Result<RegistryAuth, EngineError> {
        // Nobody is trusted for what was declared before. `put` tells what cannot be removed.
        let _ = self.remove_obsolete_trust_files();
        let registries = self.registries.lock().clone();
        let host = host_of(image);
        let Some(registry) = registries.values().find(|one| one.host == host) else {
            return Ok(RegistryAuth::default());
        };
        self.apply_trust(engine, registry, image)?;
        let login = match &registry.login {
            None => None,
            Some(Login { username, password: Password::Text(text) }) => {
                Some((username.clone(), text.clone()))
            }
            Some(Login { username, password: Password::File(path) }) => {
                let text = secrets::read(path).map_err(|reason| {
                    let name = registry.name.as_str();
                    let text = format!("password file {path} of registry {name} {reason}");
                    EngineError::new(
                        EngineErrorKind::Pull(PullErrorReason::Auth),
                        "pull",
                        image,
                        text,
                    )
                })?;
                Some((username.clone(), Secret::new(text)))
            }
        };
        Ok(RegistryAuth { credentials: login, insecure: registry.insecure })
    }

    fn apply_trust(
        &self,
        engine: &Engine,
        registry: &Registry,
        image: &str,
    ) -> Result<(), EngineError> {
        let tls_error = |text| {
            EngineError::new(EngineErrorKind::Pull(PullErrorReason::Tls), "pull", image, text)
        };
        let text;
        let trust = match &registry.ca {
            Some(file) => {
                text = read_certificate(file).map_err(|reason| {
                    tls_error(format!(
                        "CA file {file} of registry {} {reason}",
                        registry.name.as_str()
                    ))
                })?;
                Trust::Ca(&text)
            }
            None if registry.insecure => Trust::Insecure,
            None => return Ok(()),
        };
        let Some(file) = engine.trust_file(&registry.host, trust)? else { return Ok(()) };
        let trust_files = self.trust_files.lock();
        // One that is declared otherwise by now has its pulls tried again.
        if self.registries.lock().get(&registry.name) != Some(registry) {
            return Ok(());
        }
        trust_files.ensure(&registry.host, &file).map_err(tls_error)
    }
}

/// The certificates in a file. Engines take no notice of one that has none.
fn read_certificate(file: &str) -> Result<String, String> {
    let text = secrets::read(file)?;
    let has_certificate = text.contains("-----BEGIN CERTIFICATE-----");
    has_certificate.then_some(text).ok_or_else(|| "contains no PEM certificate".to_owned())
}

/// `image` as it is asked for with `access`.
pub fn pull_request<'a>(image: &'a Image, auth: &'a RegistryAuth) -> PullRequest<'a> {
    PullRequest { auth: Some(auth), ..image.into() }
}
