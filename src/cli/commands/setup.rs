//! Implements the commands that change a device's place in a cluster: `bargee cluster init`,
//! `bargee cluster restore`, `bargee join` and `bargee cluster leave`. The agent restarts itself
//! after each, so they wait until it is back.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;

use crate::api::wire::{InitBody, JoinBody, JoinErrorReason, JoinFailure, SetupResult, Status};
use crate::cli::client::{ApiError, Request};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::wait::back_off;
use crate::domain::cluster::membership::{JoinToken, parse_address};
use crate::domain::status::ConditionType;
use crate::domain::time::Millis;
use crate::limits;

const INIT_HELP: &str = "\
Makes this agent the cluster's coordinator, and creates the cluster's CA. The agent also becomes a \
node, unless cluster.roles is 'coordinator'. The cluster's state is kept in the data directory, \
unless cluster.store names etcd or Redis. No container is restarted.

The agent accepts nodes on the port of the first address, unless cluster.listen or \
cluster.advertise is set. Prefer a DNS name, which you can later point to another server.

Examples:
  bargee cluster init --address fleet.example.com:7443";

const RESTORE_HELP: &str = "\
Run this instead of 'bargee cluster init', on an agent whose cluster store is empty. Nodes connect \
again once the cluster's address leads to this agent. Tokens are not restored. Never run the \
original cluster and a restored copy at the same time.

Nodes that were removed since the backup can be members again. Unless the backup was a recent \
final one, deploys therefore reach no node until 'bargee cluster confirm'. Remove those nodes \
first.

Examples:
  bargee cluster restore fleet.backup";

const JOIN_HELP: &str = "\
Create the token on a coordinator with 'bargee node token create'. The device only connects \
outward, through the agent's HTTPS_PROXY if that is set. It joins under the agent's node name, \
unless the token was made with --name. No container is restarted, and an interrupted join can be \
repeated with the same token.

Examples:
  bargee join TOKEN
  bargee join - < token.txt";

const AFTER_INIT: &str = "
Next steps:
  bargee node token create    create a token, then run `bargee join TOKEN` on a device
  bargee cluster backup FILE  keep a backup on another machine; without the cluster's CA,
                              every device would have to join again";

const AFTER_RESTORE: &str = "
Next steps:
  bargee node ls              watch the nodes connect";

/// The steps that follow [`AFTER_RESTORE`] unless the backup was the cluster's final one.
const AFTER_DATA_LOSS: &str =
    "  bargee node rm --force NODE remove again the nodes that were removed since the backup
  bargee node approve NODE    approve and label the nodes that have joined since the backup
  bargee deploy --cluster     repeat the changes that were made since the backup
  bargee cluster confirm      let the nodes act on the restored state; try --dry-run first";

const REMOVED_NODES: &str = "nodes that were removed since the backup can be members again; remove \
                             them before you deploy and confirm, or they receive the new secrets";

#[derive(clap::Args)]
#[command(after_help = INIT_HELP)]
pub(crate) struct InitArgs {
    /// Address at which devices reach this server; repeatable [default port: 7443]
    #[arg(long, required = true, value_name = "HOST[:PORT]", value_parser = parse_address)]
    address: Vec<String>,
}

#[derive(clap::Args)]
#[command(after_help = RESTORE_HELP)]
pub(crate) struct RestoreArgs {
    /// File that 'bargee cluster backup' has written, or - for stdin
    file: PathBuf,
}

/// Join this device to a cluster
#[derive(clap::Args)]
#[command(after_help = JOIN_HELP)]
pub(crate) struct JoinArgs {
    /// Join token, or - to read it from stdin
    token: String,
}

impl InitArgs {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let body = serde_json::to_vec(&InitBody { addresses: self.address });
        let done: SetupResult =
            cx.post("/v1/cluster/init", &body.map_err(io::Error::from)?).map_err(with_hint)?;
        cx.print_data_or(&done, &done.message)?;
        wait_for_coordinator(cx)?;
        advise(cx, AFTER_INIT);
        Ok(())
    }
}

impl RestoreArgs {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let name = self.file.display();
        let failed =
            |error: &io::Error| CliError::failed(format!("failed to read {name}: {error}"));
        let mut backup: Box<dyn Read + '_> = match self.file.to_str() {
            Some("-") => Box::new(&mut *cx.io.stdin),
            _ => Box::new(File::open(&self.file).map_err(|error| failed(&error))?),
        };
        let result = cx.client.upload("/v1/cluster/restore", &mut backup, failed);
        drop(backup);
        let done: SetupResult = result.map_err(with_hint)?;
        cx.print_data_or(&done, &done.message)?;
        if done.needs_confirm {
            cx.io.warn(REMOVED_NODES);
        }
        wait_for_coordinator(cx)?;
        advise(cx, AFTER_RESTORE);
        if done.needs_confirm {
            advise(cx, AFTER_DATA_LOSS);
        }
        Ok(())
    }
}

impl JoinArgs {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let token = if self.token == "-" { read_token(cx)? } else { self.token };
        let parsed: JoinToken = token.parse().map_err(CliError::failed)?;
        if cx.io.stderr_is_terminal {
            cx.io.note(&format!("connecting to {}", parsed.addresses.join(", ")));
        }
        let body = serde_json::to_vec(&JoinBody { token }).map_err(io::Error::from)?;
        cx.client.set_timeout_ms(limits::CLI_JOIN_TIMEOUT_MS);
        let done: SetupResult = cx.post("/v1/cluster/join", &body).map_err(with_hint)?;
        cx.client.set_timeout_ms(limits::CLI_RESPONSE_TIMEOUT_MS);
        cx.print_data_or(&done, &done.message)?;
        let status = wait_for(cx, "the node to connect", |status| {
            is_connected(status) || status.cluster.as_ref().is_some_and(|it| it.pending_approval)
        })?;
        if is_connected(&status) {
            return cx
                .print_unless_structured("connected; the cluster can now place workloads here");
        }
        let approve = format!("run `bargee node approve {}` on a coordinator", done.node);
        cx.print_unless_structured(&format!("waiting for approval; {approve}"))
    }
}

/// Runs `bargee cluster leave`.
pub(crate) fn leave(cx: &mut Context) -> Result {
    let done: SetupResult = cx.post("/v1/cluster/leave", b"").map_err(with_hint)?;
    cx.print_data_or(&done, &done.message)?;
    if done.restarts {
        wait_for(cx, "the agent to restart", |_| true)?;
    }
    Ok(())
}

/// Reads one line from stdin, so that a pasted token needs no Ctrl-D.
fn read_token(cx: &mut Context) -> Result<String> {
    if cx.io.stdin_is_terminal {
        cx.io.note("paste the join token, then press Enter");
    }
    let mut line = String::new();
    let read =
        BufReader::new((&mut cx.io.stdin).take(limits::TOKEN_FILE_BYTES)).read_line(&mut line);
    let failed = |cause| CliError::failed(format!("failed to read a token from stdin: {cause}"));
    match read {
        Ok(0) => Err(failed("the input is empty".to_owned())),
        Ok(_) => Ok(line),
        Err(error) => Err(failed(error.to_string())),
    }
}

/// Polls the status of the restarting agent until `is_done`. The process that is stopping no longer
/// reports a status.
fn wait_for(cx: &mut Context, goal: &str, is_done: impl Fn(&Status) -> bool) -> Result<Status> {
    let timeout = Millis(limits::CLI_SETUP_WAIT_MS);
    let (deadline_ms, mut delay_ms) = (cx.io.clock.now_ms() + timeout.0, 20);
    loop {
        back_off(cx, &mut delay_ms);
        let error = match cx.client.call::<Status>(Request::Get("/v1/system/status")) {
            Ok(status) if is_done(&status) => return Ok(status),
            Ok(status) => {
                let cause = status.cluster.map(|cluster| cluster.error).unwrap_or_default();
                CliError::failed(cause)
                    .with_hint("the agent keeps trying; run `bargee status` to check on it")
            }
            Err(error) => error.into(),
        };
        if cx.io.clock.now_ms() >= deadline_ms {
            let message =
                format!("timed out after {timeout} waiting for {goal}: {}", error.message);
            return Err(CliError { message, ..error });
        }
    }
}

fn is_connected(status: &Status) -> bool {
    status.cluster.as_ref().is_some_and(|cluster| cluster.connected)
}

/// Returns why the node of a serving coordinator will not connect until the user acts.
fn own_node_problem(status: &Status) -> Option<&str> {
    let cluster = status.cluster.as_ref().filter(|_| status.runs_workloads())?;
    let not_joined = ConditionType::ClusterNotJoined.to_string();
    let is_refused = status.conditions.iter().any(|condition| condition.kind == not_joined);
    (is_refused || cluster.pending_approval).then_some(&cluster.error)
}

/// Waits until the new coordinator serves requests, and prints the state of its own node.
fn wait_for_coordinator(cx: &mut Context) -> Result {
    let is_done = |status: &Status| is_connected(status) || own_node_problem(status).is_some();
    let status = wait_for(cx, "the coordinator to start", is_done)?;
    if let Some(problem) = own_node_problem(&status) {
        cx.io.warn(&format!("this device is not a node of the cluster yet: {problem}"));
        return Ok(());
    }
    match status.cluster.map(|cluster| cluster.node).filter(|node| !node.is_empty()) {
        Some(node) => cx.print_unless_structured(&format!("this device has joined as node {node}")),
        None => Ok(()),
    }
}

fn advise(cx: &mut Context, advice: &str) {
    if !cx.format.is_structured() {
        advice.lines().for_each(|line| cx.io.note(line));
    }
}

/// Replaces the general hints, which are about the agent and not about its cluster.
fn with_hint(error: ApiError) -> CliError {
    let ApiError::Rejected(status, detail) = &error else { return error.into() };
    let hint = match detail.read::<JoinFailure>().map(|failure| failure.join_error) {
        Some(JoinErrorReason::Unreachable) => Some(
            "check the address and the server's firewall, then repeat the command; if this device \
             needs a proxy, set HTTPS_PROXY in /etc/default/bargee and restart the agent",
        ),
        Some(JoinErrorReason::WrongCa) => Some(
            "the token was not sent; create a new one if the cluster was created again or its CA \
             was rotated, and check that nothing on the way intercepts TLS",
        ),
        Some(JoinErrorReason::Unavailable) => Some("repeat the command in a moment"),
        None if *status == 404 => Some("restart the agent, which is older than this command"),
        None if *status != 503 => return error.into(),
        _ => None,
    };
    CliError { hint: hint.map(str::to_owned), ..error.into() }
}
