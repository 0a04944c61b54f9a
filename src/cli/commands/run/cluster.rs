//! Handles a job of `bargee run --cluster` whose output the coordinator could not stream to its
//! end.

use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::scope::Scope;
use crate::cli::wait::instance::{Delivery, describe_node, unavailable_error};

/// Returns true if no node runs the job `uid`. The job must then be removed, or it would start
/// unattended once a node fits. Fails if the job's node is down.
pub(super) fn is_refused(cx: &mut Context, uid: &str) -> Result<bool> {
    let Some(job) = Scope::without_node(true).remaining_instances(cx, uid)?.pop() else {
        return Ok(false);
    };
    match Delivery::of(&job) {
        Delivery::Refused(_) => Ok(true),
        Delivery::NodeUnavailable if job.started_at != 0 => {
            let message = format!("the job's exit code is unknown: {}", describe_node(&job));
            Err(CliError::failed(message).with_hint(format!(
                "run `bargee inspect --cluster {}` when the node returns",
                job.key()
            )))
        }
        Delivery::NodeUnavailable => Err(unavailable_error(&job, "run")),
        Delivery::Pending | Delivery::Applied => Ok(false),
    }
}
