//! `bargee run`: creates a one-off workload, streams its output and exits with its exit code. The
//! command survives agent restarts by retrying and reconnecting.

mod cluster;
mod mounts;
mod output;

use std::io;
use std::sync::{Arc, OnceLock};

use crossbeam_channel::Receiver;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use self::output::OutputCopier;
use super::exec::{Session, parse_env};
use crate::api::wire::{Applied, ApplyBody, ApplyFile, OutputEvent};
use crate::cli::client::{ApiError, Client, Request, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::io::{Clock, Io, SystemClock};
use crate::cli::output::diagnostics;
use crate::cli::scope::PlacementArgs;
use crate::cli::{application, manifest_files};
use crate::domain::time::Millis;
use crate::limits;
use crate::os::{random, signal, terminal, thread};

/// The exit code for a failure of `bargee run` itself, as in `docker run`.
const RUN_FAILED: Exit = Exit::Process(125);

const HELP: &str = "\
Creates a workload with the restart policy 'never', streams its output, and waits for it to exit. \
The run continues if the agent restarts. It starts again from the beginning after a power loss, an \
engine restart, or an agent shutdown with 'shutdown.policy: drain'.

Ctrl-C stops the workload; a second Ctrl-C exits without waiting.

With -i or -t, the workload is stopped when this command or the agent exits. These options are not \
available on containerd or with --cluster.

With --cluster, the workload runs on the node that --node names, or on one node that matches \
--selector, or else on any node.

Exits with the command's exit code, or with:
  124  The timeout expired
  125  The container could not be run
  126  The command could not be executed
  127  The command was not found
  141  The output pipe was closed, as by '| head', and the workload was stopped

Examples:
  bargee run --rm busybox -- echo hello
  bargee run --rm -it busybox sh
  bargee run --rm -v data:/data --timeout 10m busybox -- du -sh /data
  bargee run --cluster --node gateway-7 --rm busybox -- uptime";

/// Run a command in a new container and wait for it to exit
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Image to run
    image: String,
    /// Command and arguments [default: the image's command]
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
    /// Remove the workload when it exits (10 minutes later if this command was killed)
    #[arg(long)]
    rm: bool,
    /// Forward stdin to the command
    #[arg(short, long, conflicts_with = "cluster")]
    interactive: bool,
    /// Allocate a pseudo-terminal; with -i, all keys go to the command, including Ctrl-C
    #[arg(short, long, conflicts_with = "cluster")]
    tty: bool,
    /// Workload name [default: 'run-' and six random characters]
    #[arg(long)]
    name: Option<String>,
    /// Application of the workload [default: default]
    #[arg(long, value_name = "NAME", value_parser = application::parse)]
    application: Option<String>,
    /// Set an environment variable (repeatable)
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_env)]
    env: Vec<(String, String)>,
    /// Mount an existing host path or a named volume (repeatable)
    #[arg(short, long = "volume", value_name = "SRC:DST[:ro]")]
    volumes: Vec<String>,
    /// Stop the workload after this time, even if this command has exited
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    timeout: Option<Millis>,
    #[command(flatten)]
    placement: PlacementArgs,
}

impl Args {
    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        let is_attached = self.interactive || self.tty;
        let result = self
            .resolve_volumes(cx)
            .and_then(|()| if is_attached { self.run_attached(cx) } else { self.run_workload(cx) });
        result.map_err(|error| match error.exit {
            Exit::Process(_) => error,
            // Other commands treat a closed output pipe as success, but `bargee run` exits as if
            // killed by SIGPIPE.
            Exit::Success => CliError::silent(Exit::from_signal(libc::SIGPIPE)),
            _ => CliError { exit: RUN_FAILED, ..error },
        })
    }

    fn resolve_volumes(&mut self, cx: &mut Context) -> Result {
        let (scope, mut reconnect) = (self.placement.scope(), Reconnect::default());
        let application = self.application.as_deref().unwrap_or("default");
        for mount in &mut self.volumes {
            *mount = loop {
                match mounts::resolve(cx, &scope, application, mount) {
                    Ok(resolved) => break resolved,
                    Err(error) => reconnect.wait(error, cx.io)?,
                }
            };
        }
        Ok(())
    }

    fn run_workload(&self, cx: &mut Context) -> Result {
        let signals = signal::first_stop_signal()?;
        let uid = self.create(cx, &signals)?;
        let cleanup = self.cleanup(cx, &uid);
        let caught_signal = clean_up_on_signal(signals, cleanup.clone())?;
        let end = follow_output(cx, &cleanup)?;
        if end.exit_code.is_none()
            && self.placement.scope().is_cluster()
            && cluster::is_refused(cx, &uid)?
        {
            Cleanup { remove: true, ..cleanup.clone() }.run(cx.io.clock);
        }
        if let Some(signal) = caught_signal.get() {
            return Err(CliError::silent(Exit::from_signal(*signal)));
        }
        // Without an exit code, `bargee run` must not remove its workload, because a deploy may
        // have turned it into a regular workload. If no deploy did, the agent removes the workload
        // later.
        let Some(code) = end.exit_code else { return Err(CliError::new(RUN_FAILED, end.error)) };
        if self.rm {
            cleanup.run(cx.io.clock);
        }
        if code == 0 { Ok(()) } else { Err(CliError::new(Exit::from_process(code), end.error)) }
    }

    /// Runs the workload with stdin or a terminal. The agent stops or removes the workload when the
    /// connection ends.
    fn run_attached(&self, cx: &mut Context) -> Result {
        let (cols, rows) = terminal::size().unwrap_or_default();
        let query = self.query();
        let path = format!("/v1/deploy/microservices:attach?{query}&cols={cols}&rows={rows}");
        let body = self.body(random::number()?.into())?;
        let (buffered, stream) = match cx.with_retry(|client| client.upgrade(&path, &body)) {
            Err(ApiError::Rejected(422, detail)) => {
                return Err(diagnostics::report(&detail, |error| error, &[], cx.io));
            }
            upgraded => upgraded?,
        };
        let session = Session { buffered, stream, interactive: self.interactive, tty: self.tty };
        session.run(cx.io, output::await_start)
    }

    fn query(&self) -> String {
        let timeout = self.timeout.map(|timeout| format!("&timeout={}ms", timeout.0));
        format!("rm={}{}", self.rm, timeout.unwrap_or_default())
    }

    fn body(&self, id: u128) -> Result<Vec<u8>> {
        let file = ApplyFile { name: "bargee run".to_owned(), text: self.manifest(id).to_string() };
        manifest_files::encode(&ApplyBody { files: vec![file] })
    }

    /// Creates the workload for `bargee run` and returns its UID. A random request ID makes the
    /// request safe to retry.
    fn create(&self, cx: &mut Context, signals: &Receiver<i32>) -> Result<String> {
        let mut id = [0; 16];
        random::fill(&mut id)?;
        let id = u128::from_be_bytes(id);
        let path = format!("/v1/deploy/microservices:run?id={id:x}&{}", self.query());
        let (path, body) = (self.placement.path(&path), self.body(id)?);
        let mut reconnect = Reconnect::default();
        loop {
            match cx.post::<Applied>(&path, &body) {
                Ok(mut applied) => {
                    return Ok(applied.items.pop().map(|item| item.uid).unwrap_or_default());
                }
                Err(ApiError::Rejected(422, detail)) => {
                    return Err(diagnostics::report(&detail, |error| error, &[], cx.io));
                }
                Err(error) => reconnect.wait(error, cx.io)?,
            }
            if let Ok(signal) = signals.try_recv() {
                // The agent may have created the `bargee run` workload even though its response was
                // lost. The workload's UID starts with the random request ID, so use that prefix to
                // stop or remove the workload.
                let uid_prefix = format!("{:08x}-{:04x}", id >> 96, (id >> 80) as u16);
                self.cleanup(cx, &uid_prefix).run(cx.io.clock);
                return Err(CliError::silent(Exit::from_signal(signal)));
            }
        }
    }

    fn manifest(&self, id: u128) -> Value {
        let name = self.name.clone().unwrap_or_else(|| {
            let base32_digit = |index: u32| char::from_digit((id >> (5 * index)) as u32 & 31, 32);
            format!("run-{}", (0..6).filter_map(base32_digit).collect::<String>())
        });
        let env: Map<_, _> =
            self.env.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        let mut manifest = json!({
            "apiVersion": "bargee/v1",
            "kind": "Workload",
            "metadata": {"name": name},
            "spec": {
                "image": self.image,
                "env": env,
                "volumes": self.volumes,
                "restart": {"policy": "never"},
            },
        });
        if let Some(application) = &self.application {
            manifest["metadata"]["application"] = json!(application);
        }
        for (field, is_set) in [("stdin", self.interactive), ("tty", self.tty)] {
            if is_set {
                manifest["spec"][field] = json!(true);
            }
        }
        if !self.command.is_empty() {
            manifest["spec"]["command"] = json!(self.command);
        }
        manifest
    }

    fn cleanup(&self, cx: &Context, uid: &str) -> Cleanup {
        let path = self.placement.scope().path(&workload_path(uid));
        Cleanup { client: cx.client.clone(), path, remove: self.rm }
    }
}

/// Copies the workload's output until it exits, reconnecting to the agent as needed. Returns the
/// final message, which has the exit code or an error.
fn follow_output(cx: &mut Context, cleanup: &Cleanup) -> Result<OutputEvent> {
    let path = format!("{}/output?run=true", cleanup.path);
    let mut copier = OutputCopier::default();
    let mut reconnect = Reconnect::default();
    loop {
        match cx.stream(Request::Get(&path)) {
            Ok(stream) => match copier.copy(stream, cx.io) {
                Ok(Some(end)) => return Ok(end),
                Ok(None) => {}
                Err(write_error) => {
                    cleanup.run(cx.io.clock);
                    return Err(write_error.into());
                }
            },
            // The workload has been created, so keep retrying its output stream without a time
            // limit as long as the agent responds.
            Err(error) if is_temporary_rejection(&error) => {}
            Err(error) => {
                reconnect.wait(error, cx.io)?;
                continue;
            }
        }
        reconnect = Reconnect::default();
        cx.io.clock.sleep_ms(limits::TASK_POLL_MS);
    }
}

/// Returns true if the agent is busy, shutting down, or unable to write to its store.
fn is_temporary_rejection(error: &ApiError) -> bool {
    matches!(error, ApiError::Rejected(429 | 503 | 504, _))
}

/// Limits how long requests are retried while the agent is unavailable.
#[derive(Default)]
struct Reconnect {
    first_failure_ms: Option<u64>,
}

impl Reconnect {
    /// Sleeps before the next attempt to reach the agent, or returns `error` if it is permanent or
    /// the time allowed for reconnecting has run out.
    fn wait(&mut self, error: ApiError, io: &mut Io) -> Result {
        let is_temporary = is_temporary_rejection(&error);
        let error = CliError::from(error);
        if !is_temporary && error.exit != Exit::Unreachable {
            return Err(error);
        }
        let now_ms = io.clock.now_ms();
        let first_failure_ms = *self.first_failure_ms.get_or_insert_with(|| {
            io.note(&format!(
                "{}; retrying for {}",
                error.message,
                Millis(limits::RUN_RECONNECT_MS)
            ));
            now_ms
        });
        if now_ms - first_failure_ms >= limits::RUN_RECONNECT_MS {
            return Err(error);
        }
        io.clock.sleep_ms(limits::TASK_POLL_MS);
        Ok(())
    }
}

/// Stops the workload that `bargee run` created, or removes it if `--rm` was given.
#[derive(Clone)]
struct Cleanup {
    client: Client,
    /// The API path of the workload.
    path: String,
    remove: bool,
}

impl Cleanup {
    /// Asks the agent to stop or remove the `bargee run` workload, on a best-effort basis. While
    /// the agent is busy, the CLI retries for as long as the agent retains finished `bargee run`
    /// workloads. This keeps a script of many `bargee run` commands from piling up exited
    /// workloads.
    fn run(&self, clock: &dyn Clock) {
        let stop_path = format!("{}/stop", self.path);
        let request =
            if self.remove { Request::Delete(&self.path) } else { Request::Post(&stop_path, b"") };
        let mut unavailable_ms = 0;
        for _ in 0..limits::ONE_OFF_RETENTION_MS / limits::TASK_POLL_MS {
            match self.client.call::<IgnoredAny>(request) {
                Err(ApiError::Rejected(429, _)) => unavailable_ms = 0,
                Err(ApiError::NoResponse(_) | ApiError::Rejected(503 | 504, _)) => {
                    unavailable_ms += limits::TASK_POLL_MS;
                }
                _ => return,
            }
            if unavailable_ms >= limits::RUN_RECONNECT_MS {
                return;
            }
            clock.sleep_ms(limits::TASK_POLL_MS);
        }
    }
}

/// Stops or removes the `bargee run` workload in the background on the first SIGINT or SIGTERM,
/// while the caller keeps copying output. The returned cell receives the signal number.
fn clean_up_on_signal(signals: Receiver<i32>, cleanup: Cleanup) -> io::Result<Arc<OnceLock<i32>>> {
    let caught = Arc::new(OnceLock::new());
    let thread_caught = Arc::clone(&caught);
    thread::spawn("signals-run", move || {
        if let Ok(signal) = signals.recv() {
            let _ = thread_caught.set(signal);
            cleanup.run(&SystemClock);
        }
    })?;
    Ok(caught)
}
