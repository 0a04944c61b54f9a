//! Normalizes a service's `build` section, and resolves its paths and variables.

use std::rc::Rc;

use super::normalize::assignment;
use super::{Loader, Scope, tree};
use crate::yaml::{Node, Value};

impl Loader<'_> {
    /// Rewrites `build` to the long syntax, with mappings and absolute paths.
    pub(super) fn normalize_build(&mut self, service: &mut Node, scope: Scope<'_>) {
        let Some(build) = tree::get_mut(service, "build") else { return };
        if tree::text(build).is_some() {
            let context = tree::derived(build, build.value.clone());
            build.value = Value::Mapping(vec![tree::entry("context", context)]);
        }
        for key in ["args", "labels", "additional_contexts", "ssh"] {
            self.list_to_mapping(build, key, assignment);
        }
        if let Some(hosts) = tree::get_mut(build, "extra_hosts") {
            self.normalize_extra_hosts(hosts);
        }
        if let Some(context) = tree::get_mut(build, "context") {
            self.resolve_build_path(context, scope);
        }
        for key in ["additional_contexts", "ssh"] {
            for path in tree::children_mut(build, key) {
                self.resolve_build_path(path, scope);
            }
        }
    }

    /// Makes a path absolute, but leaves a URL or a reference to a service as it is.
    fn resolve_build_path(&mut self, node: &mut Node, scope: Scope<'_>) {
        let is_path = |text: &str| {
            let prefixes = ["git@", "github.com/", "service:"];
            !(text.is_empty()
                || text.contains("://")
                || prefixes.iter().any(|p| text.starts_with(p)))
        };
        if tree::text(node).is_some_and(is_path)
            && let Some(path) = self.path(node, scope)
        {
            node.value = tree::string(path.to_string_lossy());
        }
    }

    /// Fills in the default context of each build, and the arguments that have no value. This comes
    /// after the merge, because a default must not override the value in an earlier file.
    pub(super) fn complete_builds(&mut self, root: &mut Node, scope: Scope<'_>) -> Option<()> {
        for service in tree::children_mut(root, "services") {
            let Some(build) = tree::get_mut(service, "build") else { continue };
            if tree::get_text(build, "context").is_none_or(str::is_empty) {
                let context = tree::derived(build, tree::string(scope.directory.to_string_lossy()));
                tree::set(build, "context", context);
            }
            let Some(args) = tree::get_mut(build, "args") else { continue };
            for arg in tree::entries_mut(args).iter_mut().filter(|arg| tree::is_null(&arg.value)) {
                if let Some(value) = scope.variables.get(&arg.key) {
                    self.add_size(value.len(), &arg.value)?;
                    Rc::make_mut(&mut arg.value).value = tree::string(value);
                }
            }
        }
        Some(())
    }
}
