//! Builds the directory tree of a model or knowledge base, which may contain symbolic links from an
//! archive. Nothing is ever written through such a link, and no entry replaces another.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use super::error::{self, Result};
use crate::domain::status::ItemError;
use crate::registry::require_space;
use crate::util::text::quoted;

/// Creates the directory `relative` below `root`, with its parents, unless it exists.
pub(super) fn add_directory(root: &Path, relative: &Path) -> Result<()> {
    let mut prefix = PathBuf::new();
    for name in relative {
        prefix.push(name);
        match root.join(&prefix).symlink_metadata() {
            Err(_) => fs::create_dir(root.join(&prefix))?,
            Ok(existing) if existing.is_dir() => {}
            Ok(existing) if existing.is_symlink() => {
                let link = quoted(&prefix.to_string_lossy());
                let message = format!("the symbolic link {link} is also used as a directory");
                return Err(error::unsafe_path(message));
            }
            Ok(_) => return Err(duplicate(&prefix)),
        }
    }
    Ok(())
}

/// Creates the parents of `relative` below `root`, and calls `create` with the full path.
pub(super) fn add_entry<T>(
    root: &Path,
    relative: &Path,
    create: impl FnOnce(&Path) -> io::Result<T>,
) -> Result<T> {
    add_directory(root, relative.parent().unwrap_or(Path::new("")))?;
    let path = root.join(relative);
    if path.symlink_metadata().is_ok() {
        return Err(duplicate(relative));
    }
    Ok(create(&path)?)
}

/// Adds all entries below `source` to the directory `root`, as hard links.
pub(super) fn link_all(source: &Path, root: &Path) -> Result<()> {
    add_all(source, root, |from, to| fs::hard_link(from, to))
}

/// Adds all entries below `source` to the directory `root`, as copies.
pub(super) fn copy_all(source: &Path, root: &Path) -> Result<()> {
    require_space(root, total_bytes(source)?)?;
    add_all(source, root, |from, to| fs::copy(from, to).map(drop))
}

fn add_all(source: &Path, root: &Path, add_file: fn(&Path, &Path) -> io::Result<()>) -> Result<()> {
    walk(source, Path::new(""), &mut |relative, metadata| {
        let from = source.join(relative);
        if metadata.is_dir() {
            add_directory(root, relative)
        } else if metadata.is_symlink() {
            add_entry(root, relative, |to| symlink(fs::read_link(&from)?, to))
        } else {
            add_entry(root, relative, |to| add_file(&from, to))
        }
    })
}

/// Returns true if `root` still has all entries that [`link_all`] added to it from `source`. Reads
/// no file content.
pub(super) fn is_linked(source: &Path, root: &Path) -> Result<bool> {
    let mut has_all = true;
    walk(source, Path::new(""), &mut |relative, metadata| {
        has_all &= is_link_of(&root.join(relative), metadata);
        Ok(())
    })?;
    Ok(has_all)
}

/// Returns true if `path` has the type of `original` and, if that is a file, is a hard link to it.
pub(super) fn is_link_of(path: &Path, original: &Metadata) -> bool {
    path.symlink_metadata().is_ok_and(|found| {
        found.file_type() == original.file_type()
            && (!found.is_file() || found.ino() == original.ino())
    })
}

/// Returns the sum of the sizes of all files below `root`.
pub(super) fn total_bytes(root: &Path) -> Result<u64> {
    let mut total: u64 = 0;
    walk(root, Path::new(""), &mut |_, metadata| {
        total = total.saturating_add(if metadata.is_file() { metadata.len() } else { 0 });
        Ok(())
    })?;
    Ok(total)
}

/// Calls `visit` with the path, relative to `root`, of each entry below `directory`.
pub(super) fn walk(
    root: &Path,
    directory: &Path,
    visit: &mut dyn FnMut(&Path, &Metadata) -> Result<()>,
) -> Result<()> {
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let (relative, metadata) = (directory.join(entry.file_name()), entry.metadata()?);
        visit(&relative, &metadata)?;
        if metadata.is_dir() {
            walk(root, &relative, visit)?;
        }
    }
    Ok(())
}

/// Returns the paths of the entries in `directory`, which may be missing.
pub(super) fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn duplicate(relative: &Path) -> ItemError {
    let name = quoted(&relative.to_string_lossy());
    error::invalid(format_args!("file name {name} is used more than once"))
}
