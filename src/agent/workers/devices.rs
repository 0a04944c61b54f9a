//! Resolves a directory in `spec.devices` that holds links, such as `/dev/serial/by-id`. Engines
//! pass the device nodes in a directory to the container, but silently skip links.

use std::fs::{self, FileType};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::domain::protocol::NewContainer;
use crate::domain::runtime::container::label;
use crate::domain::spec::Device;
use crate::limits::MAX_DEVICE_DIRECTORY_ENTRIES;
use crate::os::path_guard;

/// The devices in a directory and its subdirectories.
#[derive(Default)]
pub struct Contents {
    has_nodes: bool,
    /// The links to devices outside the directory, relative to it. A device inside the directory
    /// reaches the container under its own name.
    links: Vec<PathBuf>,
}

impl Contents {
    /// Reads `directory`. Returns `None` if it is not a directory or cannot be read completely, in
    /// which case it is left to the engine.
    pub fn read(directory: &str) -> Option<Self> {
        path_guard::run(directory, |directory| Ok(Self::read_blocking(directory))).ok().flatten()
    }

    fn read_blocking(directory: &Path) -> Option<Self> {
        let root = fs::canonicalize(directory).ok()?;
        let (mut contents, mut pending) = (Self::default(), vec![root.clone()]);
        let mut remaining = MAX_DEVICE_DIRECTORY_ENTRIES;
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(directory).ok()? {
                remaining = remaining.checked_sub(1)?;
                let entry = entry.ok()?;
                let (path, kind) = (entry.path(), entry.file_type().ok()?);
                contents.has_nodes |= is_device(kind);
                if kind.is_dir() {
                    pending.push(path);
                } else if kind.is_symlink() && links_to_device_outside(&path, &root) {
                    contents.links.push(path.strip_prefix(&root).ok()?.to_owned());
                }
            }
        }
        contents.links.sort();
        Some(contents)
    }

    /// Returns true if the directory would give a container no device.
    pub fn is_empty(&self) -> bool {
        !self.has_nodes && self.links.is_empty()
    }
}

fn is_device(kind: FileType) -> bool {
    kind.is_char_device() || kind.is_block_device()
}

fn links_to_device_outside(link: &Path, root: &Path) -> bool {
    fs::canonicalize(link).is_ok_and(|real| {
        !real.starts_with(root) && fs::metadata(real).is_ok_and(|meta| is_device(meta.file_type()))
    })
}

/// Adds a device to a new container for each link in one of its device directories, and labels the
/// container if there is one.
pub fn add_linked_devices(new: &mut NewContainer) {
    let listed = &new.manifest.spec.security_context.devices;
    let resolved = resolve(listed);
    if resolved != *listed {
        Arc::make_mut(&mut new.manifest).spec.security_context_mut().devices = resolved;
        new.labels.insert(label::LINKED_DEVICES.to_owned(), "true".to_owned());
    }
}

fn resolve(listed: &[Device]) -> Vec<Device> {
    let mut resolved = Vec::new();
    for device in listed {
        let Contents { has_nodes, links } = Contents::read(&device.path).unwrap_or_default();
        // Docker rejects a directory without a device node.
        if has_nodes || links.is_empty() {
            resolved.push(device.clone());
        }
        let linked = links.iter().map(|link| {
            let [path, target] = [&device.path, &device.target]
                .map(|directory| Path::new(directory).join(link).display().to_string());
            Device { path, target, permissions: device.permissions.clone() }
        });
        resolved.extend(linked.filter(|one| listed.iter().all(|it| it.target != one.target)));
    }
    resolved
}
