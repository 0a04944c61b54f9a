//! Tests of mount options, tmpfs options, `envFile` and `configs`.

use std::collections::BTreeSet;

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::limits::CONFIGS_BYTES;

fn with(line: &str) -> WorkloadManifest {
    accepted(&workload(&format!("  {line}\n")))
}

#[test]
fn each_option_is_stored_and_changes_the_spec_hash() {
    let mut hashes = BTreeSet::new();
    for line in [
        "volumes: ['/a:/b']",
        "volumes: ['/a:/b:z']",
        "volumes: ['/a:/b:Z']",
        "volumes: ['/a:/b:create']",
        "volumes: ['/a:/b:private']",
        "volumes: ['/a:/b:rprivate']",
        "volumes: ['/a:/b:slave']",
        "volumes: ['/a:/b:rslave']",
        "volumes: ['/a:/b:shared']",
        "volumes: ['/a:/b:rshared']",
        "volumes: ['a:/b']",
        "volumes: ['a:/b:nocopy']",
        "volumes: ['a:/b:external']",
        "volumes: [{source: a, target: /b, engineName: Shop_a.1}]",
        "volumes: [{source: a, target: /b, driver: rclone}]",
        "volumes: [{source: a, target: /b, driverOptions: {type: nfs, o: ''}}]",
        "tmpfs: [/a]",
        "tmpfs: ['/a:uid=1']",
        "tmpfs: ['/a:gid=1']",
        "tmpfs: ['/a:suid']",
        "tmpfs: ['/a:dev']",
        "tmpfs: ['/a:ro']",
        "envFile: /a",
        "envFile: [/a, /b]",
        "configs: [{target: /a, content: ''}]",
        "configs: [{target: /b, content: ''}]",
        "configs: [{target: /a, content: \"x\\n\"}]",
        "configs: [{target: /a, content: '', mode: 0400}]",
        "configs: [{target: /a, content: '', uid: 1}]",
        "configs: [{target: /a, content: '', gid: 1}]",
    ] {
        let manifest = with(line);
        assert_eq!(parse_stored(&manifest.json).as_ref(), Ok(&manifest), "{line}");
        assert!(hashes.insert(spec_hash(&manifest).as_str().to_owned()), "{line}");
    }
}

#[test]
fn equivalent_spellings_give_the_same_manifest() {
    for (short, long) in [
        (
            "volumes: ['/a:/b:create,rslave,Z,ro']",
            "volumes: [{source: /a, target: /b, readOnly: true, selinux: Z, propagation: rslave, \
             create: true}]",
        ),
        (
            "volumes: ['a:/b:nocopy,external']",
            "volumes: [{source: a, target: /b, external: true, noCopy: true}]",
        ),
        ("volumes: ['a:/b']", "volumes: [{source: a, target: /b, driver: local}]"),
        ("tmpfs: [/a]", "tmpfs: ['/a:rw,noexec,nosuid,nodev']"),
        ("envFile: [/b, /a]", "envFile: [/a, /b, /a]"),
    ] {
        assert_eq!(with(short), with(long));
    }
}

#[test]
fn rejects_contradictory_mounts() {
    let volume = |keys: &str| format!("volumes: [{{target: /b, {keys}}}]");
    let random_name = "0".repeat(64);
    let large = "x".repeat(CONFIGS_BYTES + 1);
    for (line, error) in [
        (volume("source: a, create: true"), "'create' option is only allowed for host paths"),
        (volume("source: /a, engineName: a"), "'engineName' option is only allowed for volumes"),
        (volume("source: /a, create: true, mounted: true"), "would hide the missing disk"),
        (volume("source: a, external: true, engineName: b"), "is not allowed with external"),
        (volume("source: a, external: true, driver: x"), "is never created"),
        (volume("source: a, engineName: ../a"), "a volume name must have"),
        (volume("source: '/a:a', selinux: z"), "a path with a colon"),
        (volume("source: a, engineName: bargee-shop._db_data"), "an anonymous volume"),
        (format!("volumes: ['{random_name}:/b:external']"), "an anonymous volume"),
        ("volumes: ['/a:/b:z,Z']".into(), "not a valid combination"),
        ("volumes: ['/a:/b:xx']".into(), "not a valid combination"),
        ("envFile: web.env".into(), "must be an absolute path"),
        ("configs: [{target: /a, content: x, mode: 4755}]".into(), "at most 0777"),
        ("configs: [{target: /a, content: x}]\n  tmpfs: [/a/]".into(), "is also the target"),
        (format!("configs: [{{target: /a, content: {large}}}]"), "more than 512 KiB"),
    ] {
        let errors = parse_files(&[("f.yaml", &workload(&format!("  {line}\n")))]).unwrap_err();
        assert!(matches!(&errors[..], [found] if found.contains(error)), "{line:.80}: {errors:?}");
    }
}

/// A mount in the short form is one YAML node, but about ten when it is stored.
#[test]
fn manifest_with_many_short_mounts_can_be_read_back() {
    let mounts: Vec<_> = (0..10_000).map(|number| format!("'a:/{number}:z'")).collect();
    let manifest = with(&format!("volumes: [{}]", mounts.join(",")));
    assert_eq!(crate::manifest::parse_stored(&manifest.json).unwrap().spec.mounts.len(), 10_000);
}

#[test]
fn only_a_writer_of_the_same_data_at_the_same_path_conflicts() {
    use crate::domain::runtime::other_writers::{UnmanagedContainer, WritableMount, find_conflict};
    let mounts = [(None, "/srv/pg", "/data/"), (Some("pg"), "/v", "/db"), (None, "/dev", "/dev")];
    let mounts = mounts.map(|(volume, source, target)| WritableMount {
        volume: volume.map(str::to_owned),
        source: source.to_owned(),
        target: target.to_owned(),
    });
    let compose_project = Some("my_app".to_owned());
    let others = [UnmanagedContainer { name: "pg".into(), compose_project, mounts: mounts.into() }];
    for (line, conflicts) in [
        ("compose: {project: my_app}", true),
        ("compose: {project: my-app}", false),
        ("volumes: ['/srv/pg:/data']", true),
        ("volumes: ['/srv/pg:/data:ro']", false),
        ("volumes: ['/srv/pg:/backup']", false),
        ("volumes: ['/srv/other:/data']", false),
        ("volumes: [{source: a, target: /data, driverOptions: {o: bind, device: /srv/pg}}]", true),
        ("volumes: [{source: a, target: /db, engineName: pg}]", true),
        ("volumes: ['pg:/db']", false),
        ("volumes: ['pg:/db:external']", false),
        ("volumes: ['/dev:/dev']", false),
    ] {
        let conflict = find_conflict(&with(line), &others, |a, b| Ok::<_, ()>(a == b));
        assert_eq!(conflict.unwrap().is_some(), conflicts, "{line}");
    }
}
