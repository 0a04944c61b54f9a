//! Options that every command accepts, and value parsers that several commands share.

use std::path::PathBuf;

use super::io::{Io, LoadedConfig};
use super::output::Format;
use crate::domain::time::Millis;

const DEFAULT_SOCKET: &str = "/run/bargee/bargee.sock";

#[derive(clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalArgs {
    /// Agent socket [default: $BARGEE_API_SOCKET, then the config file, then
    /// /run/bargee/bargee.sock]
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Option<String>,
    /// Config file [default: /etc/bargee/config.yaml]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Output format, for commands that print data
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(crate) output: Option<Format>,
}

impl GlobalArgs {
    pub(crate) fn format(&self) -> Format {
        self.output.unwrap_or(Format::Table)
    }

    pub(crate) fn load_config(&self, io: &Io) -> Result<LoadedConfig, Vec<String>> {
        (io.load_config)(self.config.as_deref())
    }

    /// Returns the path of the agent's socket. An invalid configuration is only a warning, so that
    /// the user can still reach a running agent while fixing it.
    pub(crate) fn resolve_socket(&self, io: &mut Io) -> PathBuf {
        if let Some(socket) = self.socket.as_deref().or(io.env_var("BARGEE_API_SOCKET")) {
            return socket.into();
        }
        match self.load_config(io) {
            Ok(config) => config.socket,
            Err(errors) => {
                let error = errors.first().map_or("", String::as_str);
                io.warn(&format!("{error}; trying {DEFAULT_SOCKET}"));
                DEFAULT_SOCKET.into()
            }
        }
    }
}

pub(crate) fn parse_duration(text: &str) -> Result<Millis, &'static str> {
    Millis::parse(text).ok_or("expected a duration such as 500ms, 60s, 5m or 1h")
}
