//! Options that every command accepts, and value parsers that several commands share.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::client::Client;
use super::contexts::{Contexts, LOCAL, SavedContext};
use super::error::{CliError, Exit};
use super::io::{Io, LoadedConfig};
use super::output::Format;
use crate::config::Paths;
use crate::domain::cluster::api_token;
use crate::domain::time::Millis;
use crate::limits::{PEM_FILE_BYTES, TOKEN_FILE_BYTES};
use crate::os::http::remote::{Remote, RemoteUrl};
use crate::os::open;
use crate::os::tls::ClientOptions;

#[derive(clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalArgs {
    /// Agent socket [default: $BARGEE_API_SOCKET, then the config file, then
    /// bargee/bargee.sock in /run or $XDG_RUNTIME_DIR]
    #[arg(long, global = true, value_name = "PATH")]
    pub(crate) socket: Option<String>,
    /// Agent that 'bargee login' has saved, or 'local' [default: $BARGEE_CONTEXT, then the current
    /// context]
    #[arg(long, global = true, value_name = "NAME")]
    context: Option<String>,
    /// Remote agent, or a comma-separated list to try in order [default: $BARGEE_HOST]
    #[arg(long, global = true, value_name = "URL")]
    host: Option<String>,
    /// File with the API token for --host [default: the token in $BARGEE_TOKEN]
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Additional CA certificates to trust for --host [default: $BARGEE_CA_FILE]
    #[arg(long, global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Config file [default: config.yaml in /etc/bargee or ~/.config/bargee]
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

    /// Returns the client for the agent that the options, the environment or the current context
    /// select, in this order. `BARGEE_HOST` overrides the other variables.
    pub(crate) fn client(&self, io: &mut Io) -> Result<Client, CliError> {
        if self.socket.is_some() {
            self.reject_remote_options("cannot be used with '--socket'")?;
            return Ok(Client::local(self.resolve_socket(io)));
        }
        let hosts = self.host.as_deref().or(io.env_var("BARGEE_HOST"));
        let Some(hosts) = hosts.filter(|_| self.context.is_none()) else {
            let is_context = self.context.is_some();
            let reason =
                if is_context { "cannot be used with '--context'" } else { "requires '--host'" };
            reject(&self.host_options(), reason)?;
            return match self.saved_context(io)? {
                Some(context) => saved_client(&context),
                None => Ok(Client::local(self.resolve_socket(io))),
            };
        };
        let token = self.token_file.as_deref().map(read_token).transpose()?;
        let token = token.as_deref().or(io.env_var("BARGEE_TOKEN"));
        let ca_file = self.ca_file.clone().or(io.env_var("BARGEE_CA_FILE").map(PathBuf::from));
        let source = if self.host.is_some() { "--host" } else { "BARGEE_HOST" };
        remote_client(hosts, source, token, ClientOptions { ca_file, ..ClientOptions::default() })
    }

    /// Returns the selected context, or `None` for this device.
    fn saved_context(&self, io: &Io) -> Result<Option<SavedContext>, CliError> {
        let from_variable = io.env_var("BARGEE_CONTEXT").filter(|_| self.config.is_none());
        let named = self.context.as_deref().or(from_variable);
        let names_socket = self.config.is_some() || io.env_var("BARGEE_API_SOCKET").is_some();
        if named.map_or(names_socket, |name| name == LOCAL) {
            return Ok(None);
        }
        let saved = Contexts::load(io)?;
        named.or(saved.current.as_deref()).map(|name| saved.get(name).cloned()).transpose()
    }

    /// Returns the token in `--token-file` and the text of `--ca-file`, for `bargee login`.
    pub(crate) fn login_files(&self) -> Result<(Option<String>, Option<String>), CliError> {
        let others = [
            ("--socket", self.socket.is_some()),
            ("--context", self.context.is_some()),
            ("--host", self.host.is_some()),
        ];
        reject(&others, "does not apply to this command")?;
        let read_ca = |path: &Path| {
            let text = File::open(path).and_then(|file| open::read_text(file, PEM_FILE_BYTES));
            text.map_err(|error| {
                CliError::failed(format!("failed to read {}: {error}", path.display()))
            })
        };
        let token = self.token_file.as_deref().map(read_token).transpose()?;
        Ok((token, self.ca_file.as_deref().map(read_ca).transpose()?))
    }

    /// Fails with a usage error that ends in `reason` if any option for a remote agent is given.
    pub(crate) fn reject_remote_options(&self, reason: &str) -> Result<(), CliError> {
        let is_remote = self.context.as_deref().is_some_and(|name| name != LOCAL);
        reject(&[("--context", is_remote)], reason)?;
        reject(&self.host_options(), reason)
    }

    fn host_options(&self) -> [(&'static str, bool); 3] {
        [
            ("--host", self.host.is_some()),
            ("--token-file", self.token_file.is_some()),
            ("--ca-file", self.ca_file.is_some()),
        ]
    }

    /// Returns the path of the agent's socket. An invalid configuration is only a warning, so that
    /// the user can still reach a running agent while fixing it.
    fn resolve_socket(&self, io: &mut Io) -> PathBuf {
        if let Some(socket) = self.socket.as_deref().or(io.env_var("BARGEE_API_SOCKET")) {
            return socket.into();
        }
        match self.load_config(io) {
            Ok(config) => config.socket,
            Err(errors) => {
                let error = errors.first().map_or("", String::as_str);
                let socket = Paths::detect(&io.env).api_socket();
                io.warn(&format!("{error}; trying {}", socket.display()));
                socket
            }
        }
    }
}

/// Fails with a usage error that ends in `reason` if any of `options` is given.
fn reject(options: &[(&str, bool)], reason: &str) -> Result<(), CliError> {
    match options.iter().find(|(_, is_given)| *is_given) {
        Some((name, _)) => Err(CliError::new(Exit::Usage, format!("'{name}' {reason}"))),
        None => Ok(()),
    }
}

/// Returns the client for a context of `bargee login`.
pub(crate) fn saved_client(context: &SavedContext) -> Result<Client, CliError> {
    let tls = ClientOptions { ca_pem: context.ca.clone(), ..ClientOptions::default() };
    remote_client(&context.host, "the context", Some(&context.token), tls)
}

/// Returns the client for the comma-separated `hosts`, which errors attribute to `source`.
fn remote_client(
    hosts: &str,
    source: &str,
    token: Option<&str>,
    mut tls: ClientOptions,
) -> Result<Client, CliError> {
    tls.ca_fingerprints = api_token::fingerprints(token.unwrap_or_default());
    let remote = |text: &str| {
        let url = RemoteUrl::parse(text.trim()).map_err(|rule| {
            CliError::new(Exit::Usage, format!("each address in {source} {rule}"))
        })?;
        Remote::new(url, token, &tls).map_err(|error| CliError::failed(error.to_string()))
    };
    Ok(Client::remote(hosts.split(',').map(remote).collect::<Result<_, _>>()?))
}

/// Returns the first token in a file that has the format of the agent's token files.
fn read_token(path: &Path) -> Result<String, CliError> {
    let failed = |cause: String| {
        CliError::failed(format!("failed to read a token from {}: {cause}", path.display()))
    };
    let text = File::open(path)
        .and_then(|file| open::read_text(file, TOKEN_FILE_BYTES))
        .map_err(|error| failed(error.to_string()))?;
    let token = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    token.map(str::to_owned).ok_or_else(|| failed("the file contains no token".to_owned()))
}

pub(crate) fn parse_duration(text: &str) -> Result<Millis, &'static str> {
    Millis::parse(text).ok_or("expected a duration such as 500ms, 60s, 5m or 1h")
}
