//! Adds random dependencies to half of all simulation scripts. It uses a separate random generator,
//! so that seeds that found bugs before dependencies existed still produce the same actions.

use bargee::domain::spec::{Condition, OnUpdate};

use super::random::Random;
use crate::generate::{API_KEYS, KEYS};
use crate::script::{
    Action, DEFAULTS, ManifestFile, TestDependencies, TestDependency, TestWorkload, UserAction,
};

const CONDITIONS: [Condition; 6] = [
    Condition::Running,
    Condition::Running,
    Condition::Running,
    Condition::Healthy,
    Condition::Succeeded,
    Condition::Failed,
];
const ON_UPDATE: [OnUpdate; 3] = [OnUpdate::Restart, OnUpdate::Wait, OnUpdate::Ignore];

/// Generates the dependencies between the workloads of one simulation script.
struct DependencyGenerator {
    random: Random,
    /// A random order of the generated workloads. A workload normally depends only on earlier ones.
    order: Vec<u8>,
    /// The dependencies that each generated workload gets in most of its manifests.
    usual: Vec<TestDependencies>,
}

/// Adds dependencies to the workloads in a simulation script, and inserts actions that exercise
/// them. The scripts of half of all seeds are left unchanged.
pub fn add_dependencies(seed: u64, actions: &mut Vec<(u64, Action)>) {
    let mut random = Random::new(seed ^ 0xdeb5);
    if random.one_in(2) {
        return;
    }
    let mut order: Vec<u8> = (0..KEYS).collect();
    for n in 1..KEYS {
        order.swap(usize::from(n), usize::from(random.below_u8(n + 1)));
    }
    let mut generator = DependencyGenerator { random, order, usual: Vec::new() };
    generator.usual = (0..KEYS).map(|key| generator.generate_for(key)).collect();
    for (_, action) in &mut *actions {
        match action {
            Action::Apply { workloads, .. } => generator.assign_dependencies(workloads),
            Action::Files(files) => {
                for (_, file) in files {
                    if let ManifestFile::Valid(workloads) = file {
                        generator.assign_dependencies(workloads);
                    }
                }
            }
            _ => {}
        }
    }
    for _ in 0..=generator.random.below(8) {
        let at = usize::try_from(generator.random.below(actions.len() as u64 + 1))
            .expect("the index fits in usize");
        let action = (generator.random.below(3_000), generator.next_action());
        actions.insert(at, action);
    }
    if generator.random.one_in(2) {
        actions.insert(0, (0, generator.apply_all()));
    }
}

impl DependencyGenerator {
    fn generate_for(&mut self, key: u8) -> TestDependencies {
        let random = &mut self.random;
        let position = self.order.iter().position(|other| *other == key).unwrap_or(0);
        let mut dependencies = DEFAULTS.depends_on;
        for dependency in &mut dependencies {
            // Occasionally depend on any workload, not only an earlier one, which can create a
            // dependency cycle now or later.
            let other = match random.below(24) {
                0 => random.below_u8(KEYS),
                1..10 if position > 0 => random.pick(&self.order[..position]),
                _ => continue,
            };
            let condition = random.pick(&CONDITIONS);
            let usual = condition.default_on_update();
            let on_update = if random.one_in(3) { random.pick(&ON_UPDATE) } else { usual };
            *dependency = Some(TestDependency(other, condition, on_update));
        }
        dependencies
    }

    fn assign_dependencies(&mut self, workloads: &mut [TestWorkload]) {
        for workload in workloads {
            let usual = !self.random.one_in(3);
            workload.depends_on = match usual {
                true => self.usual[usize::from(workload.key)],
                false => self.generate_for(workload.key),
            };
        }
    }

    /// Returns a simulation action that applies, at once and with the same image version, all
    /// workloads that are managed through the API.
    fn apply_all(&mut self) -> Action {
        let version = self.random.below_u8(3);
        let mut workloads: Vec<TestWorkload> =
            (0..API_KEYS).map(|key| TestWorkload { key, version, ..DEFAULTS }).collect();
        self.assign_dependencies(&mut workloads);
        Action::apply(workloads)
    }

    fn next_action(&mut self) -> Action {
        let key = self.random.below_u8(KEYS);
        match self.random.below(5) {
            0 => Action::Request(key, UserAction::RemoveNow),
            1 => Action::Request(key, UserAction::Remove),
            2 => Action::Cascade(key, UserAction::Remove),
            3 => Action::Cascade(key, UserAction::Stop),
            _ => self.apply_all(),
        }
    }
}
