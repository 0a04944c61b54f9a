//! Finds the processes that have a file below a directory open for writing, in any mount namespace.
//! Reads only `/proc` and never follows a descriptor, so a hanging mount cannot block the search.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::mount_table::MountTable;

/// Maximum number of one process's descriptors that are checked. A container can open millions.
const MAX_DESCRIPTORS: usize = 4_096;
/// The length of a container ID in hexadecimal digits, on all engines.
const CONTAINER_ID_DIGITS: usize = 64;

/// A process that has a file open for writing.
#[derive(Debug)]
pub struct Writer {
    /// The process ID.
    pub pid: u32,
    /// The command name, which the process can choose freely.
    pub name: String,
    /// The file's path as the process sees it.
    pub path: PathBuf,
    /// The container IDs in the process's cgroup path, except those that this process runs in too.
    pub containers: Vec<String>,
}

/// Returns the other processes that write below `directory`, which must be absolute and free of
/// symlinks. Skips the processes that this one may not inspect.
pub fn writers(directory: &Path) -> impl Iterator<Item = Writer> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| *pid != std::process::id())
        .filter_map(move |pid| writer(pid, directory))
}

/// Like [`writers`], for the process `pid`.
pub fn writer(pid: u32, directory: &Path) -> Option<Writer> {
    let mut files = files_open_for_writing(pid).peekable();
    files.peek()?;
    let (own_mounts, mounts) = (MountTable::own(), MountTable::of_process(pid).ok()?);
    let (device, root) = locate(&own_mounts, directory)?;
    let path = files.find(|path| {
        locate(&mounts, path).is_some_and(|found| found.0 == device && found.1.starts_with(&root))
    })?;
    let read = |file: &str| {
        fs::read(format!("/proc/{file}")).ok().map(|it| String::from_utf8_lossy(&it).into_owned())
    };
    let containers = container_ids(&read(&format!("{pid}/cgroup"))?, &read("self/cgroup")?);
    let name = read(&format!("{pid}/comm"))?.trim_end().to_owned();
    Some(Writer { pid, name, path, containers })
}

fn files_open_for_writing(pid: u32) -> impl Iterator<Item = PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    descriptors.take(MAX_DESCRIPTORS).filter_map(|link| {
        let path = fs::read_link(link.path()).ok()?;
        let is_file = path.is_absolute() && !path.starts_with("/dev");
        // The permissions of the link itself show the descriptor's access mode.
        (is_file && link.metadata().ok()?.mode() & 0o200 != 0).then_some(path)
    })
}

/// Returns the device that holds `path`, and the path within that device's file system.
fn locate<'a>(mounts: &'a MountTable, path: &Path) -> Option<(&'a str, PathBuf)> {
    let mount = mounts.containing(path)?;
    Some((&mount.device, mount.root.join(path.strip_prefix(&mount.point).ok()?)))
}

fn container_ids(cgroups: &str, own_cgroups: &str) -> Vec<String> {
    let words = cgroups.split(|c: char| !c.is_ascii_hexdigit());
    let ids = words.filter(|id| id.len() == CONTAINER_ID_DIGITS && !own_cgroups.contains(id));
    let mut ids: Vec<String> = ids.map(str::to_owned).collect();
    ids.dedup();
    ids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_files_below_the_directory_that_are_open_for_writing() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        let (data, file) = (root.join("data"), root.join("data/file"));
        fs::create_dir(&data).unwrap();
        fs::File::create(&file).unwrap();
        let find = || writer(std::process::id(), &data).map(|writer| writer.path);
        let _reader = fs::File::open(&file).unwrap();
        let _sibling = fs::File::create(root.join("data2")).unwrap();
        assert_eq!(find(), None);
        let _writer = fs::File::create(&file).unwrap();
        assert_eq!(find(), Some(file));
    }

    #[test]
    fn container_that_runs_the_agent_is_not_the_container_of_a_writer() {
        let (outer, inner) = ("a".repeat(64), "b".repeat(64));
        let cgroups = format!("0::/docker/{outer}/system.slice/docker-{inner}.scope\n");
        assert_eq!(container_ids(&cgroups, &format!("0::/docker/{outer}\n")), [inner]);
    }
}
