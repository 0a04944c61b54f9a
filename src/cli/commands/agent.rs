//! Arguments of `bargee agent`. `main` runs the agent itself.

use std::path::PathBuf;

use crate::cli::global::GlobalArgs;
use crate::config::Flags;

const HELP: &str = "\
The agent runs until SIGTERM or SIGINT. Workloads keep running when it exits, and it manages them \
again when it restarts. With 'shutdown.policy: drain', it stops them before exiting (180s at most) \
and starts them again on startup; a second signal exits immediately.

Flags override BARGEE_* environment variables, which override the config file. SIGHUP reloads the \
config file and the tokens; changes to log.level and manifestsDir apply immediately.";

/// Run the agent
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    flags: Flags,
}

/// The flags of `bargee agent`, which override the environment and the config file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AgentFlags {
    /// The path of the config file, from the `--config` flag.
    pub config: Option<PathBuf>,
    /// The agent settings that command-line flags override.
    pub overrides: Flags,
}

impl Args {
    pub(crate) fn into_flags(self, global: &GlobalArgs) -> AgentFlags {
        let overrides = Flags { api_socket: global.socket.clone(), ..self.flags };
        AgentFlags { config: global.config.clone(), overrides }
    }
}
