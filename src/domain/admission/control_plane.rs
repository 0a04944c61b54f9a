//! The admission rules for the control plane: the one workload that runs an ioFog Controller on
//! this node, deployed with `kind: ControlPlane`.

use crate::domain::ids::{Source, WorkloadKey};
use crate::domain::protocol::{Rejection, WorkloadAction};
use crate::domain::record::Desired;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// Rejects deploying the control plane (a local ioFog Controller) under the name `key` if the node
/// already has one with another name or namespace. Also rejects it while the old one is being
/// deleted, because the new one could mount volumes that are about to be deleted.
pub(super) fn check_singleton(cx: &Cx, key: &WorkloadKey) -> Result<(), Rejection> {
    let mut records = cx.workloads.iter().map(Workload::record);
    let Some(existing) = records.find(|record| record.source == Source::ControlPlane) else {
        return Ok(());
    };
    let name = &existing.manifest.key;
    if existing.desired == Desired::Deleted {
        let text =
            format!("the control plane {name} is still being deleted; retry when it is gone");
        return Err(Rejection::Conflict(text));
    }
    if name != key {
        return Err(Rejection::Conflict(format!(
            "this node already has the control plane {name}; to deploy {key} instead, run \
             `bargee controlplane delete` first"
        )));
    }
    Ok(())
}

/// Checks a `bargee controlplane` command. The control plane cannot be deleted while the node is
/// provisioned with an ioFog Controller, because the control plane may be running that Controller.
pub(super) fn check_own_action(
    key: &WorkloadKey,
    action: &WorkloadAction,
    is_provisioned: bool,
) -> Result<(), Rejection> {
    if action.is_removal() && is_provisioned {
        return Err(Rejection::Conflict(format!(
            "the control plane {key} cannot be deleted while this node is provisioned with an \
             ioFog Controller; run `bargee deprovision` first"
        )));
    }
    Ok(())
}

/// Checks an ordinary workload action, such as `bargee stop`, that targets the control plane.
pub(super) fn check_workload_action(
    key: &WorkloadKey,
    action: &WorkloadAction,
    is_provisioned: bool,
) -> Result<(), Rejection> {
    let advice = if action.is_removal() {
        "run `bargee controlplane delete` to remove it"
    } else if is_provisioned {
        "while this node is provisioned with an ioFog Controller, only \
         `bargee controlplane restart` can act on it"
    } else {
        return Ok(());
    };
    Err(Rejection::Conflict(format!("{key} is the control plane; {advice}")))
}
