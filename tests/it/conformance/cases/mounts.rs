//! Conformance cases for the options of volumes and bind mounts.

use std::fs;
use std::path::Path;
use std::process::Command;

use bargee::domain::ids::EngineKind;
use bargee::domain::spec::{
    Mount, MountOptions, MountSource, Propagation, Relabel, Tmpfs, VolumeNaming,
};

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{read_log, run_to_exit, shell, with_spec};

/// A guard that makes a host directory a shared mount until the guard is dropped. A bind mount with
/// `rslave` propagation requires a shared source.
struct SharedMount<'a>(&'a Path);

impl<'a> SharedMount<'a> {
    fn new(dir: &'a Path) -> Self {
        let status =
            Command::new("mount").args(["--bind", "--make-shared"]).args([dir, dir]).status();
        assert!(status.unwrap().success());
        Self(dir)
    }
}

impl Drop for SharedMount<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(self.0).status();
    }
}

fn bind(path: &Path, target: &str, options: MountOptions) -> Mount {
    let source = MountSource::Host { path: path.display().to_string(), mounted: false };
    Mount { options, ..Mount::new(source, target) }
}

fn volume(name: &str, target: &str, options: MountOptions) -> Mount {
    Mount { options, ..Mount::new(MountSource::Volume(name.into()), target) }
}

/// No test machine has SELinux, so for `selinux` this case shows only that the mount still works.
pub fn applies_mount_options(engine: &EngineUnderTest) {
    let (shared, plain) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let _mount = SharedMount::new(shared.path());
    let (created, is_podman) = (plain.path().join("a/b"), engine.kind() == EngineKind::Podman);
    let line = "ls /etc | grep -c group; touch /created/file; \
                touch /in/file 2>/dev/null || echo read-only; stat -c %u:%g /owned; \
                grep ' /flags ' /proc/mounts | grep ' ro,' | grep -vc 'nosuid\\|nodev'; \
                grep ' /in ' /proc/self/mountinfo | grep -c master:";
    let new = with_spec(shell("mount-options", line), |spec| {
        let (selinux, propagation) = (Some(Relabel::Shared), Some(Propagation::Rslave));
        let options = MountOptions { selinux, propagation, ..MountOptions::default() };
        let naming = VolumeNaming::EngineName("Conformance_etc.1".into());
        spec.mounts = vec![
            Mount { read_only: true, ..bind(shared.path(), "/in", options) },
            bind(&created, "/created", MountOptions { create: true, ..MountOptions::default() }),
            volume(
                "etc",
                "/etc",
                MountOptions { naming, no_copy: true, ..MountOptions::default() },
            ),
        ];
        let (uid, gid) = (!is_podman).then_some((1000, 1001)).unzip();
        let (suid, dev, read_only) = (true, true, true);
        spec.security_context_mut().tmpfs = vec![
            Tmpfs { target: "/owned".into(), uid, gid, ..Tmpfs::default() },
            Tmpfs { target: "/flags".into(), suid, dev, read_only, ..Tmpfs::default() },
        ];
    });
    let id = run_to_exit(engine, &new).id;
    let output = read_log(engine, &id, None);
    if is_podman {
        // In the tests, Podman runs in its own mount namespace and does not see the shared mount.
        assert!(output.starts_with("0\nread-only\n0:0\n1\n"), "{output}");
        let inspect = engine.api().container(id.as_str()).unwrap().inspect;
        let mut mounts = inspect["Mounts"].as_array().unwrap().iter();
        assert!(mounts.any(|mount| mount["Propagation"] == "rslave"), "{inspect}");
    } else {
        assert_eq!(output, "0\nread-only\n1000:1001\n1\n1\n");
    }
    assert!(created.join("file").exists());
    engine.remove(id.as_str()).unwrap();
}

pub fn new_volume_gets_the_mode_of_the_image_directory(engine: &EngineUnderTest) {
    let new = with_spec(shell("volume-mode", "touch /tmp/file"), |spec| {
        spec.user = Some("app".into());
        spec.mounts = vec![volume("mode", "/tmp", MountOptions::default())];
    });
    let details = run_to_exit(engine, &new);
    assert_eq!(details.exit_code, 0, "{}", read_log(engine, &details.id, None));
    engine.remove(details.id.as_str()).unwrap();
}

pub fn mounts_volumes_by_their_engine_name(engine: &EngineUnderTest) {
    const NAME: &str = "Shop_db.data";
    let output_with = |name: &str, line: &str, source: &str, naming| {
        let options = MountOptions { naming, ..MountOptions::default() };
        let mounts = vec![volume(source, "/data", options)];
        let id = run_to_exit(engine, &with_spec(shell(name, line), |spec| spec.mounts = mounts)).id;
        let output = read_log(engine, &id, None);
        engine.remove(id.as_str()).unwrap();
        output
    };
    assert_eq!(engine.find_volume(NAME).unwrap(), None);
    output_with("by-name", "echo kept > /data/file", "db", VolumeNaming::EngineName(NAME.into()));
    assert_eq!(output_with("external", "cat /data/file", NAME, VolumeNaming::External), "kept\n");
    assert_eq!(engine.find_volume(NAME).unwrap().unwrap().name, NAME);
    assert_eq!(engine.find_volume("Shop_db").unwrap(), None);
    engine.remove_volume(NAME).unwrap();
    assert_eq!(engine.find_volume(NAME).unwrap(), None);
}

pub fn creates_volume_with_driver_options(engine: &EngineUnderTest) {
    let dir = tempfile::tempdir().unwrap();
    fs::File::create(dir.path().join("file")).unwrap();
    // The volume already exists when the second container is created, so it keeps the driver
    // options of the first.
    for (name, device) in [("driver-first", dir.path().to_str().unwrap()), ("driver-second", "/x")]
    {
        let pairs = [("type", "none"), ("o", "bind"), ("device", device)];
        let driver_options = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let options = MountOptions { driver_options, ..MountOptions::default() };
        let mounts = vec![volume("bound", "/data", options)];
        let new = with_spec(shell(name, "ls /data"), |spec| spec.mounts = mounts);
        let id = run_to_exit(engine, &new).id;
        assert_eq!(read_log(engine, &id, None), "file\n");
        engine.remove(id.as_str()).unwrap();
    }
    engine.remove_volume("bargee-conformance.bound").unwrap();
}
