//! Tests that models and knowledge bases are persisted, and recovered from `workloads.json`.

use super::*;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::store::rows::catalog::{decode, encode};

/// Models and knowledge bases in the format of schema version 12, which later versions must still
/// read.
const STORED: &str = concat!(
    r#"[{"kind":"model","name":"a","source":"managed","controllerId":"7","#,
    r#""spec":{"registry":"iofog-3","repo":"acme/a","revision":"v1","files":["*.gguf"],"#,
    r#""format":"gguf"},"content":{"digest":"sha256:00","resolvedRevision":"abc","#,
    r#""isFloating":true,"totalBytes":9}},"#,
    r#"{"kind":"knowledge","name":"a","source":"directory","origin":{"file":"a.yaml"},"#,
    r#""spec":{"registry":"docker-hub","repo":"acme/b","revision":null,"files":[],"#,
    r#""format":null},"needsPull":true,"previousSpec":{"registry":"docker-hub","#,
    r#""repo":"acme/c","revision":null,"files":[],"format":null}}]"#,
);

fn items() -> Arc<StoredCatalog> {
    Arc::new(decode(STORED).unwrap())
}

#[test]
fn stored_format_of_catalog_items_is_stable() {
    assert_eq!(encode(&items()), STORED);
}

#[test]
fn catalog_items_survive_the_loss_of_either_file() {
    let test_dir = TestDir::new();
    commit_ok(&mut test_dir.open().store, true, vec![Write::Catalog(items())]);
    test_dir.sql("UPDATE meta SET value = 'x' WHERE key = 'catalog'");
    assert_eq!(test_dir.open().catalog, items());
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    assert_eq!(test_dir.open().catalog, items());
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    assert_eq!(test_dir.open().catalog, items());
    assert!(test_dir.file_names().contains(&"workloads.json".to_owned()));
}

#[test]
fn next_commit_undoes_catalog_change_with_unknown_outcome() {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, true, vec![Write::Catalog(items())]);
    let removal = commit(true, vec![Write::Catalog(Arc::default())]);
    readback::commit_with_unknown_outcome(&test_dir, &mut opened, &[removal], true);
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    drop(opened);
    assert_eq!(test_dir.open().catalog, items());
}

#[test]
fn only_a_commit_that_removes_a_model_may_use_the_removal_reserve() {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    let [declare, remove] =
        [items(), Arc::default()].map(|all| commit(true, vec![Write::Catalog(all)]));
    assert!(!declare.is_part_of_removal(opened.store.catalog()));
    commit_ok(&mut opened.store, true, declare.writes);
    assert!(remove.is_part_of_removal(opened.store.catalog()));
}
