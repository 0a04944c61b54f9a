//! Implements `bargee node drain`, which moves a node's replicas away and waits until they are gone.

use crate::api::wire::{DrainPhase, DrainedInstance, List, MessageResponse};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::wait::back_off;
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;
use crate::limits;

pub(super) const HELP: &str =
    "Only workloads with 'replicas' move. 'bargee node uncordon' ends the drain.";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Node name
    #[arg(value_parser = NodeName::parse)]
    node: NodeName,
    /// Return without waiting for the replicas to move
    #[arg(long)]
    no_wait: bool,
}

impl Args {
    pub(super) fn run(self, cx: &mut Context) -> Result {
        let (node, path) = (&self.node, format!("/v1/cluster/nodes/{}/drain", self.node));
        let accepted: MessageResponse = cx.post(&path, b"")?;
        if self.no_wait {
            return cx.print_data_or(&accepted, &accepted.message);
        }
        let deadline_ms = cx.io.clock.now_ms() + limits::TASK_WAIT_MS;
        let hint = format!("the drain continues; run `bargee node uncordon {node}` to end it");
        let (mut shown, mut delay_ms) = (Vec::new(), limits::TASK_POLL_FIRST_MS);
        loop {
            let remaining: List<DrainedInstance> = cx.get(&path)?;
            for item in remaining.items.iter().filter(|item| !shown.contains(*item)) {
                let verb = if item.phase == DrainPhase::Moving { "is moving" } else { "stays" };
                cx.io.note(&format!("{} {verb}: {}", item.key, item.message));
            }
            let any = |phase| remaining.items.iter().any(|item| item.phase == phase);
            if !any(DrainPhase::Moving) {
                if any(DrainPhase::Blocked) {
                    let text = format!("node {node} still has replicas");
                    return Err(CliError::new(Exit::Conflict, text).with_hint(hint));
                }
                return cx.print_data_or(&remaining, &format!("drained node {node}"));
            }
            if cx.io.clock.now_ms() >= deadline_ms {
                let timeout = Millis(limits::TASK_WAIT_MS);
                let text = format!("timed out after {timeout} waiting for node {node} to drain");
                return Err(CliError::failed(text).with_hint(hint));
            }
            shown = remaining.items;
            back_off(cx, &mut delay_ms);
        }
    }
}
