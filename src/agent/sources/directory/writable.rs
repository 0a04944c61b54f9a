//! Rejects the manifest files and Compose projects that a container could have written.

use std::path::{Path, PathBuf};

use crate::domain::protocol::FileState;
use crate::domain::spec::ValidationError;
use crate::os::links::ResolvedPath;
use crate::os::writable_mounts::WritableMounts;

/// Returns `state`, which was read from `inputs`, or an error if one of these files is below a
/// writable mount of an existing workload or of a workload that the files define.
///
/// The error replaces all others, which could quote a file that a container has linked to. It stays
/// until a file changes, because removing the mount does not undo what the container wrote.
pub fn reject_if_writable(
    state: FileState,
    inputs: &[PathBuf],
    existing: &WritableMounts,
) -> FileState {
    let mut own = WritableMounts::default();
    if let FileState::Valid(contents) = &state {
        for manifest in contents.workloads.iter() {
            own.add(&manifest.key, manifest.spec.untrusted_host_paths());
        }
    }
    let error = inputs.iter().find_map(|input| {
        let message = find_problem(input, existing, &own)?;
        Some(ValidationError::new(input.display().to_string(), 0, String::new(), message))
    });
    error.map_or(state, |error| FileState::Invalid([error].into()))
}

fn find_problem(input: &Path, existing: &WritableMounts, own: &WritableMounts) -> Option<String> {
    let path = match ResolvedPath::with_timeout(input) {
        Ok(path) => path,
        Err(error) => return Some(format!("cannot be read: {error}")),
    };
    if let Some(mount) = existing.find(&path) {
        return Some(format!(
            "a container may have written this file through {mount}; remove that workload or its \
             mount, check the file, and save it again"
        ));
    }
    let mount = own.find(&path)?;
    Some(format!(
        "a container could write this file through {mount}; make the mount read-only with :ro, or \
         move the file out of it"
    ))
}
