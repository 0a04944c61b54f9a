//! Rewrites the security options that Podman takes in another form than Docker.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::domain::protocol::NewContainer;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};
use crate::domain::spec::SecurityOpt;

/// A file with a seccomp profile, which is deleted when the value is dropped. Podman reads it only
/// while it creates the container.
pub(in crate::engine::docker) struct ProfileFile(PathBuf);

impl Drop for ProfileFile {
    fn drop(&mut self) {
        // A leftover file is harmless.
        let _ = fs::remove_file(&self.0);
    }
}

/// Sets the security options in the `body` of the request that creates `new`. Podman takes a
/// seccomp profile only as a path, so this writes it to `directory`. Keep the result until Podman
/// has answered.
///
/// # Errors
/// `Transient` if the file cannot be written.
#[expect(clippy::disallowed_methods, reason = "each attempt writes the file again")]
pub(in crate::engine::docker) fn set_options(
    body: &mut Value,
    new: &NewContainer,
    directory: &Path,
) -> EngineResult<Option<ProfileFile>> {
    let (security, name) = (&new.manifest.spec.security_context, new.name.as_str());
    if security.security_opts.is_empty() {
        return Ok(None);
    }
    let path = directory.join(format!("seccomp-{name}.json"));
    let options = security.security_opts.iter().map(|option| match option {
        SecurityOpt::SeccompProfile(_) => format!("seccomp={}", path.display()),
        SecurityOpt::SystemPathsUnconfined => "unmask=ALL".to_owned(),
        other => other.to_string(),
    });
    body["HostConfig"]["SecurityOpt"] = options.collect();
    let Some(profile) = security.seccomp_profile() else { return Ok(None) };
    let file = ProfileFile(path);
    fs::write(&file.0, &profile.json).map_err(|error| {
        let text = format!("failed to write the seccomp profile to {}: {error}", file.0.display());
        EngineError::new(EngineErrorKind::Transient, "create container", name, text)
    })?;
    Ok(Some(file))
}
