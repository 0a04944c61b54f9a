//! Implements `bargee version`, which shows the versions of the CLI and the agent.

use serde::Serialize;

use crate::api::wire::Version;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::util::feature::Feature;

const CLIENT_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Show the client version, and the agent version if the agent is reachable
#[derive(clap::Args)]
pub(crate) struct Args;

#[derive(Serialize)]
struct Versions {
    client: &'static str,
    /// The optional features that the client was built with.
    features: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    agent: Option<String>,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let agent = cx.get("/v1/system/version").map(|agent: Version| agent.version);
        let features = Feature::ALL.into_iter().filter(|feature| feature.is_enabled());
        let features: Vec<_> = features.map(Feature::name).collect();
        if cx.format.is_structured() {
            return cx.print_data(&Versions {
                client: CLIENT_VERSION,
                features,
                agent: agent.ok(),
            });
        }
        let agent = match agent.map_err(CliError::from) {
            Ok(version) => version,
            Err(error) if error.exit == Exit::Unreachable => "not reachable".to_owned(),
            Err(error) => error.message,
        };
        let features = if features.is_empty() { "minimal".into() } else { features.join(", ") };
        cx.io.println(&format!("client  {CLIENT_VERSION} ({features})"))?;
        cx.io.println(&format!("agent   {agent}"))
    }
}
