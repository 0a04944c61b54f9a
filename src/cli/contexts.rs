//! The file in which `bargee login` saves the addresses and tokens of remote agents.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::error::{CliError, Exit, Result};
use super::io::Io;
use crate::os::atomic_file;

/// The name that selects this device's socket instead of a saved context.
pub(crate) const LOCAL: &str = "local";

/// The saved contexts of the current user.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct Contexts {
    /// The context that commands use by default, or `None` for the socket.
    pub current: Option<String>,
    pub contexts: BTreeMap<String, SavedContext>,
}

/// Everything that the CLI needs to reach a remote agent.
#[derive(Serialize, Deserialize, Clone)]
pub(crate) struct SavedContext {
    /// The URLs to try in order, separated by commas.
    pub host: String,
    pub token: String,
    /// Additional CA certificates in PEM format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
}

impl Contexts {
    /// Reads the file. A damaged one is an error, because a command that is meant for a remote
    /// agent would otherwise change this device.
    pub(crate) fn load(io: &Io) -> Result<Self> {
        let Some(path) = path(io).filter(|path| path.exists()) else { return Ok(Self::default()) };
        let failed = |cause: String| {
            CliError::failed(format!("failed to read {}: {cause}", path.display()))
                .with_hint("repair or delete the file, or pass --context local")
        };
        let bytes = fs::read(&path).map_err(|error| failed(error.to_string()))?;
        // The parser's message could quote a token.
        serde_json::from_slice(&bytes)
            .map_err(|error| failed(format!("line {} is invalid", error.line())))
    }

    /// Replaces the file, which only its owner can read.
    pub(crate) fn save(&self, io: &Io) -> Result {
        let path = path(io)
            .ok_or_else(|| CliError::failed("failed to save the context: HOME is not set"))?;
        let directory = path.parent().map_or(Ok(()), atomic_file::create_private_directory);
        let written = directory.and_then(|()| {
            atomic_file::replace(&path, 0o600, &mut |out| {
                Ok(serde_json::to_writer_pretty(out, self)?)
            })
        });
        written.map_err(|error| {
            CliError::failed(format!("failed to write {}: {error}", path.display()))
        })
    }

    pub(crate) fn get(&self, name: &str) -> Result<&SavedContext> {
        self.contexts.get(name).ok_or_else(|| {
            CliError::new(Exit::NotFound, format!("context {name} not found"))
                .with_hint("run `bargee context ls` to list contexts")
        })
    }
}

fn path(io: &Io) -> Option<PathBuf> {
    let in_home = || Some(PathBuf::from(io.env_var("HOME")?).join(".config"));
    let directory = io.env_var("XDG_CONFIG_HOME").map(PathBuf::from).or_else(in_home)?;
    Some(directory.join("bargee/contexts.json"))
}
