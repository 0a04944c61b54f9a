//! Deliberate defects of the fake engine, used to prove that the conformance suite detects them.

use serde_json::{Value, json};

use super::engine_state::EngineState;
use super::http::{Reply, Request};
use super::injected_fault::Route;

/// A way in which the fake engine deviates from Docker's behavior.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// The fake engine acknowledges a container start at once, but executes it only after the next
    /// inspect request.
    StartAcknowledgedEarly,
    /// The fake engine omits the most recently created container from its container list.
    IncompleteList,
    /// The fake engine acknowledges a container removal but does not execute it.
    IgnoredRemoval,
    /// The fake engine acknowledges a request to signal a container, but does not send the signal.
    IgnoredSignal,
    /// The fake engine creates a container even if its name is already taken.
    DuplicateName,
    /// Inspecting a container always reports exit code 0.
    LostExitCode,
    /// Inspecting a container always reports the same start time, even after a restart.
    StaleStartTime,
    /// Inspecting a container always reports the same exit time, even after the container has
    /// restarted and exited again.
    StaleExitTime,
    /// Inspecting a container never reports that it was OOM-killed.
    UnreportedOomKill,
    /// The fake engine accepts a bind mount of a host path that does not exist.
    MissingHostPathAccepted,
    /// The fake engine removes a network even if a running container is attached to it.
    NetworkRemovedInUse,
    /// Inspecting a container does not report its network aliases.
    LostAliases,
    /// Inspecting a container does not report its published ports.
    UnreportedPort,
    /// The fake engine omits the last line of each container log.
    TruncatedLog,
    /// Removing a container makes the fake engine delete the contents of all volumes.
    LostVolume,
}

/// Applies the fake engine's deliberate defect before a request is handled. Returns a response if
/// the defect replaces the normal handling.
pub fn intercept_request(
    state: &mut EngineState,
    route: Route,
    object: &str,
    request: &Request,
) -> Option<Reply> {
    let id = state.find(object).map(|container| container.id);
    match (state.defect?, route) {
        (Defect::StartAcknowledgedEarly, Route::Start) => {
            state.deferred_starts.push(id?);
            Some(Reply::empty(204))
        }
        (Defect::IgnoredRemoval, Route::Remove) | (Defect::IgnoredSignal, Route::Kill) => {
            id.map(|_| Reply::empty(204))
        }
        (Defect::DuplicateName, Route::Create) => {
            // To simulate an engine that allows duplicate names, rename the existing container by
            // appending a space. The new container can then use the original name.
            state.model.find_mut(&id?)?.name.push(' ');
            None
        }
        (Defect::MissingHostPathAccepted, Route::Create) => {
            let mut body: Value = serde_json::from_slice(&request.body).ok()?;
            body["HostConfig"]["Mounts"].take();
            let created_id = state.create(object, &body).ok()?;
            Some(Reply::json(201, &json!({"Id": created_id, "Warnings": []})))
        }
        (Defect::NetworkRemovedInUse, Route::RemoveNetwork) => {
            state.model.networks.remove(object).then(|| Reply::empty(204))
        }
        (Defect::LostVolume, Route::Remove) => {
            state.volumes.values_mut().for_each(|files| files.clear());
            None
        }
        _ => None,
    }
}

/// Modifies a response according to the fake engine's deliberate defect.
pub fn corrupt_response(state: &mut EngineState, route: Route, reply: &mut Reply) {
    let Some(defect) = state.defect else { return };
    let Ok(mut body) = serde_json::from_str::<Value>(&reply.body) else { return };
    match (defect, route) {
        (Defect::IncompleteList, Route::List) => {
            let last = state.last_created.clone();
            body.as_array_mut().into_iter().for_each(|all| all.retain(|item| item["Id"] != *last));
        }
        (Defect::LostExitCode, Route::Inspect) => body["State"]["ExitCode"] = 0.into(),
        (Defect::StaleStartTime, Route::Inspect) => {
            body["State"]["StartedAt"] = "2026-01-01T00:00:00Z".into();
        }
        (Defect::StaleExitTime, Route::Inspect) => {
            body["State"]["FinishedAt"] = "2026-01-01T00:00:00Z".into();
        }
        (Defect::UnreportedOomKill, Route::Inspect) => body["State"]["OOMKilled"] = false.into(),
        (Defect::UnreportedPort, Route::Inspect) => body["NetworkSettings"]["Ports"] = json!({}),
        (Defect::LostAliases, Route::Inspect) => {
            let networks = body["NetworkSettings"]["Networks"].as_object_mut();
            for (_, network) in networks.into_iter().flatten() {
                network["Aliases"] = json!([]);
            }
        }
        (Defect::StartAcknowledgedEarly, Route::Inspect) => {
            for id in std::mem::take(&mut state.deferred_starts) {
                let _ = state.start(&id);
            }
        }
        _ => return,
    }
    reply.body = body.to_string();
}
