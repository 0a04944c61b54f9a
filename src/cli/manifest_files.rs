//! Reads the manifests and Compose files named by `-f`, and encodes them as a request body.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::error::{CliError, Exit, Result};
use crate::api::wire::{ApplyBody, ApplyFile};
use crate::compose;
use crate::limits::BODY_BYTES;
use crate::util::text::encoding_error;

/// Reads manifests from files, directories and `-` (stdin). Their total size must fit in one API
/// request.
pub(crate) fn read(paths: &[PathBuf], stdin: &mut dyn Read) -> Result<ApplyBody> {
    let mut files = Vec::new();
    let mut remaining = BODY_BYTES;
    for path in paths {
        if path.as_os_str() == "-" {
            files.push(read_one("standard input".to_owned(), stdin, &mut remaining)?);
            continue;
        }
        for path in expand(path)? {
            let mut file = File::open(&path).map_err(|error| read_error(&path, &error))?;
            files.push(read_one(path.display().to_string(), &mut file, &mut remaining)?);
        }
    }
    Ok(ApplyBody { files })
}

/// Encodes the manifests as a JSON request body. Fails if JSON escaping pushes the body over the
/// API's size limit.
pub(crate) fn encode(body: &ApplyBody) -> Result<Vec<u8>> {
    let json = serde_json::to_vec(body).map_err(io::Error::from)?;
    if json.len() > BODY_BYTES { Err(too_large("failed to send the request")) } else { Ok(json) }
}

/// Returns the files of the Compose project in a directory, or else its sorted manifests. Returns
/// `path` itself if it is not a directory.
fn expand(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let project = compose::default_files(path);
    if !project.is_empty() {
        return Ok(project);
    }
    let mut files: Vec<PathBuf> = fs::read_dir(path)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect())
        .map_err(|error| read_error(path, &error))?;
    files.retain(|file| is_manifest(file));
    if files.is_empty() {
        let message = format!("no *.yaml, *.yml or *.json files in {}", path.display());
        return Err(CliError::failed(message));
    }
    files.sort();
    Ok(files)
}

fn is_manifest(path: &Path) -> bool {
    let hidden = path.file_name().is_none_or(|name| name.as_encoded_bytes().starts_with(b"."));
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("yaml" | "yml" | "json")) && !hidden && !path.is_dir()
}

fn read_one(name: String, reader: &mut dyn Read, remaining: &mut usize) -> Result<ApplyFile> {
    let mut bytes = Vec::new();
    reader
        .take(*remaining as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| read_error(Path::new(&name), &error))?;
    *remaining = remaining
        .checked_sub(bytes.len())
        .ok_or_else(|| too_large(&format!("failed to read {name}")))?;
    let text = String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        CliError::failed(format!("{name}:{line}: the file {}", encoding_error(error.as_bytes())))
    })?;
    Ok(ApplyFile { name, text })
}

fn too_large(context: &str) -> CliError {
    CliError::failed(format!("{context}: the manifests exceed {BODY_BYTES} bytes in total"))
        .with_hint("split them across several `bargee deploy` commands")
}

fn read_error(path: &Path, error: &io::Error) -> CliError {
    let exit = match error.kind() {
        io::ErrorKind::PermissionDenied => Exit::PermissionDenied,
        _ => Exit::Failure,
    };
    CliError::new(exit, format!("failed to read {}: {error}", path.display()))
}
