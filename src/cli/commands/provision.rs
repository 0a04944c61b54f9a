//! Implements `bargee provision` and `bargee deprovision`, which connect the node to an ioFog
//! Controller and disconnect it.

use std::io;
use std::path::{Path, PathBuf};

use crate::api::wire::{ControllerErrorReason, ControllerFailure, MessageResponse, ProvisionBody};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::limits::PEM_FILE_BYTES;
use crate::os::open;

const PATH: &str = "/v1/system/provision";

const PROVISION_HELP: &str = "\
The agent then runs the microservices that the Controller assigns to this device, next to its \
other workloads. Provisioning again with the same URL replaces the credential and restarts \
nothing. To switch to another Controller, run 'bargee deprovision' first.

Example:
  bargee provision --controller https://controller.example:51121 --ca ca.pem KEY";

const DEPROVISION_HELP: &str = "\
Removes the Controller's microservices, registries, models and knowledge bases, and deletes this \
device's credential. Volumes and other workloads are kept. This also works if the Controller is \
unreachable.";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Connect this device to an ioFog Controller
    #[command(after_help = PROVISION_HELP)]
    Provision {
        /// URL of the Controller, with or without /api/v3
        #[arg(long, value_name = "URL")]
        controller: String,
        /// Additional CA certificates to trust for the Controller, in PEM format
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
        /// Allow plain HTTP to another host, which sends secrets unencrypted
        #[arg(long)]
        allow_http: bool,
        /// One-time provisioning key from the Controller
        key: String,
    },
    /// Disconnect this device from its ioFog Controller
    #[command(after_help = DEPROVISION_HELP)]
    Deprovision,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let done: MessageResponse = match self {
            Self::Provision { controller, ca, allow_http, key } => {
                let ca = ca.as_deref().map(read_ca).transpose()?;
                let body = ProvisionBody { url: controller, key, ca, allow_http };
                let body = serde_json::to_vec(&body).map_err(io::Error::from)?;
                cx.post(PATH, &body).map_err(with_hint)?
            }
            Self::Deprovision => cx.delete(PATH)?,
        };
        cx.print_data_or(&done, &done.message)
    }
}

fn read_ca(path: &Path) -> Result<String> {
    let pem = open::file(path).and_then(|file| open::read_text(file, PEM_FILE_BYTES));
    pem.map_err(|error| CliError::failed(format!("failed to read {}: {error}", path.display())))
}

fn with_hint(error: ApiError) -> CliError {
    let failure = match &error {
        ApiError::Rejected(_, detail) => detail.read::<ControllerFailure>(),
        ApiError::NoResponse(_) => None,
    };
    let hint = match failure.map(|failure| failure.reason) {
        Some(ControllerErrorReason::Unauthorized) => {
            "a provisioning key works once and expires after 20 minutes; get a new one from the \
             Controller"
        }
        Some(ControllerErrorReason::Unreachable | ControllerErrorReason::BadResponse) => {
            "check the scheme, host and port in --controller; the Controller's API usually has \
             port 51121"
        }
        Some(ControllerErrorReason::Tls) => {
            "pass the CA of the Controller's certificate with --ca, and use a host name that the \
             certificate lists"
        }
        Some(ControllerErrorReason::ClockSkew) => "set the device's clock and try again",
        Some(ControllerErrorReason::NotCompiledIn | ControllerErrorReason::Unknown) | None => {
            return error.into();
        }
    };
    CliError::from(error).with_hint(hint)
}
