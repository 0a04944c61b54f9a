//! Identifies the file system of an open directory by its mount source, such as `/dev/sda1`,
//! because device numbers can change between boots.

use std::fs::{self, File};
use std::os::fd::AsRawFd;

/// Returns the mount source and file system type of `file`, such as `/dev/sda1 (ext4)`, or `None`
/// if the kernel does not report them.
pub fn source(file: &File) -> Option<String> {
    source_of(&id(file)?, &fs::read_to_string("/proc/self/mountinfo").ok()?)
}

/// Returns the ID of the mount through which `file` was opened, if the kernel reports it.
pub fn id(file: &File) -> Option<String> {
    let fd_info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    Some(fd_info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim().to_owned())
}

/// Looks up the source and file system type of mount `id` in the contents of
/// `/proc/self/mountinfo`. Each line starts with the mount ID; the type and source follow a lone
/// dash.
fn source_of(id: &str, mounts: &str) -> Option<String> {
    let line = mounts.lines().find(|line| line.split(' ').next() == Some(id))?;
    let (_, after) = line.split_once(" - ")?;
    let mut after = after.split(' ');
    let (kind, source) = (after.next()?, after.next()?);
    Some(format!("{source} ({kind})"))
}

/// Local file system types. All changes to them go through this kernel, so inotify reports every
/// change.
const LOCAL_FILE_SYSTEMS: [&str; 14] = [
    "ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs", "ubifs", "jffs2", "vfat", "exfat", "tmpfs",
    "overlay", "squashfs", "erofs",
];

/// Returns true if a file system of type `kind` depends on no server.
pub fn is_local(kind: &str) -> bool {
    LOCAL_FILE_SYSTEMS.contains(&kind) || matches!(kind, "devtmpfs" | "proc" | "sysfs")
}

/// Returns whether inotify reports every change on a file system, which is not the case for network
/// file systems. The argument has the format that [`source`] returns.
pub fn reports_all_changes(source: &str) -> bool {
    let kind = source.rsplit_once(" (").and_then(|(_, kind)| kind.strip_suffix(')'));
    kind.is_some_and(|kind| LOCAL_FILE_SYSTEMS.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
220 22 0:50 /a\\040b /mnt rw,relatime master:2 propagate_from:1 - tmpfs none rw,size=4k
31 22 0:5 / /dev rw - devtmpfs udev rw
";

    #[test]
    fn parses_source_and_type_from_mountinfo() {
        assert_eq!(source_of("22", MOUNTS).as_deref(), Some("/dev/sda1 (ext4)"));
        assert_eq!(source_of("31", MOUNTS).as_deref(), Some("udev (devtmpfs)"));
        assert_eq!(source_of("2", MOUNTS), None);
    }

    #[test]
    fn only_local_file_systems_report_all_changes() {
        for source in ["/dev/mmcblk0p2 (ext4)", "none (tmpfs)", "overlay (overlay)", "a (b) (xfs)"]
        {
            assert!(reports_all_changes(source), "{source}");
        }
        for source in ["", "ext4", "nas:/m (nfs4)", "//nas/m (cifs)", "host (9p)", "x (fuse.sshfs)"]
        {
            assert!(!reports_all_changes(source), "{source}");
        }
    }

    #[test]
    fn finds_mount_source_of_open_directory() {
        let directory = tempfile::tempdir().unwrap();
        let found = source(&File::open(directory.path()).unwrap()).unwrap();
        assert!(found.ends_with(')') && found.contains(" ("), "{found}");
        let process = source(&File::open("/proc/self").unwrap()).unwrap();
        assert!(process.ends_with("(proc)"), "{process}");
    }
}
