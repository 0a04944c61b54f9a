//! Tests dependencies between workloads that are defined in the manifests directory.

use super::*;
use crate::domain::reconciler::tests::directory::valid_file;
use crate::domain::status::ConditionType;

use Condition::Running;

#[test]
fn dependency_cycle_rejects_only_the_file_that_closes_it() {
    let mut world = World::new();
    let (a, b) = (dependent("a", &[("b", Running)]), dependent("b", &[("a", Running)]));
    world.scan_files(&[
        ("a.yaml", valid_file(&[&a, &standalone("x")])),
        ("c.yaml", valid_file(&[&standalone("c")])),
    ]);
    let scan_all = |world: &mut World, x: &Arc<WorkloadManifest>, b: &Arc<WorkloadManifest>| {
        let c = with_image(&standalone("c"), 2);
        let files = [
            ("a.yaml", valid_file(&[&a, x])),
            ("b.yaml", valid_file(&[b])),
            ("c.yaml", valid_file(&[&c])),
        ];
        world.scan_files(&files);
    };
    scan_all(&mut world, &standalone("x"), &b);
    assert_eq!(world.status_of("c").generation, 2, "an unrelated file should still be applied");
    let message = world.condition(ConditionType::ManifestsRejected).unwrap();
    let cycle = "/m/b.yaml: spec.dependsOn: dependency cycle: default/";
    assert!(message.starts_with(cycle) && !message.contains("a.yaml"), "{message}");
    assert_eq!(world.workload_statuses.len(), 3);
    scan_all(&mut world, &standalone("x"), &standalone("b"));
    assert_eq!(
        (world.condition(ConditionType::ManifestsRejected), world.running_count()),
        (None, 4)
    );
}

#[test]
fn rejected_file_is_applied_once_cycle_is_broken() {
    let cases: [fn(&mut World); 2] = [
        |world| drop(world.apply(&[&standalone("a")])),
        |world| {
            world.request_action("a", WorkloadAction::Remove);
        },
    ];
    for trigger in cases {
        let mut world = World::new();
        world.apply(&[&dependent("a", &[("b", Running)])]);
        world.scan_files(&[("b.yaml", valid_file(&[&dependent("b", &[("a", Running)])]))]);
        assert!(
            world.condition(ConditionType::ManifestsRejected).is_some()
                && world.workload_statuses.len() == 1
        );
        trigger(&mut world);
        assert_eq!(
            world.condition(ConditionType::ManifestsRejected),
            None,
            "the file should be applied without another scan"
        );
        assert!(world.workload_statuses.values().any(|view| view.manifest.key == key("b")));
    }
}
