//! Implements `bargee token`, which rotates the tokens for API access over TCP.

use crate::api::wire::Token;
use crate::cli::context::Context;
use crate::cli::error::Result;

const ROTATE_HELP: &str = "\
The new token replaces all tokens in the token file. The old tokens stop working immediately, and \
their open streams are closed.";

/// Manage tokens for API access over TCP (api.listen)
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Generate and print a new token
    #[command(after_help = ROTATE_HELP)]
    Rotate {
        /// Rotate the monitoring token (api.readTokenFile) instead of api.tokenFile
        #[arg(long)]
        read_only: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let Self::Rotate { read_only } = self;
        let new: Token = cx.post(&format!("/v1/system/token:rotate?readOnly={read_only}"), b"")?;
        cx.print_data_or(&new, &new.token)
    }
}
