//! Handles a job of `bargee run --cluster` whose output the coordinator could not stream to its
//! end.

use crate::api::wire::{ClusterNode, OutputEvent, State, Workload};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::scope::Scope;
use crate::cli::wait::instance::{Delivery, describe_node, unavailable_error};
use crate::limits;

/// The outcome of a job whose output stream ended without an exit code.
pub(super) enum JobEnd {
    /// No node runs the job. It must be removed, or it would start unattended once a node fits.
    Refused,
    /// The job exited, as its node has reported. The node had no connection to stream the output.
    Exited(OutputEvent),
    /// The job's outcome is unknown, so only the output stream's error can be reported.
    Unknown,
}

/// Finds out why the output of the job `uid` ended with `error`. If the job is running on a node
/// that is between connections, waits for its exit. Fails if the node is down.
pub(super) fn await_end(cx: &mut Context, uid: &str, error: &str) -> Result<JobEnd> {
    let mut has_warned = false;
    loop {
        let Some(job) = Scope::without_node(true).remaining_instances(cx, uid)?.pop() else {
            return Ok(JobEnd::Unknown);
        };
        match Delivery::of(&job) {
            Delivery::Refused(_) => return Ok(JobEnd::Refused),
            Delivery::NodeUnavailable if job.started_at != 0 => {
                let message = format!("the job's exit code is unknown: {}", describe_node(&job));
                return Err(CliError::failed(message).with_hint(format!(
                    "run `bargee inspect --cluster {}` when the node returns",
                    job.key()
                )));
            }
            Delivery::NodeUnavailable => return Err(unavailable_error(&job, "run")),
            Delivery::Pending | Delivery::Applied => {}
        }
        if !has_warned {
            if job.node.is_empty() || is_connected(cx, &job)? {
                return Ok(JobEnd::Unknown);
            }
            cx.io.warn(&format!("waiting for the job to exit without showing output: {error}"));
            has_warned = true;
        }
        if matches!(job.state, State::Succeeded | State::Failed | State::Stopped) {
            let error = match job.exit_code {
                None => job.state_info,
                // The container could not be started.
                Some(_) if job.started_at == 0 => job.last_error,
                Some(_) => String::new(),
            };
            let exit_code = job.exit_code;
            return Ok(JobEnd::Exited(OutputEvent { exit_code, error, ..OutputEvent::default() }));
        }
        cx.io.clock.sleep_ms(limits::TASK_POLL_MS);
    }
}

fn is_connected(cx: &mut Context, job: &Workload) -> Result<bool> {
    let node: ClusterNode = cx.get(&format!("/v1/cluster/nodes/{}", job.node))?;
    Ok(!node.address.is_empty())
}
