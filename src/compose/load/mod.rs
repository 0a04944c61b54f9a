//! Loads the files of a Compose project into one YAML tree, following the Compose specification.
//!
//! For each YAML document, the loader substitutes variables, normalizes the syntax, resolves
//! `include` and `extends`, and merges the result into the earlier documents. It then drops the
//! services of inactive profiles and reads the env files. Every node keeps its original line and
//! field path for error messages.
//!
//! A method that returns `None` has reported an error.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Input;
use super::files::{self, ReadFile};
use super::source_map::{FileKind, Source, SourceMap};
use crate::limits::{BODY_BYTES, COMPOSE_FILES, COMPOSE_PROJECT_BYTES};
use crate::util::interpolate::Interpolator;
use crate::util::text::quoted;
use crate::yaml::{self, Diagnostics, Node, Value};

mod build;
mod environment;
mod interpolate;
mod merge;
mod normalize;
mod paths;
mod references;
mod seccomp;
mod selection;
mod tree;

pub use paths::clean_path;

#[cfg(test)]
mod tests;

type Variables = BTreeMap<String, String>;

/// A Compose project whose files have been merged.
pub struct Loaded {
    /// The project name, which matches `[a-z0-9][a-z0-9_-]*`.
    pub name: String,
    pub root: Node,
    /// The names of all services, including those of inactive profiles.
    pub services: Vec<String>,
    /// The `services` that the command does not act on. The enabled ones stay in `root`, because
    /// their links and names affect the manifests of the others.
    pub unselected: BTreeSet<String>,
    /// `Some` if the project is deployed to a cluster.
    pub secrets: Option<ClusterSecrets>,
    variables: Variables,
}

/// The contents of the files that become secrets in a cluster.
#[derive(Default)]
pub struct ClusterSecrets {
    /// The `file` of each top-level secret that a service uses, by the secret's key.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The variables that each service gets from its `env_file`, as the text of one env file.
    pub env_files: BTreeMap<String, String>,
}

/// Loads one Compose project and collects its errors and warnings. Their line numbers count across
/// all files of the project, and [`SourceMap`] converts them back to a file and line.
pub struct Loader<'a> {
    pub source_map: SourceMap,
    pub errors: Diagnostics,
    pub warnings: Diagnostics,
    /// True if the project mounts a relative host path, which the loader has made absolute.
    pub has_local_paths: bool,
    is_cluster: bool,
    read_file: ReadFile<'a>,
    /// A cache of the files that the project refers to. `None` marks a file that could not be read.
    files: BTreeMap<PathBuf, Option<Source>>,
    /// A cache of each Compose file's parsed YAML documents, keyed by [`Source::offset`].
    parsed: BTreeMap<usize, Vec<Document>>,
    /// The current chain of `include` files, outermost first, for detecting cycles.
    including: Vec<PathBuf>,
    interpolator: Interpolator,
    /// The unset variables that have been warned about.
    unset_variables: BTreeSet<String>,
    loaded_documents: usize,
    /// The estimated memory use of the files and YAML nodes loaded so far, in bytes.
    bytes: usize,
}

/// A parsed YAML document of a Compose file, before variables are substituted.
#[derive(Clone)]
struct Document {
    root: Rc<Node>,
    /// Added to a line number in this file to make it unique across all files of the project.
    offset: usize,
}

/// The base directory and the variables that apply to a Compose file. An included project has its
/// own.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The directory that relative paths start from.
    directory: &'a Path,
    variables: &'a Variables,
}

impl<'a> Loader<'a> {
    pub fn new(read_file: ReadFile<'a>) -> Self {
        Self {
            source_map: SourceMap::default(),
            errors: Diagnostics::default(),
            warnings: Diagnostics::default(),
            has_local_paths: false,
            is_cluster: false,
            read_file,
            files: BTreeMap::new(),
            parsed: BTreeMap::new(),
            including: Vec::new(),
            interpolator: Interpolator::default(),
            unset_variables: BTreeSet::new(),
            loaded_documents: 0,
            bytes: 0,
        }
    }

    /// Merges the project's Compose files and drops the services of inactive profiles.
    pub fn load(&mut self, input: &Input) -> Option<Loaded> {
        self.is_cluster = input.is_cluster;
        let mut documents = Vec::new();
        for (name, text) in &input.files {
            let source = self.source_map.add(name, FileKind::Compose, text);
            documents.extend(self.parse(&source)?);
        }
        let directory = &clean_path(&input.directory);
        let outer = Scope { directory, variables: &input.environment };
        let mut variables = self.project_variables(&input.env_files, outer, &whole_project())?;
        self.warn_about_unread_files(input, &variables);
        let name =
            self.project_name(input, &documents, Scope { directory, variables: &variables })?;
        variables.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());
        let mut root =
            self.merge_documents(&documents, Scope { directory, variables: &variables })?;
        let services = selection::service_names(&root);
        let selected = self.select_services(&mut root, input, &variables);
        let unselected = services.iter().filter(|it| !selected.contains(*it)).cloned().collect();
        let loaded = Loaded { name, root, services, unselected, secrets: None, variables };
        self.errors.is_empty().then_some(loaded)
    }

    /// Warns if the variable `COMPOSE_FILE` names a file that is not being read, because Docker
    /// Compose in the project's directory would then run a different configuration.
    fn warn_about_unread_files(&mut self, input: &Input, variables: &Variables) {
        let is_read = |path: &PathBuf| {
            input.files.iter().any(|(name, _)| Path::new(name).file_name() == path.file_name())
        };
        if let Some(path) = files::listed_in(variables).into_iter().find(|path| !is_read(path)) {
            let message = format!(
                "{} is not read, because COMPOSE_FILE only applies to commands without -f",
                quoted(&path.to_string_lossy())
            );
            self.warnings.add(0, String::new, message);
        }
    }

    fn project_name(
        &mut self,
        input: &Input,
        documents: &[Document],
        scope: Scope<'_>,
    ) -> Option<String> {
        let explicit = input.project_name.as_ref().or(scope.variables.get("COMPOSE_PROJECT_NAME"));
        if let Some(name) = explicit.filter(|name| !name.is_empty()) {
            let message = format!(
                "the project name {} must consist of lowercase letters, digits, - and _, and start \
                 with a letter or digit",
                quoted(name)
            );
            let is_valid = normalize_name(name) == *name;
            return if is_valid {
                Some(name.clone())
            } else {
                self.reject(&whole_project(), message)
            };
        }
        // An interpolation error in `name` is reported with the rest of its document.
        let written = documents.iter().rev().find_map(|one| tree::get_text(&one.root, "name"));
        let lookup = |name: &str| scope.variables.get(name).cloned();
        let written = written.and_then(|text| Interpolator::default().expand(text, &lookup).ok());
        let directory = scope.directory.file_name().map(|name| name.to_string_lossy().into_owned());
        let mut names = written.into_iter().chain(directory).map(|name| normalize_name(&name));
        names.find(|name| !name.is_empty()).or_else(|| {
            let message =
                "failed to derive a project name from the directory; add a top-level name";
            self.reject(&whole_project(), message)
        })
    }

    /// Resolves and merges the YAML documents of the main Compose project or of an included
    /// project.
    fn merge_documents(&mut self, documents: &[Document], scope: Scope<'_>) -> Option<Node> {
        let mut merged = whole_project();
        for document in documents {
            let mut root =
                self.interpolate(&document.root, document.offset, String::new(), scope)?;
            self.loaded_documents += 1;
            if self.loaded_documents > COMPOSE_FILES {
                let message = format!("the project has more than {COMPOSE_FILES} YAML documents");
                return self.reject(&root, message);
            }
            if !tree::is_mapping(&root) {
                return self.mismatch(&root, "a mapping with the key services");
            }
            tree::take(&mut root, "name");
            self.normalize(&mut root, scope);
            if !self.errors.is_empty() {
                return None;
            }
            let mut root = self.resolve_includes(root, scope)?;
            self.resolve_extends(&mut root, scope)?;
            merged = merge::merge(merged, root, &[]);
        }
        merge::finish(&mut merged, &[]);
        self.resolve_resource_paths(&mut merged, scope);
        self.complete_builds(&mut merged, scope)?;
        self.inherit_variables(&mut merged, scope.variables)?;
        Some(merged)
    }

    /// Reads a file that the project refers to. Each file is read only once.
    fn read(&mut self, path: &Path, kind: FileKind) -> io::Result<Source> {
        match self.files.get(path) {
            Some(Some(source)) => return Ok(source.clone()),
            None if self.files.len() >= COMPOSE_FILES => {
                let message = format!("the project refers to more than {COMPOSE_FILES} files");
                return Err(io::Error::other(message));
            }
            _ => {}
        }
        self.files.insert(path.to_owned(), None);
        let text = yaml::text((self.read_file)(path)?, BODY_BYTES)
            .map_err(|error| io::Error::other(error.message))?;
        let source = self.source_map.add(&path.to_string_lossy(), kind, &text);
        self.files.insert(path.to_owned(), Some(source.clone()));
        Ok(source)
    }

    /// Returns the YAML documents of a Compose file. Each file is parsed only once.
    fn parse(&mut self, source: &Source) -> Option<Vec<Document>> {
        let offset = source.offset;
        if let Some(documents) = self.parsed.get(&offset) {
            return Some(documents.clone());
        }
        let mut diagnostics = Diagnostics::default();
        let roots = yaml::read_compose(&source.text, &mut diagnostics);
        if !diagnostics.is_empty() {
            for error in diagnostics.into_parts().0 {
                self.errors.add(offset + error.line, || error.field, error.message);
            }
            return None;
        }
        let bytes: usize = roots.iter().map(|root| tree::total_bytes(root)).sum();
        self.add_size(bytes + source.text.len(), &Node { line: offset, ..whole_project() })?;
        let documents: Vec<_> = roots.into_iter().map(|root| Document { root, offset }).collect();
        self.parsed.insert(offset, documents.clone());
        Some(documents)
    }

    /// Adds `bytes` to the project's estimated memory use. Reports an error at `node` if the total
    /// exceeds the limit.
    fn add_size(&mut self, bytes: usize, node: &Node) -> Option<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= COMPOSE_PROJECT_BYTES {
            return Some(());
        }
        let message = format!(
            "the project is larger than {COMPOSE_PROJECT_BYTES} bytes after expanding aliases, \
             extends, include and env files"
        );
        self.reject(node, message)
    }

    fn report(&mut self, node: &Node, message: impl Display) {
        self.errors.add(node.line, || field_path(node), message);
    }

    fn reject<T>(&mut self, node: &Node, message: impl Display) -> Option<T> {
        self.report(node, message);
        None
    }

    fn mismatch<T>(&mut self, node: &Node, expected: &str) -> Option<T> {
        self.reject(node, format!("must be {expected}, found {}", node.describe()))
    }

    fn unreadable<T>(&mut self, node: &Node, path: &Path, error: &io::Error) -> Option<T> {
        self.reject(node, format!("failed to read {path:?}: {error}"))
    }

    /// Reports each key of the mapping `node` that is not in `allowed`.
    fn check_keys(&mut self, node: &Node, allowed: &[&str]) {
        for entry in tree::entries(node).iter().filter(|one| !allowed.contains(&one.key.as_str())) {
            self.report(&entry.value, format!("is unknown; allowed keys: {}", allowed.join(", ")));
        }
    }
}

/// Returns an empty YAML mapping without a location. An error reported at this node names the first
/// Compose file, but no line or field.
fn whole_project() -> Node {
    Node { line: 0, original_path: None, tag: None, value: Value::Mapping(Vec::new()) }
}

fn field_path(node: &Node) -> String {
    node.original_path.as_deref().unwrap_or_default().to_owned()
}

/// Converts text to a project name as Docker Compose does, by dropping invalid characters.
fn normalize_name(text: &str) -> String {
    let mut name = text.to_lowercase();
    name.retain(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    name.trim_start_matches(['_', '-']).to_owned()
}
