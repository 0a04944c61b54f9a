//! Warns, when manifests are applied, about dependencies that may never become healthy.

use crate::domain::ids::WorkloadKey;
use crate::domain::spec::{Condition, HealthCheck, Test, WorkloadManifest};

/// Returns a warning for each `applied` workload that waits for a dependency to become `healthy`,
/// if the dependency's manifest has no health check. This is not an error, because the dependency's
/// image may define one.
///
/// `existing` finds the manifest of a workload that is not among `applied`. `image_has_check`
/// returns true if a manifest's image is known to define a health check.
pub fn missing_health_checks<'a>(
    applied: &[&'a WorkloadManifest],
    existing: impl Fn(&WorkloadKey) -> Option<&'a WorkloadManifest>,
    image_has_check: impl Fn(&WorkloadManifest) -> bool,
) -> Vec<String> {
    let warning = |dependent: &WorkloadKey, key: &WorkloadKey| {
        let other = applied.iter().copied().find(|other| other.key == *key);
        let other = other.or_else(|| existing(key))?;
        let problem = match &other.spec.health_check {
            Some(HealthCheck::On(check)) if check.test != Test::Image => return None,
            Some(HealthCheck::Off) => "its health check is disabled, so the wait will not end",
            _ if image_has_check(other) => return None,
            _ => "it has no healthCheck test, so the wait ends only if its image defines one",
        };
        Some(format!("{dependent} waits for {key} to be healthy, but {problem}"))
    };
    let mut warnings = Vec::new();
    for manifest in applied {
        let all = manifest.spec.depends_on.iter();
        let healthy = all.filter(|(_, dependency)| dependency.condition == Condition::Healthy);
        warnings.extend(healthy.filter_map(|(key, _)| warning(&manifest.key, key)));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::dependencies::unsatisfiable::tests::new_status;
    use crate::domain::spec::{Check, Dependency};

    #[test]
    fn warns_unless_the_dependency_is_known_to_have_a_health_check() {
        let on = || Some(HealthCheck::On(Check::new(Test::Shell("true".into()))));
        for (condition, check, image_has_check, expected) in [
            (Condition::Healthy, None, false, 1),
            (Condition::Healthy, None, true, 0),
            (Condition::Healthy, Some(HealthCheck::Off), true, 1),
            (Condition::Healthy, on(), false, 0),
            (Condition::Running, None, false, 0),
        ] {
            let old_db = WorkloadManifest::clone(&new_status().manifest);
            let (mut db, mut web) = (old_db.clone(), old_db.clone());
            db.spec.health_check = check;
            web.key = WorkloadKey::parse("shop/web").unwrap();
            let dependency = Dependency::new(condition);
            web.spec.depends_on.insert(db.key.clone(), dependency);
            let together =
                missing_health_checks(&[&web, &db], |_| Some(&old_db), |_| image_has_check);
            let alone = missing_health_checks(&[&web], |_| Some(&db), |_| image_has_check);
            assert_eq!((together.len(), alone.len()), (expected, expected), "{:?}", db.spec);
        }
    }
}
