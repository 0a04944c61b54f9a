//! Reads Docker Compose files and translates them to bargee manifests.
//!
//! `load` turns the files of a Compose project into one YAML tree, and `convert` renders that tree
//! as manifest text. The caller validates the text like any other manifest, and uses
//! [`Project::locate`] to report errors at the Compose file's line and key.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::domain::spec::ValidationError;
use crate::manifest;
use crate::os::links::ResolvedPath;
use crate::os::writable_mounts::WritableMounts;
use crate::util::dotenv;
use crate::util::text::FileLine;
use crate::yaml::field::Field;
use crate::yaml::{self, Diagnostics, Value};

mod convert;
mod files;
mod load;
mod services;
mod source_map;

pub use convert::{Build, BuildPolicy};
pub use files::{ReadFile, default_file_names, default_files, read_file};
pub use load::clean_path;
use load::{Loaded, Loader};
pub use services::{Selection, ServiceNames};
use source_map::SourceMap;

/// The key of a service or a project that holds fields of a native manifest.
const EXTENSION_KEY: &str = "x-bargee";

/// The files and options that define a Compose project.
#[derive(Clone, Debug, Default)]
pub struct Input {
    /// The Compose files as `(name, text)`. Each file overrides the ones before it.
    pub files: Vec<(String, String)>,
    /// The absolute path of the project directory, which relative paths start from.
    pub directory: PathBuf,
    /// The project name. The default is `COMPOSE_PROJECT_NAME`, then the files' `name`, then the
    /// name of the project directory.
    pub project_name: Option<String>,
    /// The env files that supply variables. The default is `.env` in the project directory.
    pub env_files: Vec<PathBuf>,
    /// The active profiles. The default is `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// The services to translate.
    pub selection: Selection,
    /// Variables that take precedence over those in the env files.
    pub environment: BTreeMap<String, String>,
    /// True if the project is deployed to a cluster. Its secrets and env files then become
    /// documents of kind `Secret`, because the nodes do not have this machine's files.
    pub is_cluster: bool,
}

impl Input {
    /// Takes the env files from `COMPOSE_ENV_FILES`, unless some are set.
    pub fn use_env_files_variable(&mut self) {
        if let Some(list) = self.environment.get("COMPOSE_ENV_FILES")
            && self.env_files.is_empty()
        {
            self.env_files = list.split(',').filter(|it| !it.is_empty()).map(Into::into).collect();
        }
    }

    /// Returns the Compose files of a command without `-f`: those in `COMPOSE_FILE`, which may be
    /// set in an env file, or else the default files of the current directory.
    pub fn find_files(&self) -> Vec<PathBuf> {
        let (default, mut variables) = ([PathBuf::from(".env")], BTreeMap::new());
        let lookup = |name: &str| self.environment.get(name).cloned();
        // The loader reports the errors in these files. A pipe can be read only once, and is left
        // to it.
        for path in if self.env_files.is_empty() { default.as_slice() } else { &self.env_files } {
            let bytes = read_file(path).unwrap_or_default();
            let _ = dotenv::parse_into(&String::from_utf8_lossy(&bytes), &lookup, &mut variables);
        }
        variables.extend(self.environment.clone());
        let listed = files::listed_in(&variables);
        if listed.is_empty() { default_files(Path::new("")) } else { listed }
    }

    /// Lets the current directory's `.env` override the project's, if `COMPOSE_FILE` has led to
    /// another directory and no env files are set.
    pub fn add_current_env_file(&mut self) {
        if self.env_files.is_empty() && std::env::current_dir().is_ok_and(|it| it != self.directory)
        {
            self.env_files = vec![self.directory.join(".env"), ".env".into()];
            self.env_files.retain(|path| path.is_file());
        }
    }
}

/// A Compose project, translated to bargee manifests.
#[derive(Debug)]
pub struct Project {
    /// The application that the project's workloads belong to.
    pub application: String,
    /// The workloads of the selected services as `application/name`.
    pub workloads: Vec<String>,
    /// The `workloads` whose service is named in [`Selection::services`].
    pub named: Vec<String>,
    /// All services of the project.
    pub services: ServiceNames,
    /// The generated manifests as YAML text. They have not been validated.
    pub manifests: String,
    /// How to build the images of the services that have a `build` section.
    pub builds: Vec<Build>,
    /// Problems in the Compose files that do not prevent the project from running.
    pub warnings: Vec<ValidationError>,
    /// The Compose files that were read, as `(name, text)`. Env files are left out, because they
    /// may hold secrets.
    pub sources: Vec<(String, String)>,
    /// True if a path that is mounted into a container was relative to the project directory or the
    /// home directory, and so may exist only on this machine.
    pub has_local_paths: bool,
    origins: convert::Origins,
    source_map: SourceMap,
}

impl Project {
    /// Converts an error in [`Project::manifests`] to an error at the Compose file, line and field
    /// that the manifest line came from.
    pub fn locate(&self, error: ValidationError) -> ValidationError {
        let (line, field) = self.origins.get(error.line).unwrap_or((0, error.field.as_str()));
        let conflict = error.conflict.map(|other| match self.origins.get(other.line) {
            // Map the conflicting line too, unless it is in a manifest that the user wrote.
            Some((line, _)) if other.file == error.file => {
                let (file, line) = self.source_map.locate(line);
                FileLine { file: file.to_owned(), line }
            }
            _ => other,
        });
        let (file, line) = self.source_map.locate(line);
        let (file, field) = (file.to_owned(), field.to_owned());
        ValidationError { file, line, field, message: error.message, conflict }
    }
}

/// Returns true if `text` is a Compose file rather than a manifest.
pub fn is_compose(text: &str) -> bool {
    let documents = yaml::read_compose(text, &mut Diagnostics::default());
    let has_key = |key: &&str| match documents.first().map(|root| &root.value) {
        Some(Value::Mapping(entries)) => entries.iter().any(|entry| entry.key == *key),
        Some(_) => false,
        // If the file has a YAML syntax error, look for top-level keys in its unindented lines.
        None => text.lines().any(|line| line.split_once(':').is_some_and(|(at, _)| at == *key)),
    };
    let compose_keys =
        ["services", "include", "name", "version", "volumes", "networks", "secrets", "configs"];
    compose_keys.iter().any(has_key) && !["kind", "apiVersion"].iter().any(has_key)
}

/// Translates a Compose project to bargee manifests, reading the files that it refers to from disk.
/// Files passed with `--env-file` may be pipes. All other files must be regular files.
///
/// # Errors
/// Returns the errors in the project's files, each with its file, line and field. A link that one
/// of the project's containers could have pointed at another file of the host is an error.
pub fn read(input: &Input) -> Result<Project, Vec<ValidationError>> {
    let mut inputs = Vec::new();
    let project = read_with(input, &mut |path: &Path| {
        let resolved = ResolvedPath::new(path);
        let result = match input.env_files.iter().any(|named| named == path) {
            true => files::read_file_or_pipe(path, &input.env_files),
            false => files::read_resolved(path, &resolved),
        };
        inputs.push((path.display().to_string(), resolved));
        result
    })?;
    let mut mounts = WritableMounts::default();
    // The caller reports the errors in the manifests.
    let files = [(String::new(), project.manifests.clone())];
    let workloads = manifest::parse(&files, None).map(|all| all.workloads).or_else(|_| {
        let all = manifest::parse_for_cluster(&files, None);
        all.map(|all| all.workloads.into_iter().map(|workload| workload.manifest).collect())
    });
    for manifest in workloads.iter().flatten() {
        mounts.add(&manifest.key, manifest.spec.untrusted_host_paths());
    }
    for (name, path) in inputs {
        let error = |message| vec![ValidationError::new(name, 0, String::new(), message)];
        mounts.check_links(&path).map_err(error)?;
    }
    Ok(project)
}

/// Like [`read`], but reads the files that the project refers to with `read_file`.
///
/// # Errors
/// Returns the errors in the project's files, as [`read`] does.
pub fn read_with(input: &Input, read_file: ReadFile<'_>) -> Result<Project, Vec<ValidationError>> {
    let mut loader = Loader::new(read_file);
    let loaded = loader.load(input).and_then(|loaded| loader.resolve_environment(loaded));
    let loaded = loaded.and_then(|loaded| loader.read_seccomp_profiles(loaded, &input.directory));
    let Loader { source_map, errors, mut warnings, has_local_paths, .. } = loader;
    let errors = RefCell::new(errors);
    let Outline { workloads, services, .. } = loaded.as_ref().map(Outline::of).unwrap_or_default();
    let is_named = |name: &str| input.selection.services.iter().any(|named| named == name);
    let named = loaded.as_ref().map(|loaded| keys_of(loaded, is_named)).unwrap_or_default();
    let converted = loaded.and_then(|loaded| {
        let (root, secrets) = (Field::root(&loaded.root, &errors), loaded.secrets.as_ref());
        convert::convert(&root, &loaded.name, &loaded.unselected, secrets, &mut warnings)
    });
    let errors = errors.into_inner();
    let Some(converted) = converted.filter(|_| errors.is_empty()) else {
        return Err(source_map.locate_all(errors));
    };
    Ok(Project {
        application: converted.application.to_string(),
        workloads,
        named,
        services,
        manifests: converted.manifests,
        builds: converted.builds,
        warnings: source_map.locate_all(warnings),
        sources: source_map.compose_files(),
        has_local_paths,
        origins: converted.origins,
        source_map,
    })
}

/// The names in a Compose project.
#[derive(Debug, Default)]
pub struct Outline {
    /// The project's name.
    pub name: String,
    /// The workloads of the selected services as `application/name`.
    pub workloads: Vec<String>,
    /// All services of the project.
    pub services: ServiceNames,
}

impl Outline {
    fn of(loaded: &Loaded) -> Self {
        let is_selected = |name: &str| !loaded.unselected.contains(name);
        let label = |name: &str| Some(convert::dns_label(name).ok()?.to_string());
        let all = loaded.services.iter().filter_map(|name| Some((label(name)?, is_selected(name))));
        let application = label(&loaded.name).unwrap_or_default();
        let services = ServiceNames { application, selected: all.collect() };
        Self { name: loaded.name.clone(), workloads: keys_of(loaded, is_selected), services }
    }
}

/// Returns the names in a Compose project. Unlike [`read`], this works even if a service cannot be
/// translated or its `env_file` is missing.
///
/// # Errors
/// Returns the errors that prevent the Compose files from being merged.
pub fn outline(input: &Input) -> Result<Outline, Vec<ValidationError>> {
    let mut read_file = |path: &Path| files::read_file_or_pipe(path, &input.env_files);
    let mut loader = Loader::new(&mut read_file);
    match loader.load(input) {
        Some(loaded) => Ok(Outline::of(&loaded)),
        None => Err(loader.source_map.locate_all(loader.errors)),
    }
}

/// Returns the workloads of the enabled services that `is_included` accepts.
fn keys_of(loaded: &Loaded, is_included: impl Fn(&str) -> bool) -> Vec<String> {
    let ignored_errors = RefCell::default();
    convert::workload_keys(&Field::root(&loaded.root, &ignored_errors), &loaded.name, is_included)
}
