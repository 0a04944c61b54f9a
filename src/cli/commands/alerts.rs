//! Implements `bargee alerts`, which tests the webhook. Loads the configuration locally, as the
//! agent would, so that new settings can be tried before the agent is restarted.

use crate::cli::error::{CliError, Result};
use crate::cli::global::GlobalArgs;
use crate::cli::io::Io;
use crate::config::{self, Flags};
use crate::domain::alerts::{Alert, Notification, payload};
use crate::domain::time::{BootInstant, Now};

/// Test the webhook that receives alerts
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Send a test alert and its resolution to the configured webhook, without an agent
    Test,
}

impl Command {
    pub(crate) fn run(self, global: &GlobalArgs, io: &mut Io) -> Result {
        let Self::Test = self;
        let variables = io.env.iter().cloned();
        let (config, _) = config::load(global.config.as_deref(), variables, &Flags::default())
            .map_err(|errors| CliError::failed(errors.join("; ")))?;
        let webhook = config.alerts.webhook().ok_or_else(|| {
            CliError::failed("no webhook is configured")
                .with_hint("set alerts.url or alerts.urlFile in the agent's config file")
        })?;
        let now = Now { instant: BootInstant(io.clock.now_ms()), wall_ms: io.clock.wall_ms() };
        // Resolve the test alert at once, so that it leaves no open incident at the receiver.
        for ended_at in [None, Some(now.instant)] {
            let notification = Notification {
                alert: Alert::Test,
                description: "sent by bargee alerts test".to_owned(),
                started_at: now.instant,
                ended_at,
            };
            let body = payload::render(now, &config.node.value, &[notification], 0);
            webhook.post(&body).map_err(|error| CliError::failed(error.to_string()))?;
        }
        io.println("the webhook accepted a test alert and its resolution")
    }
}
