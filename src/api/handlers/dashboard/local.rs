//! Collects the data for the dashboard's pages about this device.

use std::sync::Arc;
use std::time::Duration;

use maud::Markup;

use crate::api::backend::Backend;
use crate::api::backend::role::Role;
use crate::api::cluster::ClusterOptions;
use crate::api::convert::message::visible_text;
use crate::api::convert::{event, system};
use crate::api::dashboard;
use crate::api::dashboard::frame::Viewer;
use crate::api::dashboard::listing::{Entry, Listing};
use crate::api::dashboard::workload::WorkloadPage;
use crate::api::error::ApiResult;
use crate::api::handlers::history;
use crate::api::handlers::workloads::to_wire;
use crate::api::route::dashboard::ListQuery;
use crate::api::select::find;
use crate::api::wire;
use crate::domain::status::WorkloadStatus;
use crate::limits::{DASHBOARD_EVENTS, DASHBOARD_PAGE_ROWS};

/// Converts `all` workloads a few at a time and without manifests, so that memory use stays low.
fn summaries<'a>(
    backend: &'a dyn Backend,
    all: &'a [Arc<WorkloadStatus>],
) -> impl Iterator<Item = wire::Workload> + 'a {
    let convert =
        move |chunk: &'a [_]| to_wire(backend, all, &Vec::from_iter(chunk), Role::ReadOnly);
    all.chunks(DASHBOARD_PAGE_ROWS).flat_map(convert)
}

pub fn workloads(
    backend: &dyn Backend,
    cluster: Option<&ClusterOptions>,
    query: &ListQuery,
    viewer: Viewer,
) -> Markup {
    let all = backend.workloads();
    let entries =
        summaries(backend, &all).zip(&all).map(|(item, status)| Entry::of_workload(&item, status));
    let list = Listing::new(entries, query).map(|status| {
        let mut item = to_wire(backend, &all, &[status], Role::ReadOnly).remove(0);
        // The usual message counts seconds, so it would change the page at every poll.
        item.state_info = match item.engine_unreachable {
            true => "container engine is unreachable".to_owned(),
            false => visible_text(&status.reason.message_without_countdown(), viewer.role),
        };
        (item, backend.usage_history(&status.uid).unwrap_or_default())
    });
    dashboard::workloads::render(&system::status(backend, cluster, viewer.role), &list, viewer)
}

pub fn workload(backend: &dyn Backend, name: &str, viewer: Viewer) -> ApiResult<Markup> {
    let status = find(backend, name)?;
    let transitions = backend.transitions(0, Duration::ZERO);
    let own = transitions.iter().rev().filter(|one| one.transition.uid == status.uid);
    let events = own.map(|one| event::transition(one.seq, &one.transition, viewer.role));
    let page = WorkloadPage {
        workload: to_wire(backend, &backend.workloads(), &[&status], viewer.role).remove(0),
        usage: backend.usage_history(&status.uid).unwrap_or_default(),
        events: events.take(DASHBOARD_EVENTS).collect(),
        // Only the history comes from the store. The rest of the page is useful without it.
        history: history::entries(backend, &status, viewer.role).unwrap_or_default(),
        can_roll_back: history::refusal(&status).is_none(),
    };
    Ok(dashboard::workload::render(&page, viewer))
}

pub fn graph(backend: &dyn Backend, query: &ListQuery) -> Markup {
    dashboard::graph::render(summaries(backend, &backend.workloads()), query)
}
