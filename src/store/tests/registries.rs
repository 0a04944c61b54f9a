//! Tests that registries are persisted with their credentials, in files that only their owner can
//! read.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::domain::spec::{
    CaCertificate, Login, Password, Registries, Registry, RegistryKind, Secret,
};

fn registries(password: &str) -> Arc<Registries> {
    let registry = |name: &str, kind, password, ca| {
        let name = DnsLabel::parse(name).unwrap();
        let host = format!("{}:5000", name.as_str());
        let login = Some(Login { username: "me".to_owned(), password });
        let (ca, insecure) = (Some(ca), true);
        (name.clone(), Registry { kind, login, ca, insecure, ..Registry::new(name, host) })
    };
    let text = Password::Text(Secret::new(password));
    let (file, pem) = ("/etc/ca.pem".to_owned(), "-----BEGIN CERTIFICATE-----".to_owned());
    [
        registry("a", RegistryKind::HuggingFace, text, CaCertificate::Pem(pem)),
        registry(
            "b",
            RegistryKind::Oci,
            Password::File("/pw".to_owned()),
            CaCertificate::File(file),
        ),
    ]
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

#[test]
fn secrets_are_erased_with_the_last_workload_from_the_iofog_controller() {
    let (test_dir, secret) = (TestDir::new(), "hunter2".repeat(2_000));
    let mut store = test_dir.open().store;
    let mut all = Registries::clone(&registries(&secret));
    all.values_mut().for_each(|registry| registry.source = Source::Managed);
    let (manifest, source) = (sample_manifest("web", &secret), Source::Managed);
    let record = WorkloadRecord { manifest, source, ..minimal_record(1) };
    let local = minimal_record(2);
    commit_ok(
        &mut store,
        true,
        vec![insert(&record), insert(&local), Write::Registries(all.into())],
    );
    crate::store::database::checkpoint(store.connection.as_ref().unwrap()).unwrap();
    let record = WorkloadRecord { desired: Desired::Deleted, ..record };
    commit_ok(&mut store, true, vec![update(&record), Write::Registries(Arc::default())]);
    commit_ok(&mut store, false, vec![Write::Delete(record.uid)]);
    for name in test_dir.file_names().iter().filter(|name| !name.starts_with("reserve")) {
        let bytes = fs::read(test_dir.file(name)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("hunter2"), "{name}");
    }
    drop(store);
    let opened = test_dir.open();
    assert_eq!((opened.records, opened.notices), (vec![local], Vec::new()));
}
