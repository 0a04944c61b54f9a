//! Collects the data for the dashboard's pages about a cluster. Instances are converted one at a
//! time, and only those on the page are kept, because a cluster can have many thousands.

use std::collections::BTreeMap;
use std::time::Duration;

use maud::Markup;

use crate::api::backend::role::Role;
use crate::api::convert::cluster::instance::instance;
use crate::api::convert::cluster::{event, node as convert_node, rollout};
use crate::api::dashboard;
use crate::api::dashboard::cluster_workloads::{self, ClusterWorkloadPage, InstanceTally};
use crate::api::dashboard::frame::Viewer;
use crate::api::dashboard::listing::{Entry, Listing};
use crate::api::dashboard::nodes::Applications;
use crate::api::error::{ApiError, ApiResult};
use crate::api::handlers::cluster::nodes::with_last_heard;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::status::{self, InstanceReason, InstanceSummary};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::report::UpdateState;
use crate::limits::DASHBOARD_EVENTS;

pub fn nodes(coordinator: &Coordinator, query: &ListQuery, viewer: Viewer) -> ApiResult<Markup> {
    let now = coordinator.now().instant;
    let (nodes, conditions) = coordinator.read(|view| {
        let mut conditions = convert_node::conditions(coordinator, view);
        conditions.retain(|condition| condition.node.is_empty());
        let mut applications = BTreeMap::<_, Applications>::new();
        for one in status::instances(view) {
            if let Some(node) = one.node {
                add_version(applications.entry(node).or_default(), &one);
            }
        }
        let nodes = view.nodes().iter().map(|(name, node)| {
            let node = with_last_heard(
                coordinator,
                name,
                convert_node::node(view, name, node, now, viewer.role),
            );
            (node, applications.remove(name).unwrap_or_default())
        });
        (nodes.collect(), conditions)
    })?;
    Ok(dashboard::nodes::list(nodes, &conditions, query, viewer))
}

/// Records which generation of its workload an instance runs. Ignores one-off runs, and instances
/// that are unassigned or being removed.
fn add_version(applications: &mut Applications, one: &InstanceSummary) {
    let Some(record) = one.record.filter(|it| it.stored.one_off.is_none()) else { return };
    if record.stored.deletion.is_some() || one.reason == Some(InstanceReason::Removing) {
        return;
    }
    let name = &one.workload.name;
    let outdated = match one.status {
        None if matches!(one.reason, Some(InstanceReason::Rejected(_))) => {
            Some(format!("{name} rejected"))
        }
        None => Some(format!("{name} pending")),
        // The node does not report which earlier generation it still runs, or has returned to.
        Some(it) if it.generation > 1 && matches!(it.update, UpdateState::Failed(_)) => {
            Some(format!("{name} {} failed", it.generation))
        }
        Some(it) if it.updating => Some(format!("{name} {} pending", it.generation)),
        Some(it) if it.generation == record.stored.generation => None,
        Some(it) => Some(format!("{name} {}", it.generation)),
    };
    applications.entry(one.workload.application.to_string()).or_default().extend(outdated);
}

pub fn node(
    coordinator: &Coordinator,
    name: &str,
    query: &ListQuery,
    viewer: Viewer,
) -> ApiResult<Markup> {
    let events = recent_events(coordinator, |event| event.node == name);
    let now = coordinator.now().instant;
    let page = coordinator.read(|view| {
        let (name, node) = view.nodes().get_key_value(&NodeName::parse(name).ok()?)?;
        let all = status::instances(view);
        let own = all.iter().filter(|one| one.node == Some(name));
        let mut applications = Applications::new();
        own.clone().for_each(|one| add_version(&mut applications, one));
        let entries = own.map(|one| Entry::of_workload(&instance(view, one, Role::ReadOnly), one));
        let instances = Listing::new(entries, query).map(|one| row(view, one, viewer));
        let node = with_last_heard(
            coordinator,
            name,
            convert_node::node(view, name, node, now, viewer.role),
        );
        Some(dashboard::nodes::one(&node, &applications, &instances, &events, viewer))
    })?;
    page.ok_or_else(|| ApiError::not_found(format!("node {name} not found")))
}

pub fn workloads(
    coordinator: &Coordinator,
    query: &ListQuery,
    viewer: Viewer,
) -> ApiResult<Markup> {
    let tallies = coordinator.read(|view| {
        let all = status::instances(view);
        let tallies = all.chunk_by(|a, b| a.workload == b.workload).map(|instances| {
            let mut tally = InstanceTally::new(&instance(view, &instances[0], Role::ReadOnly));
            instances.iter().for_each(|one| tally.add(&instance(view, one, Role::ReadOnly)));
            tally
        });
        tallies.collect()
    })?;
    Ok(cluster_workloads::list(tallies, query, viewer))
}

pub fn workload(
    coordinator: &Coordinator,
    name: &str,
    query: &ListQuery,
    viewer: Viewer,
) -> ApiResult<Markup> {
    let events = recent_events(coordinator, |event| event.key == name);
    let page = coordinator.read(|view| {
        let key = WorkloadKey::parse(name).ok()?;
        let all = status::instances_of(view, &key);
        let chosen =
            all.iter().find(|one| one.node.is_some_and(|node| node.as_str() == query.logs));
        let selected =
            chosen.or_else(|| all.iter().find(|one| one.node.is_some())).or(all.first())?;
        let mut tally = InstanceTally::new(&instance(view, &all[0], Role::ReadOnly));
        let entries = all.iter().map(|one| {
            let item = instance(view, one, Role::ReadOnly);
            tally.add(&item);
            Entry::of_workload(&item, one)
        });
        let instances = Listing::new(entries, query).map(|one| row(view, one, viewer));
        Some(ClusterWorkloadPage {
            tally,
            instances,
            selected: instance(view, selected, viewer.role),
            rollout: rollout::rollout(view, &key, viewer.role),
            events,
            history: rollout::history(view, &key, viewer.role),
        })
    })?;
    let page = page.ok_or_else(|| ApiError::not_found(format!("workload '{name}' not found")))?;
    Ok(cluster_workloads::one(&page, viewer))
}

pub fn rollouts(coordinator: &Coordinator, query: &ListQuery, viewer: Viewer) -> ApiResult<Markup> {
    let releases = coordinator.read(|view| rollout::releases(view, viewer.role))?;
    Ok(dashboard::rollouts::list(releases, query, viewer))
}

/// Converts an instance for a row of a table, which does not show the manifest.
fn row(view: &ClusterView, summary: &InstanceSummary, viewer: Viewer) -> wire::Workload {
    wire::Workload {
        manifest: None,
        ..instance(view, summary, viewer.role.for_cluster_workloads())
    }
}

/// Returns the latest events that `is_wanted` selects, newest first.
fn recent_events(
    coordinator: &Coordinator,
    is_wanted: impl Fn(&wire::Transition) -> bool,
) -> Vec<wire::Transition> {
    let all = coordinator.events(0, Duration::ZERO).into_iter().rev().map(event::transition);
    all.filter(is_wanted).take(DASHBOARD_EVENTS).collect()
}
