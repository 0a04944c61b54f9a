//! Adds host ports, tmpfs mounts, `remove-first`, `onFailure: keep`, a disk that fills up and an
//! engine that needs a restart to simulation scripts. Each is in about a third of all scripts.

use bargee::domain::runtime::EngineErrorKind::RestartRequired;

use super::random::Random;
use crate::generate::{API_KEYS, KEYS};
use crate::script::{Action, CallKind, DEFAULTS, Image, ManifestFile, TestWorkload};

type Actions = Vec<(u64, Action)>;

/// The images of the workloads that are applied together. Some of them make an update fail.
const IMAGES: [Image; 8] = [
    Image::App,
    Image::App,
    Image::App,
    Image::App,
    Image::SlowToStop,
    Image::DelayedCrash,
    Image::AlmostStable,
    Image::Unpullable,
];

/// Adds a random subset of the features to a simulation script.
pub fn add_features(seed: u64, actions: &mut Actions) {
    let mut random = Random::new(seed ^ 0xfea7);
    let [ports, tmpfs, remove_first, full_disk] = [(); 4].map(|()| random.one_in(3));
    let keeps_updates = seed.is_multiple_of(3);
    if ports || remove_first {
        insert(&mut random, actions, apply_together);
    }
    if full_disk {
        insert(&mut random, actions, |random| Action::FillDisk(random.pick(&[80, 88, 99])));
        insert(&mut random, actions, |random| Action::PullImage(random.below_u8(39)));
    }
    let mut port_by_key: Vec<u16> = (80..).take(KEYS.into()).collect();
    let mut assign = |workloads: &mut Vec<TestWorkload>| {
        // Rotate the ports of workloads that are applied together.
        for pair in workloads.windows(2).filter(|_| !random.one_in(3)) {
            port_by_key.swap(pair[0].key.into(), pair[1].key.into());
        }
        for workload in workloads {
            // Sometimes publish no port, or one that may belong to another workload.
            let (usual, any) = (port_by_key[usize::from(workload.key)], random.pick(&port_by_key));
            let port = random.pick(&[usual, usual, usual, usual, any, 0]);
            workload.port = if ports { port } else { 0 };
            workload.tmpfs = tmpfs && !random.one_in(4);
            workload.remove_first = remove_first && !random.one_in(4);
            workload.keeps_updates = keeps_updates && workload.key.is_multiple_of(2);
        }
    };
    for (_, action) in actions.iter_mut() {
        match action {
            Action::Apply { workloads, .. } => assign(workloads),
            Action::Files(files) => {
                for (_, file) in files {
                    if let ManifestFile::Valid(workloads) = file {
                        assign(workloads);
                    }
                }
            }
            _ => {}
        }
    }
    if random.one_in(3) {
        insert(&mut random, actions, |_| {
            Action::FailCalls(CallKind::Start, RestartRequired, 60_000)
        });
    }
}

/// Inserts a few actions at random positions of a simulation script.
fn insert(random: &mut Random, actions: &mut Actions, generate: fn(&mut Random) -> Action) {
    for _ in 0..2 + random.below(4) {
        let at = usize::try_from(random.below(actions.len() as u64)).expect("the index fits");
        actions.insert(at, (random.below(60_000), generate(random)));
    }
}

/// Returns an action that applies most of the workloads that are managed through the API.
fn apply_together(random: &mut Random) -> Action {
    let skipped = random.below_u8(2 * API_KEYS);
    let workloads = (0..API_KEYS).filter(|key| *key != skipped).map(|key| TestWorkload {
        key,
        image: random.pick(&IMAGES),
        version: random.below_u8(3),
        ..DEFAULTS
    });
    Action::apply(workloads.collect())
}
