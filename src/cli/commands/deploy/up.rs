//! Implements `bargee up`, which is `bargee deploy` with the options and the behavior of `docker
//! compose up`.

use std::io;
use std::thread::JoinHandle;

use crossbeam_channel::{Receiver, unbounded};
use serde::de::IgnoredAny;

use super::Additions;
use crate::api::http::query::encode;
use crate::api::wire::{Applied, Change};
use crate::cli::build::BuildArgs;
use crate::cli::client::{Client, Request, workload_path};
use crate::cli::commands::{lifecycle, logs};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::parse_duration;
use crate::cli::input::InputArgs;
use crate::cli::io::{Io, SystemClock};
use crate::cli::output::Format;
use crate::cli::scope::{PlacementArgs, RolloutArgs, Scope};
use crate::cli::wait::deploy::wait_for_rollouts;
use crate::cli::wait::rollout::WaitFor;
use crate::compose::{Project, Selection};
use crate::domain::time::Millis;
use crate::os::signal::{self, SIGINT, SIGTERM};
use crate::os::thread;

const HELP: &str = "\
Creates or updates the services and their dependencies, starts those that are stopped or have \
exited, and removes surplus replicas. Naming a service enables its profiles.

Without -d or --wait, the command follows the logs until all services have exited. Ctrl-C stops \
them, and a second Ctrl-C kills them. With -d, it returns when the containers have started, or \
with --cluster, when the rollout has begun. --wait is that of 'bargee deploy'.

Examples:
  bargee up -d
  bargee up --wait --remove-orphans
  bargee up -d --no-deps --force-recreate web
  bargee up --cluster --selector site=oslo --wait";

/// Create and start the services of a Compose project
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Services to start [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
    /// Do not follow the logs
    #[arg(short, long)]
    detach: bool,
    /// Wait until the services are ready and their updates are verified; implies -d
    #[arg(long)]
    wait: bool,
    /// How long --wait waits [default: 2m]
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = parse_duration)]
    wait_timeout: Option<Millis>,
    /// Do not deploy or require the dependencies of the named services
    #[arg(long)]
    no_deps: bool,
    /// Give the named services, or all, new containers even if nothing has changed
    #[arg(long, conflicts_with = "cluster")]
    force_recreate: bool,
    /// When to pull images [default: each service's pull_policy]
    #[arg(long, value_name = "POLICY")]
    pull: Option<Pull>,
    /// Remove the project's workloads whose service is not in the files
    #[arg(long)]
    remove_orphans: bool,
    /// Run N replicas of a service (repeatable)
    #[arg(long, value_name = "SERVICE=N", value_parser = parse_scale)]
    scale: Vec<(String, usize)>,
    /// With --cluster, allow the removal of more than a quarter of a workload's instances
    #[arg(long, requires = "cluster")]
    allow_removal: bool,
    #[command(flatten)]
    build: BuildArgs,
    #[command(flatten)]
    placement: PlacementArgs,
    #[command(flatten)]
    rollout: RolloutArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Pull {
    Always,
    Missing,
    Never,
}

fn parse_scale(text: &str) -> Result<(String, usize), &'static str> {
    let parse = |(service, count): (&str, &str)| Some((service.to_owned(), count.parse().ok()?));
    text.split_once('=').and_then(parse).ok_or("expected SERVICE=N, such as web=3")
}

impl Args {
    pub(crate) fn validate(&self, format: Option<Format>) -> Result<(), &'static str> {
        match format {
            _ if self.detach || self.wait => Ok(()),
            _ if self.placement.scope().is_cluster() => {
                Err("'--cluster' requires '-d' or '--wait'")
            }
            Some(_) => Err("'--output' requires '-d' or '--wait'"),
            None => Ok(()),
        }
    }

    pub(crate) fn run(mut self, cx: &mut Context) -> Result {
        let scope = self.placement.scope();
        self.input.select(Selection {
            services: self.services,
            with_dependencies: !self.no_deps,
            scale: self.scale,
            pull_policy: match self.pull {
                Some(Pull::Missing) => Some("missing"),
                Some(Pull::Never) => Some("never"),
                Some(Pull::Always) | None => None,
            },
        });
        let deploy = super::Args {
            input: self.input,
            dry_run: false,
            prune: self.remove_orphans,
            allow_removal: self.allow_removal,
            start: true,
            atomic: false,
            // A coordinator always looks up the tags.
            pull: self.pull == Some(Pull::Always) && !scope.is_cluster(),
            overcommit: false,
            wait: None,
            wait_for: None,
            build: self.build,
            placement: self.placement,
            rollout: self.rollout,
        };
        let manifests = deploy.input.read_for_agent(cx, &scope)?;
        let named = manifests.project().map(|Project { named, .. }| named);
        let is_named =
            |key: &String| named.is_none_or(|keys| keys.is_empty() || keys.contains(key));
        let mut additions = Additions { is_up: true, recreate: Vec::new() };
        if self.force_recreate {
            let keys = manifests.workloads().into_iter().map(|it| it.key.to_string());
            additions.recreate = keys.filter(is_named).collect();
        }
        let is_attached = !self.detach && !self.wait;
        // Older log lines belong to earlier runs. The time must come from the device's clock.
        let before = if is_attached { scope.list(cx)? } else { Vec::new() };
        let since_ms = before.iter().map(|workload| workload.observed_at).max().unwrap_or(0);
        let applied = deploy.apply(cx, &manifests, &additions)?;
        if self.wait {
            deploy.wait(cx, &applied, WaitFor::Complete, self.wait_timeout)
        } else if is_attached {
            let items = applied.items.iter().filter(|item| item.change != Change::Removed);
            let keys = items.map(|item| item.key.clone()).filter(is_named).collect();
            attach(cx, applied, keys, since_ms)
        } else if scope.is_cluster() {
            Ok(())
        } else {
            deploy.wait(cx, &applied, WaitFor::Started, None)
        }
    }
}

/// Follows the logs of the workloads `keys` until they have finished, and stops them on a signal.
/// Meanwhile, reports the progress of starting the `applied` workloads.
fn attach(cx: &mut Context, applied: Applied, keys: Vec<String>, since_ms: u64) -> Result {
    if keys.is_empty() {
        return Ok(());
    }
    let caught = kill_on_second_signal(cx.client.clone(), keys.clone())?;
    let ((stopping, stop_signals), names) = (unbounded(), keys.clone());
    let stopper = in_background(cx, "up-stop", move |cx| {
        let Ok(signal) = caught.recv() else { return Ok(()) };
        let _ = stopping.send(signal);
        cx.io.note("stopping; press Ctrl-C again to kill the containers");
        lifecycle::stop_in_order(cx, names)
    })?;
    let starter = in_background(cx, "up-start", move |cx| {
        let start_ms = cx.io.clock.now_ms();
        wait_for_rollouts(cx, &applied.items, WaitFor::Started, start_ms, Some(Millis(u64::MAX)))
    })?;
    let path = format!("/v1/logs/{}?follow=true&since={since_ms}", encode(&keys.join(",")));
    logs::copy(cx, &Scope::default(), &path)?;
    let join = |thread: JoinHandle<Exit>| thread.join().unwrap_or(Exit::Failure);
    let exit = match stop_signals.try_recv() {
        Ok(signal) => match join(stopper) {
            Exit::Success => Exit::from_signal(signal),
            failure => failure,
        },
        Err(_) => join(starter),
    };
    if exit == Exit::Success { Ok(()) } else { Err(CliError::silent(exit)) }
}

/// Returns a channel that receives the first SIGINT or SIGTERM. The second one kills the workloads
/// `keys` and ends the process.
fn kill_on_second_signal(client: Client, keys: Vec<String>) -> io::Result<Receiver<i32>> {
    let (sender, receiver) = unbounded();
    let first = std::sync::OnceLock::new();
    signal::on(&[SIGINT, SIGTERM], move |number| {
        if first.set(()).is_ok() {
            let _ = sender.send(number);
            return;
        }
        // Without the stop, the restart policy would undo the kill.
        for (key, action) in keys.iter().flat_map(|key| [(key, "stop"), (key, "kill")]) {
            let path = format!("{}/{action}", workload_path(key));
            let _ = client.call::<IgnoredAny>(Request::Post(&path, b""));
        }
        signal::terminate_by(number);
    })?;
    Ok(receiver)
}

/// Runs `task` on a thread that prints plain lines and its error to stderr, and returns its exit
/// status.
fn in_background(
    cx: &Context,
    name: &str,
    task: impl FnOnce(&mut Context) -> Result + Send + 'static,
) -> io::Result<JoinHandle<Exit>> {
    let (client, format) = (cx.client.clone(), cx.format);
    thread::spawn(name, move || {
        let mut io = Io {
            stdin: &mut io::empty(),
            stdout: &mut io::stderr(),
            stderr: &mut io::stderr(),
            stdin_is_terminal: false,
            stdout_width: None,
            stderr_is_terminal: false,
            env: Vec::new(),
            clock: &SystemClock,
            load_config: &|_| Err(Vec::new()),
            check_config: &|_| Err(Vec::new()),
        };
        let result = task(&mut Context::new(client, format, &mut io));
        result.inspect_err(|error| io.report(error)).map_or_else(|it| it.exit, |()| Exit::Success)
    })
}
