//! Converts the ioFog Controller's volume mounts (secrets and config maps) to directories of files.
//! The Controller does not validate their names and keys, which become paths on the host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Conversion, Files, MOUNTS_DIR};
use crate::domain::iofog::VolumeMount;
use crate::manifest::strings::is_object_name;
use crate::util::relative_path;
use crate::util::text::{must_be, quoted};

/// Finds the host paths of the Controller's volume mounts.
pub struct VolumeMounts {
    directory: PathBuf,
    /// The error message for each invalid key of a secret or config map, by volume mount and key.
    invalid_keys: BTreeMap<String, BTreeMap<String, String>>,
}

impl VolumeMounts {
    /// Adds the files of the volume mounts to `result`, below `directory`. An invalid key is left
    /// out with a warning.
    pub fn new(definitions: &[VolumeMount], directory: &Path, result: &mut Conversion) -> Self {
        let (directory, mut invalid_keys) = (directory.join(MOUNTS_DIR), BTreeMap::new());
        for mount in definitions {
            let invalid = |error: &str| {
                let name = quoted(&mount.name);
                format!("the ioFog Controller's volume mount {name} is invalid: {error}")
            };
            if let Err(error) = check_name(&mount.name) {
                result.warnings.push(invalid(&format!("name: {error}")));
                continue;
            }
            let (mut files, mut errors) = (Files::new(), BTreeMap::new());
            for (key, encoded) in &mount.data {
                match file(key, encoded.reveal(), &files) {
                    Ok(content) => drop(files.insert(key.clone(), content)),
                    Err(error) => drop(errors.insert(key.clone(), invalid(&error))),
                }
            }
            result.warnings.extend(errors.values().next().cloned());
            result.directories.insert(directory.join(&mount.name), files);
            invalid_keys.insert(mount.name.clone(), errors);
        }
        Self { directory, invalid_keys }
    }

    /// Returns the host path for `reference`, which is a volume mount's `name`, or `name/key` for
    /// one of its files. The key need not exist yet, because a workload waits for it to appear.
    /// Fails if the volume mount is not defined, or if a file at or below the path is invalid.
    pub fn host_path(&self, reference: &str) -> Result<PathBuf, String> {
        let reference = reference.trim_end_matches('/');
        let (name, key) = reference.split_once('/').unzip();
        let name = name.unwrap_or(reference);
        check_name(name)?;
        key.map(relative_path::check).transpose()?;
        let is_mounted = |other: &str| key.is_none_or(|key| Path::new(other).starts_with(key));
        // The files of an unlinked volume mount stay on disk while an older container uses them.
        let invalid_keys = self.invalid_keys.get(name).ok_or_else(|| {
            format!("volume mount {} is not linked to this agent in the Controller", quoted(name))
        })?;
        match invalid_keys.iter().find(|(key, _)| is_mounted(key)) {
            Some((_, message)) => Err(message.clone()),
            None => Ok(self.directory.join(reference)),
        }
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let expected = "a volume mount name of letters, digits, '_', '.' and '-'";
    is_object_name(name).then_some(()).ok_or_else(|| must_be(expected, name))
}

/// Validates one key (a file path) of a volume mount and decodes its base64 value. `earlier` holds
/// the valid keys that sort before `key`; none of them may be a parent directory of `key`.
fn file(key: &str, encoded: &str, earlier: &Files) -> Result<Vec<u8>, String> {
    let parents = key.match_indices('/').map(|(end, _)| &key[..end]);
    relative_path::check(key)?;
    relative_path::check_all(parents.filter(|parent| earlier.contains_key(*parent)).chain([key]))?;
    let encoded: String = encoded.split_whitespace().collect();
    STANDARD.decode(encoded).map_err(|_| format!("the value of {} is not base64", quoted(key)))
}
