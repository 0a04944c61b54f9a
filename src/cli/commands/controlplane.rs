//! Implements `bargee controlplane`, which manages the ioFog Controller that runs on this device.

use serde_json::value::RawValue;

use crate::api::wire::{Accepted, Workload};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::wait::task::wait_for_action;

const PATH: &str = "/v1/system/controlplane";

const RESTART_HELP: &str = "\
The Controller keeps its UUID and its volumes. With --pull, the container is replaced as by \
'bargee rebuild', and an image with the pull policy 'never' is not pulled.";

const DELETE_HELP: &str = "\
Fails while this device is provisioned with a Controller; run 'bargee deprovision' first.";

/// Manage the ioFog Controller that runs on this device
#[derive(clap::Subcommand)]
#[command(after_help = "To create or update it, deploy a manifest of kind ControlPlane.")]
pub(crate) enum Command {
    /// Show the status or the manifest of the control plane
    Get {
        /// Print the manifest, with secrets replaced by ***
        #[arg(long)]
        manifest: bool,
    },
    /// Restart the control plane
    #[command(after_help = RESTART_HELP)]
    Restart {
        /// Pull the image again and recreate the container
        #[arg(long)]
        pull: bool,
        /// Return as soon as the agent has accepted the request
        #[arg(long)]
        no_wait: bool,
    },
    /// Delete the control plane and its container
    #[command(after_help = DELETE_HELP)]
    Delete {
        /// Also delete the Controller's database and logs
        #[arg(long)]
        volumes: bool,
        /// Return as soon as the agent has accepted the request
        #[arg(long)]
        no_wait: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Get { manifest: false } => show(cx),
            Self::Get { manifest: true } => {
                let manifest: Box<RawValue> =
                    cx.get(&format!("{PATH}/manifest")).map_err(with_hint)?;
                cx.print_data(&manifest)
            }
            Self::Restart { pull, no_wait } => {
                let accepted = cx.post(&format!("{PATH}/restart?pull={pull}"), b"");
                finish(cx, &accepted.map_err(with_hint)?, !no_wait, "restarted")
            }
            Self::Delete { volumes, no_wait } => {
                let accepted = cx.delete(&format!("{PATH}?volumes={volumes}"));
                let outcome = if volumes { "deleted" } else { "deleted; its volumes were kept" };
                finish(cx, &accepted.map_err(with_hint)?, !no_wait, outcome)
            }
        }
    }
}

fn with_hint(error: ApiError) -> CliError {
    error.with_not_found_hint("to create one, deploy a manifest of kind ControlPlane")
}

fn show(cx: &mut Context) -> Result {
    let workload: Workload = cx.get(PATH).map_err(with_hint)?;
    let mut fields = vec![
        ("name", workload.key()),
        ("uuid", workload.uid.clone()),
        ("state", workload.status_text()),
        ("message", workload.status_message()),
        ("image", workload.image.clone()),
        ("ports", workload.ports.join(", ")),
        ("generation", workload.generation.to_string()),
        ("restarts", workload.restart_count.to_string()),
        ("error", workload.error_text().to_owned()),
    ];
    fields.retain(|(_, value)| !value.is_empty());
    cx.print_data_or_fields(&workload, fields)
}

/// Waits for the accepted restart or deletion if `wait` is set, and prints its `outcome`.
fn finish(cx: &mut Context, accepted: &Accepted, wait: bool, outcome: &str) -> Result {
    if !wait {
        return cx.print_data_or(accepted, &format!("request accepted (task {})", accepted.task));
    }
    let accepted_ms = cx.io.clock.now_ms();
    let task = wait_for_action(cx, "control plane", accepted.task, accepted_ms)?;
    cx.print_data_or(&task, &format!("{} {outcome}", task.key))?;
    if !task.message.is_empty() {
        cx.io.note(&format!("{}: {}", task.key, task.message));
    }
    Ok(())
}
