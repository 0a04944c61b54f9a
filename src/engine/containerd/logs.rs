//! Logs: the files that containerd writes.

use std::io;
use std::path::PathBuf;

use super::calls::Calls;
use super::rotate;
use super::wire::cri;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::ContainerId;
use crate::engine::LogAsk;
use crate::engine::log_files::{Follow, Log};

/// Opens the log of a container.
///
/// # Errors
/// As for [`Engine::logs`](crate::engine::Engine::logs).
pub(super) fn open(calls: &Calls, id: &ContainerId, ask: LogAsk) -> Result<Log, Fault> {
    let fault = |kind, text: String| Fault::new(kind, "read the log of", id.as_str(), text);
    let Some(status) = calls.status(id.as_str())?.and_then(|answer| answer.status) else {
        return Err(fault(FaultKind::NoContainer, "there is no such container".into()));
    };
    let Some(folder) = PathBuf::from(status.log_path).parent().map(PathBuf::from) else {
        return Err(fault(FaultKind::Trouble, "it has no log".into()));
    };
    let follow = ask.options.follow.then(|| {
        let (calls, id) = (calls.clone(), id.clone());
        let ends = &calls.transport.clone().ends;
        Follow::new(&folder, ends, ask.cancel, Box::new(move || has_ended(&calls, &id)))
    });
    let follow = follow.transpose().map_err(|error| {
        fault(FaultKind::Trouble, format!("its log cannot be followed: {error}"))
    })?;
    Ok(Log::new(folder, rotate::series, follow, ask))
}

fn has_ended(calls: &Calls, id: &ContainerId) -> io::Result<bool> {
    let answer = calls.status(id.as_str());
    // An engine that is away takes no log with it, but nobody knows what becomes of this one.
    let status = answer.map_err(io::Error::other)?.and_then(|answer| answer.status);
    let lives = |status: cri::ContainerStatus| {
        matches!(status.state, cri::state::CREATED | cri::state::RUNNING)
    };
    Ok(!status.is_some_and(lives))
}
