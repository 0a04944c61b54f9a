//! Measures the CPU cost of one `Reconciler::step` and of a full compare (checking all workloads
//! against the container list) with many workloads.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use bargee::domain::ids::{
    BootId, CommitId, ContainerId, ContainerName, DnsLabel, EngineKind, ListId, OperationId,
    RequestId, Source, SpecHash, StoreId, Uid, WorkloadKey,
};
use bargee::domain::protocol::{
    Apply, ContainerAction, ContainerEvent, Effect, Event, ManifestDirPath, OperationKind,
    OperationResult, Request,
};
use bargee::domain::reconciler::{InitialState, Reconciler};
use bargee::domain::record::{
    AppliedResources, BootScopedInstant, ContainerRecord, Run, RunHistory, Seq, WorkloadRecord,
};
use bargee::domain::resources::Capacity;
use bargee::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, EngineInfo, OwnerLabels, PublishedPort,
};
use bargee::domain::spec::hash::spec_hash;
use bargee::domain::spec::{
    Condition, Dependency, Protocol, RestartPolicy, Spec, WorkloadManifest,
};
use bargee::domain::time::{BootInstant, Millis, Now};
use bargee::domain::timing::Timing;

use crate::Result;
use crate::report::{Report, median};
use crate::stopwatch::thread_cpu_time;

const SIZES: [usize; 3] = [100, 1_000, 10_000];
const STORE: &str = "0123456789abcdef0123456789abcdef";
const PORT: PublishedPort = PublishedPort {
    container_port: 80,
    protocol: Protocol::Tcp,
    host_ip: Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
    host_port: 8080,
};
/// Number of workloads that receive a container exit event in each benchmark round.
const EVENTS_PER_ROUND: usize = 1_000;
const ROUNDS: usize = 15;
/// The benchmark sizes for dependency handling: how many workloads wait for one shared dependency
/// in each measurement.
const DEPENDENTS: [usize; 3] = [10, 100, 1_000];

/// A reconciler whose workloads are all running, and the state that the agent's I/O code would keep
/// for it.
struct Harness {
    reconciler: Reconciler,
    containers: Vec<ContainerSummary>,
    now: Now,
    pending_inspects: Vec<(OperationId, usize)>,
    pending_list: Option<ListId>,
    pending_commits: Vec<CommitId>,
    created: usize,
}

/// Runs the reconciler benchmarks and prints the results.
pub fn measure(report: &mut Report) -> Result<()> {
    let mut costs = Vec::new();
    for size in SIZES {
        let cost = measure_costs(size)?;
        let goal = |limit: f64| (size == 10_000).then_some(limit);
        let name = |what: &str| format!("{what}, {size} workloads");
        report.figure(&name("step: one container event"), cost.event, "us", goal(10.0));
        report.figure(
            &name("step: inspect result, unchanged"),
            cost.inspect_result,
            "us",
            goal(10.0),
        );
        report.figure(&name("step: inspect result, exited"), cost.exit, "us", goal(10.0));
        report.figure(&name("full compare, per workload"), cost.compare, "us", Some(1.0));
        let total_ms = cost.compare * size as f64 / 1e3;
        report.figure(&name("full compare, total"), total_ms, "ms", None);
        report.figure(&name("one event / full compare"), cost.event / 1e3 / total_ms, "x", None);
        report.figure(&name("full compare / baseline"), cost.compare / cost.baseline, "x", None);
        costs.push(cost);
    }
    let [small, .., large] = costs.as_slice() else { return Ok(()) };
    report.figure("step: one event, 10000 / 100 workloads", large.event / small.event, "x", None);
    report.figure(
        "full compare per workload, 10000 / 100 workloads",
        large.compare / small.compare,
        "x",
        None,
    );
    let mut unblock_costs = Vec::new();
    for count in DEPENDENTS {
        let cost = measure_unblocking(count)?;
        let name = format!("step: an exit unblocks {count} of 10000, per dependent");
        report.figure(&name, cost, "us", None);
        unblock_costs.push(cost);
    }
    let [few, .., most] = unblock_costs.as_slice() else { return Ok(()) };
    report.figure("step: cost per unblocked dependent, 1000 / 10", most / few, "x", None);
    let (few, many) = (measure_update(100)?, measure_update(2_000)?);
    report.figure("step: update with 100 dependents, per dependent", few, "us", None);
    report.figure("step: update with 2000 dependents, per dependent", many, "us", None);
    report.figure("step: update cost per dependent, 2000 / 100", many / few, "x", Some(2.0));
    Ok(())
}

/// Returns the microseconds spent per dependent on a whole update of a workload whose `count`
/// dependents are stopped and started again for it.
fn measure_update(count: usize) -> Result<f64> {
    let mut records = (0..=count).map(record).collect::<Result<Vec<_>>>()?;
    let mut updated = workload_manifest(0)?;
    updated.spec.env.insert("VERSION".to_owned(), "2".to_owned());
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    for record in &mut records[1..] {
        Arc::make_mut(&mut record.manifest).spec.depends_on.insert(updated.key.clone(), dependency);
        record.current.as_mut().ok_or("no container")?.spec_hash = spec_hash(&record.manifest);
    }
    let apply = Apply {
        source: Source::Local,
        manifests: vec![Arc::new(WorkloadManifest { json: "{\"v\":2}".into(), ..updated })],
        control_plane: None,
        registries: Vec::new(),
        items: Vec::new(),
        uids: vec![Uid::new("unused")],
        dry_run: false,
        prune: false,
        start: false,
        atomic: false,
        overcommit: false,
        keep: Default::default(),
        recreate: Default::default(),
        rerun: false,
        secrets: Vec::new(),
        host_listeners: Vec::new(),
        image_choice: Default::default(),
        found: Default::default(),
    };
    let mut costs = Vec::new();
    for _ in 0..3 {
        let harness = Harness::from_records(records.clone())?;
        costs.push(run_update(harness, apply.clone())? * 1e6 / count as f64);
    }
    Ok(median(&costs))
}

/// Applies a new manifest for workload 0, and acts as the store and the engine until every workload
/// has started once. Returns the CPU seconds spent.
fn run_update(harness: Harness, apply: Apply) -> Result<f64> {
    let Harness { mut reconciler, containers, mut now, .. } = harness;
    let running = |one: &ContainerSummary| container_details(one, ContainerState::Running);
    let mut engine: HashMap<String, ContainerDetails> =
        containers.iter().map(|one| (one.id.as_str().to_owned(), running(one))).collect();
    let mut events = VecDeque::from([Event::Request(RequestId(1), Request::Apply(apply))]);
    let (mut starts, give_up_at) = (0, now.instant + Millis::seconds(30));
    let started = thread_cpu_time();
    while starts < containers.len() || !events.is_empty() {
        if events.is_empty() {
            let next = reconciler.next_deadline().filter(|at| *at < give_up_at);
            let next = next.ok_or_else(|| format!("the update stalled after {starts} starts"))?;
            now.instant = next.max(now.instant + Millis(1));
        }
        for effect in reconciler.step(now, events.pop_front().unwrap_or(Event::Deadline)) {
            match effect {
                Effect::Persist(commit) => events.push_back(Event::Committed(commit.id, Ok(()))),
                Effect::Run(operation) => {
                    starts += usize::from(matches!(operation.kind, OperationKind::Start(..)));
                    let (result, event) =
                        run_operation(&mut engine, &containers[0], operation.kind)?;
                    events.push_back(Event::OperationDone(operation.id, Ok(result)));
                    events.extend(event.map(Event::Container));
                }
                _ => {}
            }
        }
    }
    Ok((thread_cpu_time() - started).as_secs_f64())
}

/// Runs an operation on the containers in `engine`, and returns its result and the event that it
/// causes. A new container is the replacement of `updated`.
fn run_operation(
    engine: &mut HashMap<String, ContainerDetails>,
    updated: &ContainerSummary,
    kind: OperationKind,
) -> Result<(OperationResult, Option<ContainerEvent>)> {
    let (id, action) = match kind {
        OperationKind::Start(id, ..) => (id, ContainerAction::Started),
        OperationKind::Signal(id, _) => (id, ContainerAction::Died),
        OperationKind::Inspect(target) => {
            let found = engine.get(target.as_str()).cloned().map(Box::new);
            return Ok((found.map_or(OperationResult::NotFound, OperationResult::Found), None));
        }
        OperationKind::Create(new) => {
            let mut summary = deep_copy(updated);
            summary.id = ContainerId::new("new");
            summary.labels.container_name = new.name.clone();
            summary.labels.generation = 2;
            summary.labels.spec_hash = spec_hash(&new.manifest);
            let details = container_details(&summary, ContainerState::Created);
            engine
                .insert("new".to_owned(), ContainerDetails { started_at_ns: 0, pid: 0, ..details });
            return Ok((OperationResult::Created(summary.id), None));
        }
        other => return Err(format!("unexpected operation {other:?}").into()),
    };
    let details = engine.get_mut(id.as_str()).ok_or("unknown container")?;
    let uid = details.labels.as_ref().ok_or("no labels")?.uid.clone();
    let result = if matches!(action, ContainerAction::Started) {
        (details.state, details.pid) = (ContainerState::Running, 4_001);
        (details.started_at_ns, details.ended_at_ns) = (1_796_040_720_000_000_000, 0);
        OperationResult::Started(Box::new(details.clone()))
    } else {
        (details.state, details.pid) = (ContainerState::Exited, 0);
        details.ended_at_ns = details.started_at_ns + 1_000_000_000;
        OperationResult::Signaled
    };
    Ok((result, Some(ContainerEvent { id, uid, action })))
}

/// Returns the microseconds spent per dependent when a workload exits and thereby unblocks `count`
/// workloads that wait for it.
fn measure_unblocking(count: usize) -> Result<f64> {
    let mut costs = Vec::new();
    for _ in 0..5 {
        let mut records = (0..10_000).map(record).collect::<Result<Vec<_>>>()?;
        let awaited = records[0].manifest.key.clone();
        for (n, record) in records.iter_mut().enumerate().take(count + 1) {
            let mut manifest = WorkloadManifest::clone(&record.manifest);
            if n == 0 {
                manifest.spec.restart.policy = RestartPolicy::Never;
            } else {
                let condition = Condition::Failed;
                let dependency = Dependency::new(condition);
                manifest.spec.depends_on.insert(awaited.clone(), dependency);
                record.current = None;
            }
            record.manifest = Arc::new(manifest);
        }
        let mut harness = Harness::from_records(records)?;
        harness.send_exit_events(&[0]);
        costs.push(harness.complete_inspects(ContainerState::Exited)? * 1e6 / count as f64);
        if harness.created != count {
            return Err(
                format!("only {} of {count} containers were created", harness.created).into()
            );
        }
    }
    Ok(median(&costs))
}

/// The reconciler's median CPU costs in microseconds, per event or per workload.
struct Cost {
    event: f64,
    inspect_result: f64,
    exit: f64,
    compare: f64,
    /// The benchmark's baseline cost per workload: one hash map lookup of the workload's container.
    /// Checking workloads against the engine's container list cannot be cheaper.
    baseline: f64,
}

fn measure_costs(size: usize) -> Result<Cost> {
    let mut harness = Harness::new(size)?;
    let (mut events, mut inspect_results, mut exits) = (vec![], vec![], vec![]);
    let (mut compares, mut baselines) = (vec![], vec![]);
    for round in 0..ROUNDS {
        let picked = pick_workloads(size, round);
        events.push(harness.send_exit_events(&picked));
        inspect_results.push(harness.complete_inspects(ContainerState::Running)?);
        compares.push(harness.compare()?);
        baselines.push(harness.measure_baseline()?);
    }
    for round in 0..3 {
        let mut harness = Harness::new(size)?;
        harness.send_exit_events(&pick_workloads(size, round));
        exits.push(harness.complete_inspects(ContainerState::Exited)?);
    }
    let us = |values: &[f64]| median(values) * 1e6;
    Ok(Cost {
        event: us(&events),
        inspect_result: us(&inspect_results),
        exit: us(&exits),
        compare: us(&compares),
        baseline: us(&baselines),
    })
}

/// Returns distinct workload indices in a scattered order that defeats CPU caches, starting at a
/// different offset in each round.
fn pick_workloads(size: usize, round: usize) -> Vec<usize> {
    // The stride between picked workload indices is coprime to every benchmarked workload count, so
    // no workload is picked twice.
    const STRIDE: usize = 7_919;
    (0..EVENTS_PER_ROUND.min(size)).map(|n| (round * 37 + n * STRIDE) % size).collect()
}

impl Harness {
    fn new(size: usize) -> Result<Self> {
        Self::from_records((0..size).map(record).collect::<Result<Vec<_>>>()?)
    }

    fn from_records(records: Vec<WorkloadRecord>) -> Result<Self> {
        let listed = records
            .iter()
            .filter(|record| record.current.is_some())
            .map(container_summary)
            .collect();
        let start = InitialState {
            timing: Timing::DEFAULT,
            capacity: Capacity {
                cpus: (0..4).collect(),
                memory_bytes: 1 << 30,
                ..Capacity::default()
            },
            node: "bench".to_owned(),
            engine: Some(EngineKind::Docker),
            engine_recovery: None,
            store: StoreId::new(STORE),
            store_complete: true,
            known_engine: None,
            known_engine_kind: None,
            boot: BootId::new("boot"),
            token: "token".to_owned(),
            entries: Vec::new(),
            next_seq: Seq(1),
            seed: 7,
            records,
            notices: Vec::new(),
            manifests: ManifestDirPath { path: "/m".into(), is_default: true },
            cluster_identifier: None,
            applied_change: None,
            quiesce: None,
            migration: Default::default(),
            secrets: Default::default(),
            registries: Default::default(),
            catalog: Default::default(),
            image_gc: Default::default(),
            pulled: Default::default(),
        };
        let now = Now { instant: BootInstant(1_000_000), wall_ms: 1_000_000 };
        let (reconciler, first) = Reconciler::new(start, now);
        let mut harness = Self {
            reconciler,
            containers: listed,
            now,
            pending_inspects: vec![],
            pending_list: None,
            pending_commits: vec![],
            created: 0,
        };
        harness.record_effects(first);
        let effects = harness.reconciler.step(now, Event::StreamUp(EngineInfo::default()));
        harness.record_effects(effects);
        harness.list_all()?;
        if !harness.pending_inspects.is_empty() {
            return Err("the reconciler inspected a container that matches its record".into());
        }
        Ok(harness)
    }

    /// Responds to the reconciler's pending list request, and returns the CPU seconds spent
    /// processing the response.
    fn list_all(&mut self) -> Result<f64> {
        let list =
            self.pending_list.take().ok_or("the reconciler did not request a container list")?;
        let event = Event::ListDone(list, Ok(self.containers.iter().map(deep_copy).collect()));
        let started = thread_cpu_time();
        let effects = self.reconciler.step(self.now, event);
        let took = (thread_cpu_time() - started).as_secs_f64();
        self.record_effects(effects);
        self.complete_commits();
        Ok(took)
    }

    /// Advances the clock by a minute, so that the reconciler checks all workloads against the
    /// container list. Returns the CPU seconds per workload.
    fn compare(&mut self) -> Result<f64> {
        self.now.instant = self.now.instant + Millis::seconds(60);
        let effects = self.reconciler.step(self.now, Event::Deadline);
        self.record_effects(effects);
        Ok(self.list_all()? / self.containers.len() as f64)
    }

    /// Returns the CPU seconds per workload of the minimum work needed to check all workloads
    /// against the container list: indexing the list, one lookup per workload, and freeing the
    /// list.
    fn measure_baseline(&self) -> Result<f64> {
        let items: Vec<ContainerSummary> = self.containers.iter().map(deep_copy).collect();
        let started = thread_cpu_time();
        let table: HashMap<&str, &ContainerSummary> =
            items.iter().map(|l| (l.id.as_str(), l)).collect();
        let found = self.containers.iter().filter_map(|known| table.get(known.id.as_str()));
        let running = found.filter(|line| line.state == ContainerState::Running).count();
        drop(table);
        drop(items);
        let took = (thread_cpu_time() - started).as_secs_f64();
        if running != self.containers.len() {
            return Err("not all containers are running".into());
        }
        Ok(took / self.containers.len() as f64)
    }

    /// Sends the reconciler an exit event for each workload in `picked`, and returns the CPU
    /// seconds per event.
    fn send_exit_events(&mut self, picked: &[usize]) -> f64 {
        let event = |n: &usize| {
            let (id, uid) =
                (self.containers[*n].id.clone(), self.containers[*n].labels.uid.clone());
            Event::Container(ContainerEvent { id, uid, action: ContainerAction::Died })
        };
        let events = picked.iter().map(event).collect();
        let (took, effects) = self.step_all(events);
        effects.into_iter().for_each(|effects| self.record_effects(effects));
        took
    }

    /// Answers all of the reconciler's pending inspect calls with the given container state, and
    /// returns the CPU seconds spent per answer.
    fn complete_inspects(&mut self, phase: ContainerState) -> Result<f64> {
        if self.pending_inspects.is_empty() {
            return Err("the reconciler did not request an inspect".into());
        }
        let result_event = |(step, n): (OperationId, usize)| {
            let reading = container_details(&self.containers[n], phase.clone());
            Event::OperationDone(step, Ok(OperationResult::Found(Box::new(reading))))
        };
        let events =
            std::mem::take(&mut self.pending_inspects).into_iter().map(result_event).collect();
        let (took, effects) = self.step_all(events);
        effects.into_iter().for_each(|effects| self.record_effects(effects));
        self.complete_commits();
        Ok(took)
    }

    fn step_all(&mut self, events: Vec<Event>) -> (f64, Vec<Vec<Effect>>) {
        let count = events.len() as f64;
        let mut all = Vec::with_capacity(events.len());
        let started = thread_cpu_time();
        for event in events {
            all.push(self.reconciler.step(self.now, event));
        }
        ((thread_cpu_time() - started).as_secs_f64() / count, all)
    }

    fn record_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Persist(commit) => self.pending_commits.push(commit.id),
                Effect::List(id) => self.pending_list = Some(id),
                Effect::Run(step) => {
                    self.created += usize::from(matches!(step.kind, OperationKind::Create(_)));
                    if let OperationKind::Inspect(id) = &step.kind
                        && let Some(n) = workload_index(id.as_str())
                    {
                        self.pending_inspects.push((step.id, n));
                    }
                }
                _ => {}
            }
        }
    }

    fn complete_commits(&mut self) {
        while let Some(commit) = self.pending_commits.pop() {
            let effects = self.reconciler.step(self.now, Event::Committed(commit, Ok(())));
            self.record_effects(effects);
        }
    }
}

/// Extracts the workload's index from the ID of its container.
fn workload_index(id: &str) -> Option<usize> {
    id.trim_start_matches('c').parse().ok()
}

fn record(n: usize) -> Result<WorkloadRecord> {
    let manifest = Arc::new(workload_manifest(n)?);
    let since = BootScopedInstant { boot: BootId::new("boot"), instant: BootInstant(1_000) };
    let run = Run {
        started_at_ns: 1_796_040_714_852_890_716,
        since,
        since_ms: 0,
        pid: 4_000,
        ip: Some("10.0.0.2".to_owned()),
        ports: vec![PORT],
        image_id: format!("sha256:{n:064x}"),
        stop_signal: None,
        health: None,
        post_start: None,
    };
    let current = ContainerRecord {
        name: ContainerName::new(format!("bargee-w-{n}-0123abcd")),
        id: Some(ContainerId::new(format!("c{n:063}"))),
        generation: 1,
        legacy_rebuild: 0,
        spec_hash: spec_hash(&manifest),
        run: Some(run),
        stable: true,
        manifest: None,
        digest: None,
        image: None,
        image_id: None,
        repo_digest: None,
        adopted_from: None,
        resources: AppliedResources::default(),
        gpus: Box::default(),
    };
    let uid = Uid::new(format!("00000000-0000-4000-8000-{n:012x}"));
    Ok(WorkloadRecord {
        observed_generation: 1,
        current: Some(current),
        runs: RunHistory { boot: Some(BootId::new("boot")), ..RunHistory::default() },
        ..WorkloadRecord::new(uid, Source::Local, manifest, 1)
    })
}

/// Returns the manifest of benchmark workload `n`. Each application has ten workloads.
fn workload_manifest(n: usize) -> Result<WorkloadManifest> {
    let spec = Spec {
        command: Some(vec!["serve".to_owned(), "--port=80".to_owned()]),
        env: [("TZ".to_owned(), "UTC".to_owned())].into_iter().collect(),
        ..Spec::new("registry.example/shop/web:1.27")
    };
    let key = WorkloadKey {
        application: DnsLabel::parse(&format!("app-{}", n / 10))?,
        name: DnsLabel::parse(&format!("w-{n}"))?,
    };
    Ok(WorkloadManifest { key, labels: Default::default(), spec, json: "{}".into() })
}

fn container_summary(record: &WorkloadRecord) -> ContainerSummary {
    let current = record.current.as_ref().expect("every record here has a container");
    let tags = OwnerLabels {
        uid: record.uid.clone(),
        key: record.manifest.key.clone(),
        container_name: current.name.clone(),
        generation: 1,
        spec_hash: current.spec_hash.clone(),
        store: StoreId::new(STORE),
        node: "bench".to_owned(),
        namespace_owners: Default::default(),
        gpus: Box::default(),
    };
    let id = current.id.clone().expect("every container here has an id");
    ContainerSummary {
        id,
        state: ContainerState::Running,
        labels: tags,
        misnamed: false,
        max_uptime: None,
        health: None,
    }
}

/// Copies a container summary into newly allocated strings, as if it had just been parsed from an
/// engine response.
fn deep_copy(listed: &ContainerSummary) -> ContainerSummary {
    let (id, tags) = (&listed.id, &listed.labels);
    let tags = OwnerLabels {
        uid: Uid::new(tags.uid.as_str()),
        key: WorkloadKey {
            application: DnsLabel::parse(tags.key.application.as_str())
                .expect("the label was already valid"),
            name: DnsLabel::parse(tags.key.name.as_str()).expect("the label was already valid"),
        },
        container_name: ContainerName::new(tags.container_name.as_str()),
        spec_hash: SpecHash::new(tags.spec_hash.as_str()),
        store: StoreId::new(tags.store.as_str()),
        node: tags.node.clone(),
        namespace_owners: Default::default(),
        gpus: Box::default(),
        ..*tags
    };
    let (id, phase) = (ContainerId::new(id.as_str()), listed.state.clone());
    ContainerSummary {
        id,
        state: phase,
        labels: tags,
        misnamed: listed.misnamed,
        health: listed.health,
        max_uptime: listed.max_uptime,
    }
}

fn container_details(listed: &ContainerSummary, phase: ContainerState) -> ContainerDetails {
    let exited = phase == ContainerState::Exited;
    ContainerDetails {
        id: listed.id.clone(),
        state: phase,
        labels: Some(Box::new(listed.labels.clone())),
        started_at_ns: 1_796_040_714_852_890_716,
        ended_at_ns: if exited { 1_796_040_715_852_890_716 } else { 0 },
        exit_code: i32::from(exited),
        oom_killed: false,
        exit_code_unreliable: false,
        has_restart_policy: false,
        error: String::new(),
        pid: if exited { 0 } else { 4_000 },
        ip: Some("10.0.0.2".to_owned()),
        ports: vec![PORT],
        image_id: format!("sha256:{:064x}", workload_index(listed.id.as_str()).unwrap_or(0)),
        stop_signal: None,
        health: None,
        anonymous_volumes: Vec::new(),
        has_linked_devices: false,
    }
}
