//! Resolves the `USER[:GROUP]` of an exec command as Docker does. containerd's task service takes
//! only numeric IDs, so names are looked up in the container's `/etc/passwd` and `/etc/group`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use serde_json::{Value, json};

use crate::domain::ids::ContainerId;
use crate::limits::USER_DATABASE_BYTES;
use crate::os::{cgroup, open};

/// The contents of a container's `/etc/passwd` and `/etc/group`. A missing file is empty.
pub(super) struct Accounts {
    passwd: String,
    group: String,
}

/// A line of `/etc/passwd` or `/etc/group`.
struct Entry<'a> {
    name: &'a str,
    id: u32,
    /// The primary group ID in `/etc/passwd`, or the comma-separated members in `/etc/group`.
    fourth_field: &'a str,
}

fn entries(file: &str) -> impl Iterator<Item = Entry<'_>> {
    file.lines().filter_map(|line| {
        let mut fields = line.split(':');
        let (name, id) = (fields.next()?, fields.nth(1)?.parse().ok()?);
        Some(Entry { name, id, fourth_field: fields.next().unwrap_or_default() })
    })
}

impl Accounts {
    /// Reads the users and groups of the running `container`, whose main process is `pid`.
    pub fn read(container: &ContainerId, pid: u32) -> io::Result<Self> {
        if !cgroup::is_in_container(Path::new("/proc"), pid, container.as_str()) {
            return Err(io::Error::other("the container's process is not visible to the agent"));
        }
        let root = open::directory(Path::new(&format!("/proc/{pid}/root")))?;
        let read = |name| match read_from_etc(&root, name) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            result => result,
        };
        Ok(Self { passwd: read("passwd")?, group: read("group")? })
    }

    /// Resolves `name` (`USER[:GROUP]`) to the `process.user` object of an OCI spec. `current` is
    /// the container's own `process.user`. The error names the unknown user or group.
    pub fn resolve(&self, name: &str, current: &Value) -> Result<Value, String> {
        let (user, group) = name.split_once(':').unwrap_or((name, ""));
        let uid = find_id(&self.passwd, user)
            .ok_or_else(|| format!("user '{user}' is not in the container's /etc/passwd"))?;
        let gid = match group {
            "" => self.user(uid).and_then(|user| user.fourth_field.parse().ok()).unwrap_or(0),
            _ => find_id(&self.group, group)
                .ok_or_else(|| format!("group '{group}' is not in the container's /etc/group"))?,
        };
        // Keep the supplementary groups that the manifest adds, but drop the groups of the
        // container's default user.
        let id = |value: &Value| value.as_u64().and_then(|id| u32::try_from(id).ok());
        let mut replaced = self.groups_of(id(&current["uid"]).unwrap_or(0));
        replaced.insert(id(&current["gid"]).unwrap_or(0));
        let current_groups = current["additionalGids"].as_array().into_iter().flatten();
        let mut groups: BTreeSet<u32> =
            current_groups.filter_map(id).filter(|gid| !replaced.contains(gid)).collect();
        groups.insert(gid);
        if group.is_empty() {
            groups.extend(self.groups_of(uid));
        }
        Ok(json!({"uid": uid, "gid": gid, "additionalGids": groups}))
    }

    fn user(&self, uid: u32) -> Option<Entry<'_>> {
        entries(&self.passwd).find(|user| user.id == uid)
    }

    fn groups_of(&self, uid: u32) -> BTreeSet<u32> {
        let Some(user) = self.user(uid) else { return BTreeSet::new() };
        let has_user = |group: &Entry| group.fourth_field.split(',').any(|name| name == user.name);
        entries(&self.group).filter(has_user).map(|group| group.id).collect()
    }
}

fn find_id(file: &str, name_or_id: &str) -> Option<u32> {
    let by_name = || entries(file).find(|entry| entry.name == name_or_id).map(|entry| entry.id);
    name_or_id.parse().ok().or_else(by_name)
}

/// Reads a file in a container's `/etc`. The file is untrusted, so this does not follow symbolic
/// links (they would resolve on the host) and does not open a device or FIFO.
fn read_from_etc(root: &File, name: &str) -> io::Result<String> {
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let etc = openat(root, "etc", flags | OFlag::O_DIRECTORY, Mode::empty())?;
    let handle = File::from(openat(&etc, name, flags, Mode::empty())?);
    if !handle.metadata()?.is_file() {
        return Err(io::Error::other(format!("/etc/{name} is not a regular file")));
    }
    let file = File::open(format!("/proc/self/fd/{}", handle.as_raw_fd()))?;
    let mut bytes = Vec::new();
    file.take(USER_DATABASE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_names_and_ids_as_docker_does() {
        let accounts = Accounts {
            passwd: "root:x:0:0::/:/bin/sh\nbroken\napp:x:1000:100::/:/bin/sh".into(),
            group: "wheel:x:10:root\nvideo:x:44:other,app".into(),
        };
        let root_with_added_group = json!({"uid": 0, "gid": 0, "additionalGids": [0, 10, 99]});
        let resolve = |name| accounts.resolve(name, &root_with_added_group).ok();
        let user = |uid, gid, groups: &[u32]| {
            Some(json!({"uid": uid, "gid": gid, "additionalGids": groups}))
        };
        assert_eq!(resolve("app"), user(1000, 100, &[44, 99, 100]));
        assert_eq!(resolve("1000"), resolve("app"));
        assert_eq!(resolve("app:wheel"), user(1000, 10, &[10, 99]));
        assert_eq!(resolve("7"), user(7, 0, &[0, 99]));
        assert_eq!([resolve("nobody"), resolve("app:nogroup"), resolve("-1")], [None, None, None]);
    }

    #[test]
    fn does_not_follow_links_out_of_the_container() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("etc")).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", root.path().join("etc/passwd")).unwrap();
        File::create(root.path().join("etc/group")).unwrap();
        let root = open::directory(root.path()).unwrap();
        assert!(read_from_etc(&root, "passwd").is_err());
        assert_eq!(read_from_etc(&root, "group").unwrap(), "");
    }
}
