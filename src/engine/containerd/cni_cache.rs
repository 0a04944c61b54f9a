//! Repairs the cache in which containerd keeps the CNI result of each pod sandbox.
//!
//! The cache files are not synced, so a power cut can leave them empty. containerd then fails to
//! stop or remove the sandbox until the file is deleted (containerd issue 8197).

use std::fs;
use std::path::Path;

use serde::de::IgnoredAny;

/// The CNI library's cache directory, which containerd has no setting for.
pub(super) const DIR: &str = "/var/lib/cni/results";

/// Deletes the cached CNI results of a pod sandbox that are not valid JSON. Returns true if any
/// file was deleted.
pub(super) fn remove_corrupt(dir: &Path, sandbox_id: &str) -> bool {
    // The cache files are named `NETWORK-SANDBOX-INTERFACE`.
    let infix = format!("-{sandbox_id}-");
    let is_corrupt = |bytes: Vec<u8>| serde_json::from_slice::<IgnoredAny>(&bytes).is_err();
    let mut has_removed = false;
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_name().to_string_lossy().contains(&infix)
            && fs::read(&path).is_ok_and(is_corrupt)
            && fs::remove_file(&path).is_ok()
        {
            log::warn!("deleted the corrupt CNI cache file {}", path.display());
            has_removed = true;
        }
    }
    has_removed
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn removes_only_the_corrupt_results_of_the_sandbox() {
        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("pods-abc-eth0", ""),
            ("pods-abc-eth1", "\0\0"),
            ("cni-loopback-abc-lo", "{}"),
            ("pods-abcd-eth0", ""),
        ];
        for (name, text) in files {
            fs::File::create(dir.path().join(name)).unwrap().write_all(text.as_bytes()).unwrap();
        }
        assert!(remove_corrupt(dir.path(), "abc"));
        assert_eq!(
            files.map(|(name, _)| dir.path().join(name).exists()),
            [false, false, true, true]
        );
        assert!(!remove_corrupt(dir.path(), "abc"));
    }
}
