//! Unit tests of the reconciler. They use a simulated clock, and a fake store and engine that
//! complete every call immediately unless a test injects a fault or a delay.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::declared::{
    Mount, MountSource, PullPolicy, RestartPolicy, Spec, WorkloadManifest,
};
use crate::domain::effect::{Change, PullId, Response};
use crate::domain::event::{
    Apply, ContainerAction, ContainerEvent, Event, OperationResult, Request, WorkloadAction,
};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::{ContainerId, DnsLabel, StoreId, Uid, WorkloadKey};
use crate::domain::observed::{ContainerState, EngineInfo, OwnerLabels};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::view::{RuntimeState, State, TaskState};

mod asks;

mod boot;

mod capacity;

mod changeover;

mod clock;

mod crash;

mod dependencies;

mod directory;

mod drain;

mod engine;

mod entries;

mod errands;

mod gone;

mod health;

mod idle;

mod images;

mod journal;

mod late;

mod limits;

mod many;

mod outlive;

mod probation;

mod probes;

mod pulls;

mod quiesce;

mod rebuild;

mod registries;

mod reports;

mod replaced;

mod restart;

mod shutdown;

mod starts;

mod states;

mod stops;

mod stuck;

mod ugly;

mod together;

mod unseen;

mod update;

mod walk;

mod world;

use crate::testkit::FakeContainer;
use world::{BOOT, Store, World, fake_container};

/// Builds a manifest in the `default` application that uses `image:1`, with `change` applied to its
/// spec.
fn workload(name: &str, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    let mut spec = Spec::new("image:1");
    change(&mut spec);
    let label = |text| DnsLabel::parse(text).unwrap();
    Arc::new(WorkloadManifest {
        key: WorkloadKey { application: label("default"), name: label(name) },
        labels: BTreeMap::new(),
        spec,
        json: "{}".into(),
    })
}

/// Returns a bind mount of `/mnt/disk` that requires a file system to be mounted there.
fn disk_mount() -> Mount {
    Mount {
        source: MountSource::Host { path: "/mnt/disk".to_owned(), mounted: true },
        target: "/data".to_owned(),
        read_only: false,
    }
}

fn workload_with_policy(name: &str, policy: RestartPolicy) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.restart.policy = policy)
}
