//! Measures free and used disk space.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use nix::sys::statvfs::{FsFlags, statvfs};

use super::path_guard::{self, Guard};

/// The free space and free inodes of a file system, and whether it is writable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// The number of bytes available to unprivileged users.
    pub free_bytes: u64,
    /// The number of files that can still be created. `None` if there is no limit, as on btrfs.
    pub free_inodes: Option<u64>,
    /// True if the file system is mounted read-only.
    pub is_read_only: bool,
}

/// Measures the file system that contains `path`.
pub fn space(path: &Path) -> io::Result<Space> {
    let stats = statvfs(path)?;
    Ok(Space {
        free_bytes: widen(stats.blocks_available()).saturating_mul(widen(stats.fragment_size())),
        free_inodes: (stats.files() > 0).then(|| widen(stats.files_available())),
        is_read_only: stats.flags().contains(FsFlags::ST_RDONLY),
    })
}

/// Returns true if `path` is on a read-only file system, or would be if it existed.
pub fn is_read_only(path: &Path) -> bool {
    path.ancestors().find_map(|path| space(path).ok()).is_some_and(|space| space.is_read_only)
}

/// Returns the number of bytes available to unprivileged users on the file system that contains
/// `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    Ok(space(path)?.free_bytes)
}

/// Returns the size of the file system that contains `path`, in bytes.
pub fn total_bytes(path: &Path) -> io::Result<u64> {
    let stats = statvfs(path)?;
    Ok(widen(stats.blocks()).saturating_mul(widen(stats.fragment_size())))
}

/// Converts a field of `statvfs`, whose width depends on the architecture and the C library.
fn widen(field: impl Into<u64>) -> u64 {
    field.into()
}

/// Returns how full the file system that contains `path` is, in percent. As in the kubelet, space
/// that is reserved for root counts as used. Returns `None` if the file system cannot be measured.
pub fn used_percent(path: &Path) -> Option<u8> {
    let stats = statvfs(path).ok()?;
    let free = (u128::from(stats.blocks_available()) * 100).checked_div(stats.blocks().into())?;
    100_u8.checked_sub(u8::try_from(free).ok()?)
}

/// Returns the disk space used by all files under `path`, in bytes. Files deleted during the scan
/// are ignored.
///
/// Each directory entry visited decrements `entry_budget`. Returns `None` if the budget runs out or
/// an entry cannot be read, for example because its file system does not respond.
pub fn used_bytes(path: &Path, entry_budget: &mut usize) -> Option<u64> {
    let (path, mut budget) = (path.to_owned(), *entry_budget);
    let scan = path_guard::run_guarded(move |guard| {
        let used = sum_used_bytes(guard, &guard.resolve(&path)?, &mut budget);
        Ok((used, budget))
    });
    let (used, remaining) = scan.ok()?;
    *entry_budget = remaining;
    used
}

fn sum_used_bytes(guard: &Guard, path: &Path, entry_budget: &mut usize) -> Option<u64> {
    const BLOCK: u64 = 512;
    let mut pending_dirs = vec![path.to_owned()];
    let mut used: u64 = 0;
    while let Some(dir) = pending_dirs.pop() {
        guard.enter(&dir).ok()?;
        let entries = match fs::read_dir(&dir) {
            Err(error) if is_not_found(&error) && dir != path => continue,
            entries => entries.ok()?,
        };
        for entry in entries {
            *entry_budget = entry_budget.checked_sub(1)?;
            // `DirEntry::metadata` does not follow symlinks, so a link counts with its own size.
            let with_metadata = entry.and_then(|entry| {
                guard.enter(&entry.path())?;
                let metadata = entry.metadata();
                guard.enter(&dir)?;
                Ok((metadata?, entry))
            });
            let (metadata, entry) = match with_metadata {
                Err(error) if is_not_found(&error) => continue,
                result => result.ok()?,
            };
            used = used.saturating_add(metadata.blocks().saturating_mul(BLOCK));
            if metadata.is_dir() {
                pending_dirs.push(entry.path());
            }
        }
    }
    Some(used)
}

fn is_not_found(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn sums_used_space_within_entry_budget() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(used_bytes(dir.path(), &mut 0), Some(0));
        fs::create_dir(dir.path().join("in")).unwrap();
        let mut file = fs::File::create(dir.path().join("in/file")).unwrap();
        std::io::Write::write_all(&mut file, &[7; 100_000]).unwrap();
        file.sync_all().unwrap();
        std::os::unix::fs::symlink("/", dir.path().join("link")).unwrap();
        let mut entry_budget = 10;
        assert!(used_bytes(dir.path(), &mut entry_budget).unwrap() >= 100_000);
        assert_eq!(entry_budget, 7);
        assert_eq!(used_bytes(dir.path(), &mut 2), None);
        assert_eq!(used_bytes(&dir.path().join("none"), &mut 9), None);
    }

    #[test]
    fn ignores_files_deleted_during_scan() {
        let dir = tempfile::tempdir().unwrap();
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let files: Vec<_> = (0..100).map(|n| dir.path().join(n.to_string())).collect();
                while !done.load(Ordering::Relaxed) {
                    files.iter().for_each(|file| drop(fs::File::create(file).unwrap()));
                    files.iter().for_each(|file| fs::remove_file(file).unwrap());
                }
            });
            let scans = (0..1_000).map(|_| used_bytes(dir.path(), &mut 200));
            let missed = scans.filter(Option::is_none).count();
            done.store(true, Ordering::Relaxed);
            assert_eq!(missed, 0);
        });
    }

    #[test]
    fn free_bytes_fails_only_for_missing_path() {
        let dir = tempfile::tempdir().unwrap();
        assert!(free_bytes(dir.path()).is_ok());
        assert!(free_bytes(&dir.path().join("none")).is_err());
    }

    #[test]
    fn virtual_file_system_has_no_free_space() {
        assert_eq!(free_bytes(Path::new("/proc")).unwrap(), 0);
        assert_eq!(used_percent(Path::new("/proc")), None);
    }
}
