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
// The values are strings because `config` validates them together with the other sources.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Name of this device [default: the host name]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Container engine: docker, podman, containerd or auto [default: auto]
    #[arg(long, value_name = "NAME")]
    engine: Option<String>,
    /// Engine socket, or a comma-separated list for 'auto' [default: the standard locations]
    #[arg(long, value_name = "URL")]
    engine_url: Option<String>,
    /// Directory for the agent's state [default: /var/lib/bargee]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Directory of manifests to keep in sync [default: /etc/bargee/manifests.d]
    #[arg(long, value_name = "DIR")]
    manifests_dir: Option<String>,
    /// Maximum number of concurrent engine operations [default: 4]
    #[arg(long, value_name = "N")]
    workers: Option<String>,
    /// Log level: error, warn, info, debug or trace [default: info]
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Log to this file instead of stderr
    #[arg(long, value_name = "FILE")]
    log_file: Option<String>,
    /// Rotate the log file to FILE.1 above this size [default: 1Mi]
    #[arg(long, value_name = "SIZE")]
    log_max_size: Option<String>,
    /// Log a summary every N reconcile passes [default: 0, never]
    #[arg(long, value_name = "N")]
    log_reconcile_every: Option<String>,
}

/// The flags of `bargee agent`, which override the environment and the config file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AgentFlags {
    /// The value of `--config`.
    pub config: Option<PathBuf>,
    /// Overrides of individual settings.
    pub overrides: Flags,
}

impl Args {
    pub(crate) fn into_flags(self, global: &GlobalArgs) -> AgentFlags {
        let overrides = Flags {
            node: self.node,
            engine: self.engine,
            engine_url: self.engine_url,
            data_dir: self.data_dir,
            manifests_dir: self.manifests_dir,
            api_socket: global.socket.clone(),
            workers: self.workers,
            log_level: self.log_level,
            log_file: self.log_file,
            log_max_size: self.log_max_size,
            reconcile_every: self.log_reconcile_every,
        };
        AgentFlags { config: global.config.clone(), overrides }
    }
}
