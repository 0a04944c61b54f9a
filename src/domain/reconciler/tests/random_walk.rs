//! Randomized tests of the reconciler. Each seed reproduces a sequence of requests and faults,
//! including agent crashes at any point.
//!
//! The agent must never run two containers of one workload at once. After the faults stop, every
//! acknowledged request must be in effect, no extra containers may remain, and the journal must be
//! empty.

use super::directory::{FILE_SYSTEM, invalid_file, valid_file};
use super::*;
use crate::domain::ids::{EngineId, Origin, Source};
use crate::domain::protocol::{FileState, ScanResult};
use crate::domain::record::Desired;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, CrashLoopPolicy, HealthCheck, OnUnhealthy, RestartSpec, Test};
use crate::domain::status::JournalCounts;
use world::{Completion, CrashPoint, CrashTiming, FaultMode, InjectedFault, Interleaving};

/// A SplitMix64 generator, so that a seed produces the same test run on every platform.
pub(super) struct Random(pub u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        let n = usize::try_from(self.below(from.len() as u64)).unwrap();
        &from[n]
    }
}

const NAMES: [&str; 3] = ["a", "b", "c"];
const CALLS: [FaultPoint; 8] = [
    FaultPoint::Create,
    FaultPoint::Start,
    FaultPoint::Inspect,
    FaultPoint::Signal,
    FaultPoint::Remove,
    FaultPoint::List,
    FaultPoint::Pull,
    FaultPoint::RemoveNetwork,
];
const ERROR_KINDS: [EngineErrorKind; 11] = [
    EngineErrorKind::Unreachable,
    EngineErrorKind::Timeout,
    EngineErrorKind::InvalidResponse,
    EngineErrorKind::InvalidSpec,
    EngineErrorKind::Transient,
    EngineErrorKind::Conflict,
    EngineErrorKind::Panicked,
    EngineErrorKind::NameConflict,
    EngineErrorKind::ContainerNotFound,
    EngineErrorKind::NetworkNotFound,
    EngineErrorKind::HostPath,
];
const POLICIES: [RestartPolicy; 3] =
    [RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never];

/// The moments at which a deferred or slow engine call may complete.
const COMPLETIONS: [Completion; 5] = [
    Completion::NextList,
    Completion::NextNotFound,
    Completion::DelayMs(1_000),
    Completion::DelayMs(15_000),
    Completion::DelayMs(100_000),
];
const INTERLEAVINGS: [Interleaving; 3] =
    [Interleaving::InOrder, Interleaving::SlowStore, Interleaving::SlowEngine];

/// The last acknowledged generation and desired state of each workload. `None` means that a later
/// request got no acknowledgment, so it may or may not have taken effect.
type Acknowledged = BTreeMap<Uid, (Option<u64>, Option<Desired>)>;

fn assert_no_live_duplicates(world: &World, seed: u64) {
    assert!(world.live_duplicates.is_empty(), "seed {seed}: {:?}", world.live_duplicates);
}

/// Applies a manifest and records the generation that the agent acknowledged.
fn apply(world: &mut World, acknowledged: &mut Acknowledged, manifest: &Arc<WorkloadManifest>) {
    let request = world.build_apply(&[manifest]);
    if let Some(Response::Applied(applied, ..)) = world.try_request(request) {
        let new = (applied[0].change == Change::Created).then_some(Desired::Running);
        let expected = acknowledged.entry(applied[0].uid.clone()).or_insert((None, new));
        expected.0 = Some(applied[0].generation);
    } else {
        let rows = world.store.durable.rows.values();
        for row in rows.filter(|row| row.manifest.key == manifest.key) {
            acknowledged.entry(row.uid.clone()).or_default().0 = None;
        }
    }
}

/// Simulates a random scan of the manifests directory: files change, the directory disappears, or
/// an operator confirms a condition.
fn scan_random_directory(world: &mut World, random: &mut Random) {
    let mut files = Vec::new();
    for file in ["x.yaml", "y.yaml"] {
        let image = format!("image:{}", random.below(3));
        let name: &str = random.pick::<&str>(&["c", "d", "e"]);
        let manifest = workload(name, |spec| spec.image = image);
        files.push(match random.below(5) {
            0 => continue,
            1 => (file, FileState::Changing),
            2 => (file, invalid_file()),
            _ => (file, valid_file(&[&manifest])),
        });
    }
    match random.below(8) {
        0 => world.report_scan(ScanResult::Missing),
        1 => drop(world.try_request(Request::Confirm(None))),
        _ => world.scan_files(&files),
    }
}

/// Requests a workload action and records the desired state that the agent acknowledged.
fn request_and_track_action(
    world: &mut World,
    acknowledged: &mut Acknowledged,
    action: WorkloadAction,
    uid: Uid,
) {
    if world.workload_statuses.get(&uid).is_some_and(|status| status.source == Source::Directory) {
        // This workload is defined in the manifests directory, which can change it later, so its
        // final state cannot be predicted from the requested action.
        return drop(world.try_request(Request::Action(action, uid)));
    }
    let desired = match action {
        WorkloadAction::Start | WorkloadAction::Restart | WorkloadAction::Rebuild => {
            Desired::Running
        }
        WorkloadAction::Stop => Desired::Stopped,
        WorkloadAction::Remove
        | WorkloadAction::RemoveNow
        | WorkloadAction::RemoveWithVolumes { .. } => Desired::Deleted,
        WorkloadAction::Kill(_) => return drop(world.try_request(Request::Action(action, uid))),
    };
    let expected = acknowledged.entry(uid.clone()).or_default();
    if action == WorkloadAction::Rebuild {
        expected.0 = None;
    }
    match world.try_request(Request::Action(action, uid)) {
        Some(Response::Accepted(_)) => expected.1 = Some(desired),
        Some(_) => {}
        None => expected.1 = None,
    }
}

fn assert_acknowledged_state(world: &World, acknowledged: &Acknowledged, seed: u64) {
    for (uid, (generation, desired)) in acknowledged {
        let row = world.store.durable.rows.get(uid);
        let is_satisfied = match (row, desired) {
            (None, desired) => desired.is_none_or(|desired| desired == Desired::Deleted),
            (Some(row), desired) => {
                generation.is_none_or(|generation| row.generation == generation)
                    && desired.is_none_or(|desired| row.desired == desired)
            }
        };
        assert!(is_satisfied, "seed {seed}: {uid} should be {generation:?} {desired:?}: {row:?}");
    }
}

/// Schedules an agent crash at a random one of the next eight commits and engine calls.
fn set_random_crash_point(world: &mut World, random: &mut Random) {
    let at = world.io_count + 1 + usize::try_from(random.below(8)).unwrap();
    let timing = match random.below(3) {
        0 => CrashTiming::Before,
        1 => CrashTiming::After,
        _ => CrashTiming::Deferred(*random.pick(&COMPLETIONS)),
    };
    world.faults.reserves_names = random.below(2) == 0;
    world.faults.crash_point = Some(CrashPoint { at, timing });
}

fn inject_random_fault(world: &mut World, random: &mut Random) {
    let at = world.io_count + 1 + usize::try_from(random.below(8)).unwrap();
    let (kind, completion) = (*random.pick(&ERROR_KINDS), *random.pick(&COMPLETIONS));
    let unknown = *random.pick(&[
        EngineErrorKind::Timeout,
        EngineErrorKind::Unreachable,
        EngineErrorKind::InvalidResponse,
    ]);
    let mode = match random.below(6) {
        0 => FaultMode::FailWithoutEffect(kind),
        1 => FaultMode::FailAfterEffect(unknown),
        2 => FaultMode::FailThenExecute(unknown, completion),
        3 => FaultMode::Slow(Completion::DelayMs(random.below(100_000))),
        4 => FaultMode::CommitFails,
        _ => FaultMode::CommitStalls(20_000),
    };
    world.faults.injected_fault = Some(InjectedFault { at, mode });
}

/// Starts a new agent, sometimes after a delay and sometimes after a power cut that stops all
/// containers.
fn restart_randomly(world: &mut World, random: &mut Random) {
    world.faults.crash_point = None;
    world.faults.injected_fault = None;
    world.faults.hanging_calls.clear();
    if random.below(4) == 0 {
        world.now += random.below(60_000);
    }
    if random.below(6) == 0 {
        world.cut_power();
    }
    world.crash_and_restart();
}

/// Randomly requests either a pause of reconciliation, with a random duration, or a resume.
fn quiesce_or_resume(world: &mut World, random: &mut Random) {
    let request = match random.below(3) {
        0 => Request::Resume,
        _ => Request::Quiesce(Millis(1 + random.below(600_000))),
    };
    drop(world.try_request(request));
}

/// Has the agent stop all workloads, ends it with either a clean shutdown or a crash, and starts a
/// new agent.
fn drain(world: &mut World, random: &mut Random) {
    let max_grace = (random.below(2) == 0).then(|| Millis(1 + random.below(30_000)));
    world.feed(Event::Drain(max_grace));
    world.advance(random.below(200_000));
    if world.crashed_at.is_none() && random.below(2) == 0 {
        world.shut_down_agent();
    }
    restart_randomly(world, random);
}

/// Returns a random restart spec. Half of them use delays short enough to reach the crash-loop
/// limit quickly.
fn random_restart_spec(random: &mut Random) -> RestartSpec {
    let policy = *random.pick(&POLICIES);
    let stuck = *random.pick(&[CrashLoopPolicy::Retry, CrashLoopPolicy::GiveUp]);
    match random.below(2) {
        0 => RestartSpec { policy, crash_loop_policy: stuck, ..RestartSpec::default() },
        _ => RestartSpec {
            policy,
            max_retries: None,
            recreate: None,
            delay: Millis(100),
            max_delay: Millis(200),
            crash_loop_policy: stuck,
        },
    }
}

fn random_health_check(random: &mut Random) -> Option<HealthCheck> {
    let mut check = Check::new(Test::Shell("probe".to_owned()));
    check.on_unhealthy = *random.pick(&[OnUnhealthy::Restart, OnUnhealthy::Report]);
    random.pick(&[None, Some(HealthCheck::Off), Some(HealthCheck::On(check))]).clone()
}

/// Changes the health of a random container. The event may be lost, or may be sent although the
/// health did not change.
fn change_random_health(world: &mut World, random: &mut Random) {
    let health_states = [Health::Starting, Health::Healthy, Health::Unhealthy, Health::Unhealthy];
    let checked = world.engine.model.all().filter(|container| container.health.is_some());
    let checked: Vec<String> = checked.map(|container| container.name.clone()).collect();
    if checked.is_empty() || world.engine.is_unreachable {
        return;
    }
    let container = world.engine.find_mut(random.pick(&checked).as_str());
    if random.below(4) > 0 {
        container.health = Some(*random.pick(&health_states));
    }
    let (id, uid) = (container.id.clone(), container.labels().uid.clone());
    if random.below(3) > 0 {
        let action = ContainerAction::Changed;
        world.feed(Event::Container(ContainerEvent { id, uid, action }));
    }
}

/// Performs one random request, fault or clock advance, then restarts the agent if it crashed.
fn random_step(world: &mut World, acknowledged: &mut Acknowledged, random: &mut Random) {
    match random.below(36) {
        0..=3 => {
            let image = format!("image:{}", random.below(3));
            let restart = random_restart_spec(random);
            let health_check = random_health_check(random);
            let name: &str = random.pick::<&str>(&NAMES);
            let manifest = workload(name, |spec| {
                // Give some revisions a tmpfs, because every engine then restarts the workload in a
                // new container.
                if image.ends_with('1') {
                    add_tmpfs(spec);
                }
                spec.image = image;
                spec.restart = restart;
                spec.health_check = health_check;
            });
            apply(world, acknowledged, &manifest);
        }
        4..=6 => {
            let action = random
                .pick(&[
                    WorkloadAction::Start,
                    WorkloadAction::Stop,
                    WorkloadAction::Restart,
                    WorkloadAction::Rebuild,
                    WorkloadAction::Remove,
                    WorkloadAction::Kill("SIGKILL".to_owned()),
                ])
                .clone();
            let uids: Vec<Uid> = world.workload_statuses.keys().cloned().collect();
            if !uids.is_empty() {
                let uid = random.pick(&uids).clone();
                request_and_track_action(world, acknowledged, action, uid);
            }
        }
        7..=9 => exit_random_container(world, random),
        10 => remove_random_container(world, random),
        11..=13 => {
            let (call, kind) = (*random.pick(&CALLS), *random.pick(&ERROR_KINDS));
            world.fail_next(call, &[kind]);
        }
        14 => world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]),
        15 if random.below(2) == 0 => {
            world.fail_next(FaultPoint::ExitAfterStart, &[EngineErrorKind::Transient])
        }
        15 => world.fail_next(
            FaultPoint::LoseResponse,
            &[*random.pick(&[EngineErrorKind::Timeout, EngineErrorKind::Unreachable])],
        ),
        16 if random.below(2) == 0 => world.store.fails = !world.store.fails,
        16 => world.store.status_writes_fail = !world.store.status_writes_fail,
        17 if !world.engine.is_unreachable => super::engine::kill_engine(world),
        17 => super::engine::revive_engine(world),
        18 => restart_randomly(world, random),
        19 => toggle_unremovable(world, random),
        20 => match random.below(3) {
            0 => world.release_responses(),
            _ => world
                .faults
                .hanging_calls
                .push(CALLS[usize::try_from(random.below(8)).unwrap()].name()),
        },
        21 => pause_or_unpause_container(world, random),
        22..=23 => set_random_crash_point(world, random),
        24 => inject_random_fault(world, random),
        25..=26 => scan_random_directory(world, random),
        27..=28 => randomize_lifetimes(world, random),
        29 => change_random_health(world, random),
        30 => quiesce_or_resume(world, random),
        31 if random.below(3) == 0 => drain(world, random),
        32 => swap_engines(world, random),
        33 => world.engine.clock_ahead = i64::try_from(random.below(1 << 40)).unwrap(),
        _ => world.advance(random.below(40_000)),
    }
    if world.crashed_at.is_some() {
        restart_randomly(world, random);
    }
}

/// Replaces the engine with one that has a different data root, or switches back to the previous
/// one.
fn swap_engines(world: &mut World, random: &mut Random) {
    if !world.engine.is_unreachable {
        super::engine::kill_engine(world);
    }
    if world.crashed_at.is_some() {
        return;
    }
    let name = |n| Some(EngineId::new(format!("engine {n}")));
    // Also cover an engine replacement that IDs cannot reveal: the old or the new fake engine may
    // report no ID, or both may report the same one.
    if world.engine.other_data_root.1.is_none() {
        world.engine.identity = random.pick(&[None, Some(0)]).and_then(name);
        world.engine.other_data_root.1 = random.pick(&[None, Some(0), Some(1)]).and_then(name);
    }
    world.engine.swap_data_roots();
    super::engine::revive_engine(world);
}

fn running_names(world: &World) -> Vec<String> {
    let running =
        world.engine.model.all().filter(|container| container.state == ContainerState::Running);
    running.map(|container| container.name.clone()).collect()
}

/// Makes a random running container exit. The exit event is sometimes lost.
fn exit_random_container(world: &mut World, random: &mut Random) {
    let running = running_names(world);
    if running.is_empty() {
        return;
    }
    let container = world.engine.find_mut(random.pick(&running).as_str());
    container.state = ContainerState::Exited;
    container.exit_code = i32::try_from(random.below(3)).unwrap();
    let (id, uid) = (container.id.clone(), container.labels().uid.clone());
    if !world.engine.is_unreachable && random.below(4) > 0 {
        let action = ContainerAction::Died;
        world.feed(Event::Container(ContainerEvent { id, uid, action }));
    }
}

/// Chooses how long the process of each image runs from now on: forever, or up to 40 s, so that it
/// may or may not reach the 30 s after which a container counts as stable.
fn randomize_lifetimes(world: &mut World, random: &mut Random) {
    for tag in 0..3 {
        let image = format!("image:{tag}");
        let code = i32::try_from(random.below(3)).unwrap();
        match random.below(2) {
            0 => drop(world.engine.exiting_images.remove(&image)),
            _ => drop(world.engine.exiting_images.insert(image, (random.below(40_000), code))),
        }
    }
}

/// Makes a random container unremovable, or makes all containers removable again.
fn toggle_unremovable(world: &mut World, random: &mut Random) {
    let ids: Vec<ContainerId> =
        world.engine.model.all().map(|container| container.id.clone()).collect();
    if random.below(2) == 0 || ids.is_empty() {
        world.engine.unremovable.clear();
    } else {
        world.engine.unremovable.push(random.pick(&ids).clone());
    }
}

/// Pauses or unpauses a container outside the agent, and delivers the event twice.
fn pause_or_unpause_container(world: &mut World, random: &mut Random) {
    if world.engine.is_unreachable {
        return;
    }
    let pause = random.below(2) == 0;
    let (from, to) =
        if pause { (ContainerState::Running, ContainerState::Paused) } else { UNPAUSE };
    let mut candidates = world.engine.all_mut().filter(|container| container.state == from);
    let Some(container) = candidates.next() else { return };
    container.state = to;
    let (id, uid) = (container.id.clone(), container.labels().uid.clone());
    for _ in 0..2 {
        let action = ContainerAction::Changed;
        world.feed(Event::Container(ContainerEvent { id: id.clone(), uid: uid.clone(), action }));
    }
}

const UNPAUSE: (ContainerState, ContainerState) = (ContainerState::Paused, ContainerState::Running);

/// Force-removes a random container outside the agent. The removal event is sometimes lost.
fn remove_random_container(world: &mut World, random: &mut Random) {
    let names = world.engine.names();
    if names.is_empty() || world.engine.is_unreachable {
        return;
    }
    let container = world.engine.take(random.pick(&names).as_str()).unwrap();
    if random.below(2) == 0 {
        let action = ContainerAction::Removed;
        let (id, uid) = (container.id.clone(), container.labels().uid.clone());
        world.feed(Event::Container(ContainerEvent { id, uid, action }));
    }
}

/// Clears all faults, lets a long time pass, and asserts that the system has reached the desired
/// state and stays idle.
fn converge(mut world: World, acknowledged: &Acknowledged, seed: u64) {
    world.engine.faults.clear();
    world.faults.crash_point = None;
    world.faults.injected_fault = None;
    world.store.fails = false;
    world.store.status_writes_fail = false;
    world.engine.unremovable.clear();
    world.engine.exiting_images.clear();
    world.release_responses();
    // Drop the fake engine's delayed operations that complete only after an inspect call returns
    // "not found", because such a call may never come.
    world.engine.deferred.retain(|late| late.completion != Completion::NextNotFound.schedule(0));
    let paused =
        world.engine.all_mut().filter(|container| container.state == ContainerState::Paused);
    paused.for_each(|container| container.state = ContainerState::Running);
    if world.engine.is_unreachable {
        super::engine::revive_engine(&mut world);
    }
    // Give the manifests directory known final contents, regardless of what the random steps left
    // in it.
    let last = workload("d", |spec| spec.image = "image:last".to_owned());
    world.scan_files(&[("z.yaml", valid_file(&[&last]))]);
    // Advance far enough for every failed update to be retried.
    for _ in 0..100 {
        world.advance(60_000);
        // Containers with a health check must be healthy to become stable.
        let checked = world.engine.all_mut().filter(|container| container.health.is_some());
        checked.for_each(|container| container.health = Some(Health::Healthy));
        assert_no_live_duplicates(&world, seed);
    }
    // Starting a container that was unpaused outside the agent emits no event, so the agent may
    // suspect that the event stream is broken. Send an unrelated event to show that the stream
    // works.
    let (id, uid) = (ContainerId::new("unrelated"), Uid::new("unknown"));
    let action = ContainerAction::Changed;
    world.feed(Event::Container(ContainerEvent { id, uid, action }));
    world.advance(60_000);
    assert!(
        world.reconciler.operations.ids().is_empty(),
        "seed {seed}: operations still in flight: {:?}",
        world.reconciler
    );
    assert_acknowledged_state(&world, acknowledged, seed);
    let from_directory =
        world.store.durable.rows.values().filter(|row| row.source == Source::Directory);
    let from_directory: Vec<_> =
        from_directory.map(|row| (&row.manifest, row.origin.as_ref())).collect();
    let origin = Origin { file: "z.yaml".into(), mount: FILE_SYSTEM.into() };
    assert_eq!(
        from_directory,
        [(&last, Some(&origin))],
        "seed {seed}: {:?}",
        world.status.conditions
    );
    let entries = (&world.store.durable.entries, &world.entries);
    assert!(entries.0.is_empty() && entries.1.is_empty(), "seed {seed}: {entries:?}");
    assert_eq!(
        (world.status.recovering, world.status.journal),
        (None, JournalCounts::default()),
        "seed {seed}"
    );
    assert_desired_states(&world, seed);
    assert_no_leftover_containers(&world, seed);
    world.engine.calls.clear();
    let rows = world.store.durable.rows.clone();
    world.advance(600_000);
    assert_eq!(
        world.engine.calls, ["list"; 10],
        "seed {seed}: an idle agent should only list containers"
    );
    assert_eq!(
        world.store.durable.rows, rows,
        "seed {seed}: an idle agent should not change any record"
    );
}

fn assert_desired_states(world: &World, seed: u64) {
    for row in world.store.durable.rows.values() {
        let status = &world.workload_statuses[&row.uid];
        let context = format!("seed {seed}: {} is {:?} ({})", row.uid, status.state, status.reason);
        match status.desired {
            Desired::Running => assert!(
                matches!(
                    status.state,
                    State::RunningOk
                        | State::SucceededOk
                        | State::FailedExecFailed
                        | State::FailedLost
                ) || status.runtime_state == RuntimeState::Failed,
                "{context}"
            ),
            Desired::Stopped => {
                assert_eq!(status.state, State::StoppedOk, "{context}");
            }
            Desired::Deleted => {
                panic!("{context} {:#?}", world.reconciler.cx.workloads.get(&row.uid))
            }
        }
    }
}

fn assert_no_leftover_containers(world: &World, seed: u64) {
    for container in world.engine.model.all() {
        let name = &container.name;
        let row = world.store.durable.rows.get(&container.labels().uid);
        let row = row.unwrap_or_else(|| panic!("seed {seed}: container {name} has no workload"));
        // A workload that was stopped before its updated container became stable keeps the old
        // container for rollback. The agent checks the update again when the workload next starts.
        let previous = row.previous.iter().filter(|_| row.desired == Desired::Stopped);
        let mut tracked = row.current.iter().chain(previous.map(|previous| &previous.container));
        let is_tracked = tracked.any(|instance| instance.name.as_str() == name);
        assert!(is_tracked, "seed {seed}: {name} is left behind");
    }
}

impl World {
    /// Prints the engine calls, containers, workloads and journal after a step of the randomized
    /// test. Set `BARGEE_WALK_SEED` to a failing seed to enable this output.
    fn print_state(&self, step: usize) {
        println!("{step} at {}: {:?}", self.now, self.engine.calls);
        for container in self.engine.model.all() {
            let FakeContainer { name, state: phase, started_at_ns, exit_code, .. } = container;
            println!(
                "    {name} {} {phase:?} {started_at_ns} exit {exit_code}",
                container.labels().uid
            );
        }
        for status in self.workload_statuses.values() {
            let key = &status.manifest.key;
            println!(
                "    {} {key} {:?} {:?} {}",
                status.uid, status.desired, status.state, status.reason
            );
        }
        for entry in self.store.durable.entries.values() {
            println!("    {} {} {:?} {}", entry.seq.0, entry.token, entry.intent, entry.error);
        }
        println!(
            "    {:?} {:?} {:?}",
            self.faults.crash_point, self.faults.injected_fault, self.crashed_at
        );
    }
}

fn walk(seed: u64, steps: usize, recreate_on_restart: bool) {
    println!("seed {seed}");
    let mut random = Random(seed);
    let mut world =
        if recreate_on_restart { World::with_recreate_on_restart() } else { World::new() };
    world.faults.interleaving = *random.pick(&INTERLEAVINGS);
    let mut acknowledged = Acknowledged::new();
    let verbose = std::env::var_os("BARGEE_WALK_SEED").is_some();
    for step in 0..steps {
        world.engine.calls.clear();
        random_step(&mut world, &mut acknowledged, &mut random);
        if verbose {
            world.print_state(step);
        }
        assert_no_live_duplicates(&world, seed);
    }
    converge(world, &acknowledged, seed);
}

#[test]
fn random_walks_converge() {
    walk_all(false);
}

#[test]
fn random_walks_converge_with_recreate_on_restart() {
    walk_all(true);
}

fn walk_all(recreate_on_restart: bool) {
    // The simulator in `tests/sim` extends the reconciler's randomized tests with more kinds of
    // faults.
    let env_number =
        |name: &str| std::env::var(name).ok().and_then(|seed| seed.parse::<u64>().ok());
    let (from, to) = match (env_number("BARGEE_WALK_SEED"), env_number("BARGEE_WALKS")) {
        (Some(seed), _) => (seed, seed + 1),
        (None, walks) => (0, walks.unwrap_or(10)),
    };
    for seed in from..to {
        walk(seed, 120, recreate_on_restart);
    }
}
