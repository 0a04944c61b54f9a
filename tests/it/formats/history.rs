//! Checks that the agent reads each workload's manifest history from a data directory with schema
//! version 13, and creates a history when it migrates an older data directory.

use bargee::manifest;

use super::{DataDir, record};

#[test]
fn history_of_manifests_is_loaded() {
    let directory = DataDir::copy_of("data-dir-v13");
    let opened = directory.open();
    assert_eq!(opened.notices, [""; 0]);
    let web = record(&opened, "shop/web");
    let history = opened.store.history(&web.uid, &manifest::parse_stored).unwrap();
    let summary = history.iter().map(|it| (it.generation, it.failed, it.applied_at_ms > 0));
    assert_eq!(summary.collect::<Vec<_>>(), [(1, false, true), (2, true, true), (3, false, true)]);
    assert!(history[0].manifest.spec.env_files["TOKEN"].secret_digest.is_some());
    assert_eq!(history[2].manifest, web.manifest);
}

#[test]
fn upgraded_workload_starts_with_its_current_manifest() {
    let directory = DataDir::from_fixture();
    let opened = directory.open();
    for record in &opened.records {
        let history = opened.store.history(&record.uid, &manifest::parse_stored).unwrap();
        let [only] = &history[..] else { panic!("{history:?}") };
        assert_eq!((only.generation, &only.manifest), (record.generation, &record.manifest));
        assert_eq!(only.applied_at_ms == 0, record.generation > 1);
    }
}
