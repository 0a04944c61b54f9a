//! The thread of the node role, which connects the reconciler to the cluster store.

use std::io;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Select};

use crate::agent::{AgentContext, now};
use crate::api;
use crate::cluster::node::{LocalNode, NodeLink, Reports};
use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::deploy_result::min_uptime_at;
use crate::domain::protocol::Event;
use crate::domain::report::NodeApi;
use crate::domain::report::build::{instance_reports, node_report};
use crate::domain::status::{ClusterConnection, State};
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Starts the node role's thread, which exits when `stop` disconnects. The thread is not joined,
/// because it may be waiting for the cluster store and has nothing to save.
pub fn start(
    context: &AgentContext,
    mut link: NodeLink,
    api: Option<NodeApi>,
    stop: Receiver<()>,
) -> io::Result<()> {
    let run = move |context: AgentContext| {
        let mut agent = LocalAgent { context: &context, api, next_change: None };
        let status_changes = &context.status_cache.subscribe();
        loop {
            let _ = status_changes.try_recv();
            let deadline = link.tick(&mut agent);
            let deadline = agent.next_change.take().map_or(deadline, |at| at.min(deadline));
            // Ignore status changes for a moment, so that a burst of them is reported at once.
            let pause_until = now().instant + Millis(limits::CLUSTER_REPORT_INTERVAL_MS);
            if !wait(&link, &stop, Some(status_changes), deadline) {
                return;
            }
            if !status_changes.is_empty() && !wait(&link, &stop, None, deadline.min(pause_until)) {
                return;
            }
        }
    };
    context.spawn("cluster-node", run).map(drop)
}

/// Blocks until `deadline`, or until the watch on the node's assignments or `signal` is ready.
/// Returns false if the agent is stopping.
fn wait(
    link: &NodeLink,
    stop: &Receiver<()>,
    signal: Option<&Receiver<()>>,
    deadline: BootInstant,
) -> bool {
    let mut select = Select::new();
    select.recv(stop);
    if let Some(changes) = link.changes() {
        select.recv(changes);
    }
    if let Some(signal) = signal {
        select.recv(signal);
    }
    let _ = select.ready_timeout(deadline.since(now().instant).into());
    stop.try_recv().is_err_and(|error| error.is_empty())
}

struct LocalAgent<'a> {
    context: &'a AgentContext,
    api: Option<NodeApi>,
    /// When the last reports become outdated, even if no status changes.
    next_change: Option<BootInstant>,
}

impl LocalNode for LocalAgent<'_> {
    fn reports(&mut self) -> Option<Reports> {
        // Read the node's status first. The workloads are then at least as new as the change that
        // the status acknowledges.
        let status = self.context.status_cache.status();
        let (workloads, now) = (self.context.status_cache.workloads(), now());
        let instances = instance_reports(&status, &workloads, |workload| {
            api::cluster_details(workload, &workloads, &status, now)
        })?;
        let running = workloads.iter().filter(|it| it.state == State::RunningOk);
        self.next_change = running.map(|it| min_uptime_at(it)).filter(|at| *at > now.instant).min();
        let version = env!("CARGO_PKG_VERSION");
        let node = node_report(&status, &workloads, version, architecture(), self.api.clone());
        Some(Reports { node, instances })
    }

    fn assign(&mut self, mut snapshot: AssignmentSnapshot) {
        let mounts = self.context.writable_mounts();
        for assignment in snapshot.assignments.values_mut() {
            if let Ok(manifest) = &assignment.manifest
                && let Err(error) = self.context.check_mounts(manifest)
            {
                assignment.manifest = Err(error);
            }
            if let Ok(manifest) = &mut assignment.manifest
                && manifest.spec.secret_files().next().is_some()
                && let Err(error) =
                    self.context.secrets.add_digests(Arc::make_mut(manifest), &mounts)
            {
                assignment.manifest = Err(error);
            }
        }
        self.context.send(Event::Assignments(Box::new(snapshot)));
    }

    fn renew_lease(&mut self, lease: HeartbeatLease) {
        self.context.send(Event::HeartbeatRenewed(lease));
    }

    fn set_connection(&mut self, connection: ClusterConnection) {
        self.context.send(Event::ClusterConnection(connection));
    }
}

/// Returns the CPU architecture as image platforms name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "386",
        "aarch64" => "arm64",
        other => other,
    }
}
