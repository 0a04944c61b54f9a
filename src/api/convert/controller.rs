//! Converts the status of the node's connection to an ioFog Controller to JSON types.

use crate::api::backend::role::Role;
use crate::api::wire;
use crate::domain::status::{ControllerState, ManagedStatus};

/// Returns the JSON status of the node's connection to its ioFog Controller, or `None` if the node
/// is not provisioned with one.
pub fn status(managed: &ManagedStatus, role: Role) -> Option<wire::ControllerStatus> {
    let connection = managed.connection.as_ref()?;
    let (state, error) = match &connection.state {
        ControllerState::Connecting => (wire::ControllerState::Connecting, None),
        ControllerState::Connected => (wire::ControllerState::Connected, None),
        ControllerState::Failed(error) => (wire::ControllerState::Failed, Some(error)),
    };
    let rejected = managed.rejections.iter().map(|(uid, rejection)| wire::RejectedMicroservice {
        id: uid.to_string(),
        name: rejection.display_name.clone(),
        // The message can quote an invalid value.
        message: if role == Role::Admin { rejection.message.clone() } else { "rejected".into() },
    });
    Some(wire::ControllerStatus {
        url: connection.url.clone(),
        agent_id: connection.agent_id.clone(),
        state,
        reason: error.map(|error| error.reason.into()),
        message: error.map(|error| error.message.clone()).unwrap_or_default(),
        rejected: rejected.collect(),
    })
}
