//! Manages the files that make the container engine trust a registry, in directories that bargee
//! shares with other software. The files that bargee writes start with a header line and are listed
//! in the data directory, so that they can be removed later.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::domain::spec::registry::Registries;
use crate::engine::trust::{HOSTS_FILE, TrustFile};
use crate::os::atomic_file;

/// The first line of every trust file that bargee writes. A user who deletes the line takes
/// ownership of the file.
const OWNERSHIP_HEADER: &str =
    "# Written by bargee, which leaves it alone once this line is gone.\n";

/// Tracks the registry trust files that bargee has written for the engine.
#[derive(Debug)]
pub struct RegistryTrustFiles {
    /// The path of the list of written trust files. Each line holds a registry host and a file
    /// path.
    list_file: PathBuf,
}

impl RegistryTrustFiles {
    /// Creates an instance that keeps its list of written files in `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self { list_file: data_dir.join("registry-files") }
    }

    /// Ensures that the trust file for registry `host` exists with the right contents. An
    /// up-to-date file is not rewritten. Fails with a message if the file cannot be written or
    /// conflicts with a file that bargee does not manage.
    pub fn ensure(&self, host: &str, file: &TrustFile) -> Result<(), String> {
        let path = file.path.display();
        let failed = |error: io::Error| format!("failed to write {path}: {error}");
        let contents = format!("{OWNERSHIP_HEADER}{}", file.text);
        let existing = match fs::read(&file.path) {
            Ok(existing) => Some(existing),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(format!("failed to read {path}: {error}")),
        };
        match &existing {
            // A file with bargee's header is ours even if it is not listed, because the list may
            // have been lost.
            Some(existing) if existing.starts_with(OWNERSHIP_HEADER.as_bytes()) => {}
            Some(existing) if existing.trim_ascii() == file.text.trim_ascii().as_bytes() => {
                return Ok(());
            }
            Some(_) => {
                return Err(format!(
                    "{path} is not managed by bargee and has different contents; remove it, or \
                     configure trust in that file and remove the setting from the registry \
                     manifest"
                ));
            }
            None => {}
        }
        if let Some(other) = file.overridden_by.as_deref().filter(|other| other.exists()) {
            return Err(format!(
                "the engine would ignore {path} because of {}, which is not managed by bargee; \
                 set the CA in that file and remove it from the registry manifest",
                other.display()
            ));
        }
        // Add the file to the list before writing it, because an unlisted file would never be
        // cleaned up.
        let mut lines = self.read_list().map_err(|error| self.list_error(&error))?;
        if lines.insert(format!("{host} {path}")) {
            self.write_list(&lines).map_err(|error| self.list_error(&error))?;
        }
        if existing.as_deref() == Some(contents.as_bytes()) {
            return Ok(());
        }
        let directory = file.path.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(directory).map_err(failed)?;
        let fill = &mut |out: &mut dyn io::Write| out.write_all(contents.as_bytes());
        atomic_file::replace(&file.path, 0o644, fill).map_err(failed)?;
        log::info!("wrote {path} so that the engine trusts {host}");
        Ok(())
    }

    /// Removes the trust files that none of `registries` needs anymore. The error names the files
    /// that could not be removed; the next call retries them.
    pub fn remove_obsolete(&self, registries: &Registries) -> Result<(), String> {
        let lines = self.read_list().map_err(|error| self.list_error(&error))?;
        let mut kept = BTreeSet::new();
        let mut failed = Vec::new();
        for line in &lines {
            let Some((host, path)) = line.split_once(' ') else { continue };
            if is_needed(registries, host, path) {
                kept.insert(line.clone());
            } else if let Err(error) = remove(Path::new(path)) {
                failed.push(format!("failed to remove {path}: {error}"));
                kept.insert(line.clone());
            } else {
                log::info!("removed {path}, which made the engine trust {host}");
            }
        }
        if kept != lines {
            self.write_list(&kept).map_err(|error| self.list_error(&error))?;
        }
        if failed.is_empty() { Ok(()) } else { Err(failed.join("; ")) }
    }

    fn read_list(&self) -> io::Result<BTreeSet<String>> {
        match fs::read_to_string(&self.list_file) {
            Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(error) => Err(error),
        }
    }

    fn write_list(&self, lines: &BTreeSet<String>) -> io::Result<()> {
        atomic_file::replace(&self.list_file, 0o600, &mut |out| {
            lines.iter().try_for_each(|line| writeln!(out, "{line}"))
        })
    }

    fn list_error(&self, error: &io::Error) -> String {
        format!("failed to access {}: {error}", self.list_file.display())
    }
}

fn is_needed(registries: &Registries, host: &str, path: &str) -> bool {
    let is_insecure_config = path.ends_with(HOSTS_FILE);
    let mut matching = registries.values().filter(|registry| registry.host == host);
    matching
        .any(|registry| if is_insecure_config { registry.insecure } else { registry.ca.is_some() })
}

/// Removes a trust file if it still has bargee's header, and then its directory if that is empty.
fn remove(path: &Path) -> io::Result<()> {
    match fs::read(path) {
        Ok(existing) if existing.starts_with(OWNERSHIP_HEADER.as_bytes()) => fs::remove_file(path)?,
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    if let Some(directory) = path.parent() {
        // An error is expected if the directory still contains other files.
        let _ = fs::remove_dir(directory);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::domain::ids::{DnsLabel, Source};
    use crate::domain::spec::registry::Registry;

    fn registries(ca: Option<&str>, insecure: bool) -> Registries {
        let name = DnsLabel::parse("corp").unwrap();
        let registry = Registry {
            name: name.clone(),
            host: "r:5000".to_owned(),
            login: None,
            ca: ca.map(str::to_owned),
            insecure,
            source: Source::Local,
            origin: None,
        };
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
        // A restarted agent also knows about the file, through the list in the data directory.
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
            assert!(put.err().is_none_or(|why| why.contains("is not managed by bargee")));
            trust_files.remove_obsolete(&Registries::new()).unwrap();
            assert_eq!(fs::read_to_string(&ours.path).unwrap(), text);
        }
        fs::remove_file(&ours.path).unwrap();
        let own = ours.path.with_file_name("own");
        fs::create_dir(&own).unwrap();
        assert!(
            trust_files.ensure("r:5000", &ours).unwrap_err().contains("the engine would ignore")
        );
        fs::remove_dir(&own).unwrap();
        // Once the user deletes bargee's header line, the file belongs to the user.
        trust_files.ensure("r:5000", &ours).unwrap();
        let text = b"one\n";
        atomic_file::replace(&ours.path, 0o600, &mut |out| out.write_all(text)).unwrap();
        trust_files.remove_obsolete(&Registries::new()).unwrap();
        assert!(ours.path.exists());
    }

    /// The header line looks like a message but is a stored format: if it were reworded, the agent
    /// would treat the files that an older version wrote as the user's.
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
