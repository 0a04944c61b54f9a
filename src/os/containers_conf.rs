//! Finds the directories to which the system's Podman writes, from its `containers.conf` files.
//! Podman's API does not report where it stores networks.

use std::fs;
use std::path::{Path, PathBuf};

/// The advice for a network directory that is read-only.
pub const NETWORK_DIRECTORY_REMEDY: &str = "set network_config_dir = \
     \"/var/lib/containers/networks\" under [network] in /etc/containers/containers.conf, and \
     restart Podman";

/// Returns the directory in which Podman stores its networks.
pub fn network_directory() -> PathBuf {
    setting(Path::new("/"), "network_config_dir").unwrap_or_else(|| {
        let backend = fs::read_to_string("/var/lib/containers/storage/defaultNetworkBackend");
        let is_cni = backend.is_ok_and(|backend| backend == "cni");
        if is_cni { "/etc/cni/net.d" } else { "/etc/containers/networks" }.into()
    })
}

/// Returns the directory in which Podman keeps an image while it pulls or loads it. Returns `None`
/// if that is a part of its storage.
pub fn temporary_directory() -> Option<PathBuf> {
    let directory = setting(Path::new("/"), "image_copy_tmp_dir");
    directory.or(Some("/var/tmp".into())).filter(|directory| directory.is_absolute())
}

/// Returns the last value that the files under `root` give to `key`, in Podman's order of reading.
fn setting(root: &Path, key: &str) -> Option<PathBuf> {
    let entries = fs::read_dir(root.join("etc/containers/containers.conf.d"));
    let mut drop_ins: Vec<_> =
        entries.into_iter().flatten().flatten().map(|it| it.path()).collect();
    drop_ins.retain(|path| path.extension().is_some_and(|extension| extension == "conf"));
    drop_ins.sort();
    let main = ["usr/share", "etc"].map(|it| root.join(it).join("containers/containers.conf"));
    main.into_iter().chain(drop_ins).rev().find_map(|file| {
        fs::read_to_string(file).ok()?.lines().find_map(|line| {
            let value = line.trim_start().strip_prefix(key)?.trim_start().strip_prefix('=')?;
            value.split(['"', '\'']).nth(1).map(PathBuf::from)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::atomic_file;

    #[test]
    fn last_file_that_sets_a_key_wins() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("etc/containers/containers.conf.d")).unwrap();
        for (name, text, expected) in [
            ("containers.conf", "#dir = \"/a\"\ndirs = \"/a\"", None),
            ("containers.conf", "[network]\n dir = \"/a\" # note", Some("/a")),
            ("containers.conf.d/2.conf", "dir='/b'", Some("/b")),
            ("containers.conf.d/1.conf", "dir='/c'", Some("/b")),
            ("containers.conf.d/3.bak", "dir='/d'", Some("/b")),
        ] {
            let path = root.path().join("etc/containers").join(name);
            atomic_file::replace(&path, 0o600, &mut |out| out.write_all(text.as_bytes())).unwrap();
            assert_eq!(setting(root.path(), "dir"), expected.map(PathBuf::from), "{name}");
        }
    }
}
