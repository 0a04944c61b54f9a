//! The enumerated values of the API.
//!
//! Each enum reads a value that it does not know as `Unknown`, so that a client keeps working with
//! a newer agent. `Display` prints the same name as JSON.

use serde::{Deserialize, Serialize};

use crate::domain::cluster::membership;
use crate::domain::coordinator::rollout;
use crate::domain::deploy_result;
use crate::domain::protocol::response;
use crate::domain::record::Desired;
use crate::domain::runtime::health;
use crate::domain::spec;
pub use crate::domain::status::Reason;
use crate::domain::status::{self, task, transition, workload};
use crate::util::text::display_as_serialized;

/// Declares an enum with an `Unknown` fallback. With `from`, also converts from a domain enum that
/// has the same variants, except for those after `and`.
macro_rules! api_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$attribute:meta])* $variant:ident,)* }) => {
        #[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        $(#[$meta])*
        #[allow(missing_docs, reason = "a value is documented only if its name is not enough")]
        pub enum $name {
            $($(#[$attribute])* $variant,)*
            /// An enum value in an API response that this version of bargee does not know.
            #[default]
            #[serde(other)]
            #[cfg_attr(test, schemars(skip))]
            Unknown,
        }
        display_as_serialized!($name);
    };
    (
        $(#[$meta:meta])*
        $name:ident from $domain:ty { $($(#[$attribute:meta])* $variant:ident,)* }
        $(and { $($extra:ident,)* })?
    ) => {
        api_enum!($(#[$meta])* $name { $($(#[$attribute])* $variant,)* $($($extra,)*)? });
        impl From<$domain> for $name {
            fn from(value: $domain) -> Self {
                match value {
                    $(<$domain>::$variant => Self::$variant,)*
                }
            }
        }
    };
}

api_enum! {
    /// Why a workload with `update.poll` does not follow its tag.
    PollProblem {
        /// The last poll failed, and is retried.
        Failed,
        /// The tag names an image that was built before the running one.
        OlderImage,
    }
}

api_enum! {
    /// A workload's top-level state, such as `Running` in `Running(Ok)`. The last three occur only
    /// in a cluster, and their substate is `Unknown`.
    State {
        Pending, Running, Stopping, Stopped, Succeeded, Failed,
        AgentDisconnected, NotScheduled, Unassigned,
    }
}

api_enum! {
    /// A workload's substate, such as `Ok` in `Running(Ok)`. In `Failed(Unknown)`, `Unknown` is a
    /// real substate and not the fallback for an unrecognized value.
    Substate {
        Initial, WaitingToStart, Starting, StartingFailed, Ok, Stopping, WaitingToStop,
        RequestedAtRuntime, DeleteFailed, ExecFailed, Lost,
    }
}

api_enum! {
    /// The state that the user has requested for a workload.
    #[serde(rename_all = "camelCase")]
    DesiredState from Desired { Running, Stopped, Deleted, }
}

api_enum! {
    /// Whether a node can join with a token.
    JoinTokenState from membership::TokenState {
        Usable, Used, Expired,
        /// The token was created before a rotation of the cluster's CA.
        CaRetired,
    }
}

api_enum! {
    /// The result of a container's health check.
    #[serde(rename_all = "camelCase")]
    Health from health::Health { Starting, Healthy, Unhealthy, }
}

api_enum! {
    /// The overall health of the agent, its container engine and its workloads.
    #[serde(rename_all = "camelCase")]
    AgentHealth { Ok, Starting, Degraded, }
}

api_enum! {
    /// The kind of a problem that makes the agent's health `degraded`.
    ProblemType {
        EngineUnreachable, CoordinatorUnavailable, JournalFailing, AlertsFailing, Condition,
        WorkloadFailing, WorkloadUnhealthy, WorkloadRolledBack,
    }
}

api_enum! {
    /// The phase of rolling out a new generation of a workload's spec.
    RolloutPhase from workload::RolloutPhase {
        /// No container of this generation has started yet. A stopped
        /// workload stays in this phase until it is started.
        Progressing,
        /// The new container has started, and has not yet run for `update.verifyFor`.
        Verifying,
        /// The generation has started and can no longer be rolled back. A first deploy is complete
        /// as soon as its container starts.
        Complete,
        /// The update failed; see `failedUpdate`. A retry begins again at `Progressing`.
        RolledBack,
        /// The update failed, and its new version stays; see `failedUpdate`.
        Failed,
    }
}

api_enum! {
    /// Whether the deploy of a generation has ended, and how.
    DeployStatus from deploy_result::DeployStatus { Progressing, Succeeded, Failed, }
}

api_enum! {
    /// Why a deploy has its status. `docs/reference/api.md` explains each value.
    DeployReason from deploy_result::DeployReason {
        Pending, WaitingForHealth, WaitingForUptime, Verifying, WaitingForNode,
        Ready, Completed, Scheduled, Stopped,
        RolledBack, UpdateFailed, ContainerFailed, SpecRejected, CatalogItemFailed,
        SecretMissing, DependencyBlocked, Removing, NotScheduled, RejectedByNode,
    }
}

api_enum! {
    /// The condition that a workload's dependency must meet.
    #[serde(rename_all = "camelCase")]
    DependencyCondition from spec::Condition { Running, Healthy, Succeeded, Failed, Started, }
}

api_enum! {
    /// The operation that a background task carries out: a workload action or an image pull.
    #[serde(rename_all = "camelCase")]
    Action from task::TaskAction {
        Start, Stop, Restart, Rebuild, Kill, #[serde(rename = "rm")] Remove, Pull,
    }
}

api_enum! {
    /// The state of a background task, such as a workload stop or an image pull.
    #[serde(rename_all = "camelCase")]
    TaskState from task::TaskState { Pending, Running, Done, Failed, Superseded, }
}

api_enum! {
    /// The effect of applying a manifest on a workload or registry.
    #[serde(rename_all = "camelCase")]
    Change from response::Change {
        Created, Replaced, #[serde(rename = "updated")] UpdatedInPlace, Unchanged, Started,
        Restarted, Removed,
    }
}

api_enum! {
    /// The kind of event that caused a state transition.
    #[serde(rename_all = "camelCase")]
    TransitionReason from transition::TransitionReason {
        AgentStart, AgentStop, SpecChanged, Request, Dependency, Exit, Health, Timer, Engine,
    } and { Report, Heartbeat, Rollout, }
}

api_enum! {
    /// The outcome of the node's latest requests to its ioFog Controller.
    #[serde(rename_all = "camelCase")]
    ControllerState { Connecting, Connected, Failed, }
}

api_enum! {
    /// Why a request to the ioFog Controller failed.
    ControllerErrorReason from status::ControllerErrorReason {
        /// The name lookup or the connection failed, or the request timed out.
        Unreachable,
        /// The Controller's certificate is not trusted.
        Tls,
        /// By the device's clock, the Controller's certificate is not valid yet.
        ClockSkew,
        /// The node's credential is rejected or damaged.
        Unauthorized,
        /// The Controller answered with an error status, or with a body that cannot be understood.
        BadResponse,
        /// The agent was built without the `iofog` feature.
        NotCompiledIn,
    }
}

api_enum! {
    /// A role of an agent in a cluster.
    #[serde(rename_all = "camelCase")]
    ClusterRole { Node, Coordinator, }
}

api_enum! {
    /// Whether a node of a cluster is up. An `OutOfSync` node is connected, but has not applied the
    /// latest change to its assignments. A `PendingApproval` node receives nothing.
    NodeState { Up, OutOfSync, Down, NeverConnected, PendingApproval, Removed, }
}

api_enum! {
    /// Whether an instance leaves a draining node, cannot leave it yet, or is not meant to.
    DrainPhase { Moving, Blocked, Staying, }
}

api_enum! {
    /// The phase of a cluster workload's staged rollout.
    ClusterRolloutPhase from rollout::Phase {
        Progressing, Paused, RollingBack, RolledBack, Complete,
    }
}

api_enum! {
    /// Why a cluster workload's rollout is paused, rolled back or stuck, why a replica is
    /// missing, or why the workload does not follow its tag.
    RolloutReason from rollout::Reason {
        PausedByOperator, NodeFailed, DeadlineExceeded, NodesUnreachable, NodesRemoved,
        WaitingForNodes, WaitingForStart, WaitingForCanary,
    } and { NotScheduled, PollingPaused, OlderImageRefused, }
}

api_enum! {
    /// Why a node that a workload's placement asks for does not get the latest generation.
    MissingReason from rollout::MissingReason {
        Down, NeedsConfirm, PendingApproval, Cordoned, DoesNotFit, Pinned, Unhealthy,
        AlreadyFailing, Kept, MissingSecret, MissingNodeValue,
    }
}

api_enum! {
    /// The state of the latest download of a model or a knowledge base.
    ItemState { Pending, Pulling, Ready, Failed, }
}
