//! Locates a container's cgroup files under cgroup v1, cgroup v2 and the hybrid layout that mounts
//! both.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::Format;

/// A mounted cgroup hierarchy.
#[derive(Debug)]
pub struct Mount {
    /// The cgroup that is visible at the mount point. A process's cgroup is reachable through this
    /// mount only if its path starts with this prefix.
    root: String,
    point: PathBuf,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// A cgroup v1 hierarchy, with its comma-separated mount options, which include the controller
    /// names.
    V1(String),
    V2,
}

/// The cgroup files that report one container's resource usage.
#[derive(Debug)]
pub struct UsageFiles {
    /// The path and format of the cgroup file that reports CPU time.
    pub cpu: Option<(PathBuf, Format)>,
    /// The path and format of the cgroup file that reports memory usage.
    pub memory: Option<(PathBuf, Format)>,
}

/// Returns all mounted cgroup hierarchies, as listed in `/proc/self/mountinfo`.
pub fn mounts(proc: &Path) -> io::Result<Vec<Mount>> {
    Ok(fs::read_to_string(proc.join("self/mountinfo"))?.lines().filter_map(parse_mount).collect())
}

/// Finds the CPU and memory usage files of container `id`, whose process is `pid`. Returns `None`
/// if the process does not exist, or if it is not in this container's cgroup because the PID has
/// been reused.
pub fn find(proc: &Path, mounts: &[Mount], id: &str, pid: u32) -> Option<UsageFiles> {
    let groups = fs::read_to_string(proc.join(pid.to_string()).join("cgroup")).ok()?;
    let unified = directory(mounts, &groups, id, None);
    if let Some(directory) = unified {
        let memory = directory.join("memory.current");
        let has_memory_file = memory.exists();
        // In the hybrid layout, cgroup v2 is mounted and lists the process, but the controllers are
        // attached to v1, so the v2 memory files are missing.
        if has_memory_file || !mounts.iter().any(|mount| mount.has_controller("memory")) {
            let cpu = Some((directory.join("cpu.stat"), Format::CpuStat));
            let memory = has_memory_file.then_some((memory, Format::Plain));
            return Some(UsageFiles { cpu, memory });
        }
    }
    let file = |controller, name| {
        let directory = directory(mounts, &groups, id, Some(controller))?;
        Some((directory.join(name), Format::Plain))
    };
    let cpu = file("cpuacct", "cpuacct.usage");
    let memory = file("memory", "memory.usage_in_bytes");
    (cpu.is_some() || memory.is_some()).then_some(UsageFiles { cpu, memory })
}

/// Reads a cgroup file of container `id`: the file `name` under the cgroup v1 `controller` if the
/// container has one, otherwise the cgroup v2 file `unified`.
///
/// Returns the file's contents on each level that has it, outermost first. With systemd, crun runs
/// the container in a `container` cgroup below its scope, and the limits of both apply.
pub fn read(
    proc: &Path,
    mounts: &[Mount],
    id: &str,
    pid: u32,
    (controller, name, unified): (&str, &str, &str),
) -> Vec<String> {
    let groups = fs::read_to_string(proc.join(pid.to_string()).join("cgroup")).unwrap_or_default();
    let v1 = directory(mounts, &groups, id, Some(controller)).map(|dir| (dir, name));
    let found = v1.or_else(|| Some((directory(mounts, &groups, id, None)?, unified)));
    let Some((dir, name)) = found else { return Vec::new() };
    let files = [dir.join(name), dir.join("container").join(name)];
    let texts = files.iter().filter_map(|file| fs::read_to_string(file).ok());
    texts.map(|text| text.trim().to_owned()).collect()
}

/// Returns whether process `pid` is in the cgroup of container `id` or in a descendant of that
/// cgroup. The PID alone proves nothing, because it may have been reused by another process.
pub fn is_in_container(proc: &Path, pid: u32, id: &str) -> bool {
    let groups = fs::read_to_string(proc.join(pid.to_string()).join("cgroup"));
    groups.is_ok_and(|groups| {
        let mut paths = groups.lines().filter_map(|line| line.splitn(3, ':').nth(2));
        paths.any(|path| container_prefix(path, id).is_some())
    })
}

/// Returns the processes of container `id`, starting with its main process `pid`. Whole cgroup
/// paths are compared, because a user with a delegated cgroup can name a child after the container.
pub fn container_processes(proc: &Path, pid: u32, id: &str) -> impl Iterator<Item = u32> {
    let cgroup_of = move |pid: u32| {
        let groups = fs::read_to_string(proc.join(pid.to_string()).join("cgroup")).ok()?;
        groups.lines().find_map(|line| container_prefix(line, id)).map(str::to_owned)
    };
    let own = cgroup_of(pid);
    let entries = fs::read_dir(proc).into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let all = [pid].into_iter().chain(all.filter(move |other| *other != pid));
    all.filter(move |other| own.is_some() && cgroup_of(*other) == own)
}

/// Returns whether all threads of process `pid` have exited. A process also shows as a zombie when
/// only its main thread has exited, so the threads are counted too.
pub fn has_exited(proc: &Path, pid: u32) -> bool {
    let process_dir = proc.join(pid.to_string());
    let stat = fs::read_to_string(process_dir.join("stat")).unwrap_or_default();
    // The format of `/proc/PID/stat` is `PID (NAME) STATE ...`, and NAME may contain any character.
    let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
    let threads = || fs::read_dir(process_dir.join("task")).map_or(0, Iterator::count);
    matches!(state, Some('Z' | 'X')) && threads() <= 1
}

/// Returns the container's cgroup directory under the given cgroup v1 controller, or under cgroup
/// v2 if `controller` is `None`.
fn directory(
    mounts: &[Mount],
    groups: &str,
    id: &str,
    controller: Option<&str>,
) -> Option<PathBuf> {
    let path = groups.lines().find_map(|line| cgroup_path(line, controller))?;
    let container_cgroup = container_prefix(path, id)?;
    let mut serving = mounts.iter().filter(|mount| mount.serves(controller));
    serving.find_map(|mount| mount.resolve(container_cgroup))
}

/// Returns the cgroup path from a line of `/proc/PID/cgroup` if the line is for `controller`
/// (`None` means cgroup v2). Lines look like `4:cpu,cpuacct:/docker/<id>` or `0::/docker/<id>`.
fn cgroup_path<'a>(line: &'a str, controller: Option<&str>) -> Option<&'a str> {
    let mut fields = line.splitn(3, ':');
    let (number, controllers, path) = (fields.next()?, fields.next()?, fields.next()?);
    let is_match = match controller {
        Some(name) => controllers.split(',').any(|c| c == name),
        None => number == "0" && controllers.is_empty(),
    };
    is_match.then_some(path)
}

/// Truncates a cgroup path after the component that contains the container ID. Deeper cgroups are
/// created by the container itself, for example by systemd running inside it.
fn container_prefix<'a>(path: &'a str, id: &str) -> Option<&'a str> {
    let start = path.find(id)?;
    let end = path[start..].find('/').map_or(path.len(), |length| start + length);
    // A cgroup path with `..` lies outside the part of the hierarchy that this process can see, so
    // it cannot be opened.
    (!path.split('/').any(|component| component == "..")).then_some(&path[..end])
}

/// Parses a mountinfo line if it describes a cgroup mount. The format is `35 31 0:32 ROOT POINT
/// OPTIONS [TAGS…] - TYPE SOURCE SUPER-OPTIONS`.
fn parse_mount(line: &str) -> Option<Mount> {
    let (before, after) = line.split_once(" - ")?;
    let mut after = after.split(' ');
    let kind = match after.next()? {
        "cgroup" => Kind::V1(after.nth(1)?.to_owned()),
        "cgroup2" => Kind::V2,
        _ => return None,
    };
    let mut before = before.split(' ').skip(3);
    let (root, point) = (before.next()?, before.next()?);
    Some(Mount { root: unescape(root), point: PathBuf::from(unescape(point)), kind })
}

/// Decodes a path from `mountinfo`, in which the kernel escapes only space, tab, newline and
/// backslash.
fn unescape(text: &str) -> String {
    text.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", "\\")
}

impl Mount {
    fn has_controller(&self, controller: &str) -> bool {
        matches!(&self.kind, Kind::V1(options) if options.split(',').any(|o| o == controller))
    }

    fn serves(&self, controller: Option<&str>) -> bool {
        match controller {
            Some(name) => self.has_controller(name),
            None => matches!(self.kind, Kind::V2),
        }
    }

    /// Returns the directory of the cgroup `path`, or `None` if that cgroup is not visible under
    /// this mount.
    fn resolve(&self, path: &str) -> Option<PathBuf> {
        let relative = Path::new(path).strip_prefix(&self.root).ok()?;
        let directory = self.point.join(relative);
        directory.is_dir().then_some(directory)
    }
}
