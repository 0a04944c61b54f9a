//! Assigns each route the lowest role that may use it. The matches have no wildcard, so a new route
//! does not compile until it is classified.

use crate::api::backend::role::Role;
use crate::api::route::catalog::CatalogRoute;
use crate::api::route::coordinator::{ClusterRoute, ClusterStream};
use crate::api::route::ui::UiRoute;
use crate::api::route::{InventoryRoute, Route, StreamingRoute, UnaryRoute};

/// Returns the lowest role that may use `route`, unless `api.public` lists it.
pub(crate) fn required_role(route: &Route) -> Role {
    use UiRoute::*;
    match route {
        Route::Unary(route) => unary(route),
        Route::Streaming(route) => streaming(route),
        Route::Ui(Redirect | Asset(_) | LogIn) => Role::Anonymous,
        Route::Ui(Page(_) | LogOut) => Role::ReadOnly,
        Route::Ui(CreateLoginCode(..) | Connect(_)) => Role::Admin,
    }
}

fn unary(route: &UnaryRoute) -> Role {
    use UnaryRoute::*;
    match route {
        Coordinator(route) => cluster(route),
        Live | Ready | Metrics | Status | Version | ShowControlPlane => Role::ReadOnly,
        ListWorkloads(_) | ShowWorkload(_) | ShowHistory(_) | ShowTask(_) => Role::ReadOnly,
        ShowNodeResources | ListJournal | ShowJournalEntry(_) | ListRegistries => Role::ReadOnly,
        ListSecrets => Role::ReadOnly,
        SetSecret(_) | RemoveSecret { .. } => Role::Admin,
        Catalog(_, CatalogRoute::List | CatalogRoute::Show(_)) => Role::ReadOnly,
        ChangeWorkload { .. } | SetResources(_) | RollBack { .. } => Role::Admin,
        Apply(_) | Run { .. } | ListSessions(_) | EndSession { .. } => Role::Admin,
        PullImage(_) | RemoveRegistry(_) | Catalog(..) | FixNodeResources => Role::Admin,
        ShowControlPlaneManifest | ChangeControlPlane(_) => Role::Admin,
        Config | Adopt(_) | RotateToken(_) | Audit | Submit(_) => Role::Admin,
    }
}

fn streaming(route: &StreamingRoute) -> Role {
    use {InventoryRoute::*, StreamingRoute::*};
    match route {
        CoordinatorStream(route) => cluster_stream(route),
        Events(_) | Inventory(ListImages | ListVolumes(_)) => Role::ReadOnly,
        Logs(_) | CombinedLogs(_) | Exec(_) | Attach(_) | Output { .. } => Role::Admin,
        Inventory(_) | Provision | Deprovision | Setup(_) => Role::Admin,
        Threads | Memory | Profile { .. } => Role::Admin,
    }
}

fn cluster(route: &ClusterRoute) -> Role {
    use ClusterRoute::*;
    match route {
        Info | ListInstances(..) | ShowInstance(_) | ListRegistries => Role::ReadOnly,
        ListRollouts | ShowRollout { .. } | ShowHistory(_) => Role::ReadOnly,
        ShowApplicationRollout(_) => Role::ReadOnly,
        ListNodes { .. } | ShowNode(_) | ShowDrain(_) | ListPools => Role::ReadOnly,
        // The handler of `Apply` also checks the documents.
        Apply { .. } | Run { .. } | ChangeWorkload { .. } | SetResources(_) => Role::Operator,
        PauseRollout(_) | ResumeRollout(_) | UndoRollout { .. } => Role::Operator,
        ControlApplicationRollout(..) => Role::Operator,
        RemoveRegistry(_) | Export => Role::Operator,
        ListSecrets => Role::ReadOnly,
        SetSecret(_) | RemoveSecret { .. } => Role::Operator,
        SetNode(..) | SetNodes(_) | Cordon(_) | Uncordon(_) | Drain(_) => Role::Admin,
        RemoveNode { .. } => Role::Admin,
        ListJournal | DropJournalEntry(..) => Role::Admin,
        Membership(_) | ApiTokens(_) | Audit | Confirm | PreviewConfirm => Role::Admin,
    }
}

fn cluster_stream(route: &ClusterStream) -> Role {
    use ClusterStream::*;
    match route {
        ListAllInstances(..) | Events(..) => Role::ReadOnly,
        CheckNode { fix: false, .. } | CheckPool { fix: false, .. } => Role::ReadOnly,
        Logs(..) | Output { .. } | Exec(_) | ListSessions(_) | EndSession(..) => Role::Operator,
        CheckNode { fix: true, .. } | CheckPool { fix: true, .. } | Backup { .. } => Role::Admin,
    }
}
