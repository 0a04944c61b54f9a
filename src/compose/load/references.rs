//! Resolves the references from a Compose file to other services and files: `extends` and
//! `include`.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::merge::merge;
use super::{Document, Loader, Scope, tree, whole_project};
use crate::compose::source_map::FileKind;
use crate::limits::COMPOSE_REFERENCE_DEPTH;
use crate::util::text::quoted;
use crate::yaml::field::join;
use crate::yaml::{Node, Value};

/// The top-level Compose keys that `include` imports from another project.
const INCLUDED_SECTIONS: [&str; 6] =
    ["services", "networks", "volumes", "secrets", "configs", "models"];

/// A service in a chain of `extends`.
#[derive(PartialEq)]
struct ServiceReference {
    /// The file that defines the service, or `None` for the file in which the `extends` chain
    /// starts.
    file: Option<PathBuf>,
    name: String,
}

impl Loader<'_> {
    /// Merges each service of a normalized document with the service that it extends.
    pub(super) fn resolve_extends(&mut self, root: &mut Node, scope: Scope<'_>) -> Option<()> {
        let Some(services) = tree::get_mut(root, "services") else { return Some(()) };
        let written = services.clone();
        for entry in tree::entries_mut(services) {
            let mut chain = vec![ServiceReference { file: None, name: entry.key.clone() }];
            entry.value =
                Rc::new(self.extend((*entry.value).clone(), &written, &mut chain, scope)?);
        }
        Some(())
    }

    /// Merges `service` with the service that it `extends`, recursively. `chain` lists the services
    /// visited so far, ending with this one. `services` are the services of the chain's first file.
    fn extend(
        &mut self,
        mut service: Node,
        services: &Node,
        chain: &mut Vec<ServiceReference>,
        scope: Scope<'_>,
    ) -> Option<Node> {
        let Some(extends) = tree::take(&mut service, "extends") else { return Some(service) };
        self.check_keys(&extends, &["service", "file"]);
        let Some(name) = tree::text(&extends).or(tree::get_text(&extends, "service")) else {
            return self.mismatch(&extends, "a service name, or a mapping with the key service");
        };
        let file = match tree::get(&extends, "file") {
            Some(file) => Some(self.path(file, scope)?),
            None => chain.last().and_then(|last| last.file.clone()),
        };
        let reference = ServiceReference { file: file.clone(), name: name.to_owned() };
        if let Some(start) = chain.iter().position(|earlier| *earlier == reference) {
            let cycle = chain[start..].iter().chain([&reference]).map(|one| quoted(&one.name));
            let cycle = cycle.collect::<Vec<_>>().join(" -> ");
            return self
                .reject(&extends, format!("services extend each other in a cycle: {cycle}"));
        }
        if chain.len() > COMPOSE_REFERENCE_DEPTH {
            let message = format!("extends is nested deeper than {COMPOSE_REFERENCE_DEPTH} levels");
            return self.reject(&extends, message);
        }
        chain.push(reference);
        let directory = file.as_deref().and_then(Path::parent).unwrap_or(scope.directory);
        let scope = Scope { directory, variables: scope.variables };
        let base = match (&file, tree::get(services, name)) {
            (Some(file), _) => self.service_in_file(file, name, &extends, scope)?,
            (None, Some(base)) => {
                self.add_size(tree::total_bytes(base), &extends)?;
                Node::clone(base)
            }
            (None, None) => {
                return self.reject(&extends, format!("this file has no service {}", quoted(name)));
            }
        };
        if !tree::is_mapping(&base) {
            return self.mismatch(&base, "a mapping");
        }
        let base = self.extend(base, services, chain, scope)?;
        // A `!reset` or `!override` tag on the whole service applies when Compose files are merged,
        // not to `extends`.
        let tag = service.tag.take();
        Some(Node { tag, ..merge(base, service, &["services", name]) })
    }

    /// Returns the interpolated and normalized service `name` of another Compose file.
    fn service_in_file(
        &mut self,
        file: &Path,
        name: &str,
        extends: &Node,
        scope: Scope<'_>,
    ) -> Option<Node> {
        let documents = self.documents(file, extends)?;
        let found = documents.iter().rev().find_map(|document| {
            Some((tree::get(tree::get(&document.root, "services")?, name)?, document.offset))
        });
        let Some((written, offset)) = found else {
            return self.reject(extends, format!("{file:?} has no service {}", quoted(name)));
        };
        let path = join("services".to_owned(), name);
        let mut service = self.interpolate(written, offset, path, scope)?;
        self.normalize_service(&mut service, scope);
        Some(service)
    }

    /// Adds the services and resources of the projects that a normalized document includes. The
    /// document's own definitions override the included ones.
    pub(super) fn resolve_includes(&mut self, mut root: Node, scope: Scope<'_>) -> Option<Node> {
        let Some(includes) = tree::take(&mut root, "include") else { return Some(root) };
        let Value::Sequence(includes) = &includes.value else {
            return self.mismatch(&includes, "a list");
        };
        let mut included = whole_project();
        for include in includes {
            let mut project = self.include(include, scope)?;
            tree::retain(&mut project, |entry| INCLUDED_SECTIONS.contains(&entry.key.as_str()));
            // If two included projects set the same value, the first wins, as in Docker Compose.
            included = merge(project, included, &[]);
        }
        Some(merge(included, root, &[]))
    }

    /// Loads the Compose project for one `include` item, with its own base directory and `.env`.
    fn include(&mut self, include: &Rc<Node>, scope: Scope<'_>) -> Option<Node> {
        self.check_keys(include, &["path", "project_directory", "env_file"]);
        let files = self.paths(tree::get(include, "path").unwrap_or(include), scope)?;
        let Some(main) = files.first() else { return self.reject(include, "must name a file") };
        if self.including.contains(main) {
            return self.reject(include, format!("files include each other in a cycle: {main:?}"));
        }
        if self.including.len() >= COMPOSE_REFERENCE_DEPTH {
            let message = format!("include is nested deeper than {COMPOSE_REFERENCE_DEPTH} levels");
            return self.reject(include, message);
        }
        let mut documents = Vec::new();
        for file in &files {
            documents.extend(self.documents(file, include)?);
        }
        let directory = &match tree::get(include, "project_directory") {
            Some(directory) => self.path(directory, scope)?,
            None => main.parent().unwrap_or(scope.directory).to_owned(),
        };
        let env_files = match tree::get(include, "env_file") {
            Some(files) => self.paths(files, scope)?,
            None => Vec::new(),
        };
        let outer = Scope { directory, variables: scope.variables };
        let variables = &self.project_variables(&env_files, outer, include)?;
        self.including.push(main.clone());
        let project = self.merge_documents(&documents, Scope { directory, variables });
        self.including.pop();
        project
    }

    /// Returns the absolute paths for one path or a list of paths.
    fn paths(&mut self, node: &Rc<Node>, scope: Scope<'_>) -> Option<Vec<PathBuf>> {
        tree::items(node).iter().map(|item| self.path(item, scope)).collect()
    }

    /// Reads and parses a Compose file for `include` or `extends`. A read error is reported at the
    /// YAML node `reference`.
    fn documents(&mut self, file: &Path, reference: &Node) -> Option<Vec<Document>> {
        let documents = match self.read(file, FileKind::Compose) {
            Ok(source) => self.parse(&source)?,
            Err(error) => return self.unreadable(reference, file, &error),
        };
        self.add_size(documents.len() * size_of::<Document>(), reference)?;
        Some(documents)
    }
}
