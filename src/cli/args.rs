//! The list of CLI commands. Each command's arguments and help text are in its own file in the
//! `commands` module.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use super::commands::{
    adopt, agent, alerts, audit, build, catalog, cluster, completion, config, confirm,
    controlplane, debug, deploy, describe, diff, doctor, events, exec, graph, history, image,
    inspect, journal, lifecycle, login, logs, node, pool, provision, ps, quiesce, registry,
    rollout, run, secret, set, setup, stats, status, token, ui, validate, version, volume,
};
use super::context::Context;
use super::error::Result;
use super::global::GlobalArgs;
use super::help;
use super::output::Format;
use crate::domain::spec::ItemKind;
use crate::util::feature::Feature;

const MAX_HELP_WIDTH: u16 = 100;

const HELP: &str = "\
NAME is a workload's name (if unique), APPLICATION/NAME, or its UID or a prefix of at least 4 hex \
digits. With --application, a command acts on the named workloads of that application, or on all \
of them in dependency order.

Examples:
  bargee up -d
  bargee deploy -f web.yaml --wait
  bargee ps
  bargee logs -f web
  bargee ps --cluster
  bargee help up

Exit codes:
  0   Success
  1   Failure
  2   Invalid usage
  3   Permission denied
  4   Not found
  5   Conflict, or the request is queued but blocked
  10  Agent unreachable

'exec' and 'run' exit with the code of the command they ran.";

/// Keep the containers on this device in their desired state
#[derive(Parser)]
#[command(name = "bargee", after_help = HELP, args_override_self = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: PrefixedCommand,
    #[command(flatten)]
    global: GlobalArgs,
}

// `bargee ms ps` is the same as `bargee ps`. The prefix matches the API's `/v1/ms`.
#[derive(Subcommand)]
enum PrefixedCommand {
    #[command(flatten)]
    Plain(Command),
    #[command(subcommand, hide = true)]
    Ms(Command),
}

#[derive(Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Client(ClientCommand),
    Login(login::Args),
    #[command(subcommand)]
    Context(login::ContextCommand),
    #[command(flatten)]
    Validate(validate::Command),
    #[command(subcommand)]
    Config(config::Command),
    #[command(subcommand)]
    Alerts(alerts::Command),
    Doctor(doctor::Args),
    Agent(agent::Args),
    Completion(completion::Args),
}

// The commands that talk to a running agent.
#[derive(Subcommand)]
pub(crate) enum ClientCommand {
    Up(deploy::up::Args),
    Down(lifecycle::delete::DownArgs),
    Pull(deploy::pull::Args),
    #[command(visible_alias = "apply")]
    Deploy(deploy::Args),
    Build(build::Args),
    Diff(diff::Args),
    Delete(lifecycle::delete::Args),
    #[command(flatten)]
    History(history::Command),
    Rollout(rollout::Args),
    #[command(visible_alias = "ls")]
    Ps(ps::Args),
    Describe(describe::Args),
    Stats(stats::Args),
    Graph(graph::Args),
    Inspect(inspect::Args),
    Logs(logs::Args),
    Exec(exec::Args),
    Run(run::Args),
    #[command(flatten)]
    Lifecycle(lifecycle::Command),
    #[command(visible_alias = "update")]
    Set(set::Args),
    Events(events::Args),
    Audit(audit::Args),
    Status(status::Args),
    Ui(ui::Args),
    #[command(subcommand)]
    Node(node::Command),
    #[command(subcommand)]
    Pool(pool::Command),
    #[command(subcommand)]
    Cluster(cluster::Command),
    Join(setup::JoinArgs),
    #[command(flatten)]
    Provision(provision::Command),
    #[command(subcommand)]
    Controlplane(controlplane::Command),
    #[command(subcommand)]
    Image(image::Command),
    #[command(subcommand)]
    Volume(volume::Command),
    #[command(subcommand)]
    Registry(registry::Command),
    Secret(secret::Args),
    /// Manage the machine learning models that workloads mount
    #[command(subcommand)]
    Model(catalog::Command),
    /// Manage the knowledge bases (documents or other data) that workloads mount
    #[command(subcommand)]
    Knowledge(catalog::Command),
    #[command(flatten)]
    Quiesce(quiesce::Command),
    Confirm(confirm::Args),
    Adopt(adopt::Args),
    #[command(subcommand)]
    Journal(journal::Command),
    #[command(subcommand)]
    Token(token::Command),
    #[command(subcommand)]
    Debug(debug::Command),
    #[command(short_flag = 'V', long_flag = "version")]
    Version(version::Args),
}

impl ClientCommand {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Up(args) => args.run(cx),
            Self::Down(args) => args.run(cx),
            Self::Pull(args) => args.run(cx),
            Self::Deploy(args) => args.run(cx),
            Self::Build(args) => args.run(cx),
            Self::Diff(args) => args.run(cx),
            Self::Delete(args) => args.run(cx),
            Self::History(command) => command.run(cx),
            Self::Rollout(args) => {
                Feature::Cluster.require()?;
                args.run(cx)
            }
            Self::Ps(args) => args.run(cx),
            Self::Describe(args) => args.run(cx),
            Self::Stats(args) => args.run(cx),
            Self::Graph(args) => args.run(cx),
            Self::Inspect(args) => args.run(cx),
            Self::Logs(args) => args.run(cx),
            Self::Exec(args) => args.run(cx),
            Self::Run(args) => args.run(cx),
            Self::Lifecycle(command) => command.run_and_report_volumes(cx),
            Self::Set(args) => args.run(cx),
            Self::Events(args) => args.run(cx),
            Self::Audit(args) => args.run(cx),
            Self::Status(args) => args.run(cx),
            Self::Ui(args) => {
                Feature::Dashboard.require()?;
                args.run(cx)
            }
            Self::Node(command) => command.run(cx),
            Self::Pool(command) => {
                Feature::Cluster.require()?;
                command.run(cx)
            }
            Self::Cluster(command) => command.run(cx),
            Self::Join(args) => {
                Feature::Cluster.require()?;
                args.run(cx)
            }
            Self::Provision(command) => {
                Feature::Iofog.require()?;
                command.run(cx)
            }
            Self::Controlplane(command) => command.run(cx),
            Self::Image(command) => command.run(cx),
            Self::Volume(command) => command.run(cx),
            Self::Registry(command) => command.run(cx),
            Self::Secret(args) => args.run(cx),
            Self::Model(command) => {
                Feature::Catalog.require()?;
                command.run(cx, ItemKind::Model)
            }
            Self::Knowledge(command) => {
                Feature::Catalog.require()?;
                command.run(cx, ItemKind::Knowledge)
            }
            Self::Quiesce(command) => command.run(cx),
            Self::Confirm(args) => args.run(cx),
            Self::Adopt(args) => args.run(cx),
            Self::Journal(command) => command.run(cx),
            Self::Token(command) => command.run(cx),
            Self::Debug(command) => command.run(cx),
            Self::Version(args) => args.run(cx),
        }
    }
}

/// Parses the command-line arguments `args`, which exclude the program name. Help is wrapped to
/// `terminal_width`.
pub(crate) fn parse(
    args: Vec<OsString>,
    terminal_width: Option<u16>,
) -> Result<(GlobalArgs, Command), clap::Error> {
    let width = terminal_width.map_or(MAX_HELP_WIDTH, |width| width.min(MAX_HELP_WIDTH));
    let mut definition = help::with_groups(Cli::command(), width.into());
    let word = |index: usize| args.get(index).and_then(|word| word.to_str()).unwrap_or_default();
    let equivalent = equivalent_command(word(0), word(1));
    let args = std::iter::once("bargee".into()).chain(args);
    let matches = definition.try_get_matches_from_mut(args).map_err(|mut error| {
        if let Some(command) = equivalent {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(command.into()));
        }
        error
    })?;
    let Cli { global, command } = Cli::from_arg_matches(&matches)?;
    let (PrefixedCommand::Plain(command) | PrefixedCommand::Ms(command)) = command;
    if let Err(message) =
        check_cluster_flag(&matches).and_then(|()| validate(&command, global.output))
    {
        // Show the usage line of the subcommand, as clap does for its own errors.
        let name = matches.subcommand_name().unwrap_or_default();
        let mut usage = definition.find_subcommand(name).unwrap_or(&definition).clone();
        return Err(usage.error(ErrorKind::ArgumentConflict, message));
    }
    Ok((global, command))
}

/// Returns the bargee command to suggest for a `docker compose` command that bargee does not have,
/// or for a cluster command under the wrong parent.
fn equivalent_command(first: &str, second: &str) -> Option<&'static str> {
    match (first, second) {
        ("logout", _) => Some("bargee context rm"),
        ("cluster" | "node", "join") => Some("bargee join"),
        ("cluster", "token") => Some("bargee node token"),
        ("leave", _) | ("node", "leave") => Some("bargee cluster leave"),
        _ => None,
    }
}

/// Rejects the `--cluster` flag of any command in a build without the `cluster` feature.
fn check_cluster_flag(matches: &ArgMatches) -> Result<(), String> {
    if matches!(matches.try_get_one::<bool>("cluster"), Ok(Some(true))) {
        Feature::Cluster.require()?;
    }
    matches.subcommand().map_or(Ok(()), |(_, matches)| check_cluster_flag(matches))
}

/// Checks the rules for command-line arguments that clap's attributes cannot express.
fn validate(command: &Command, format: Option<Format>) -> Result<(), String> {
    match command {
        Command::Client(ClientCommand::Logs(args)) => args.validate()?,
        Command::Client(ClientCommand::Up(args)) => args.validate(format)?,
        Command::Client(ClientCommand::Debug(command)) => command.validate(format)?,
        _ => {}
    }
    let supported = supported_formats(command);
    match format {
        Some(_) if supported.is_empty() => Err("this command does not support '--output'".into()),
        Some(format) if !supported.contains(&format) => {
            let names: Vec<_> = supported.iter().map(Format::to_string).collect();
            Err(format!("unsupported output format '{format}'; use one of: {}", names.join(", ")))
        }
        _ => Ok(()),
    }
}

fn supported_formats(command: &Command) -> &'static [Format] {
    use Format::{Dot, Json, Table, Tree, Yaml};
    match command {
        Command::Agent(_)
        | Command::Alerts(_)
        | Command::Completion(_)
        | Command::Login(_)
        | Command::Context(login::ContextCommand::Use { .. } | login::ContextCommand::Rm { .. })
        | Command::Validate(validate::Command::Convert { .. })
        | Command::Config(config::Command::Check)
        | Command::Client(ClientCommand::Logs(_) | ClientCommand::Run(_))
        | Command::Client(ClientCommand::Cluster(cluster::Command::Export)) => &[],
        Command::Client(ClientCommand::Describe(_) | ClientCommand::Ui(_)) => &[],
        Command::Client(ClientCommand::Exec(args)) if !args.list => &[],
        Command::Client(ClientCommand::Graph(_)) => &[Tree, Dot, Json, Yaml],
        _ => &[Table, Json, Yaml],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_is_in_one_group_of_the_help() {
        let cli = Cli::command();
        let visible = cli.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<_> = visible.map(clap::Command::get_name).collect();
        let groups = help::GROUPS.iter();
        let mut grouped: Vec<_> = groups.flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
