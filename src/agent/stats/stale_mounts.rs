//! Compares the bind mounts and devices of running containers with what the host has at their
//! paths now. The comparison uses `/proc`, so it needs no engine call and no saved state.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::domain::protocol::Event;
use crate::domain::runtime::{MountCheck, StaleMount};
use crate::domain::spec::MountSource;
use crate::domain::status::WorkloadStatus;
use crate::os::cgroup;
use crate::os::mount_table::MountTable;
use crate::os::path_guard::{self, Guard};

/// Checks the running containers of `statuses`. Returns `None` if none of them can be checked.
pub fn check<'a>(statuses: impl Iterator<Item = &'a Arc<WorkloadStatus>>) -> Option<Event> {
    let checks: Vec<MountCheck> = statuses.filter_map(|status| check_workload(status)).collect();
    (!checks.is_empty()).then_some(Event::MountsChecked(checks))
}

fn check_workload(status: &WorkloadStatus) -> Option<MountCheck> {
    let (spec, pid) = (&status.manifest.spec, status.container.pid);
    let binds = spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Host { path, .. } => Some((path, &mount.target)),
        MountSource::Volume(_) => None,
    });
    let (binds, devices) = (binds.collect::<Vec<_>>(), &spec.security_context.devices);
    if binds.is_empty() && devices.is_empty()
        || status.observed_generation != status.generation
        || !cgroup::is_in_container(Path::new("/proc"), pid, status.container.id.as_ref()?.as_str())
    {
        return None;
    }
    let inside = Arc::new(MountTable::of_process(pid).ok()?);
    let binds = binds.into_iter().filter_map(|(path, target)| {
        let (inside, target) = (Arc::clone(&inside), PathBuf::from(target));
        compare(path, move |guard, real| is_bind_replaced(guard.mounts(), real, &inside, &target))
    });
    let devices = devices.iter().filter_map(|device| {
        let target = PathBuf::from(&device.target);
        compare(&device.path, move |guard, real| is_device_replaced(guard, real, pid, &target))
    });
    // An unavailable path comes first, because the container could not be started again.
    let stale = binds.chain(devices).min_by_key(|stale| matches!(stale, StaleMount::Replaced(_)));
    Some(MountCheck { uid: status.uid.clone(), pid, stale })
}

/// Calls `is_replaced` with the real path of the host path `path`.
fn compare(
    path: &str,
    is_replaced: impl FnOnce(&Guard, &Path) -> io::Result<bool> + Send + 'static,
) -> Option<StaleMount> {
    let source = PathBuf::from(path);
    match path_guard::run_guarded(move |guard| is_replaced(guard, &guard.resolve(&source)?)) {
        Ok(is_replaced) => is_replaced.then(|| StaleMount::Replaced(path.to_owned())),
        // The engine may have access where the agent has none.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => None,
        Err(error) => {
            Some(StaleMount::Unavailable { path: path.to_owned(), cause: error.to_string() })
        }
    }
}

/// Returns true if the container whose mounts are `inside` has something else at `target` than the
/// `host` has at `source`. Fails if the file system that the container has was unmounted.
fn is_bind_replaced(
    host: &MountTable,
    source: &Path,
    inside: &MountTable,
    target: &Path,
) -> io::Result<bool> {
    let root = |table: &MountTable| {
        table.containing(Path::new("/")).map(|mount| (mount.device.clone(), mount.root.clone()))
    };
    // An idle automount expires and returns unchanged. With a runtime that isolates containers in
    // virtual machines, the container's process is one of the host's.
    let Some(current) = host
        .containing(source)
        .filter(|mount| mount.kind != "autofs" && root(host) != root(inside))
    else {
        return Ok(false);
    };
    let expected = current.root.join(source.strip_prefix(&current.point).unwrap_or(source));
    if inside.iter().any(|mount| mount.device == current.device && mount.root == expected) {
        return Ok(false);
    }
    // The image may have symlinks on the way to the target, such as `/var/run`.
    let exact = inside.iter().find(|mount| mount.point == target);
    match exact.or_else(|| inside.iter().find(|it| it.point.file_name() == target.file_name())) {
        Some(old) if current.is_root() && old.device != current.device => {
            Err(io::Error::other("its file system was unmounted"))
        }
        old => Ok(old.is_some()),
    }
}

/// Returns true if the container of process `pid` has another device at `target` than the host has
/// at `source`, as after a USB device was plugged in again.
fn is_device_replaced(guard: &Guard, source: &Path, pid: u32, target: &Path) -> io::Result<bool> {
    let number = |meta: fs::Metadata| {
        let kind = meta.file_type();
        (kind.is_char_device() || kind.is_block_device()).then(|| meta.rdev())
    };
    let Some(current) = number(fs::metadata(source)?) else { return Ok(false) };
    let (mut path, mut old) = (PathBuf::from(format!("/proc/{pid}/root")), None);
    guard.enter(&path)?;
    for name in target.iter().skip(1) {
        path.push(name);
        // A container's symlink would be resolved on the host.
        let Some(meta) = fs::symlink_metadata(&path).ok().filter(|meta| !meta.is_symlink()) else {
            return Ok(false);
        };
        old = number(meta);
    }
    Ok(old.is_some_and(|old| old != current))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bind_is_compared_by_file_system_and_path_within_it() {
        let host = MountTable::parse(
            b"1 0 8:1 /@ / rw - btrfs /dev/sda1 rw\n\
              2 1 0:40 /export /nas rw - nfs4 nas:/export rw\n\
              3 1 0:41 / /idle rw - autofs systemd-1 rw\n",
        );
        for (source, mounted, expected) in [
            ("/etc/a", "8:1 /@/etc/a /var/run/x", Some(false)),
            ("/etc/a", "8:1 /@/etc/a//deleted /var/run/x", Some(true)),
            ("/etc/a", "8:1 /@/etc/a.bak /run/x", Some(true)),
            ("/etc/a", "8:1 /@/etc/b /elsewhere", Some(false)),
            ("/nas", "0:40 /export /var/run/x", Some(false)),
            ("/nas/a", "0:39 /export/a /var/run/x", Some(true)),
            ("/nas", "8:1 /@/nas /var/run/x", Some(true)),
            ("/idle", "0:39 / /var/run/x", Some(false)),
            ("/mnt/disk", "8:17 / /var/run/x", None),
        ] {
            let inside =
                format!("7 6 8:1 /@/rootfs / rw - btrfs b rw\n8 7 {mounted} rw - any any rw");
            let (inside, target) = (MountTable::parse(inside.as_bytes()), Path::new("/var/run/x"));
            let actual = is_bind_replaced(&host, Path::new(source), &inside, target);
            assert_eq!(actual.ok(), expected, "{source}: {mounted}");
        }
    }
}
