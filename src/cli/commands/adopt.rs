//! Implements `bargee adopt`, which makes the agent manage existing containers again after its
//! store was lost.

use clap::builder::NonEmptyStringValueParser;

use crate::api::http::query::encode;
use crate::cli::context::Context;
use crate::cli::error::Result;

const HELP: &str = "\
Use this when the agent's store was lost and 'bargee status' shows the condition \
ForeignContainers. A container is adopted even if it differs from its manifest, and is then \
updated to match.";

/// Take over containers created by an agent with a different database
#[derive(clap::Args)]
#[command(after_help = HELP)]
#[group(required = true, multiple = false)]
pub(crate) struct Args {
    /// Workload whose containers to adopt
    // The API would treat an empty name as `--all`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Adopt the containers of all workloads that are waiting for adoption
    #[arg(long)]
    all: bool,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let query = self.name.map(|name| format!("?name={}", encode(&name))).unwrap_or_default();
        cx.post_and_print(&format!("/v1/system/adopt{query}"))
    }
}
