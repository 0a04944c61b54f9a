//! Implements `bargee set`, which changes the resource limits of a workload.

use serde::Serialize;
use serde_json::Value;

use crate::api::wire::{Applied, AppliedWorkload, ErrorDetail, ManifestError, State, Workload};
use crate::cli::client::{ApiError, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::wait::Blocker;
use crate::cli::wait::cluster::wait_for_staged_rollouts;
use crate::cli::wait::instance::Progress;
use crate::cli::wait::rollout::WaitFor;
use crate::domain::time::Millis;
use crate::limits;

const HELP: &str = "\
The container keeps running, and the command waits until it has the new limits. If the engine \
rejects them, for example because more memory is in use, the old limits stay. The next 'bargee \
deploy' restores the limits in the manifest.

The value 'none' removes a limit.

With --cluster, the limits are rolled out in batches of nodes, like any other update.

Examples:
  bargee set web --cpus 0.5 --memory 64Mi
  bargee set web --pids none";

/// Change the resource limits of a workload
#[derive(clap::Args)]
#[command(after_help = HELP, override_usage = "bargee set <NAME> <OPTIONS>")]
pub(crate) struct Args {
    /// Workload name or UID
    name: String,
    #[command(flatten)]
    resources: Resources,
    /// Use the workloads of the cluster instead of this device's
    #[arg(long)]
    cluster: bool,
}

// Serializes as a patch of `spec.resources`, in which `null` removes a limit.
#[derive(clap::Args, Serialize)]
#[group(required = true, multiple = true)]
#[serde(rename_all = "camelCase")]
struct Resources {
    /// CPU limit in cores, such as 0.5 or 500m
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    cpus: Option<Value>,
    /// CPU weight relative to other workloads, such as 512
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_shares: Option<Value>,
    /// Memory limit, such as 64Mi
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    memory: Option<Value>,
    /// Memory reserved for the workload when the device runs low
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_reservation: Option<Value>,
    /// Limit for memory plus swap
    #[arg(long, value_name = "SIZE", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_swap: Option<Value>,
    /// CPUs the workload may run on, such as 0-1,3
    #[arg(long, value_name = "CPUS", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    cpuset: Option<Value>,
    /// Maximum number of processes and threads
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pids: Option<Value>,
}

/// Converts a resource limit given on the command line to the JSON type that it would have in a
/// manifest. The agent validates it.
fn parse_limit(text: &str) -> Result<Value, std::convert::Infallible> {
    Ok(match text {
        "none" => Value::Null,
        _ => text.parse().map_or_else(|_| text.into(), Value::Number),
    })
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let body = serde_json::to_vec(&self.resources).map_err(std::io::Error::from)?;
        let scope = Scope::without_node(self.cluster);
        project::reject_unresolvable(cx.io, std::slice::from_ref(&self.name))?;
        let name = project::resolve_one(cx, &scope, &self.name)?;
        let result = cx.post(&scope.path(&format!("{}/set", workload_path(&name))), &body);
        let applied: Applied = result.map_err(|error| match error {
            ApiError::Rejected(422, detail) => validation_error(detail),
            error => scope.error(error),
        })?;
        for warning in &applied.warnings {
            cx.io.warn(warning);
        }
        for item in &applied.items {
            match self.cluster {
                true => {
                    let (items, start_ms) = (std::slice::from_ref(item), cx.io.clock.now_ms());
                    wait_for_staged_rollouts(cx, items, WaitFor::Resized, start_ms, None)?
                }
                false => wait_for_resize(cx, item)?,
            }
            let AppliedWorkload { key, change, generation, .. } = item;
            cx.print_data_or(&applied, &format!("{key} {change} (generation {generation})"))?;
        }
        Ok(())
    }
}

/// Converts the agent's validation errors for `bargee set` to a CLI error. Omits the file and line,
/// which refer to a manifest that the agent generated.
fn validation_error(detail: ErrorDetail) -> CliError {
    let problems: Vec<ManifestError> = detail.read().unwrap_or_default();
    let messages: Vec<_> =
        problems.iter().map(|problem| format!("{}: {}", problem.field, problem.message)).collect();
    CliError::failed(if messages.is_empty() { detail.message } else { messages.join("; ") })
}

/// Waits until the workload's running container has the resource limits that `bargee set` just
/// applied. `item` is the agent's response to that change.
fn wait_for_resize(cx: &mut Context, item: &AppliedWorkload) -> Result {
    let key = &item.key;
    let start_ms = cx.io.clock.now_ms();
    loop {
        let workload: Workload = cx.get(&workload_path(&item.uid))?;
        if let Progress::Done = check_resize(cx, item, &workload)? {
            return Ok(());
        }
        let elapsed_ms = cx.io.clock.now_ms() - start_ms;
        if elapsed_ms >= limits::ENGINE_POLL_INTERVAL_MS
            && let Some(blocker) = Blocker::current(cx)
        {
            return Err(blocker.error(&format!("{key}: the new limits are queued")));
        }
        if elapsed_ms >= limits::TASK_WAIT_MS {
            let timeout = Millis(limits::TASK_WAIT_MS);
            let message = format!("{key}: timed out after {timeout} waiting for the new limits");
            return Err(CliError::failed(message).with_hint("the agent keeps trying"));
        }
        cx.io.clock.sleep_ms(limits::SET_POLL_MS);
    }
}

/// Returns whether a workload has the resource limits of the generation in `item`.
fn check_resize(cx: &mut Context, item: &AppliedWorkload, workload: &Workload) -> Result<Progress> {
    let name = &item.key;
    // If the engine rejects new limits, the agent restores the old ones as a newer generation.
    if workload.generation > item.generation {
        return Err(match &workload.rejected_resize {
            Some(rejected) if rejected.generation == item.generation => {
                CliError::failed(format!("{name}: failed to set limits: {}", rejected.message))
            }
            _ => CliError::failed(format!("{name}: the workload was changed concurrently"))
                .with_hint("run `bargee node resources` to see the current limits"),
        });
    }
    if workload.observed_generation >= item.generation {
        return Ok(Progress::Done);
    }
    if workload.state != State::Running {
        cx.io.note(&format!(
            "{name} is not running; the limits apply when it starts, and `bargee inspect` will \
             show if the engine rejects them"
        ));
        return Ok(Progress::Done);
    }
    Ok(Progress::Waiting)
}
