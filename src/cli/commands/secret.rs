//! Implements `bargee secret`, which sets, lists and removes secrets.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::api::http::query::encode;
use crate::api::wire::{Applied, List, Secret};
use crate::cli::application;
use crate::cli::client::Request;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::output::changes;
use crate::cli::scope::Scope;
use crate::domain::ids::format_names;
use crate::limits::SECRET_BYTES;
use crate::manifest::parse_secret_key;

const HELP: &str = "\
NAME is APPLICATION/NAME, or a name in the application 'default'. A workload can use only the \
secrets of its own application. No command shows a value.";

const SET_HELP: &str = "\
The value is read from standard input or from a file, so that it stays out of the shell's history \
and the process list. If it has changed, the workloads that use it are updated.

Examples:
  openssl rand -hex 16 | bargee secret set shop/db-password
  bargee secret set shop/tls-key --from-file key.pem --cluster";

/// Manage passwords, keys and other secrets
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Create a secret or change its value
    #[command(after_help = SET_HELP)]
    Set {
        /// Secret name, such as shop/db-password
        name: String,
        /// Read the value from this file instead of standard input
        #[arg(long, value_name = "PATH")]
        from_file: Option<PathBuf>,
        /// Catches a value that is given as an argument, so that the error does not repeat it
        #[arg(hide = true)]
        value: Option<String>,
        #[command(flatten)]
        target: Target,
    },
    /// List secrets and their users
    Ls(Target),
    /// Remove a secret
    Rm {
        /// Secret name, as shown by 'bargee secret ls'
        name: String,
        /// Remove the secret even if it is used; running workloads keep its value
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(clap::Args)]
struct Target {
    /// Use the secrets of this application or Compose project
    #[arg(long, value_name = "APP", value_parser = application::parse)]
    application: Option<String>,
    /// Use the secrets of the cluster instead of this device's
    #[arg(long)]
    cluster: bool,
}

impl Target {
    fn scope(&self) -> Scope {
        Scope::without_node(self.cluster)
    }

    /// Returns the API path of the secret `name`. An invalid name may be a misplaced value, so it
    /// is neither sent nor quoted.
    fn path(&self, name: &str) -> Result<String> {
        let name = match &self.application {
            Some(application) if !name.starts_with(&format!("{application}/")) => {
                format!("{application}/{name}")
            }
            _ => name.to_owned(),
        };
        let key = parse_secret_key(&name)
            .map_err(|rule| CliError::new(Exit::Usage, format!("a secret's name {rule}")))?;
        Ok(self.scope().path(&format!("/v1/secrets/{}", encode(&key.to_string()))))
    }
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self.command {
            Command::Set { value: Some(_), .. } => {
                Err(CliError::new(Exit::Usage, "a secret's value cannot be an argument")
                    .with_hint("pipe it to this command, or use --from-file"))
            }
            Command::Set { name, from_file, target, value: None } => {
                set(cx, &target.path(&name)?, from_file.as_deref(), &target.scope())
            }
            Command::Ls(target) => list(cx, &target),
            Command::Rm { name, force, target } => {
                let hint =
                    format!("run `bargee secret ls{}` to list secrets", target.scope().flag());
                cx.delete_and_print(&format!("{}?force={force}", target.path(&name)?), &hint)
            }
        }
    }
}

fn set(cx: &mut Context, path: &str, file: Option<&Path>, scope: &Scope) -> Result {
    let value = read_value(cx, file)?;
    let applied: Applied = cx.with_retry(|client| client.call(Request::Put(path, &value)))?;
    if cx.format.is_structured() {
        cx.print_data(&applied)?;
    } else {
        let secrets = changes::describe_other_objects(&applied, false).into_iter().map(|it| it.1);
        let workloads = applied.items.iter().map(|item| changes::describe_workload(item, false));
        secrets.chain(workloads).try_for_each(|line| cx.io.println(&line))?;
    }
    changes::print_warnings(cx.io, &applied, scope.flag());
    Ok(())
}

/// Reads a value of up to one byte more than the limit, which the agent then rejects.
fn read_value(cx: &mut Context, file: Option<&Path>) -> Result<Vec<u8>> {
    let (mut value, limit) = (Vec::new(), SECRET_BYTES as u64 + 1);
    let result = match file {
        Some(path) => File::open(path).and_then(|file| file.take(limit).read_to_end(&mut value)),
        None if cx.io.stdin_is_terminal => {
            return Err(CliError::new(Exit::Usage, "a terminal would show the secret's value")
                .with_hint("pipe it to this command, or use --from-file"));
        }
        None => Read::take(&mut *cx.io.stdin, limit).read_to_end(&mut value),
    };
    let source = file.map_or("standard input".to_owned(), |path| path.display().to_string());
    match result {
        Err(error) => Err(CliError::failed(format!("failed to read {source}: {error}"))),
        // An empty value usually means that the previous command in the pipeline has failed.
        Ok(0) => Err(CliError::failed(format!("{source} is empty, so the secret was not set"))),
        Ok(_) => Ok(value),
    }
}

fn list(cx: &mut Context, target: &Target) -> Result {
    let mut secrets: List<Secret> = cx.get(&target.scope().path("/v1/secrets"))?;
    if let Some(application) = &target.application {
        secrets.items.retain(|secret| secret.key.starts_with(&format!("{application}/")));
    }
    if cx.format.is_structured() {
        return cx.print_data(&secrets);
    }
    let rows = secrets.items.into_iter().map(|secret| {
        let (age, users) = (cx.age(secret.updated_at), format_names(&secret.used_by));
        [secret.key, secret.version, secret.source, age, users]
    });
    let rows = rows.collect();
    cx.print_table(["NAME", "VERSION", "SOURCE", "AGE", "USED BY"], rows)
}
