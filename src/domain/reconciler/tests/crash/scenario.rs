//! The scenarios of the crash recovery tests, and a model that predicts their end state from the
//! acknowledged requests.

use std::sync::Arc;

use super::super::*;
use crate::domain::ids::{ContainerName, Uid};
use crate::domain::record::Desired;
use crate::domain::spec::hash::spec_hash;
use crate::limits;

/// A request or external event in a crash scenario. Each scenario has a single workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScenarioStep {
    /// Applies the workload with this image. The image name selects the behavior: `refused...`
    /// cannot be created, `crashing...` exits immediately, `brief...` exits after 3 s, and
    /// `proving...` after 29 s.
    Apply(&'static str),
    Action(WorkloadAction),
    /// The workload's process exits with code 1.
    Exit,
    /// The workload's container is removed outside the agent.
    Vanish,
    /// A container appears that has this agent's labels but no workload record or journal entry.
    Orphan(ContainerState),
}

/// A crash scenario. The `setup` steps bring the workload into a known state, then the `steps` run
/// while the agent may crash.
#[derive(Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub setup: &'static [ScenarioStep],
    pub steps: &'static [ScenarioStep],
}

use ScenarioStep::{Apply, Exit, Orphan, Vanish};

const START: ScenarioStep = ScenarioStep::Action(WorkloadAction::Start);
const STOP: ScenarioStep = ScenarioStep::Action(WorkloadAction::Stop);
const RESTART: ScenarioStep = ScenarioStep::Action(WorkloadAction::Restart);
const REBUILD: ScenarioStep = ScenarioStep::Action(WorkloadAction::Rebuild);
const REMOVE: ScenarioStep = ScenarioStep::Action(WorkloadAction::Remove);

/// The crash recovery test scenarios whose steps run one after another.
pub const SCENARIOS: &[Scenario] = &[
    Scenario { name: "create", setup: &[], steps: &[Apply("a:1")] },
    Scenario { name: "restart after exit", setup: &[Apply("a:1")], steps: &[Exit] },
    Scenario { name: "stop", setup: &[Apply("a:1")], steps: &[STOP] },
    Scenario { name: "start", setup: &[Apply("a:1"), STOP], steps: &[START] },
    Scenario { name: "restart", setup: &[Apply("a:1")], steps: &[RESTART] },
    Scenario { name: "rebuild", setup: &[Apply("a:1")], steps: &[REBUILD] },
    Scenario {
        name: "rebuild after rejected update",
        setup: &[Apply("a:1"), Apply("refused:2")],
        steps: &[REBUILD],
    },
    Scenario { name: "rebuild stopped", setup: &[Apply("a:1"), STOP], steps: &[REBUILD] },
    Scenario { name: "update", setup: &[Apply("a:1")], steps: &[Apply("a:2")] },
    Scenario { name: "rejected update", setup: &[Apply("a:1")], steps: &[Apply("refused:2")] },
    Scenario { name: "crashing update", setup: &[Apply("a:1")], steps: &[Apply("crashing:2")] },
    Scenario { name: "brief update", setup: &[Apply("a:1")], steps: &[Apply("brief:2")] },
    Scenario {
        name: "update failing after 29 s",
        setup: &[Apply("a:1")],
        steps: &[Apply("proving:2")],
    },
    Scenario { name: "replace", setup: &[Apply("a:1"), Apply("a:2")], steps: &[Apply("a:3")] },
    Scenario { name: "remove", setup: &[Apply("a:1")], steps: &[REMOVE] },
    Scenario { name: "remove stopped", setup: &[Apply("a:1"), STOP], steps: &[REMOVE] },
    Scenario { name: "recreate", setup: &[Apply("a:1")], steps: &[Vanish] },
    Scenario { name: "remove and apply", setup: &[Apply("a:1")], steps: &[REMOVE, Apply("a:2")] },
    Scenario { name: "orphan", setup: &[], steps: &[Orphan(ContainerState::Created)] },
    Scenario {
        name: "running orphan",
        setup: &[Apply("a:1")],
        steps: &[Orphan(ContainerState::Running)],
    },
    Scenario { name: "two applies", setup: &[Apply("a:1")], steps: &[Apply("a:2"), Apply("a:3")] },
    Scenario { name: "stop and start", setup: &[Apply("a:1")], steps: &[STOP, START] },
    Scenario {
        name: "update stopped",
        setup: &[Apply("a:1"), STOP],
        steps: &[Apply("a:2"), START],
    },
];

/// Two-step scenarios in which the second request can arrive while the first is still in progress.
pub const OVERLAPPING_SCENARIOS: &[Scenario] = &[
    Scenario { name: "apply and remove", setup: &[], steps: &[Apply("a:1"), REMOVE] },
    Scenario { name: "apply and stop", setup: &[], steps: &[Apply("a:1"), STOP] },
    Scenario { name: "apply twice", setup: &[], steps: &[Apply("a:1"), Apply("a:2")] },
    Scenario { name: "update twice", setup: &[Apply("a:1")], steps: &[Apply("a:2"), Apply("a:3")] },
    Scenario {
        name: "update and revert",
        setup: &[Apply("a:1")],
        steps: &[Apply("a:2"), Apply("a:1")],
    },
    Scenario { name: "update and stop", setup: &[Apply("a:1")], steps: &[Apply("a:2"), STOP] },
    Scenario { name: "update and remove", setup: &[Apply("a:1")], steps: &[Apply("a:2"), REMOVE] },
    Scenario {
        name: "crash and remove",
        setup: &[Apply("a:1")],
        steps: &[Apply("crashing:2"), REMOVE],
    },
    Scenario { name: "remove and apply", setup: &[Apply("a:1")], steps: &[REMOVE, Apply("a:2")] },
    Scenario {
        name: "restart and update",
        setup: &[Apply("a:1")],
        steps: &[RESTART, Apply("a:2")],
    },
    Scenario { name: "rebuild twice", setup: &[Apply("a:1")], steps: &[REBUILD, REBUILD] },
    Scenario {
        name: "update and rebuild",
        setup: &[Apply("a:1")],
        steps: &[Apply("a:2"), REBUILD],
    },
    Scenario {
        name: "rebuild and update",
        setup: &[Apply("a:1")],
        steps: &[REBUILD, Apply("a:2")],
    },
    Scenario { name: "rebuild and stop", setup: &[Apply("a:1")], steps: &[REBUILD, STOP] },
    Scenario { name: "rebuild and remove", setup: &[Apply("a:1")], steps: &[REBUILD, REMOVE] },
    Scenario {
        name: "brief update and another",
        setup: &[Apply("a:1")],
        steps: &[Apply("brief:2"), Apply("a:3")],
    },
    Scenario {
        name: "brief update and revert",
        setup: &[Apply("a:1")],
        steps: &[Apply("brief:2"), Apply("a:1")],
    },
    Scenario {
        name: "brief update and restart",
        setup: &[Apply("a:1")],
        steps: &[Apply("brief:2"), RESTART],
    },
    Scenario {
        name: "brief update and stop",
        setup: &[Apply("a:1")],
        steps: &[Apply("brief:2"), STOP],
    },
    Scenario {
        name: "brief update and rebuild",
        setup: &[Apply("a:1")],
        steps: &[Apply("brief:2"), REBUILD],
    },
    Scenario { name: "stop and remove", setup: &[Apply("a:1")], steps: &[STOP, REMOVE] },
];

/// An acceptable state of a crash scenario's workload after the system has converged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedState {
    /// The workload expected at the end of a crash test, or `None` if it should not exist.
    pub workload: Option<ExpectedWorkload>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpectedWorkload {
    pub uid: Uid,
    /// The image in the last applied manifest.
    pub desired_image: &'static str,
    /// The image that should be running. After a failed update this is the previous image.
    pub running_image: &'static str,
    pub desired: Desired,
    /// The earliest container start time that the crash test accepts, in milliseconds on the
    /// engine's clock.
    pub started_after_ms: u64,
}

/// Returns the name and state of a fake container that has this agent's labels but belongs to no
/// workload.
pub fn orphan(phase: ContainerState) -> (String, FakeContainer) {
    let name = "bargee-orphan-00000001";
    let labels = OwnerLabels {
        uid: Uid::new("no-workload"),
        key: workload("orphan", |_| {}).key.clone(),
        container_name: ContainerName::new(name),
        generation: 1,
        spec_hash: spec_hash(&scenario_manifest("a:1")),
        store: StoreId::new("0123456789abcdef"),
        node: "node".to_owned(),
        namespace_owners: Box::default(),
        gpus: Box::default(),
    };
    (name.to_owned(), fake_container("orphan", labels, phase))
}

/// Builds the manifest of the scenario's workload with the given image.
pub fn scenario_manifest(image: &str) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = image.to_owned())
}

impl ExpectedState {
    /// Returns the workload state that the crash test expects once the scenario step `step` has
    /// taken effect.
    pub fn after(&self, step: &ScenarioStep, uid: &Uid, now: u64) -> Self {
        let mut workload = self.workload.clone();
        match step {
            Apply(image) => {
                let works = image.starts_with('a');
                let running_image = workload
                    .as_ref()
                    .filter(|_| !works)
                    .map_or(*image, |workload| workload.running_image);
                let (uid, desired, after) = match &workload {
                    Some(w) => (w.uid.clone(), w.desired, w.started_after_ms),
                    None => (uid.clone(), Desired::Running, 0),
                };
                workload = Some(ExpectedWorkload {
                    uid,
                    desired_image: image,
                    running_image,
                    desired,
                    started_after_ms: after,
                });
            }
            ScenarioStep::Action(WorkloadAction::Remove) => workload = None,
            ScenarioStep::Action(action) => {
                if let Some(w) = &mut workload {
                    w.desired = match action {
                        WorkloadAction::Stop => Desired::Stopped,
                        _ => Desired::Running,
                    };
                    let rebuilt =
                        *action == WorkloadAction::Rebuild && w.desired_image.starts_with('a');
                    if rebuilt || *action == WorkloadAction::Restart {
                        w.started_after_ms = now;
                    }
                }
            }
            Orphan(_) => {}
            Exit | Vanish => {
                if let Some(w) = &mut workload {
                    w.started_after_ms = now;
                }
            }
        }
        Self { workload }
    }
}

impl Scenario {
    /// Returns true if no container in this scenario exits or vanishes without being stopped by the
    /// agent.
    pub fn has_no_unrequested_exits(&self) -> bool {
        let mut all = self.setup.iter().chain(self.steps);
        let exits_by_itself = |image: &str| {
            ["crashing", "brief", "proving"].iter().any(|prefix| image.starts_with(prefix))
        };
        !all.any(|step| {
            matches!(step, Exit | Vanish) || matches!(step, Apply(image) if exits_by_itself(image))
        })
    }

    /// Returns true if the crash test scenario injects no container that belongs to no workload.
    pub fn has_no_orphans(&self) -> bool {
        !self.steps.iter().any(|step| matches!(step, Orphan(_)))
    }

    /// Returns the time in milliseconds within which the agent issues every commit and engine call
    /// that this scenario causes.
    pub fn duration_ms(&self) -> u64 {
        if self.has_no_orphans() { 60_000 } else { 2 * limits::ORPHAN_GRACE_MS }
    }
}
