//! The page with the rollouts of a cluster's workloads.

use maud::{Markup, html};

use super::frame::{Viewer, heading};
use super::listing::{Entry, ListLayout, Listing};
use super::widgets::{
    Action, CLUSTER_WORKLOADS, NODES, ROLLOUTS, badge, bar, item_url, message, workload_link,
};
use crate::api::http::query::encode;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{ClusterRollout, ClusterRolloutPhase as Phase, Severity};
use crate::limits::DASHBOARD_LISTED;

const LAYOUT: ListLayout = ListLayout {
    url: ROLLOUTS,
    noun: "rollouts",
    groups: ["Failed", "In progress", "Complete", "Paused manually"],
    columns: &["Workload", "Status", "Nodes", ""],
    advice: "Each `bargee deploy --cluster -f FILE` that changes a workload starts a rollout.",
};

pub fn list(mut rollouts: Vec<ClusterRollout>, query: &ListQuery, viewer: Viewer) -> Markup {
    // A paused rollout waits for the user, so it must not be hidden among the complete ones.
    rollouts.sort_by_key(|rollout| rollout.phase != Phase::Paused);
    let entries = rollouts.into_iter().map(|rollout| {
        let (severity, phase) = summary(&rollout);
        Entry { severity, text: format!("{} {phase}", rollout.key), item: rollout }
    });
    let row = |rollout: &ClusterRollout| {
        html! {
            tr data-key=(rollout.key) data-rollout=(rollout.key) data-state=(rollout.phase) {
                th scope="row" {
                    (workload_link(CLUSTER_WORKLOADS, &rollout.key))
                    small { "generation " (rollout.generation) }
                }
                td.wide { (status(rollout)) }
                td.wide { (progress(rollout)) }
                td.end { (actions(rollout, viewer)) }
            }
        }
    };
    let details = html! { "How far the latest generation of each workload has spread" };
    html! {
        (heading("Rollouts", html! {}, details, html! {}))
        (Listing::new(entries, query).render(&LAYOUT, html! {}, row))
    }
}

/// Renders the rollout on the page of its workload.
pub(super) fn card(rollout: &ClusterRollout, viewer: Viewer) -> Markup {
    html! {
        section.card data-key="rollout" data-rollout=(rollout.key) data-state=(rollout.phase) {
            div.card-heading {
                h2 { "Rollout of generation " (rollout.generation) }
                (actions(rollout, viewer))
            }
            div.columns { div { (status(rollout)) } div { (progress(rollout)) } }
        }
    }
}

fn summary(rollout: &ClusterRollout) -> (Severity, &'static str) {
    // `failed_generation` is only set in a rollback, not when a failure pauses the rollout.
    let has_failed = rollout.failed_generation != 0 || rollout.failed > 0;
    let unless_failed = |severity| if has_failed { Severity::Failing } else { severity };
    match rollout.phase {
        Phase::Progressing => (Severity::Progressing, "Progressing"),
        Phase::Paused => (unless_failed(Severity::Inactive), "Paused"),
        Phase::RollingBack => (unless_failed(Severity::Progressing), "Rolling back"),
        Phase::RolledBack => (unless_failed(Severity::Ok), "Rolled back"),
        // This phase only means that no node is held back. A first generation starts in it.
        Phase::Complete if rollout.failed > 0 => (Severity::Failing, "Released"),
        Phase::Complete if rollout.updating > 0 => (Severity::Progressing, "Released"),
        Phase::Complete => (Severity::Ok, "Complete"),
        Phase::Unknown => (Severity::Inactive, "Unknown"),
    }
}

fn status(rollout: &ClusterRollout) -> Markup {
    let (severity, phase) = summary(rollout);
    html! {
        (badge(severity, phase))
        @if rollout.batch > 0 { " " span.muted { "batch " (rollout.batch) } }
        small { (message(&rollout.message)) }
        @for failure in rollout.failures.iter().take(DASHBOARD_LISTED) {
            small {
                a href=(item_url(NODES, &failure.node)) { (failure.node) } ": "
                (message(&failure.message))
            }
        }
    }
}

fn progress(rollout: &ClusterRollout) -> Markup {
    let parts = [
        (Severity::Ok, rollout.updated),
        (Severity::Progressing, rollout.updating),
        (Severity::Failing, rollout.failed),
        (Severity::Inactive, rollout.unreachable),
    ];
    let others = [
        (rollout.updating, "updating"),
        (rollout.failed, "failed"),
        (rollout.waiting, "waiting"),
        (rollout.unreachable, "unreachable"),
    ];
    let others = others.iter().filter(|(count, _)| *count > 0);
    let others: Vec<_> = others.map(|(count, name)| format!("{count} {name}")).collect();
    html! {
        (rollout.updated) " of " (rollout.total) " updated"
        (bar(&parts, rollout.total))
        small { (others.join(" · ")) }
    }
}

fn actions(rollout: &ClusterRollout, viewer: Viewer) -> Markup {
    let subject = &format!("the rollout of {}", rollout.key);
    let api = format!("/v1/cluster/ms/{}/rollout", encode(&rollout.key));
    let action = |name, label, warning| Action {
        name,
        label,
        subject,
        url: format!("{api}:{name}"),
        warning,
    };
    let pause_warning = "No further node is updated until you resume the rollout.";
    let undo_warning = "The nodes return to the earlier manifest. Volumes are not restored.";
    let is_active = matches!(rollout.phase, Phase::Progressing | Phase::Paused);
    html! {
        @if viewer.is_admin() && is_active {
            div.actions {
                @if rollout.can_resume { (action("resume", "Resume", None)) }
                @if rollout.phase == Phase::Progressing {
                    (action("pause", "Pause", Some(pause_warning)))
                }
                @if rollout.generation > 1 { (action("undo", "Undo", Some(undo_warning))) }
            }
        }
    }
}
