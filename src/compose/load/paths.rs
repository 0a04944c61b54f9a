//! Makes the relative paths in a Compose file absolute.

use std::path::{Component, Path, PathBuf};

use super::{Loader, Scope, tree};
use crate::yaml::Node;

impl Loader<'_> {
    /// Makes the paths of a service's env files, label files and bind mounts absolute.
    pub(super) fn resolve_service_paths(&mut self, service: &mut Node, scope: Scope<'_>) {
        for key in ["env_file", "label_file"] {
            for item in tree::children_mut(service, key) {
                let node =
                    if tree::is_mapping(item) { tree::get_mut(item, "path") } else { Some(item) };
                if let Some(node) = node
                    && let Some(path) = self.path(node, scope)
                {
                    node.value = tree::string(path.to_string_lossy());
                }
            }
        }
        for volume in tree::children_mut(service, "volumes") {
            if tree::get_text(volume, "type") == Some("bind") {
                self.resolve_mount_source(tree::get_mut(volume, "source"), scope);
            } else if let Some(text) = self.resolve_short_bind_mount(volume, scope) {
                volume.value = tree::string(text);
            }
        }
    }

    /// Makes the host paths of top-level secrets, configs and bind-backed volumes absolute.
    pub(super) fn resolve_resource_paths(&mut self, root: &mut Node, scope: Scope<'_>) {
        for section in ["secrets", "configs"] {
            for resource in tree::children_mut(root, section) {
                let had_local_paths = self.has_local_paths;
                self.resolve_mount_source(tree::get_mut(resource, "file"), scope);
                // A cluster gets the contents of a secret's file, and not its path.
                if self.is_cluster && section == "secrets" {
                    self.has_local_paths = had_local_paths;
                }
            }
        }
        for volume in tree::children_mut(root, "volumes") {
            if matches!(tree::get_text(volume, "driver"), None | Some("local"))
                && let Some(options) = tree::get_mut(volume, "driver_opts")
                && tree::get_text(options, "o") == Some("bind")
            {
                self.resolve_mount_source(tree::get_mut(options, "device"), scope);
            }
        }
    }

    fn resolve_mount_source(&mut self, node: Option<&mut Node>, scope: Scope<'_>) {
        if let Some(node) = node
            && tree::text(node).is_some_and(|text| !text.starts_with('/'))
            && let Some(path) = self.path(node, scope)
        {
            node.value = tree::string(path.to_string_lossy());
            self.has_local_paths = true;
        }
    }

    /// Rewrites a bind mount such as `./conf:/etc/app` to have an absolute host path. Returns
    /// `None` if the mount's source is not a relative path.
    fn resolve_short_bind_mount(&mut self, volume: &Node, scope: Scope<'_>) -> Option<String> {
        let text = tree::text(volume).filter(|text| text.starts_with(['.', '~']))?;
        let (source, rest) = text.split_once(':')?;
        let source = self.path(&tree::derived(volume, tree::string(source)), scope)?;
        if source.to_string_lossy().contains(':') {
            let message = format!("the path {source:?} contains a colon; use the long syntax");
            return self.reject(volume, message);
        }
        self.has_local_paths = true;
        Some(format!("{}:{rest}", source.display()))
    }

    /// Resolves the path in a YAML value against the Compose file's base directory. A leading `~`
    /// expands to the variable `HOME`.
    pub(super) fn path(&mut self, node: &Node, scope: Scope<'_>) -> Option<PathBuf> {
        let Some(text) = tree::text(node).filter(|text| !text.is_empty()) else {
            return self.mismatch(node, "a path");
        };
        if text.contains("://") || text.starts_with("git@") {
            return self.reject(node, "remote files are not supported; use a local copy");
        }
        let path = match (text.strip_prefix('~'), scope.variables.get("HOME")) {
            (None, _) => PathBuf::from(text),
            (Some(rest), Some(home)) => Path::new(home).join(rest.trim_start_matches('/')),
            (Some(_), None) => {
                let message = "failed to expand ~: HOME is not set; use an absolute path";
                return self.reject(node, message);
            }
        };
        let path = scope.directory.join(path);
        self.add_size(path.as_os_str().len(), node)?;
        Some(clean_path(&path))
    }
}

/// Removes `.` and `..` from an absolute path without following symbolic links, as Docker Compose
/// does.
pub fn clean_path(path: &Path) -> PathBuf {
    let mut cleaned = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            cleaned.pop();
        } else {
            cleaned.push(component);
        }
    }
    cleaned
}
