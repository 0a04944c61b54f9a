//! Collects the data for a page of the dashboard, and renders the page.

mod cluster;
mod local;

use crate::api::backend::role::Role;
use crate::api::cluster::has_node_role;
use crate::api::dashboard::frame::{self, Agent, Viewer};
use crate::api::error::{ApiError, ApiResult};
use crate::api::handlers::cluster::require_coordinator;
use crate::api::route::dashboard::{ListQuery, Page};
use crate::api::state::ApiState;
use crate::util::feature::{Feature, NotCompiledIn};

/// Returns the HTML fragment of `page`, with the data that a client with `role` may see. Fails if
/// the page's subject does not exist, or if the agent lacks the cluster role that the page needs.
pub fn page(state: &ApiState, role: Role, page: &Page) -> ApiResult<String> {
    let (backend, membership) = (&*state.backend, state.cluster.as_ref());
    let coordinator = || require_coordinator(membership).map(|(_, coordinator)| coordinator);
    let agent = Agent {
        name: &backend.identity().node,
        runs_workloads: has_node_role(membership),
        is_coordinator: coordinator().is_ok(),
    };
    let viewer = Viewer { role, now_ms: backend.now().wall_ms };
    let of_workloads = Viewer { role: role.for_cluster_workloads(), ..viewer };
    let content = match page {
        Page::Home => {
            let home = if agent.runs_workloads { Page::Workloads } else { Page::Nodes };
            return self::page(state, role, &home(ListQuery::default()));
        }
        Page::Workloads(_) | Page::Workload(_) | Page::Graph(_) if !agent.runs_workloads => {
            return Err(ApiError::conflict(
                "this agent is only a coordinator, and runs no workloads",
            ));
        }
        Page::Workloads(query) => local::workloads(backend, membership, query, viewer),
        Page::Workload(name) => local::workload(backend, name, viewer)?,
        Page::Graph(query) => local::graph(backend, query),
        _ if !Feature::Cluster.is_enabled() => return Err(NotCompiledIn(Feature::Cluster).into()),
        Page::Nodes(query) => cluster::nodes(coordinator()?, query, viewer)?,
        Page::Node(name, query) => cluster::node(coordinator()?, name, query, viewer)?,
        Page::ClusterWorkloads(query) => cluster::workloads(coordinator()?, query, viewer)?,
        Page::ClusterWorkload(name, query) => {
            cluster::workload(coordinator()?, name, query, of_workloads)?
        }
        Page::Rollouts(query) => cluster::rollouts(coordinator()?, query, of_workloads)?,
    };
    Ok(frame::render(&agent, viewer, page, content).into_string())
}
