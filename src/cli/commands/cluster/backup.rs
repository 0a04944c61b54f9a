//! Implements `bargee cluster backup`, which saves the cluster store to a file.

use std::path::PathBuf;
use std::{fs, io};

use crate::api::wire::MessageResponse;
use crate::cli::client::Request;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::os::atomic_file;

const HELP: &str = "\
The file gets mode 0600, because it contains the key of the cluster's CA and all secrets. Keep it \
on another machine. 'bargee cluster restore' loads it into an empty store of any kind.

Use --final to move a cluster to another store. The nodes keep their workloads, and need no \
confirmation if the backup is restored within 24 hours.

Examples:
  bargee cluster backup cluster.backup";

/// Save the cluster store to a file
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// File to create or replace
    file: PathBuf,
    /// First stop all coordinators of this store for good
    #[arg(long = "final")]
    is_final: bool,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let file = self.file.display();
        let failed = |cause: &dyn std::fmt::Display| {
            CliError::failed(format!("failed to save the backup to {file}: {cause}"))
        };
        if fs::symlink_metadata(&self.file).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(failed(&"it is not a regular file"));
        }
        let path = format!("/v1/cluster/backup?final={}", self.is_final);
        let (mut rejection, mut was_accepted) = (None, false);
        // The request is sent only once the file is open, so that a wrong path stops no cluster.
        let saved = atomic_file::replace(&self.file, 0o600, &mut |to| {
            let mut body = cx.stream(Request::Post(&path, b"")).map_err(|error| {
                rejection = Some(error);
                io::Error::other("the request failed")
            })?;
            was_accepted = true;
            io::copy(&mut body, to).map(drop)
        });
        if let Some(error) = rejection {
            return Err(error.into());
        }
        saved.map_err(|error| match self.is_final && was_accepted {
            true => failed(&error).with_hint("the coordinators have stopped; repeat the command"),
            false => failed(&error),
        })?;
        let mut message = format!("saved the cluster to {file}");
        if self.is_final {
            message += "; this store accepts no more changes, so run 'bargee cluster restore' on \
                        the new coordinator";
        }
        cx.print_data_or(&MessageResponse::new(message.clone()), &message)
    }
}
