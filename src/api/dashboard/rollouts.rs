//! The page with the rollouts of a cluster's releases.

use std::slice::from_ref;

use maud::{Markup, html};

use super::frame::{Viewer, heading};
use super::listing::{Entry, ListLayout, Listing};
use super::widgets::{
    Action, CLUSTER_WORKLOADS, NODES, ROLLOUTS, badge, bar, item_url, message, workload_link,
};
use crate::api::http::query::encode;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{ClusterRelease, ClusterRollout, ClusterRolloutPhase as Phase, Severity};
use crate::limits::DASHBOARD_LISTED;
use crate::util::text::join_limited;

const LAYOUT: ListLayout = ListLayout {
    url: ROLLOUTS,
    noun: "rollouts",
    groups: ["Failed", "In progress", "Complete", "Paused manually"],
    columns: &["Release", "Status", "Nodes", ""],
    advice: "Each `bargee deploy --cluster -f FILE` that changes a workload starts a rollout.",
};

pub fn list(mut releases: Vec<ClusterRelease>, query: &ListQuery, viewer: Viewer) -> Markup {
    // A paused rollout waits for the user, so it must not be hidden among the complete ones.
    releases.sort_by_key(|release| release.summary.phase != Phase::Paused);
    let entries = releases.into_iter().map(|release| {
        let (severity, phase) = summary(&release.summary);
        let keys: Vec<_> = release.workloads.iter().map(|member| member.key.as_str()).collect();
        Entry { severity, text: format!("{} {phase}", keys.join(" ")), item: release }
    });
    let details = html! { "How far the latest release of each workload has spread" };
    html! {
        (heading("Rollouts", html! {}, details, html! {}))
        (Listing::new(entries, query).render(&LAYOUT, html! {}, |release| row(release, viewer)))
    }
}

fn row(release: &ClusterRelease, viewer: Viewer) -> Markup {
    let ClusterRelease { summary, workloads } = release;
    // A request for one member acts on its whole release. A new member has nothing to undo.
    let member = workloads.iter().min_by_key(|it| (it.phase != summary.phase, it.generation == 1));
    let Some(member) = member else { return html! {} };
    html! {
        tr data-key=(workloads[0].key) data-rollout=(summary.key) data-state=(summary.phase) {
            th scope="row" {
                span.name { (summary.key) }
                @for one in workloads.iter().take(DASHBOARD_LISTED) {
                    @let (_, name) = one.key.split_once('/').unwrap_or_default();
                    small {
                        a href=(item_url(CLUSTER_WORKLOADS, &one.key)) { (name) }
                        " generation " (one.generation)
                    }
                }
                @if workloads.len() > DASHBOARD_LISTED {
                    small { "and " (workloads.len() - DASHBOARD_LISTED) " more" }
                }
            }
            td.wide { (status(summary)) }
            td.wide { (progress(summary)) }
            td.end { (actions(member, viewer)) }
        }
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
            @if !rollout.release.is_empty() {
                small {
                    "Released together: "
                    @for (index, key) in rollout.release.iter().take(DASHBOARD_LISTED).enumerate() {
                        @if index > 0 { ", " } (workload_link(CLUSTER_WORKLOADS, key))
                    }
                    @if rollout.release.len() > DASHBOARD_LISTED { ", …" }
                }
            }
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
        Phase::Complete if rollout.updated == 0 && rollout.unscheduled > 0 => {
            (Severity::Failing, "Not scheduled")
        }
        Phase::Complete if rollout.updated < rollout.total => (Severity::Ok, "Released"),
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
        (Severity::Inactive, rollout.left_out()),
    ];
    let others =
        [(rollout.updating, "updating"), (rollout.failed, "failed"), (rollout.waiting, "waiting")];
    let others = others.iter().filter(|(count, _)| *count > 0);
    let others: Vec<_> = others
        .map(|(count, name)| format!("{count} {name}"))
        .chain(rollout.left_out_counts())
        .collect();
    html! {
        (rollout.updated) " of " (rollout.total) " updated"
        (bar(&parts, rollout.total))
        small { (others.join(" · ")) }
        @if !rollout.missing.is_empty() {
            details.missing {
                summary { "Nodes that are left out" }
                @for missing in &rollout.missing {
                    small {
                        a href=(item_url(NODES, &missing.node)) { (message(&missing.message)) }
                    }
                }
                @let more = rollout.left_out().saturating_sub(rollout.missing.len());
                @if more > 0 { small { "and " (more) " more" } }
            }
        }
    }
}

/// Renders the buttons that act on the release of one workload's `rollout`.
fn actions(rollout: &ClusterRollout, viewer: Viewer) -> Markup {
    let members =
        if rollout.release.is_empty() { from_ref(&rollout.key) } else { &rollout.release[..] };
    let subject = &format!("the rollout of {}", join_limited(members, DASHBOARD_LISTED));
    let api = format!("/v1/cluster/ms/{}/rollout", encode(&rollout.key));
    let action = |name, label, warning| Action {
        name,
        label,
        subject,
        url: format!("{api}:{name}"),
        warning,
    };
    let pause_warning = "No further node is updated until you resume the rollout.";
    let undo_warning = "The nodes return to the previous release, and instances that this one \
                        added are removed. Volumes are restored only from update.snapshot.";
    let url = format!("{api}:undo?allowRemoval=true");
    let undo = Action { url, ..action("undo", "Undo", Some(undo_warning)) };
    let has_actions = matches!(rollout.phase, Phase::Progressing | Phase::Paused | Phase::Complete);
    html! {
        @if viewer.is_admin() && has_actions {
            div.actions {
                @if rollout.can_resume { (action("resume", "Resume", None)) }
                @if rollout.phase == Phase::Progressing {
                    (action("pause", "Pause", Some(pause_warning)))
                }
                @if rollout.generation > 1 { (undo) }
            }
        }
    }
}
