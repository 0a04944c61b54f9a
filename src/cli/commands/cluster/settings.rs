//! Implements `bargee cluster update` and `rotate-ca`, and their part of `bargee cluster info`.

use std::io;

use crate::api::wire::{ClusterInfo, ClusterPatch, MessageResponse};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::domain::cluster::membership::parse_address;
use crate::domain::ids::format_names;
use crate::domain::time::Millis;

pub(super) const UPDATE_HELP: &str = "\
Connected nodes learn of the change at once, and others when they connect. Keep an old address \
reachable until every node has connected.

Examples:
  bargee cluster update --address a.example.com --address b.example.com
  bargee cluster update --heartbeat 2m";

pub(super) const ROTATE_HELP: &str = "\
Nodes get the new CA and a new certificate over their connections. The old CA is retired when \
every node has them; 'bargee cluster info' names those that do not. Existing join tokens then \
stop working, and nodes no longer trust a coordinator that was restored from an earlier backup.";

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Update {
    /// Public address to which nodes connect; can be repeated, and replaces all current ones
    #[arg(long = "address", value_name = "HOST[:PORT]", value_parser = parse_address)]
    addresses: Vec<String>,
    /// Interval between the heartbeats of nodes that have no setting of their own
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    heartbeat: Option<Millis>,
}

impl Update {
    pub(super) fn run(self, cx: &mut Context) -> Result {
        let addresses = Some(self.addresses).filter(|addresses| !addresses.is_empty());
        let heartbeat = self.heartbeat.map(|interval| interval.to_string());
        let body = serde_json::to_vec(&ClusterPatch { addresses, heartbeat });
        let done: MessageResponse = cx.post("/v1/cluster/set", &body.map_err(io::Error::from)?)?;
        cx.print_message(&done)
    }
}

/// Returns the rows of `bargee cluster info` that say how nodes connect.
pub(super) fn rows(info: &ClusterInfo) -> Vec<(&'static str, String)> {
    let Some(ca) = &info.ca else {
        return vec![("CA", "none; run `bargee cluster init` so that nodes can join".to_owned())];
    };
    let mut rows = vec![
        ("addresses", info.addresses.join(", ")),
        ("heartbeat", info.heartbeat.clone()),
        ("CA", format!("sha256:{}", ca.fingerprint)),
    ];
    if !ca.next_fingerprint.is_empty() {
        rows.push(("new CA", format!("sha256:{}", ca.next_fingerprint)));
    }
    if !ca.waiting_for.is_empty() {
        rows.push(("CA rotation", format!("waiting for {}", format_names(&ca.waiting_for))));
    }
    rows
}
