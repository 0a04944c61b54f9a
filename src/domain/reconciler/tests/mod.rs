//! Unit tests of the reconciler. They use a simulated clock, and a fake store and engine that
//! complete every call immediately unless a test injects a fault or a delay.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{ContainerId, DnsLabel, PullId, StoreId, Uid, WorkloadKey};
use crate::domain::message::Message;
use crate::domain::protocol::{
    Apply, Change, ContainerAction, ContainerEvent, Event, OperationResult, Request, Response,
    WorkloadAction,
};
use crate::domain::runtime::health::failure_message;
use crate::domain::runtime::{
    ContainerState, EngineError, EngineErrorKind, EngineInfo, OwnerLabels,
};
use crate::domain::spec::{
    ComposeService, Mount, MountSource, Port, Protocol, PullPolicy, RestartPolicy, Spec, Tmpfs,
    WorkloadManifest,
};
use crate::domain::status::{
    Blocker, Pull, PullStage, RolloutPhase, RuntimeState, State, StatusReason, StopCause,
    TaskState, UpdateStep,
};
use crate::domain::time::{BootInstant, Millis};

mod anonymous_volumes;
mod boot;
mod capacity;
mod catalog;
mod clock;
mod cluster;
mod control_plane;
mod corrupt_journal;
mod crash;
mod crash_loop;
mod cron;
mod damaged_containers;
mod delayed_exits;
mod dependencies;
mod directory;
mod drain;
mod engine;
mod engine_identity;
mod engine_migration;
mod engine_recovery;
mod failed_restarts;
mod field_reports;
mod gpus;
mod health;
mod hooks;
mod host_paths;
mod host_ports;
mod idle;
mod image_gc;
mod images;
mod interactions;
mod journal;
mod journal_entries;
mod live_restore;
mod lost_processes;
mod managed;
mod one_off;
mod poll;
mod probes;
mod pulls;
mod quiesce;
mod random_walk;
mod rebuild;
mod registries;
mod releases;
mod remove_first;
mod requests;
mod resize;
mod restart;
mod rollout;
mod scale;
mod secrets;
mod shutdown;
mod snapshots;
mod starts;
mod states;
mod stops;
mod superseded_results;
mod update;
mod window;
mod world;

use crate::testkit::FakeContainer;
use world::{BOOT, FaultPoint, Store, World, fake_container};

/// Builds a manifest in the `default` application that uses `image:1`, with `change` applied to its
/// spec.
fn workload(name: &str, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    let mut spec = Spec::new("image:1");
    change(&mut spec);
    let label = |text| DnsLabel::parse(text).unwrap();
    Arc::new(WorkloadManifest {
        key: WorkloadKey { application: label("default"), name: label(name) },
        labels: Default::default(),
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
        options: Default::default(),
    }
}

/// Returns the `spec.compose` of a workload of `project`.
fn compose_service(project: &str, alternate_name: Option<&str>) -> Option<Box<ComposeService>> {
    Some(Box::new(ComposeService {
        project: project.to_owned(),
        alternate_name: alternate_name.map(|name| DnsLabel::parse(name).unwrap()),
        anonymous_volumes: BTreeMap::new(),
    }))
}

fn add_tmpfs(spec: &mut Spec) {
    let tmpfs = Tmpfs { target: "/cache".into(), ..Tmpfs::default() };
    spec.security_context_mut().tmpfs.push(tmpfs);
}

fn tcp_port(number: u16) -> Port {
    Port { host_ip: None, host_port: Some(number), container_port: 80, protocol: Protocol::Tcp }
}

fn workload_with_policy(name: &str, policy: RestartPolicy) -> Arc<WorkloadManifest> {
    workload(name, |spec| spec.restart.policy = policy)
}

/// Asserts that the reason in a workload's status matches a pattern.
macro_rules! assert_reason {
    ($status:expr, $($pattern:tt)+) => {{
        let reason = $status.reason.clone();
        assert!(matches!(reason, $($pattern)+), "unexpected reason: {reason:?}");
    }};
}
use assert_reason;

/// The status reason of a running workload that is neither unhealthy nor in a crash loop.
const RUNS_NORMALLY: StatusReason = StatusReason::Running { unhealthy: None, crash_looping: false };

/// The error that is recorded when a container of the fake engine turns unhealthy.
fn unhealthy_error() -> Message {
    Message::from("unhealthy: ").then(failure_message(1, "bad"))
}
