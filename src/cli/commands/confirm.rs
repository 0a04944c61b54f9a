//! Implements `bargee confirm`. When a change looks like an accident, the agent waits for the user
//! to confirm it with this command before acting.

use crate::api::http::query::encode;
use crate::cli::context::Context;
use crate::cli::error::Result;

const HELP: &str = "\
The agent asks for confirmation before acting on a change that looks like an accident. Run 'bargee \
status' to see the current conditions.

Conditions:
  ManifestSyncSuspended
    The manifests directory is missing, unreadable, suddenly empty, or on a
    different file system. Confirming removes the workloads whose files are gone.
  EngineReplaced
    The engine has none of the agent's containers, for example because its disk is
    not mounted. Confirming recreates the workloads with empty named volumes.
  EngineMigrationPending
    Named volumes cannot be moved to the new engine. Confirming switches engines,
    and the volumes start empty.
  OldEngineCleanupPending
    The previous engine is unreachable and still has containers. Confirming
    forgets them and leaves them on that engine.";

/// Acknowledge a condition that blocks reconciliation
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Condition to confirm; required only if there are several
    condition: Option<String>,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let query = self.condition.map(|condition| format!("?condition={}", encode(&condition)));
        cx.post_and_print(&format!("/v1/system/confirm{}", query.unwrap_or_default()))
            .map_err(|error| error.with_hint("run `bargee status` to see the current conditions"))
    }
}
