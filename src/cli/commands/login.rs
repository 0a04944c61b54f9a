//! Implements `bargee login` and `bargee context`, which save and select remote agents.

use std::io::{BufRead, BufReader, Read};

use serde::Serialize;

use crate::api::wire::{List, Version};
use crate::cli::client::Request;
use crate::cli::contexts::{Contexts, LOCAL, SavedContext};
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::{GlobalArgs, saved_client};
use crate::cli::io::Io;
use crate::cli::output::{self, Format};
use crate::limits::TOKEN_FILE_BYTES;
use crate::os::http::remote::RemoteUrl;
use crate::os::terminal::TerminalMode;

const DEFAULT_PORT: u16 = 7373;

const LOGIN_HELP: &str = "\
Reads the token from stdin or --token-file, checks it, and saves it with the address as the \
current context. Later commands then go to that agent; 'bargee context use local' undoes that.

A token from 'bargee token create' identifies the cluster's CA, so a coordinator with \
api.clusterTls needs no certificate file. Otherwise pass --ca-file once, unless the system trusts \
the agent's certificate.

Examples:
  bargee login fleet.example.com
  bargee login --name prod a.example.com,b.example.com < token.txt";

/// Save a remote agent's address and token as a context
#[derive(clap::Args)]
#[command(after_help = LOGIN_HELP)]
pub(crate) struct Args {
    /// HOST[:PORT] for HTTPS, or a URL; a comma-separated list is tried in order [default port:
    /// 7373]
    #[arg(required = true, num_args = 1, value_delimiter = ',', value_parser = parse_address)]
    address: Vec<RemoteUrl>,
    /// Name of the context [default: the first host]
    #[arg(long)]
    name: Option<String>,
}

/// Choose between the agents that 'bargee login' has saved
#[derive(clap::Subcommand)]
pub(crate) enum ContextCommand {
    /// List the contexts
    Ls,
    /// Send later commands to this context
    Use {
        /// Context name, or 'local' for this device's socket
        name: String,
    },
    /// Delete a context from this machine; its token stays valid
    Rm {
        /// Context name
        name: String,
    },
}

/// A row of `bargee context ls`.
#[derive(Serialize)]
struct Listed<'a> {
    name: &'a str,
    current: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    host: &'a str,
}

fn parse_address(text: &str) -> Result<RemoteUrl, String> {
    if text.contains("://") {
        return RemoteUrl::parse(text);
    }
    RemoteUrl::parse(&format!("https://{text}:{DEFAULT_PORT}"))
        .or_else(|_| RemoteUrl::parse(&format!("https://{text}")))
}

impl Args {
    pub(crate) fn run(self, global: &GlobalArgs, io: &mut Io) -> Result {
        let name = self.name.unwrap_or_else(|| self.address[0].host().to_owned());
        if name == LOCAL || name.is_empty() {
            let text = "a context needs a name other than 'local'; choose one with --name";
            return Err(CliError::new(Exit::Usage, text));
        }
        let (token, ca) = global.login_files()?;
        let token = token.map_or_else(|| read_token(io), Ok)?;
        for url in self.address.iter().filter(|url| !url.uses_tls() && !url.is_loopback()) {
            io.warn(&format!("{url} is not encrypted, so the network can read the token"));
        }
        let host = self.address.iter().map(RemoteUrl::to_string).collect::<Vec<_>>().join(",");
        let context = SavedContext { host, token, ca };
        saved_client(&context)?.call::<Version>(Request::Get("/v1/system/version"))?;
        let mut saved = Contexts::load(io)?;
        saved.contexts.insert(name.clone(), context);
        saved.current = Some(name.clone());
        saved.save(io)?;
        io.println(&format!("logged in; commands now use context {name}"))
    }
}

/// Reads one line from stdin, without showing it on a terminal.
fn read_token(io: &mut Io) -> Result<String> {
    let _hidden = io.stdin_is_terminal.then(TerminalMode::without_echo);
    if io.stdin_is_terminal {
        io.note("paste the token, which is not shown, then press Enter");
    }
    let mut line = String::new();
    let read = BufReader::new((&mut io.stdin).take(TOKEN_FILE_BYTES)).read_line(&mut line);
    let cause = match read {
        Ok(_) if !line.trim().is_empty() => return Ok(line.trim().to_owned()),
        Ok(_) => "the input is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(CliError::failed(format!("failed to read a token from stdin: {cause}")))
}

impl ContextCommand {
    pub(crate) fn run(self, format: Format, io: &mut Io) -> Result {
        let mut saved = Contexts::load(io)?;
        match self {
            Self::Ls => return list(&saved, format, io),
            Self::Use { name } if name == LOCAL => saved.current = None,
            Self::Use { name } => {
                saved.get(&name)?;
                saved.current = Some(name);
            }
            Self::Rm { name } => {
                saved.get(&name)?;
                saved.contexts.remove(&name);
                saved.current.take_if(|current| *current == name);
            }
        }
        saved.save(io)?;
        io.println(&format!("commands use context {}", saved.current.as_deref().unwrap_or(LOCAL)))
    }
}

fn list(saved: &Contexts, format: Format, io: &mut Io) -> Result {
    let current = saved.current.as_deref().unwrap_or(LOCAL);
    let remote = saved.contexts.iter().map(|(name, it)| (name.as_str(), it.host.as_str()));
    let all = [(LOCAL, "")].into_iter().chain(remote);
    let items: Vec<_> =
        all.map(|(name, host)| Listed { name, current: name == current, host }).collect();
    if format.is_structured() {
        return output::print_data(io, format, &List { items });
    }
    let row = |it: &Listed| [it.name, if it.current { "*" } else { "" }, it.host].map(String::from);
    output::print_table(io, ["NAME", "CURRENT", "ADDRESS"], items.iter().map(row).collect())
}
