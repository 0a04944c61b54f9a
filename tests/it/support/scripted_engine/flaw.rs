//! Engines that are broken in one way, for suites that have to find it.

use serde_json::{Value, json};

use super::bend::Route;
use super::http::{Reply, Request};
use super::world::EngineState;

/// What is wrong with an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// A start is answered before it is done: that comes after the next look at the container.
    StartAcknowledgedEarly,
    /// A listing leaves out the container that was made last.
    IncompleteList,
    /// A removal is answered and not done.
    IgnoredRemoval,
    /// A signal is answered and not sent.
    IgnoredSignal,
    /// A name that is taken is given once more.
    DuplicateName,
    /// Every exit code is 0.
    LostExitCode,
    /// Every run began when the first one did.
    StaleStartTime,
    /// Every run ended when the first one did.
    StaleExitTime,
    /// Nothing was killed for memory.
    UnreportedOomKill,
    /// A path of the host that is not there is made up.
    MissingHostPathAccepted,
    /// A network goes although a container runs on it.
    NetworkRemovedInUse,
    /// What a container is called on its network is forgotten.
    LostAliases,
    /// A port is published that nobody is told.
    UnreportedPort,
    /// The end of a log is missing.
    TruncatedLog,
    /// A volume goes with its container.
    LostVolume,
}

/// Answers a request in the place of the engine.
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
            // The other one keeps its name, too, but is not looked for by it.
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

/// Spoils what the engine has answered.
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
