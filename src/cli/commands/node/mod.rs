//! Implements `bargee node`, which manages the nodes of a cluster and shows a device's resources.

mod drain;
mod edit;
mod resources;
mod token;

use self::edit::{EditFlags, NOT_FOUND_HINT, SelectorArg, Targets, node_path};
use crate::api::wire::{ClusterNode, List, NodePatch};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::domain::cluster::desired::check_heartbeat;
use crate::domain::ids::{DnsLabel, NodeName};
use crate::domain::time::Millis;
use crate::util::feature::{Feature, NotCompiledIn};
use crate::util::human;

const LS_HELP: &str = "\
STATUS is Up, OutOfSync, Down, NeverConnected, PendingApproval or Removed, followed by \
Reconnecting, Cordoned, Draining, Pinned, Test and the node's conditions. An OutOfSync node is connected, \
but has not applied the latest change. A Reconnecting node still counts as up, but has not \
connected since its coordinator started. CLOCK is the offset of the node's clock, if that is 30 \
seconds or more.";

const PIN_HELP: &str = "\
Rollouts skip a pinned node, and it gets no new workloads. Stops and removals still apply.";

const RM_HELP: &str = "\
Revokes the node's key, closes its connections, and deletes its settings, assignments and reports. \
Containers on the device keep running. The device can only come back with a join token.";

const APPROVE_HELP: &str = "\
A node is PendingApproval if its join token was made with --approve, or if the cluster store was \
wiped or restored and no longer lists it. Once approved, it receives the workloads that its name \
and labels select, with their secrets, so check 'bargee node ls' first.";

const RESOURCES_HELP: &str = "\
Without NODE, shows this device. Also reports containers whose limits differ from their manifests, \
and damaged workload records in the store.

With NODE, shows what cluster workloads and workloads from other sources reserve on that node. \
Also reports differences between the node's allocation, assignments and containers.

With --fix, exits with 1 if a difference remains.";

/// Manage the cluster's nodes, and show this device's resources
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List the cluster's nodes
    #[command(after_help = LS_HELP)]
    Ls(SelectorArg),
    /// Show the settings, capacity and conditions of nodes
    #[command(after_help = "Prints YAML unless '-o json' is given. Several names produce a list.")]
    Inspect(Nodes),
    /// Set or remove labels of nodes
    #[command(after_help = edit::LABEL_HELP, override_usage = edit::LABEL_USAGE)]
    Label(edit::LabelArgs),
    /// Set, remove or list the values that differ per node
    #[command(after_help = edit::ENV_HELP)]
    Env(edit::EnvArgs),
    /// Change the pool, the heartbeat interval or the test flag of nodes
    #[command(override_usage = "bargee node update <NODE|--selector <KEY=VALUE>> <OPTIONS>")]
    Update {
        /// Node name
        #[arg(value_parser = NodeName::parse)]
        #[arg(required_unless_present = "selector", conflicts_with = "selector")]
        node: Option<NodeName>,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        flags: EditFlags,
    },
    /// Stop placing new instances on nodes
    #[command(after_help = "The nodes keep their instances, which still get updates.")]
    Cordon(Targets),
    /// Cordon a node and move its replicas to other nodes
    #[command(after_help = drain::HELP)]
    Drain(drain::Args),
    /// Allow new instances on nodes again
    Uncordon(Targets),
    /// Hold nodes at the releases that they run
    #[command(after_help = PIN_HELP)]
    Pin(Targets),
    /// Let pinned nodes follow releases again
    Unpin(Targets),
    /// Manage the tokens with which devices join the cluster
    #[command(subcommand)]
    Token(token::Command),
    /// Let nodes that are waiting for approval receive workloads
    #[command(after_help = APPROVE_HELP)]
    Approve {
        /// Node names
        #[arg(value_name = "NODE", required_unless_present = "all", value_parser = NodeName::parse)]
        names: Vec<NodeName>,
        /// Approve all nodes that are waiting
        #[arg(long, conflicts_with = "names")]
        all: bool,
    },
    /// Remove nodes from the cluster
    #[command(after_help = RM_HELP)]
    Rm {
        #[command(flatten)]
        nodes: Nodes,
        /// Remove a node even if it has instances
        #[arg(short, long)]
        force: bool,
    },
    /// Show the capacity, reservations and limits of CPUs, memory, GPUs and storage
    #[command(after_help = RESOURCES_HELP)]
    Resources {
        /// Node of the cluster [default: this device]
        #[arg(value_parser = NodeName::parse)]
        node: Option<NodeName>,
        /// Reapply limits that differ and rewrite damaged records; with NODE, derive its allocation
        /// from its assignments again
        #[arg(long)]
        fix: bool,
    },
}

#[derive(clap::Args)]
pub(crate) struct Nodes {
    /// Node names
    #[arg(value_name = "NODE", required = true, value_parser = NodeName::parse)]
    names: Vec<NodeName>,
}

#[derive(clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Settings {
    /// Put the node in this pool
    #[arg(long, value_parser = DnsLabel::parse)]
    pool: Option<DnsLabel>,
    /// Take the node out of its pool
    #[arg(long, conflicts_with = "pool")]
    no_pool: bool,
    /// Interval between the node's heartbeats, such as 2m, or 'default' for the cluster's
    #[arg(long, value_name = "TIME", value_parser = parse_heartbeat)]
    heartbeat: Option<String>,
    /// Whether the node counts as up without a heartbeat
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    test: Option<bool>,
}

/// Returns the value for [`NodePatch::heartbeat`].
fn parse_heartbeat(text: &str) -> Result<String, String> {
    if text == "default" {
        return Ok(String::new());
    }
    let interval = Millis::parse(text).ok_or("expected a duration such as 2m, or 'default'")?;
    check_heartbeat(interval).map(Millis::to_compact_string)
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Resources { node: None, fix } => resources::show_local(cx, fix),
            _ if !Feature::Cluster.is_enabled() => Err(NotCompiledIn(Feature::Cluster).into()),
            Self::Ls(selector) => list(cx, &selector),
            Self::Inspect(nodes) => cx.inspect_each(&nodes.names, |cx, node| {
                let node = cx.get::<ClusterNode>(&node_path(node));
                Ok(vec![node.map_err(|error| error.with_not_found_hint(NOT_FOUND_HINT))?])
            }),
            Self::Label(args) => args.run(cx),
            Self::Env(args) => args.run(cx),
            Self::Update { node, settings: Settings { pool, no_pool, heartbeat, test }, flags } => {
                let pool = pool.map(|pool| pool.to_string()).or(no_pool.then(String::new));
                let patch = NodePatch { pool, heartbeat, test, ..NodePatch::default() };
                flags.send(cx, node.as_ref(), patch)
            }
            Self::Cordon(nodes) => {
                nodes.send(cx, &NodePatch { bypass: Some(true), ..NodePatch::default() })
            }
            Self::Drain(args) => {
                args.run(cx).map_err(|error| error.with_not_found_hint(NOT_FOUND_HINT))
            }
            Self::Uncordon(nodes) => {
                nodes.send(cx, &NodePatch { bypass: Some(false), ..NodePatch::default() })
            }
            Self::Pin(nodes) => {
                nodes.send(cx, &NodePatch { pinned: Some(true), ..NodePatch::default() })
            }
            Self::Unpin(nodes) => {
                nodes.send(cx, &NodePatch { pinned: Some(false), ..NodePatch::default() })
            }
            Self::Token(command) => command.run(cx),
            Self::Approve { all: true, .. } => cx.post_and_print("/v1/cluster/nodes:approve"),
            Self::Approve { names, .. } => cx.send_each(&names, NOT_FOUND_HINT, |cx, node| {
                cx.post(&format!("{}/approve", node_path(node)), b"")
            }),
            Self::Rm { nodes, force } => cx.send_each(&nodes.names, NOT_FOUND_HINT, |cx, node| {
                cx.delete(&format!("{}?force={force}", node_path(node)))
            }),
            Self::Resources { node: Some(node), fix } => resources::show_node(cx, &node, fix)
                .map_err(|error| error.with_not_found_hint(NOT_FOUND_HINT)),
        }
    }
}

fn list(cx: &mut Context, selector: &SelectorArg) -> Result {
    let nodes: List<ClusterNode> = cx.get(&format!("/v1/cluster/nodes{}", selector.query()))?;
    if cx.format.is_structured() {
        return cx.print_data(&nodes);
    }
    let header = [
        "NAME",
        "STATUS",
        "LAST SEEN",
        "CLOCK",
        "POOL",
        "INSTANCES",
        "ENGINE",
        "VERSION",
        "LABELS",
    ];
    let rows = nodes.items.into_iter().map(|node| row(cx, node)).collect();
    cx.print_table(header, rows)
}

fn row(cx: &Context, node: ClusterNode) -> [String; 9] {
    let last_seen = match (node.last_seen_at, node.lease_ms) {
        (0, lease_ms) if lease_ms == 0 || node.reconnecting => String::new(),
        (0, lease_ms) => format!("<{} ago", Millis(lease_ms).to_compact_string()),
        (at_ms, _) => format!("{} ago", cx.age(at_ms)),
    };
    let mut status = vec![node.state.to_string()];
    status.extend(node.reconnecting.then(|| "Reconnecting".to_owned()));
    status.extend(node.bypass.then(|| "Cordoned".to_owned()));
    status.extend(node.draining.then(|| "Draining".to_owned()));
    status.extend(node.pinned.then(|| "Pinned".to_owned()));
    status.extend(node.test.then(|| "Test".to_owned()));
    status.extend(node.conditions.into_iter().map(|condition| condition.kind));
    let labels: Vec<_> = node.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let (clock, instances) = (human::offset(node.clock_offset_ms), node.instances.to_string());
    let ClusterNode { name, pool, engine, version, .. } = node;
    [name, status.join(","), last_seen, clock, pool, instances, engine, version, labels.join(",")]
}
