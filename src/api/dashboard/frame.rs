//! The navigation and the heading around the content of every page.

use maud::{Markup, html};

use super::widgets::{CLUSTER_WORKLOADS, GRAPH, NODES, ROLLOUTS, WORKLOADS};
use crate::api::backend::role::Role;
use crate::api::route::dashboard::Page;

/// The user who looks at a page, and when.
#[derive(Clone, Copy)]
pub struct Viewer {
    pub role: Role,
    /// The device's time in Unix milliseconds. Ages never depend on the browser's clock.
    pub now_ms: u64,
}

impl Viewer {
    pub fn is_admin(self) -> bool {
        self.role == Role::Admin
    }
}

/// The agent that serves the dashboard.
pub struct Agent<'a> {
    pub name: &'a str,
    pub runs_workloads: bool,
    pub is_coordinator: bool,
}

/// Renders a whole page: the navigation for the agent's roles, and `content`.
pub fn render(agent: &Agent, viewer: Viewer, page: &Page, content: Markup) -> Markup {
    let current = match page {
        Page::Home | Page::Workloads(_) | Page::Workload(_) => WORKLOADS,
        Page::Graph(_) => GRAPH,
        Page::Nodes(_) | Page::Node(..) => NODES,
        Page::ClusterWorkloads(_) | Page::ClusterWorkload(..) => CLUSTER_WORKLOADS,
        Page::Rollouts(_) => ROLLOUTS,
    };
    let link = |url: &str, text: &str| {
        html! { a href=(url) aria-current=[(url == current).then_some("page")] { (text) } }
    };
    html! {
        header.top {
            a.brand href="#/" { img src="/ui/icon.svg" alt="" width="26" height="26"; "bargee" }
            nav aria-label="Main" {
                @if agent.runs_workloads {
                    (link(WORKLOADS, "Workloads")) (link(GRAPH, "Dependencies"))
                }
                @if agent.is_coordinator {
                    (link(NODES, "Nodes"))
                    (link(CLUSTER_WORKLOADS, "Cluster workloads"))
                    (link(ROLLOUTS, "Rollouts"))
                }
            }
            div.session {
                span #agent-name { (agent.name) }
                @if viewer.role == Role::Operator { span.tag { "Operator" } }
                @else if !viewer.is_admin() { span.tag { "Read-only" } }
                button #logout .button type="button" { "Log out" }
            }
        }
        main #main tabindex="-1" { (content) }
    }
}

/// Renders a page's title, with `status` next to it, `details` below it and `actions` opposite.
pub(super) fn heading(title: &str, status: Markup, details: Markup, actions: Markup) -> Markup {
    html! {
        div.heading {
            div { div.title { h1 { (title) } (status) } p.muted { (details) } }
            div.actions { (actions) }
        }
    }
}
