//! Tests that registries are persisted with their credentials, in files that only their owner can
//! read.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::domain::spec::{Login, Password, Registries, Registry, Secret};

fn registries(password: &str) -> Arc<Registries> {
    let registry = |name: &str, password| {
        let name = DnsLabel::parse(name).unwrap();
        let host = format!("{}:5000", name.as_str());
        let login = Some(Login { username: "me".to_owned(), password });
        let (source, origin, insecure) = (Source::Local, None, true);
        let ca = Some("/etc/ca.pem".to_owned());
        (name.clone(), Registry { name, host, login, ca, insecure, source, origin })
    };
    let text = Password::Text(Secret::new(password));
    [registry("a", text), registry("b", Password::File("/pw".to_owned()))]
        .into_iter()
        .collect::<Registries>()
        .into()
}

#[test]
fn registries_are_persisted_in_owner_only_files() {
    let test_dir = TestDir::new();
    let mut store = test_dir.open().store;
    commit_ok(&mut store, true, vec![Write::Registries(registries("hunter2"))]);
    for name in test_dir.file_names() {
        let mode = fs::metadata(test_dir.file(&name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
    drop(store);
    assert_eq!(test_dir.open().registries, registries("hunter2"));
}

#[test]
fn lost_registries_are_restored_from_snapshot() {
    let test_dir = TestDir::new();
    let mut store = test_dir.open().store;
    commit_ok(&mut store, true, vec![Write::Registries(registries("hunter2"))]);
    drop(store);
    test_dir.sql("UPDATE meta SET value = 'x' WHERE key = 'registries'");
    assert_eq!(test_dir.open().registries, registries("hunter2"));
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    let opened = test_dir.open();
    assert_eq!(opened.registries, registries("hunter2"));
    assert!(!opened.notices.concat().contains("hunter2"), "{:?}", opened.notices);
    drop(opened);
    // A healthy database supplies the registries when the backup file `workloads.json` is missing.
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    assert_eq!(test_dir.open().registries, registries("hunter2"));
    assert!(test_dir.file_names().contains(&"workloads.json".to_owned()));
}

#[test]
fn next_commit_undoes_registry_change_with_unknown_outcome() {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, true, vec![Write::Registries(registries("before"))]);
    let change = commit(true, vec![Write::Registries(registries("after"))]);
    readback::commit_with_unknown_outcome(&test_dir, &mut opened, &[change], true);
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    drop(opened);
    assert_eq!(test_dir.open().registries, registries("before"));
}
