//! Implements `bargee quiesce` and `bargee resume`, which pause and resume reconciliation.

use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::domain::time::Millis;
use crate::limits;

const DEFAULT_DURATION: Millis = Millis(limits::DEFAULT_QUIESCE_MS);
const MAX_DURATION: Millis = Millis(limits::QUIESCE_MAX_MS);

const HELP: &str = "\
Use this for maintenance such as an engine upgrade. The agent does not create, start, stop, \
signal, remove or pull anything. Containers keep running and their status stays up to date. \
Changes are queued, and commands that would wait for them exit with code 5. 'bargee kill' is \
rejected.

The pause survives an agent restart. It ends with 'bargee resume', after TIME, or on reboot; the \
agent then checks all containers and applies the queued changes. Running the command again resets \
the timer.";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Pause reconciliation
    #[command(after_help = HELP)]
    Quiesce {
        #[arg(long = "for", value_name = "TIME", value_parser = parse_pause)]
        #[arg(help = format!(
            "Duration of the pause, {} at most [default: {}]",
            MAX_DURATION.to_compact_string(),
            DEFAULT_DURATION.to_compact_string()
        ))]
        duration: Option<Millis>,
    },
    /// Resume reconciliation after 'quiesce'
    Resume,
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let path = match self {
            Self::Quiesce { duration } => {
                format!("/v1/system/quiesce?for={}", duration.unwrap_or(DEFAULT_DURATION))
            }
            Self::Resume => "/v1/system/resume".to_owned(),
        };
        cx.post_and_print(&path)
    }
}

fn parse_pause(text: &str) -> Result<Millis, String> {
    let duration = parse_duration(text)?;
    if duration > MAX_DURATION {
        return Err(format!("the maximum pause is {}", MAX_DURATION.to_compact_string()));
    }
    Ok(duration)
}
