//! Reads secret environment values from files on the host. The values are read when a container is
//! created and are sent only to the engine, never to the store, the log, a message or an API
//! response.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::secret_store::SecretStore;
use crate::domain::ids::EngineKind;
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::container::label;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, redact};
use crate::domain::spec::secret_digest::{KEY_BYTES, secret_digest};
use crate::domain::spec::{SecretRef, Spec, ValidationError, WorkloadManifest};
use crate::domain::status::RegistryStatus;
use crate::engine::host::paths::not_responding;
use crate::limits::SECRET_BYTES;
use crate::manifest::{self, Documents};
use crate::os::links::ResolvedPath;
use crate::os::writable_mounts::WritableMounts;
use crate::os::{atomic_file, path_guard, random};
use crate::util::dotenv;
use crate::util::text::{BOM, encoding_error};

/// Holds the key for secret digests, the keyed hashes that detect a changed secret file. The key is
/// generated when the first secret is applied.
pub struct Secrets {
    file: PathBuf,
    key: Mutex<Option<[u8; KEY_BYTES]>>,
}

impl Secrets {
    /// Creates a holder for the key used to hash secret values. The key file is kept in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self { file: data_dir.join("secret-key"), key: Mutex::new(None) }
    }

    /// Parses manifest files, given as `(name, text)` pairs, for a node with `engine` and
    /// `registries`, and adds a digest of the current contents of each secret file.
    ///
    /// # Errors
    /// All validation errors, or one error if the digest key can be neither read nor created.
    pub fn parse_manifests(
        &self,
        files: &[(String, String)],
        engine: Option<EngineKind>,
        registries: &[RegistryStatus],
        mounts: &WritableMounts,
    ) -> Result<Documents, Vec<ValidationError>> {
        let mut documents = manifest::parse_with_registries(files, engine, registries)?;
        for manifest in documents.workloads.iter_mut().chain(&mut documents.control_plane) {
            self.add_digests(manifest, mounts).map_err(|message| {
                let file = files.first().map(|(name, _)| name.clone()).unwrap_or_default();
                vec![ValidationError::new(file, 0, String::new(), message)]
            })?;
        }
        Ok(documents)
    }

    /// Adds a digest of the current contents of each of the manifest's secret files. Fails if the
    /// digest key can be neither read nor created.
    pub fn add_digests(
        &self,
        manifest: &mut WorkloadManifest,
        mounts: &WritableMounts,
    ) -> Result<(), String> {
        let owner = manifest.key.to_string();
        let digest = |name: &str, value: &str| {
            let key = self.key().map_err(|error| {
                let file = self.file.display();
                format!(
                    "{owner}: failed to load the key for detecting changed secret files, {file}: \
                     {error}"
                )
            })?;
            // Include the workload key and variable name in the secret's digest, so that the same
            // value has a different digest in another workload or variable.
            Ok::<_, String>(Some(secret_digest(&key, &[&owner, name, value])))
        };
        // If a secret file is unreadable, the manifest is still applied, but without a hash of that
        // file. The agent creates the container once the file can be read.
        for (name, file) in &mut manifest.spec.env_files {
            // Older agents hashed the byte order mark too, and another hash replaces the container.
            let Ok(value) = read_with_bom(&file.path, mounts) else { continue };
            file.secret_digest = digest(name, &value)?;
        }
        for file in &mut manifest.spec.dotenv_files {
            // Hash the variables, not the file's text, so that editing a comment in the file does
            // not replace the container.
            let Ok(variables) = read_dotenv(&file.path, mounts) else { continue };
            let entries = variables.iter().map(|(name, value)| format!("{name}={value}\0"));
            file.secret_digest = digest("", &entries.collect::<String>())?;
        }
        Ok(())
    }

    fn key(&self) -> io::Result<[u8; KEY_BYTES]> {
        let mut cached = self.key.lock();
        if let Some(key) = *cached {
            return Ok(key);
        }
        let read = match fs::read(&self.file) {
            Ok(bytes) => <[u8; KEY_BYTES]>::try_from(bytes).ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let key = match read {
            Some(key) => key,
            // The key used to hash secret values is missing or damaged, so generate a new one. This
            // is harmless: each secret merely appears changed the next time its manifest is
            // applied.
            None => {
                let mut key = [0; KEY_BYTES];
                random::fill(&mut key)?;
                atomic_file::replace(&self.file, 0o600, &mut |out| out.write_all(&key))?;
                key
            }
        };
        *cached = Some(key);
        Ok(key)
    }
}

/// The environment variables that a workload takes from host files and secrets.
pub struct FileValues {
    /// The variables from `envFile`.
    dotenv: BTreeMap<String, String>,
    /// The variables from `env.NAME.file` and `env.NAME.secret`.
    single: BTreeMap<String, String>,
}

impl FileValues {
    /// Reads the current values for `spec`. Fails with a `HostPath` error naming the first file
    /// that cannot be used, with `SecretMissing`, or with `InvalidSpec` for an unsuitable secret.
    pub fn read(spec: &Spec, mounts: &WritableMounts, secrets: &SecretStore) -> EngineResult<Self> {
        for (_, file) in spec.secret_files() {
            let hang = path_guard::hang_of(&file.path);
            if let Some(error) = hang.and_then(|it| not_responding("env file", &file.path, &it)) {
                return Err(error);
            }
        }
        let mut dotenv = BTreeMap::new();
        for file in &spec.dotenv_files {
            dotenv.extend(read_dotenv(&file.path, mounts).map_err(|error| {
                let text = format!(
                    "failed to read the environment file: {error}; the workload starts once the \
                     file is usable"
                );
                EngineError::new(EngineErrorKind::HostPath, "env file", file.path.as_str(), text)
            })?);
        }
        for secret in &spec.dotenv_secrets {
            let variables = dotenv::parse(&secret_text(secrets, secret)?, &|_| None);
            dotenv.extend(variables.map_err(|error| {
                unsuitable(secret, format!("its value is not a valid env file: {error}"))
            })?);
        }
        let mut single = values(spec, mounts)?;
        for (name, secret) in &spec.env_secrets {
            single.insert(name.clone(), secret_text(secrets, secret)?);
        }
        Ok(Self { dotenv, single })
    }

    /// Adds the variables to a new container's environment, and lists the names of the secret ones
    /// in a container label. A variable from `envFile` never overrides one that is already set.
    pub fn add_to(mut self, new: &mut NewContainer) {
        new.env.extend(self.single);
        self.dotenv.retain(|name, _| !new.env.contains_key(name));
        let marked = new.labels.get(label::SECRETS).map(String::as_str);
        if let Some(names) = redact::with_dotenv_names(marked, &self.dotenv) {
            new.labels.insert(label::SECRETS.to_owned(), names);
        }
        new.env.extend(self.dotenv);
    }
}

/// Returns the value of a secret that is used in the environment.
fn secret_text(secrets: &SecretStore, secret: &SecretRef) -> EngineResult<String> {
    let text = secrets.resolve(secret)?.reveal_text().map(str::to_owned);
    text.ok_or_else(|| {
        unsuitable(secret, "its value is not text; mount it as a file with spec.configs".to_owned())
    })
}

fn unsuitable(secret: &SecretRef, text: String) -> EngineError {
    EngineError::new(EngineErrorKind::InvalidSpec, "secret", secret.name.as_str(), text)
}

/// Reads a file with `NAME=value` lines. The error message never contains a value.
fn read_dotenv(path: &str, mounts: &WritableMounts) -> Result<BTreeMap<String, String>, String> {
    let text = read(path, mounts).map_err(|error| error.to_string())?;
    dotenv::parse(&text, &|_| None).map_err(|error| error.to_string())
}

/// Reads the current values of the variables that `spec` sets with `env.NAME.file`.
fn values(spec: &Spec, mounts: &WritableMounts) -> EngineResult<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for (name, file) in &spec.env_files {
        let value = read(&file.path, mounts).map_err(|error| {
            let text = format!(
                "failed to read the file for environment variable {name}: {error}; the \
                 workload starts once the file is usable"
            );
            EngineError::new(EngineErrorKind::HostPath, "env file", file.path.as_str(), text)
        })?;
        values.insert(name.clone(), value);
    }
    Ok(values)
}

/// Why a secret file cannot be used. The message never includes the file's contents.
#[derive(Debug, thiserror::Error)]
pub enum SecretFileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("not a regular file")]
    NotRegular,
    #[error("secret file is larger than {} KiB", SECRET_BYTES >> 10)]
    TooLarge,
    #[error("secret file {0}")]
    NotText(&'static str),
}

/// Reads a secret file, without the byte order mark and trailing newline that editors add.
pub fn read(path: &str, mounts: &WritableMounts) -> Result<String, SecretFileError> {
    Ok(read_with_bom(path, mounts)?.trim_start_matches(BOM).to_owned())
}

fn read_with_bom(path: &str, mounts: &WritableMounts) -> Result<String, SecretFileError> {
    let resolved = ResolvedPath::with_timeout(path)?;
    mounts.check_no_links(&resolved).map_err(io::Error::other)?;
    path_guard::run(path, move |_| Ok(read_blocking(&resolved)))?
}

fn read_blocking(path: &ResolvedPath) -> Result<String, SecretFileError> {
    let file = path.open_regular_file()?.ok_or(SecretFileError::NotRegular)?;
    let mut bytes = Vec::new();
    if file.take(SECRET_BYTES as u64 + 1).read_to_end(&mut bytes)? > SECRET_BYTES {
        return Err(SecretFileError::TooLarge);
    }
    let text = str::from_utf8(&bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| SecretFileError::NotText(encoding_error(&bytes)))?;
    Ok(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text).to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn parse_workload(secrets: &Secrets, path: &Path) -> WorkloadManifest {
        let text = format!(
            "apiVersion: bargee/v1\nkind: Workload\nmetadata: {{name: web}}\nspec:\n  image: a\n  \
             env: {{A: b, PW: {{file: {}}}}}\n",
            path.display()
        );
        secrets
            .parse_manifests(&[("f.yaml".to_owned(), text)], None, &[], &Default::default())
            .unwrap()
            .workloads
            .remove(0)
    }

    fn password_digest(secrets: &Secrets, path: &Path) -> Option<String> {
        parse_workload(secrets, path).spec.env_files["PW"].secret_digest.clone()
    }

    fn write(path: &Path, text: &str) {
        atomic_file::replace(path, 0o600, &mut |out| out.write_all(text.as_bytes())).unwrap();
    }

    #[test]
    fn digest_depends_on_value_and_on_persisted_key() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("pw");
        let secrets = Secrets::new(directory.path());
        assert_eq!(password_digest(&secrets, &file), None);
        assert!(
            !directory.path().join("secret-key").exists(),
            "the key should not exist before a secret is read"
        );
        write(&file, "hunter2\n");
        let first = password_digest(&secrets, &file).unwrap();
        assert!(!first.contains("hunter2"));
        write(&file, "hunter2");
        assert_eq!(password_digest(&Secrets::new(directory.path()), &file).as_ref(), Some(&first));
        write(&file, "hunter3");
        assert_ne!(password_digest(&secrets, &file), Some(first.clone()));
        let key = directory.path().join("secret-key");
        assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        fs::remove_file(&key).unwrap();
        write(&file, "hunter2");
        assert_ne!(password_digest(&Secrets::new(directory.path()), &file), Some(first));
    }

    #[test]
    fn reads_text_files_and_rejects_other_files() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("pw");
        let spec = parse_workload(&Secrets::new(directory.path()), &file).spec;
        let assert_error = |part: &str| {
            let error = values(&spec, &Default::default()).unwrap_err();
            assert_eq!(error.kind, EngineErrorKind::HostPath);
            assert!(error.to_string().contains(part), "{error}");
        };
        assert_error("failed to read the file for environment variable PW: No such file");
        for (text, value) in [("\u{feff}a b\r\n", "a b"), ("\n\n", "\n"), ("", "")] {
            write(&file, text);
            assert_eq!(values(&spec, &Default::default()).unwrap()["PW"], value);
        }
        write(&file, "hunter2\0");
        assert_error("is not UTF-8 text");
        assert!(!values(&spec, &Default::default()).unwrap_err().to_string().contains("hunter2"));
        write(&file, &"x".repeat(SECRET_BYTES + 1));
        assert_error("is larger than 64 KiB");
        fs::remove_file(&file).unwrap();
        fs::create_dir(&file).unwrap();
        assert_error("not a regular file");
    }

    /// The hash of a secret value is part of the workload's spec hash, so computing it differently
    /// would recreate containers after a bargee upgrade. The expected values are the ones stored
    /// for `hash/process` in the test fixtures.
    #[test]
    fn secret_digests_are_unchanged() {
        let data_dir = tempfile::tempdir().unwrap();
        let key = include_bytes!("../../../tests/fixtures/data-dir-v10/secret-key");
        let key_file = data_dir.path().join("secret-key");
        atomic_file::replace(&key_file, 0o600, &mut |out| out.write_all(key)).unwrap();
        let password_file = data_dir.path().join("password");
        write(&password_file, "not-a-real-password\n");
        let text = include_str!("../../../tests/fixtures/spec-hash-manifests.yaml")
            .replace("/srv/secrets/password", password_file.to_str().unwrap());

        let parsed = Secrets::new(data_dir.path()).parse_manifests(
            &[("fixture".into(), text)],
            None,
            &[],
            &Default::default(),
        );
        let workloads = parsed.unwrap().workloads;
        let secret = workloads.iter().find_map(|workload| workload.spec.env_files.get("PASSWORD"));
        assert_eq!(
            secret.unwrap().secret_digest.as_deref(),
            Some("01f176efd08a5d9d6eac087051dc58a4")
        );

        let dotenv_file = data_dir.path().join("web.env");
        write(&dotenv_file, "A=b\n");
        let text = include_str!("../../../tests/fixtures/release-0.1/manifests.yaml")
            .replace("/tmp/bargee-fixture/web.env", dotenv_file.to_str().unwrap());
        let parsed = Secrets::new(data_dir.path()).parse_manifests(
            &[("fixture".into(), text)],
            None,
            &[],
            &Default::default(),
        );
        let workloads = parsed.unwrap().workloads;
        let dotenv = workloads.iter().find_map(|workload| workload.spec.dotenv_files.first());
        assert_eq!(
            dotenv.unwrap().secret_digest.as_deref(),
            Some("ceb96cbfd2f98a5d2d30146bd75dabdd")
        );
    }
}
