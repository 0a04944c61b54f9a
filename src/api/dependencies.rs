//! What workloads depend on, held against how the others stand when it is read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::backend::Backend;
use super::{wire, workload};
use crate::domain::dependencies::{Condition, Unmet};
use crate::domain::gather::Gather;
use crate::domain::names::Key;
use crate::domain::record::Desired;
use crate::domain::time::{Now, Tick};
use crate::domain::view::{State, Task, View};

/// Names that are told of many.
const TOLD: usize = 5;

/// The workloads that those of one answer depend on, found in one pass.
pub struct Others<'a>(BTreeMap<&'a Key, Option<&'a View>>);

impl<'a> Others<'a> {
    /// Those of `views` that `shown` depend on.
    pub fn of(views: &'a [Arc<View>], shown: &[&'a Arc<View>]) -> Self {
        let mut found = BTreeMap::new();
        for view in shown {
            found.extend(view.declared.spec.depends_on.keys().map(|key| (key, None)));
            found.extend(view.waits_for.iter().map(|unmet| (&unmet.key, None)));
        }
        if !found.is_empty() {
            for view in views {
                let Some(place) = found.get_mut(&view.declared.key) else { continue };
                // One that is being removed gives way to the one that was declared in its place.
                if place.is_none() || view.desired != Desired::Deleted {
                    *place = Some(&**view);
                }
            }
        }
        Self(found)
    }

    fn find(&self, key: &Key) -> Option<&'a View> {
        self.0.get(key).copied().flatten()
    }

    /// What `view` depends on.
    pub fn dependencies(&self, view: &View, now: Now) -> Vec<wire::Dependency> {
        let all = view.declared.spec.depends_on.iter().map(|(key, dependency)| {
            let (condition, other) = (dependency.condition, self.find(key));
            let awaited = view.waits_for.iter().any(|unmet| unmet.key == *key);
            wire::Dependency {
                name: key.to_string(),
                condition: condition.as_str().to_owned(),
                met: condition.holds(other),
                state: other.map(|other| other.state.text()).unwrap_or_default(),
                since: other.map_or(0, |other| wall(other.state_since, now)),
                blocked: condition.endless(other).filter(|_| awaited).unwrap_or_default(),
                never: awaited && other.is_some_and(|other| condition.is_out_of_reach(other)),
            }
        });
        all.collect()
    }

    /// The line of a workload: what it waits for of others, and how they stand. What the machine
    /// says of it tells no times and stands for that in the events.
    pub fn info(&self, view: &View, now: Now) -> String {
        let mut parts: Vec<String> =
            view.waits_for.iter().map(|unmet| self.unmet(unmet, now)).collect();
        if !view.held_by.is_empty() {
            let what = match view.desired {
                Desired::Deleted => "removal",
                Desired::Stopped => "stop",
                Desired::Running => "update",
            };
            let names: Vec<String> = view.held_by.iter().map(Key::to_string).collect();
            parts.push(waits_for(what, &names));
        }
        let only_waits =
            matches!(view.state, State::PendingWaitingToStart | State::StoppingWaitingToStop);
        // Of an update the machine says as much.
        let says_more = !only_waits && !view.info.is_empty() && view.held_by.is_empty();
        if parts.is_empty() || says_more {
            parts.push(view.info.clone());
        }
        parts.join("; ")
    }

    fn unmet(&self, unmet: &Unmet, now: Now) -> String {
        let key = &unmet.key;
        let Some(other) = self.find(key) else { return format!("there is no workload {key}") };
        let what = match unmet.condition {
            // So far it is the version that is to go.
            _ if unmet.is_replaced => "to be replaced",
            Condition::Running => "to be running",
            Condition::Healthy => "to be healthy",
            Condition::Succeeded => "to have succeeded",
            Condition::Failed => "to have failed",
        };
        let state = other.state.text();
        let seconds = now.tick.since(other.state_since).0 / 1_000;
        let health = other.health.filter(|_| unmet.condition == Condition::Healthy);
        let health = health.map(|health| format!(", health {}", health.as_str()));
        let health = health.unwrap_or_default();
        format!("waits for {key} {what}: it is {state} for {seconds} s{health}")
    }
}

/// A moment by the wall clock as it is now.
fn wall(tick: Tick, now: Now) -> u64 {
    now.wall_ms.saturating_sub(now.tick.since(tick).0)
}

/// Says that `what` is kept from going on by `names`, the first ones by name.
pub fn waits_for(what: &str, names: &[String]) -> String {
    let told = names.iter().take(TOLD).map(String::as_str).collect::<Vec<_>>().join(", ");
    let (more, depend) = match names.len() {
        1 => (String::new(), "depends"),
        count if count > TOLD => (format!(" and {} more", count - TOLD), "depend"),
        _ => (String::new(), "depend"),
    };
    format!("its {what} waits for {told}{more}, which {depend} on it")
}

/// The workloads that keep the removal of `task` from going on. Those that are stopped or removed
/// themselves do not: they are gone soon.
pub fn holders(backend: &dyn Backend, task: &Task) -> Vec<String> {
    let Some(uid) = task.uid.as_ref().filter(|_| task.verb == "rm" && workload::is_open(task))
    else {
        return Vec::new();
    };
    let views = backend.workloads();
    let is_held =
        |view: &&Arc<View>| view.uid == *uid && view.state == State::StoppingWaitingToStop;
    let Some(view) = views.iter().find(is_held) else { return Vec::new() };
    let keys: BTreeSet<&Key> = view.held_by.iter().gather();
    let stay = views
        .iter()
        .filter(|other| other.desired == Desired::Running && keys.contains(&other.declared.key));
    stay.map(|other| other.declared.key.to_string()).collect()
}
