//! Generates a simulation script from a seed. Each script first picks a random subset of the fault
//! kinds, because a fault that is always present would hide the effects of others.

use bargee::domain::runtime::EngineErrorKind;

use super::random::Random;
use crate::script::{
    Action, CallFault, CallKind, CheckMode, CommitFault, DEFAULTS, EngineProfile, ExternalChange,
    FailingWrites, Image, ManifestFile, Policy, Script, Side, TestPullPolicy, TestWorkload,
    UserAction,
};

/// The number of distinct workloads that a simulation script applies through the API. Workloads
/// with higher numbers appear only in manifest files.
pub const API_KEYS: u8 = 4;
/// The total number of distinct workloads that a simulation script can use.
pub const KEYS: u8 = 7;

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
const AMBIGUOUS_ERRORS: [EngineErrorKind; 3] =
    [EngineErrorKind::Unreachable, EngineErrorKind::Timeout, EngineErrorKind::InvalidResponse];
const CALL_KINDS: [CallKind; 8] = [
    CallKind::Inspect,
    CallKind::Create,
    CallKind::Start,
    CallKind::Signal,
    CallKind::Remove,
    CallKind::Network,
    CallKind::List,
    CallKind::Pull,
];
const EXTERNAL_CHANGES: [ExternalChange; 9] = [
    ExternalChange::RemoveContainer,
    ExternalChange::StartContainer,
    ExternalChange::StopContainer,
    ExternalChange::PauseContainer,
    ExternalChange::UnpauseContainer,
    ExternalChange::Duplicate,
    ExternalChange::DuplicateMisnamed,
    ExternalChange::TakeNextName,
    ExternalChange::DuplicateForeign,
];
const USER_ACTIONS: [UserAction; 6] = [
    UserAction::Start,
    UserAction::Stop,
    UserAction::Restart,
    UserAction::Rebuild,
    UserAction::Kill,
    UserAction::Remove,
];
const IMAGES: [Image; 13] = [
    Image::App,
    Image::OtherRegistry,
    Image::Job,
    Image::Crash,
    Image::InstantCrash,
    Image::DelayedCrash,
    Image::AlmostStable,
    Image::Unhealthy,
    Image::SlowToStop,
    Image::IgnoresSigterm,
    Image::CreateRejected,
    Image::Unstartable,
    Image::Unpullable,
];

const ENGINES: [EngineProfile; 5] = [
    EngineProfile::Docker,
    EngineProfile::Docker,
    EngineProfile::LiveRestore,
    EngineProfile::Podman,
    EngineProfile::Podman,
];

/// A category of simulated actions that is enabled or disabled as a whole for one simulation
/// script.
#[derive(Clone, Copy)]
enum ActionKind {
    Apply,
    Request,
    Exit,
    Health,
    Files,
    Journal,
    Quiesce,
    IgnoreSignals,
    External,
    MissingResource,
    Engine,
    FailedCall,
    LostResponse,
    LateCall,
    SlowCall,
    Stream,
    Events,
    Lists,
    Unremovable,
    Store,
    Stall,
    Commit,
    KillAgent,
    CrashPoint,
    StopAgent,
    Drain,
    PowerCut,
    WallClockJump,
}

/// The action kinds that every simulation script uses, with their weights for random selection.
const REQUIRED_KINDS: [(ActionKind, u64); 3] =
    [(ActionKind::Apply, 8), (ActionKind::Request, 6), (ActionKind::Exit, 4)];
/// The action kinds that about half of all simulation scripts use, with their average weights for
/// random selection when enabled.
const OPTIONAL_KINDS: [(ActionKind, u64); 25] = [
    (ActionKind::Health, 4),
    (ActionKind::Files, 4),
    (ActionKind::Journal, 1),
    (ActionKind::Quiesce, 2),
    (ActionKind::IgnoreSignals, 2),
    (ActionKind::External, 4),
    (ActionKind::MissingResource, 2),
    (ActionKind::Engine, 3),
    (ActionKind::FailedCall, 5),
    (ActionKind::LostResponse, 4),
    (ActionKind::LateCall, 4),
    (ActionKind::SlowCall, 3),
    (ActionKind::Stream, 3),
    (ActionKind::Events, 3),
    (ActionKind::Lists, 2),
    (ActionKind::Unremovable, 2),
    (ActionKind::Store, 2),
    (ActionKind::Stall, 2),
    (ActionKind::Commit, 3),
    (ActionKind::KillAgent, 3),
    (ActionKind::CrashPoint, 5),
    (ActionKind::StopAgent, 1),
    (ActionKind::Drain, 1),
    (ActionKind::PowerCut, 2),
    (ActionKind::WallClockJump, 1),
];

/// Generates the simulation script for `seed`.
pub fn script(seed: u64) -> Script {
    let mut random = Random::new(seed);
    let mut kinds: Vec<(ActionKind, u64)> = REQUIRED_KINDS.to_vec();
    for (kind, weight) in OPTIONAL_KINDS {
        if random.one_in(2) {
            kinds.push((kind, 1 + random.below(2 * weight)));
        }
    }
    let mut generator = Generator {
        kinds,
        images: Vec::new(),
        typical_delay_ms: random.pick(&[50, 2_000, 30_000]),
        random,
    };
    for image in IMAGES {
        if generator.random.one_in(3) {
            generator.images.push(image);
        }
    }
    generator.images.extend([Image::App; 3]);
    let random = &mut generator.random;
    // Use a separate random generator to decide whether to simulate a CRI engine, so that seeds
    // that found bugs on the other engines still produce the same script.
    let is_cri = Random::new(seed ^ 0xc121).one_in(3);
    let engine = random.pick(&ENGINES);
    let engine = if is_cri { EngineProfile::Cri } else { engine };
    let max_latency_ms = random.pick(&[2, 20, 1_000]);
    let count = 20 + random.below(100);
    let mut actions: Vec<_> =
        (0..count).map(|_| (generator.next_delay_ms(), generator.next_action())).collect();
    let mut lost_process_random = Random::new(seed ^ 0x6057);
    if lost_process_random.one_in(4) {
        for _ in 0..=lost_process_random.below(4) {
            let at =
                usize::try_from(lost_process_random.below(count)).expect("the index fits in usize");
            actions.insert(
                at,
                (
                    lost_process_random.below(2_000),
                    Action::LoseProcess(lost_process_random.below_u8(8)),
                ),
            );
        }
    }
    let mut data_root_random = Random::new(seed ^ 0xd15c);
    if data_root_random.one_in(8) {
        let mut at =
            usize::try_from(data_root_random.below(count)).expect("the index fits in usize");
        for _ in 0..2 {
            actions.insert(at, (data_root_random.below(2_000), Action::SwapDataRoot));
            actions.insert(at + 1, (data_root_random.below(30_000), Action::StartEngine));
            at = (at + 2 + usize::from(data_root_random.below_u8(20))).min(actions.len());
        }
    }
    let mut failing_random = Random::new(seed ^ 0xfa11);
    if failing_random.one_in(4) {
        let at = usize::try_from(failing_random.below(count)).expect("the index fits in usize");
        let (call_kind, error) =
            (failing_random.pick(&CALL_KINDS), failing_random.pick(&ERROR_KINDS));
        actions.insert(at, (0, Action::FailCalls(call_kind, error, failing_random.below(600_000))));
    }
    crate::generate_features::add_features(seed, &mut actions);
    crate::generate_dependencies::add_dependencies(seed, &mut actions);
    Script { seed, engine, max_latency_ms, actions }
}

struct Generator {
    random: Random,
    kinds: Vec<(ActionKind, u64)>,
    images: Vec<Image>,
    /// The upper bound of the typical delay between two actions of a simulation script, in
    /// milliseconds.
    typical_delay_ms: u64,
}

impl Generator {
    fn next_delay_ms(&mut self) -> u64 {
        let random = &mut self.random;
        match random.below(8) {
            0 => 0,
            1 | 2 => random.below(30),
            3 => random.below(40_000),
            4 if random.one_in(10) => random.below(1_200_000),
            _ => random.below(self.typical_delay_ms),
        }
    }

    fn next_kind(&mut self) -> ActionKind {
        let total_weight: u64 = self.kinds.iter().map(|(_, weight)| weight).sum();
        let mut remaining = self.random.below(total_weight);
        for &(kind, weight) in &self.kinds {
            if remaining < weight {
                return kind;
            }
            remaining -= weight;
        }
        ActionKind::Apply
    }

    fn next_action(&mut self) -> Action {
        let kind = self.next_kind();
        let random = &mut self.random;
        match kind {
            ActionKind::Apply => self.apply(),
            ActionKind::Request => {
                let action = random.pick(&USER_ACTIONS);
                Action::Request(random.below_u8(KEYS), action)
            }
            ActionKind::Exit => Action::Exit(random.below_u8(8), random.pick(&[0, 1, 1, 137])),
            ActionKind::Health => Action::Health(random.below_u8(8), random.one_in(2)),
            ActionKind::Files => self.files(),
            ActionKind::Journal if random.one_in(2) => Action::ReplayJournal,
            ActionKind::Journal => Action::DropEntry(random.below_u8(3)),
            ActionKind::Quiesce if random.one_in(3) => Action::Resume,
            ActionKind::Quiesce => {
                let max_ms = random.pick(&[5_000, 60_000, 1_800_000]);
                Action::Quiesce(random.below(max_ms))
            }
            ActionKind::IgnoreSignals => {
                Action::IgnoreSignals(random.below_u8(8), random.below(120_000))
            }
            ActionKind::External => {
                Action::External(random.pick(&EXTERNAL_CHANGES), random.below_u8(8))
            }
            ActionKind::MissingResource => match random.below(4) {
                0 => Action::RemoveNetwork(random.below_u8(2)),
                1 => Action::RemoveImage(random.below_u8(16)),
                n => Action::MountDisk(n == 2),
            },
            ActionKind::Engine if random.one_in(2) => Action::KillEngine,
            ActionKind::Engine => Action::StartEngine,
            ActionKind::FailedCall
            | ActionKind::LostResponse
            | ActionKind::LateCall
            | ActionKind::SlowCall => self.call_fault(kind),
            ActionKind::Stream if random.one_in(2) => Action::CloseStream,
            ActionKind::Stream => Action::SilenceStream,
            ActionKind::Events => match random.below(3) {
                0 => Action::DropEvents(1 + random.below_u8(3)),
                1 => Action::DuplicateEvents(1 + random.below_u8(3)),
                _ => Action::DelayEvents(random.pick(&[0, 200, 7_000])),
            },
            ActionKind::Lists => Action::IncompleteLists(1 + random.below_u8(3)),
            ActionKind::Unremovable => Action::BlockRemoval(random.below_u8(8)),
            _ => self.device_fault(kind),
        }
    }

    /// Generates a fault of the store, the agent or the device.
    fn device_fault(&mut self, kind: ActionKind) -> Action {
        let random = &mut self.random;
        let restart_delay_ms = random.pick(&[0, 10, 3_000, 60_000]);
        let durable = random.one_in(2);
        match kind {
            ActionKind::Store => Action::StoreFails(random.pick(&[
                FailingWrites::Nothing,
                FailingWrites::Everything,
                FailingWrites::ExceptDesiredState,
            ])),
            ActionKind::Stall => Action::StallStore(random.below(40_000)),
            ActionKind::Commit => Action::FailCommit(
                random.below_u8(4),
                random.pick(&[CommitFault::NotWritten, CommitFault::WrittenButFailed]),
            ),
            ActionKind::KillAgent => {
                Action::KillAgent { commit_durable: durable, restart_delay_ms }
            }
            ActionKind::CrashPoint => {
                let side = random.pick(&[Side::Before, Side::After]);
                Action::CrashPoint(1 + random.below_u8(8), side, restart_delay_ms)
            }
            ActionKind::StopAgent => Action::StopAgent(restart_delay_ms),
            ActionKind::Drain => Action::Drain(restart_delay_ms),
            ActionKind::PowerCut => Action::PowerCut {
                commit_durable: durable,
                agent_delay_ms: restart_delay_ms,
                engine_delay_ms: random.pick(&[0, 20, 5_000]),
            },
            _ => Action::WallClockJump(random.pick(&[
                -1_000_000_000,
                -7_200,
                -1,
                1,
                7_200,
                1_000_000_000,
            ])),
        }
    }

    fn call_fault(&mut self, kind: ActionKind) -> Action {
        let random = &mut self.random;
        let call_kind = random.pick(&CALL_KINDS);
        let ambiguous_error = random.pick(&AMBIGUOUS_ERRORS);
        let fault = match kind {
            ActionKind::FailedCall if random.one_in(8) => CallFault::Hangs,
            ActionKind::FailedCall => CallFault::NotExecuted(random.pick(&ERROR_KINDS)),
            ActionKind::LostResponse => CallFault::ResponseLost(ambiguous_error),
            ActionKind::LateCall => {
                let max_ms = random.pick(&[50, 1_000, 20_000, 150_000]);
                CallFault::ExecutedLate(ambiguous_error, random.below(max_ms))
            }
            _ => {
                let max_ms = random.pick(&[1_000, 10_000, 110_000]);
                CallFault::Delayed(random.below(max_ms))
            }
        };
        Action::InjectFault(call_kind, random.below_u8(3), fault)
    }

    fn apply(&mut self) -> Action {
        if self.random.one_in(6) {
            return Action::Reapply(self.random.below_u8(API_KEYS));
        }
        let count = if self.random.one_in(4) { 1 + self.random.below(4) } else { 1 };
        let mut workloads: Vec<TestWorkload> = Vec::new();
        for _ in 0..count {
            let workload = self.workload(0, API_KEYS);
            if workloads.iter().all(|other| other.key != workload.key) {
                workloads.push(workload);
            }
        }
        Action::Apply { workloads, prune: self.random.one_in(12), start: self.random.one_in(4) }
    }

    /// Generates a random workload whose key (the number that determines its name) is one of the
    /// `count` keys starting at `first`.
    fn workload(&mut self, first: u8, count: u8) -> TestWorkload {
        let image = self.random.pick(&self.images);
        let random = &mut self.random;
        // Jobs never get the restart policy `Always`, because the system would then never converge.
        let policies: &[Policy] = match image {
            Image::Job => &[Policy::OnFailure, Policy::Never],
            _ => &[Policy::Always, Policy::Always, Policy::OnFailure, Policy::Never],
        };
        TestWorkload {
            key: first + random.below_u8(count),
            image,
            version: random.below_u8(3),
            policy: random.pick(policies),
            give_up: random.one_in(4),
            fast_restart: random.one_in(3),
            label: random.below_u8(2),
            pull: random.pick(&[
                TestPullPolicy::Missing,
                TestPullPolicy::Missing,
                TestPullPolicy::EachTime,
                TestPullPolicy::NeverPull,
            ]),
            needs_disk: random.one_in(6),
            schedule: random.below_u8(3),
            rerun: random.one_in(3),
            check: random.pick(&[
                CheckMode::Disabled,
                CheckMode::Disabled,
                CheckMode::Restarts,
                CheckMode::Reports,
            ]),
            ..DEFAULTS
        }
    }

    fn files(&mut self) -> Action {
        if self.random.one_in(8) {
            return Action::NoDirectory;
        }
        if self.random.one_in(8) {
            return Action::Confirm;
        }
        let mut files = Vec::new();
        for name in 0..2 {
            let file = match self.random.below(6) {
                0 => continue,
                1 => ManifestFile::Changing,
                2 => ManifestFile::Invalid,
                n => {
                    // Let manifest files and API requests share one test workload, so that the two
                    // sources can conflict.
                    let mut workloads = vec![self.workload(API_KEYS - 1, KEYS - API_KEYS + 1)];
                    let other = self.workload(API_KEYS, KEYS - API_KEYS);
                    if n == 3 && other.key != workloads[0].key {
                        workloads.push(other);
                    }
                    ManifestFile::Valid(workloads)
                }
            };
            files.push((name, file));
        }
        Action::Files(files)
    }
}
