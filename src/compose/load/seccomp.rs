//! Reads the seccomp profiles that a project's services name, so that the manifests contain them
//! and the device needs no file.

use std::path::Path;

use super::{Loaded, Loader, Scope, tree};
use crate::compose::source_map::FileKind;
use crate::domain::spec::SeccompProfile;
use crate::yaml::Node;

impl Loader<'_> {
    /// Replaces the path in each `seccomp=PATH` with the file's contents. As in Docker Compose, a
    /// path starts from the project's `directory`, even in an included or extended file.
    pub fn read_seccomp_profiles(
        &mut self,
        mut loaded: Loaded,
        directory: &Path,
    ) -> Option<Loaded> {
        let scope = Scope { directory, variables: &loaded.variables };
        for service in tree::children_mut(&mut loaded.root, "services") {
            for option in tree::children_mut(service, "security_opt") {
                if let Some(profile) = self.read_profile(option, scope) {
                    option.value = tree::string(format!("seccomp={}", profile.json));
                }
            }
        }
        self.errors.is_empty().then_some(loaded)
    }

    /// Returns the profile that the security option names. `None` may also mean that it names none.
    fn read_profile(&mut self, option: &Node, scope: Scope<'_>) -> Option<SeccompProfile> {
        let path = tree::text(option)?.strip_prefix("seccomp")?.strip_prefix(['=', ':'])?;
        if matches!(path, "unconfined" | "builtin") {
            return None;
        }
        let path = self.path(&tree::derived(option, tree::string(path)), scope)?;
        let source = match self.read(&path, FileKind::Seccomp) {
            Ok(source) => source,
            Err(error) => return self.unreadable(option, &path, &error),
        };
        self.add_size(source.text.len(), option)?;
        SeccompProfile::parse(&source.text).or_else(|| {
            let message = format!("{path:?} must be a seccomp profile in JSON with defaultAction");
            self.reject(option, message)
        })
    }
}
