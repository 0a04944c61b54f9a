//! Maps the URLs under `/ui/pages` to the pages of the dashboard.

use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::api::wire::Severity;

/// A page of the dashboard. A workload is given as `application/name`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Page {
    /// The first page that the agent's roles offer.
    Home,
    Workloads(ListQuery),
    Workload(String),
    Graph(ListQuery),
    Nodes(ListQuery),
    /// A node of the cluster, with a list of its instances.
    Node(String, ListQuery),
    ClusterWorkloads(ListQuery),
    /// A workload of the cluster, with a list of its instances.
    ClusterWorkload(String, ListQuery),
    Rollouts(ListQuery),
}

/// Selects the items that a page lists. An empty field matches every item.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListQuery {
    /// Words that an item must all contain, ignoring case.
    pub search: String,
    /// The severity that an item must have.
    pub status: Option<Severity>,
    /// A label that a node must have, as `key=value`.
    pub label: String,
    /// A version of bargee or of an application that a node must run, as its filter spells it.
    pub version: String,
    /// The period in which a node was last heard from, as its filter spells it.
    pub contact: String,
    /// The node whose log the page of a cluster workload shows.
    pub logs: String,
    /// The number of the page of results, starting at 1. A number out of range selects the nearest
    /// page, because a list can shrink while the user looks at it.
    pub page: usize,
}

impl Page {
    /// Returns the page for the path `segments` that follow `/ui/pages`.
    pub fn parse(segments: &[&str], query: &mut Query) -> ApiResult<Self> {
        let list = ListQuery {
            search: query.text("search").unwrap_or_default(),
            status: query.parse("status", "failing, progressing, ok or inactive", |text| {
                Severity::ALL.into_iter().find(|severity| severity.as_str() == text)
            })?,
            logs: query.text("logs").unwrap_or_default(),
            label: query.text("label").unwrap_or_default(),
            version: query.text("version").unwrap_or_default(),
            contact: query.text("contact").unwrap_or_default(),
            page: query.parse("page", "a page number", |text| text.parse().ok())?.unwrap_or(1),
        };
        Ok(match *segments {
            [] | [""] => Self::Home,
            ["workloads"] => Self::Workloads(list),
            ["workloads", application, name] => Self::Workload(format!("{application}/{name}")),
            ["graph"] => Self::Graph(list),
            ["cluster", "nodes"] => Self::Nodes(list),
            ["cluster", "nodes", name] => Self::Node(name.into(), list),
            ["cluster", "workloads"] => Self::ClusterWorkloads(list),
            ["cluster", "workloads", application, name] => {
                Self::ClusterWorkload(format!("{application}/{name}"), list)
            }
            ["cluster", "rollouts"] => Self::Rollouts(list),
            _ => {
                let path = segments.join("/");
                return Err(ApiError::not_found(format!("the dashboard has no page '{path}'")));
            }
        })
    }
}
