//! Manages the files that make the container engine trust a registry, in directories that bargee
//! shares with other software. The files that bargee writes start with a header line and are listed
//! in the data directory, so that they can be removed later.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::secret_files::SecretFileError;
use crate::domain::spec::{Registries, RegistryKind};
use crate::engine::trust::{HOSTS_FILE, TrustFile};
use crate::os::atomic_file;

/// The first line of every file that bargee writes to make the engine trust a registry. A user who
/// deletes the line takes ownership of the file.
const OWNERSHIP_HEADER: &str =
    "# Written by bargee, which leaves it alone once this line is gone.\n";

/// Why the engine could not be made to trust a registry, or to stop trusting it.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    #[error("failed to read CA file {0}: {1}")]
    UnreadableCa(String, SecretFileError),
    #[error("CA file {0} contains no PEM certificate")]
    NoCertificate(String),
    #[error("failed to {action} {path}: {cause}")]
    Io { action: &'static str, path: PathBuf, cause: io::Error },
    #[error(
        "{0} is not managed by bargee and has different contents; remove it, or configure trust \
         in that file and remove the setting from the registry manifest"
    )]
    Unmanaged(PathBuf),
    #[error(
        "the engine would ignore {path} because of {other}, which is not managed by bargee; set \
         the CA in that file and remove it from the registry manifest"
    )]
    Overridden { path: PathBuf, other: PathBuf },
}

fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> TrustError {
    move |cause| TrustError::Io { action, path: path.to_owned(), cause }
}

/// Tracks the files that bargee has written to make the engine trust image registries.
#[derive(Debug)]
pub struct RegistryTrustFiles {
    /// The path of the list of files that bargee wrote to make the engine trust a registry. Each
    /// line holds a registry host and a file path.
    list_file: PathBuf,
}

impl RegistryTrustFiles {
    /// Creates a tracker for the engine's registry trust files that keeps its list of written files
    /// in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self { list_file: data_dir.join("registry-files") }
    }

    /// Ensures that the file that makes the engine trust registry `host` exists with the right
    /// contents. An up-to-date file is not rewritten.
    pub fn ensure(&self, host: &str, file: &TrustFile) -> Result<(), TrustError> {
        let path = &file.path;
        let existing = read_if_exists(path)?;
        // Treat a registry certificate or TLS settings file as bargee's own if it starts with
        // bargee's header line. The file need not be in the list of files that bargee wrote,
        // because that list may have been lost.
        if let Some(text) = existing.as_ref().filter(|text| !is_ours(text)) {
            let is_same = text.trim_ascii() == file.text.trim_ascii().as_bytes();
            return if is_same { Ok(()) } else { Err(TrustError::Unmanaged(path.clone())) };
        }
        if let Some(other) = file.overridden_by.clone().filter(|other| other.exists()) {
            return Err(TrustError::Overridden { path: path.clone(), other });
        }
        // Record the path of the registry's certificate or TLS settings file before writing the
        // file. bargee only cleans up files whose paths it has recorded.
        let mut lines = self.read_list()?;
        if lines.insert(format!("{host} {}", path.display())) {
            self.write_list(&lines)?;
        }
        let contents = format!("{OWNERSHIP_HEADER}{}", file.text).into_bytes();
        if existing.as_ref() != Some(&contents) {
            let failed = failed("write", path);
            fs::create_dir_all(path.parent().unwrap_or(Path::new("/"))).map_err(&failed)?;
            atomic_file::replace(path, 0o644, &mut |out| out.write_all(&contents))
                .map_err(failed)?;
            log::info!("wrote {} so that the engine trusts {host}", path.display());
        }
        Ok(())
    }

    /// Removes the engine's registry trust files that none of `registries` needs anymore. Continues
    /// after a failure and returns the last error; the next call retries the failed files.
    pub fn remove_obsolete(&self, registries: &Registries) -> Result<(), TrustError> {
        let lines = self.read_list()?;
        let (mut kept, mut result) = (BTreeSet::new(), Ok(()));
        for line in &lines {
            let Some((host, path)) = line.split_once(' ') else { continue };
            if is_needed(registries, host, path) {
                kept.insert(line.clone());
            } else if let Err(error) = remove(Path::new(path)) {
                result = Err(error);
                kept.insert(line.clone());
            } else {
                log::info!("removed {path}, which made the engine trust {host}");
            }
        }
        if kept != lines {
            self.write_list(&kept)?;
        }
        result
    }

    fn read_list(&self) -> Result<BTreeSet<String>, TrustError> {
        let bytes = read_if_exists(&self.list_file)?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
    }

    fn write_list(&self, lines: &BTreeSet<String>) -> Result<(), TrustError> {
        let fill = &mut |out: &mut dyn io::Write| {
            lines.iter().try_for_each(|line| writeln!(out, "{line}"))
        };
        atomic_file::replace(&self.list_file, 0o600, fill).map_err(failed("write", &self.list_file))
    }
}

fn read_if_exists(path: &Path) -> Result<Option<Vec<u8>>, TrustError> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(failed("read", path)),
    }
}

fn is_ours(contents: &[u8]) -> bool {
    contents.starts_with(OWNERSHIP_HEADER.as_bytes())
}

fn is_needed(registries: &Registries, host: &str, path: &str) -> bool {
    let is_insecure_config = path.ends_with(HOSTS_FILE);
    let mut matching = registries
        .values()
        .filter(|registry| registry.kind == RegistryKind::Oci && registry.host == host);
    matching
        .any(|registry| if is_insecure_config { registry.insecure } else { registry.ca.is_some() })
}

/// Removes a registry trust file if it still starts with bargee's header line, and then its
/// directory if that is empty.
fn remove(path: &Path) -> Result<(), TrustError> {
    match read_if_exists(path)? {
        Some(text) if is_ours(&text) => fs::remove_file(path).map_err(failed("remove", path))?,
        Some(_) => return Ok(()),
        None => {}
    }
    if let Some(directory) = path.parent() {
        // Removing the registry's certificate directory is expected to fail if it still contains
        // other files.
        let _ = fs::remove_dir(directory);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::domain::ids::DnsLabel;
    use crate::domain::spec::{CaCertificate, Registry};

    fn registries(ca: Option<&str>, insecure: bool) -> Registries {
        let name = DnsLabel::parse("corp").unwrap();
        let ca = ca.map(|path| CaCertificate::File(path.to_owned()));
        let registry = Registry { ca, insecure, ..Registry::new(name.clone(), "r:5000") };
        [(name, registry)].into()
    }

    fn file(temp_dir: &Path, name: &str, text: &str) -> TrustFile {
        let path = temp_dir.join("certs.d/r:5000").join(name);
        TrustFile { text: text.to_owned(), overridden_by: Some(path.with_file_name("own")), path }
    }

    #[test]
    fn writes_file_when_changed_and_removes_it_with_its_registry() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trust_files = RegistryTrustFiles::new(temp_dir.path());
        let one = file(temp_dir.path(), "ca.crt", "one\n");
        trust_files.ensure("r:5000", &one).unwrap();
        let written = fs::metadata(&one.path).unwrap().ino();
        trust_files.ensure("r:5000", &one).unwrap();
        assert_eq!(
            fs::metadata(&one.path).unwrap().ino(),
            written,
            "an unchanged file should not be rewritten"
        );
        let two = file(temp_dir.path(), "ca.crt", "two\n");
        trust_files.ensure("r:5000", &two).unwrap();
        assert_eq!(fs::read_to_string(&two.path).unwrap(), format!("{OWNERSHIP_HEADER}two\n"));
        trust_files.remove_obsolete(&registries(Some("/ca.pem"), false)).unwrap();
        assert!(two.path.exists());
        // A restarted agent still removes the CA file written before the restart, because the data
        // directory has a list of written files.
        RegistryTrustFiles::new(temp_dir.path()).remove_obsolete(&registries(None, true)).unwrap();
        assert!(!two.path.parent().unwrap().exists());
        assert_eq!(fs::read_to_string(&trust_files.list_file).unwrap(), "");
    }

    #[test]
    fn keeps_hosts_file_only_while_registry_is_insecure() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trust_files = RegistryTrustFiles::new(temp_dir.path());
        let hosts = file(temp_dir.path(), HOSTS_FILE, "any\n");
        trust_files.ensure("r:5000", &hosts).unwrap();
        trust_files.remove_obsolete(&registries(None, true)).unwrap();
        assert!(hosts.path.exists());
        trust_files.remove_obsolete(&registries(None, false)).unwrap();
        assert!(!hosts.path.exists());
    }

    #[test]
    fn does_not_modify_files_it_did_not_write() {
        let temp_dir = tempfile::tempdir().unwrap();
        let trust_files = RegistryTrustFiles::new(temp_dir.path());
        let ours = file(temp_dir.path(), "ca.crt", "one\n");
        fs::create_dir_all(ours.path.parent().unwrap()).unwrap();
        for (text, is_good) in [("one", true), ("other\n", false)] {
            atomic_file::replace(&ours.path, 0o600, &mut |out| out.write_all(text.as_bytes()))
                .unwrap();
            let put = trust_files.ensure("r:5000", &ours);
            assert_eq!(put.is_ok(), is_good, "{put:?}");
            assert!(put.err().is_none_or(|error| matches!(error, TrustError::Unmanaged(_))));
            trust_files.remove_obsolete(&Registries::new()).unwrap();
            assert_eq!(fs::read_to_string(&ours.path).unwrap(), text);
        }
        fs::remove_file(&ours.path).unwrap();
        let own = ours.path.with_file_name("own");
        fs::create_dir(&own).unwrap();
        let result = trust_files.ensure("r:5000", &ours);
        assert!(matches!(result, Err(TrustError::Overridden { .. })), "{result:?}");
        fs::remove_dir(&own).unwrap();
        // Once the user deletes bargee's header line from a registry CA file, bargee no longer
        // removes that file.
        trust_files.ensure("r:5000", &ours).unwrap();
        let text = b"one\n";
        atomic_file::replace(&ours.path, 0o600, &mut |out| out.write_all(text)).unwrap();
        trust_files.remove_obsolete(&Registries::new()).unwrap();
        assert!(ours.path.exists());
    }

    /// bargee recognizes the registry certificate files that it wrote by their first line. That
    /// line must never be reworded, or the agent would mistake files written by an older version
    /// for the user's files.
    #[test]
    fn files_written_by_an_older_agent_are_recognized() {
        let data_dir = tempfile::tempdir().unwrap();
        let certificate = data_dir.path().join("bargee.crt");
        let header = "# Written by bargee, which leaves it alone once this line is gone.\n";
        let list = format!("registry.example {}\n", certificate.display());
        let list_file = data_dir.path().join("registry-files");
        for (path, text) in [(&certificate, header), (&list_file, &list)] {
            atomic_file::replace(path, 0o600, &mut |out| out.write_all(text.as_bytes())).unwrap();
        }

        RegistryTrustFiles::new(data_dir.path()).remove_obsolete(&Registries::new()).unwrap();
        assert!(!certificate.exists());
    }
}
