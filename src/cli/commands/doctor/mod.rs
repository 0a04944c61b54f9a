//! Implements `bargee doctor`, which checks the device for common problems and says how to fix
//! each. It also works while the agent is down, which is when it is needed most.

mod check;
mod host;
mod read_only;
mod rootless;

use std::path::Path;

use self::check::{Check, Severity};
use crate::api::wire::{Engine, Image, List, PollProblem, Settings, Status, Workload};
use crate::cli::client::Request;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::global::GlobalArgs;
use crate::cli::io::Io;
use crate::cli::style::Color;
use crate::config::Paths;
use crate::limits::DOCTOR_TIMEOUT_MS;
use crate::os::{disk, ffi};

const HELP: &str = "\
Checks the configuration, the agent, the container engine, cgroups, disk space, read-only \
directories, the clock, file permissions, the trust policy and polled tags, and for a user's \
agent what a rootless engine needs. Changes nothing. Exits with 1 if a check fails; warnings do \
not affect the exit code. With --host, only the agent, its engine and polled tags are checked.";

/// Check the device for common problems, and show how to fix them
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args;

impl Args {
    pub(crate) fn run(self, global: &GlobalArgs, io: &mut Io) -> Result {
        let mut client = global.client(io)?;
        client.set_timeout_ms(DOCTOR_TIMEOUT_MS);
        let mut cx = Context::new(client, global.format(), io);
        let status = cx.client.call::<Status>(Request::Get("/v1/system/status"));
        let status = status.map_err(CliError::from);
        let is_user = cx.client.is_local() && Paths::detect(&cx.io.env) != Paths::System;
        let mut checks = agent(&status, is_user);
        if status.as_ref().is_ok_and(Status::runs_workloads) {
            checks.extend(polls(&cx));
        }
        if cx.client.is_local() {
            checks.extend(device(global, &cx, status.as_ref().ok(), is_user));
        }
        let has_failed = checks.iter().any(|check| check.result == Severity::Error);
        print(&mut cx, checks)?;
        if has_failed { Err(CliError::silent(Exit::Failure)) } else { Ok(()) }
    }
}

/// Checks the agent, and the container engine and node conditions that it reports.
fn agent(status: &Result<Status>, is_user: bool) -> Vec<Check> {
    let status = match status {
        Ok(status) => status,
        Err(CliError { message, hint, .. }) => {
            let remedy = hint.as_deref().unwrap_or("check the agent's log");
            return vec![Check::error("agent", message, remedy)];
        }
    };
    let mut checks = vec![Check::ok("agent", format!("version {} is running", status.version))];
    if status.runs_workloads() {
        checks.push(engine(&status.engine, is_user));
    }
    checks.extend(status.conditions.iter().map(|condition| {
        let remedy = format!("see {} in docs/reference/conditions.md", condition.kind);
        Check::warning("condition", &condition.message, remedy)
    }));
    checks
}

fn engine(engine: &Engine, is_user: bool) -> Check {
    if engine.up {
        return Check::ok("engine", format!("{} {} is reachable", engine.name, engine.version));
    }
    if engine.connecting {
        let remedy = "run `bargee doctor` again in a few seconds";
        return Check::warning("engine", "the agent is still connecting to it", remedy);
    }
    let message = format!("the agent cannot reach the container engine: {}", engine.error);
    Check::error("engine", message, engine_remedy(is_user))
}

/// Returns the advice for an engine that is down. `is_user` is true for a user's own agent.
fn engine_remedy(is_user: bool) -> &'static str {
    if is_user { rootless::ENGINE_REMEDY } else { host::ENGINE_REMEDY }
}

/// Lists the workloads with `update.poll` that do not follow their tag.
fn polls(cx: &Context) -> Vec<Check> {
    let workloads = match cx.client.call::<List<Workload>>(Request::Get("/v1/ms")) {
        Ok(workloads) => workloads.items,
        Err(error) => {
            let message = format!("failed to list workloads: {}", CliError::from(error).message);
            return vec![Check::warning("poll", message, "run `bargee ps`")];
        }
    };
    let warnings = workloads.iter().filter_map(|workload| {
        let key = workload.key();
        let (cause, remedy) = match workload.poll_problem? {
            PollProblem::OlderImage => (
                "the tag has moved to an older image",
                format!("push a newer image, or run `bargee rebuild {key}` to accept this one"),
            ),
            _ => ("the last poll failed", format!("run `bargee describe {key}` to see why")),
        };
        let message = format!("{key} does not follow {}: {cause}", workload.image);
        Some(Check::warning("poll", message, remedy))
    });
    warnings.collect()
}

/// Checks the device on which the command runs.
fn device(global: &GlobalArgs, cx: &Context, status: Option<&Status>, is_user: bool) -> Vec<Check> {
    let is_agent_up = status.is_some();
    let mut checks = Vec::new();
    let mut settings = Vec::new();
    match (cx.io.check_config)(global.config.as_deref()) {
        Ok(config) => {
            let remedy = "correct the setting, or use sudo if the config file is not readable";
            checks.extend(config.warnings.iter().map(|one| Check::warning("config", one, remedy)));
            if config.warnings.is_empty() {
                checks.push(Check::ok("config", "valid"));
            }
            if !is_agent_up && !config.engine_sockets.is_empty() {
                checks.push(host::engine_sockets(&config.engine_sockets, engine_remedy(is_user)));
            }
            settings.extend(config.settings.into_iter().map(|one| (one.key, one.value)));
        }
        Err(errors) => {
            let remedy = "correct it, then run `bargee config check`";
            checks.extend(errors.into_iter().map(|one| Check::error("config", one, remedy)));
        }
    }
    // Prefer the running agent's settings, because it may have been started with different flags
    // and environment variables than this command.
    if is_agent_up && let Ok(Settings(active)) = cx.client.call(Request::Get("/v1/system/config")) {
        settings = active;
    }
    let setting = |key: &str| settings.iter().find(|(name, _)| name == key).map(|(_, value)| value);
    if is_user {
        checks.extend(rootless::checks(setting("engineUrl").map_or("", String::as_str)));
    } else {
        checks.push(host::host_cgroups());
    }
    if let Some(directory) = setting("dataDir") {
        // The data directory does not exist before the agent's first start, so fall back to its
        // parents.
        let space = Path::new(directory).ancestors().find_map(|path| disk::space(path).ok());
        checks.extend(space.map(|space| host::disk(directory, space)));
    }
    // A rootless engine keeps its networks in the user's home directory.
    let engine =
        status.map(|status| &status.engine.name).or(setting("engine")).filter(|_| !is_user);
    checks.extend(read_only::checks(engine.map_or("", String::as_str), &settings));
    checks.push(host::clock(cx.io.clock.wall_ms(), ffi::is_clock_synchronized()));
    let paths = ["api.socket", "dataDir", "manifestsDir"].into_iter().filter_map(setting);
    checks.extend(host::permissions(paths.map(Path::new)));
    if is_agent_up && setting("images.trust").is_some_and(|policy| policy != "none") {
        checks.extend(trust(cx));
    }
    checks
}

/// Lists the workloads that only run because they were deployed before `images.trust` changed.
fn trust(cx: &Context) -> Vec<Check> {
    let images = match cx.client.call::<List<Image>>(Request::Get("/v1/images")) {
        Ok(images) => images.items,
        Err(error) => {
            let message = format!("failed to list images: {}", CliError::from(error).message);
            return vec![Check::warning("trust", message, "run `bargee image ls`")];
        }
    };
    let refused = images.iter().flat_map(|image| &image.untrusted_for).map(|workload| {
        let message = format!("{workload} keeps an image that images.trust has not verified");
        let remedy = format!(
            "sign the image and run `bargee rebuild {workload}`, or use `bargee image load --trust`"
        );
        Check::warning("trust", message, remedy)
    });
    let mut checks: Vec<_> = refused.collect();
    if checks.is_empty() {
        checks.push(Check::ok("trust", "images.trust accepts the images of all workloads"));
    }
    checks
}

fn print(cx: &mut Context, checks: Vec<Check>) -> Result {
    if cx.format.is_structured() {
        return cx.print_data(&List { items: checks });
    }
    for Check { name, result, message, remedy } in checks {
        let (word, color) = match result {
            Severity::Ok => ("ok", Color::Green),
            Severity::Warning => ("warning", Color::Yellow),
            Severity::Error => ("error", Color::Red),
        };
        cx.io.print(&cx.io.stdout_style().paint(color, &format!("{word:<9}")))?;
        cx.io.println(&format!("{name:<13}{message}"))?;
        if !remedy.is_empty() {
            cx.io.println(&format!("{:<22}fix: {remedy}", ""))?;
        }
    }
    Ok(())
}
