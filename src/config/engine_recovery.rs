//! The settings for restarting the container engine when nothing else lets a container start.

use std::path::{Path, PathBuf};

use super::values::NONE;
use super::{ConfigBuilder, Origin, Setting};
use crate::limits::ENGINE_RECOVERY_INTERVAL_MS;
use crate::util::duration;
use crate::util::text::must_be;
use crate::yaml::field::Field;

/// The key of the engine restart command, which the configuration file may give as a list.
pub(super) const COMMAND_KEY: &str = "engineRecovery.command";

/// The settings for restarting the container engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineRecoveryConfig {
    /// The program that restarts the engine, followed by its arguments. Empty if there is none.
    pub command: Setting<Vec<String>>,
    /// The minimum time between two runs of the command that restarts the engine, in milliseconds.
    pub min_interval_ms: Setting<u64>,
}

impl ConfigBuilder {
    pub(super) fn engine_recovery(&mut self, sockets: &[PathBuf]) -> EngineRecoveryConfig {
        // The installers' command restarts the standard Docker, so it must not run for another one.
        let standard = self.paths.docker_socket();
        // /var/run is a symlink to /run.
        let is_standard = |socket: &PathBuf| {
            *socket == standard
                || socket
                    .strip_prefix("/var")
                    .is_ok_and(|rest| Path::new("/").join(rest) == standard)
        };
        if !sockets.iter().any(is_standard)
            && let Some(values) = self.values.get_mut(COMMAND_KEY)
        {
            let installer = self.paths.installer_defaults();
            values.retain(
                |(_, origin)| !matches!(origin, Origin::File(path, _) if *path == installer),
            );
        }
        let default_ms = ENGINE_RECOVERY_INTERVAL_MS;
        EngineRecoveryConfig {
            command: self.resolve(COMMAND_KEY, Vec::new(), |text| {
                parse_command(text, r#"["systemctl", "restart", "docker"]"#)
            }),
            min_interval_ms: self.resolve("engineRecovery.minInterval", default_ms, |text| {
                let ms = duration::parse_ms(text).filter(|ms| *ms >= 1_000);
                ms.ok_or_else(|| must_be("a duration such as 10m (at least 1s)", text))
            }),
        }
    }
}

/// Converts a command from a YAML list to the string form that its environment variable uses.
pub(super) fn command_text(list: &Field<'_>) -> Option<String> {
    let words = list.list_of("a list", |_, word| word.text("a string").map(str::to_owned))?;
    Some(format_command(&words))
}

/// Formats a command as a JSON array, or as `none` if it is empty.
pub(super) fn format_command(words: &[String]) -> String {
    if words.is_empty() { NONE.to_owned() } else { serde_json::json!(words).to_string() }
}

/// Parses a command from a JSON array or `none`. The error message shows `example`.
pub(super) fn parse_command(text: &str, example: &str) -> Result<Vec<String>, String> {
    if text == NONE {
        return Ok(Vec::new());
    }
    let is_valid = |words: &Vec<String>| {
        words.first().is_some_and(|program| !program.is_empty())
            && words.iter().all(|word| !word.contains('\0'))
    };
    let expected = format!("a list such as {example}");
    serde_json::from_str(text).ok().filter(is_valid).ok_or_else(|| must_be(&expected, text))
}
