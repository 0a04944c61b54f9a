//! Loads, generates and rotates API tokens. A token file has one token per line and must be
//! accessible only to its owner.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::api::auth::AccessControl;
use crate::api::backend::BackendError;
use crate::api::backend::role::Role;
use crate::config;
use crate::domain::protocol::Rejection;
use crate::limits::{TOKEN_FILE_BYTES, TOKEN_MIN_BYTES};
use crate::os::{atomic_file, open, random};

/// The API's bearer tokens and the files that store them.
#[derive(Debug)]
pub struct Tokens {
    access: Arc<AccessControl>,
    /// The path of the API token file for each access level (admin or read-only). Locked while the
    /// files are read or written, so that a configuration reload cannot restore a token that was
    /// just rotated.
    files: Mutex<Vec<(Role, PathBuf)>>,
}

impl Tokens {
    /// Creates an empty set of API tokens. Tokens that are loaded or rotated later are passed to
    /// `access`, which authenticates requests.
    pub fn new(access: Arc<AccessControl>) -> Self {
        Self { access, files: Mutex::default() }
    }

    /// Loads the API tokens from the files named in `config`. A missing file is created with a new
    /// token. If a file is invalid, returns an error message and keeps the previous tokens in
    /// effect.
    pub fn load(&self, config: &config::AccessConfig) -> Result<(), String> {
        let mut files = self.files.lock();
        let (admin, read_only) = (&config.token_file.value, &config.read_token_file.value);
        let tokens = |key: &str, path: &Path| {
            let tokens = match open::file(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    generate_token_file(path).map(|token| vec![token])
                }
                file => file.and_then(read),
            };
            tokens.map_err(|error| format!("{key}: {}: {error}", path.display()))
        };
        let both = [tokens("api.tokenFile", admin)?, tokens("api.readTokenFile", read_only)?];
        *files = vec![(Role::Admin, admin.clone()), (Role::ReadOnly, read_only.clone())];
        for ((role, _), tokens) in files.iter().zip(both) {
            self.access.set_tokens(*role, &tokens);
        }
        Ok(())
    }

    /// Replaces all API tokens of the access level `role` with one new token, and returns the new
    /// token. Fails if the TCP listener is disabled or the token file cannot be written.
    pub fn rotate(&self, role: Role) -> Result<String, BackendError> {
        let files = self.files.lock();
        let Some((_, path)) = files.iter().find(|(file_role, _)| *file_role == role) else {
            let text = "API tokens are only used for TCP, which is disabled; set api.listen \
                 and restart the agent";
            return Err(Rejection::Conflict(text.to_owned()).into());
        };
        let token = generate_token_file(path).map_err(|error| {
            BackendError::Unavailable(format!("failed to write {}: {error}", path.display()))
        })?;
        self.access.set_tokens(role, std::slice::from_ref(&token));
        Ok(token)
    }
}

/// Checks the API token files that exist, without creating the missing ones.
pub fn check_files(config: &config::AccessConfig) -> Result<(), String> {
    let check = |key: &str, path: &Path| match open::file(path).and_then(read) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(format!("{key}: {}: {error}", path.display()))
        }
        _ => Ok(()),
    };
    check("api.tokenFile", &config.token_file.value)?;
    check("api.readTokenFile", &config.read_token_file.value)
}

fn generate_token_file(path: &Path) -> io::Result<String> {
    let token = random::token()?;
    atomic_file::replace(path, 0o600, &mut |out| writeln!(out, "{token}"))?;
    log::info!("wrote a new token to {}", path.display());
    Ok(token)
}

fn read(file: File) -> io::Result<Vec<String>> {
    let metadata = file.metadata()?;
    let mode = metadata.permissions().mode() & 0o777;
    if !metadata.is_file() || metadata.len() > TOKEN_FILE_BYTES {
        let text =
            format!("the token file must be a regular file of at most {TOKEN_FILE_BYTES} bytes");
        return Err(io::Error::other(text));
    } else if mode & 0o077 != 0 {
        let text = format!(
            "the token file has mode {mode:o}, so other users can access it; run chmod 600 on it"
        );
        return Err(io::Error::other(text));
    }
    let text = open::read_text(file, TOKEN_FILE_BYTES)?;
    let lines = (1..).zip(text.lines().map(str::trim));
    let token = |(number, line): (usize, &str)| {
        if line.len() >= TOKEN_MIN_BYTES && line.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(line.to_owned());
        }
        let rule = format!("a token must have at least {TOKEN_MIN_BYTES} characters and no spaces");
        Err(io::Error::other(format!("line {number}: {rule}")))
    };
    lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')).map(token).collect()
}
