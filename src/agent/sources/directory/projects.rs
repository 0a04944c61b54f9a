//! Tracks the Compose projects in the subdirectories of the manifests directory.
//!
//! Each project is treated like one manifest file, named after its subdirectory. Only the project's
//! input files are watched: those with Compose's default names, and those that the Compose files
//! refer to. Other files in the subdirectory are often container data.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::reader::{Fingerprint, ManifestParser, unreadable_file, valid_file};
use super::writable::reject_if_writable;
use crate::compose;
use crate::domain::protocol::FileState;
use crate::domain::spec::ValidationError;
use crate::limits::{MANIFEST_DEBOUNCE_MS, MANIFEST_WRITING_MS};
use crate::manifest;
use crate::os::path_guard;
use crate::os::writable_mounts::WritableMounts;

/// The time of the latest change notification for each file path, in milliseconds since boot.
type Notifications = BTreeMap<String, u64>;

/// The cached state of the Compose projects, by the name of their subdirectory.
#[derive(Debug, Default)]
pub struct Projects(BTreeMap<String, TrackedProject>);

#[derive(Debug, Default)]
struct TrackedProject {
    /// The fingerprints of the project's input files, including those that do not exist.
    inputs: BTreeMap<PathBuf, Fingerprint>,
    /// False if the project has been deleted. The deletion takes effect after the debounce period.
    exists: bool,
    /// When a scan last found a changed input file, in milliseconds since boot.
    changed_at_ms: u64,
    /// The result of loading the project, or `None` if its files have changed since the last load.
    content: Option<FileState>,
}

impl Projects {
    /// Returns the files to watch: the input files of the known Compose projects, and the default
    /// Compose file names in each of the `subdirectories` of `root`, to detect new projects.
    pub fn files_to_watch(&self, root: &Path, subdirectories: &[String]) -> BTreeSet<PathBuf> {
        let defaults = subdirectories.iter().flat_map(|name| default_inputs(&root.join(name)));
        defaults.chain(self.0.values().flat_map(|project| project.inputs.keys().cloned())).collect()
    }

    /// Finds the projects that were added, changed or deleted. `changed` holds the change
    /// notifications since the last scan.
    pub fn update(
        &mut self,
        root: &Path,
        subdirectories: &[String],
        changed: &Notifications,
        now: u64,
    ) {
        let found: BTreeSet<&String> =
            subdirectories.iter().filter(|name| is_project(&root.join(name))).collect();
        for name in &found {
            self.0.entry(String::clone(name)).or_insert_with(|| TrackedProject {
                inputs: fingerprints(default_inputs(&root.join(name))),
                ..TrackedProject::default()
            });
        }
        self.0.retain(|name, project| {
            let (exists, inputs) =
                (found.contains(name), fingerprints(project.inputs.keys().cloned()));
            let is_notified = project.latest(changed).is_some();
            if is_notified || exists != project.exists || inputs != project.inputs {
                // The debounce period starts now and not at the notification, because writes to a
                // newly created file were not watched before this scan.
                *project = TrackedProject { inputs, exists, changed_at_ms: now, content: None };
            }
            exists || project.changed_at_ms + MANIFEST_DEBOUNCE_MS > now
        });
    }

    /// Loads each changed Compose project whose files have stopped changing. `writing` holds the
    /// time of the latest write to each file that is still open.
    pub fn load_stable(
        &mut self,
        root: &Path,
        writing: &Notifications,
        parser: &ManifestParser,
        mounts: &WritableMounts,
        now: u64,
    ) {
        for (name, project) in &mut self.0 {
            if project.load_at_ms(writing).is_none_or(|at| at > now) {
                continue;
            }
            let directory = root.join(name);
            let mut paths = default_inputs(&directory);
            let content = load(&directory, parser, &mut |path| {
                paths.push(path.to_owned());
                path_guard::run(path, compose::read_file)
            });
            let content = reject_if_writable(content, &paths, mounts);
            let inputs = fingerprints(paths);
            // If a file changed while it was read, or is newly referenced by the project, it may
            // have been only partly written. Load the project again after another debounce period.
            if inputs.iter().all(|(path, current)| project.inputs.get(path) == Some(current)) {
                project.content = Some(content);
            } else {
                project.changed_at_ms = now;
            }
            project.inputs = inputs;
        }
    }

    /// Returns the earliest time at which a changed project can be loaded, if there is one.
    pub fn next_load_at_ms(&self, writing: &Notifications) -> Option<u64> {
        self.0.values().filter_map(|project| project.load_at_ms(writing)).min()
    }

    /// Returns the subdirectory name and the state of each project.
    pub fn states(&self) -> impl Iterator<Item = (&String, Option<&FileState>)> {
        self.0.iter().map(|(name, project)| (name, project.content.as_ref()))
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

impl TrackedProject {
    /// Returns the time of the latest change notification for any of the project's input files.
    fn latest(&self, notifications: &Notifications) -> Option<u64> {
        self.inputs.keys().filter_map(|path| notifications.get(path.to_str()?)).max().copied()
    }

    /// Returns the earliest time to reload the Compose project, or `None` if it has not changed.
    fn load_at_ms(&self, writing: &Notifications) -> Option<u64> {
        let closed_at_ms = self.latest(writing).map_or(0, |written| written + MANIFEST_WRITING_MS);
        self.content.is_none().then(|| closed_at_ms.max(self.changed_at_ms + MANIFEST_DEBOUNCE_MS))
    }
}

/// Returns true if `directory` has a Compose file or cannot be read. An unreadable directory counts
/// as an invalid project, not a deleted one, so that its workloads are kept.
fn is_project(directory: &Path) -> bool {
    let is_broken_link = |path: &Path| Ok(path.is_symlink() && !path.exists());
    !default_files(directory).is_ok_and(|files| files.is_empty())
        || path_guard::run(directory, is_broken_link).unwrap_or(true)
}

fn default_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    path_guard::run(directory, |directory| Ok(compose::default_files(directory)))
}

fn default_inputs(directory: &Path) -> Vec<PathBuf> {
    compose::default_file_names().map(|name| directory.join(name)).collect()
}

fn fingerprints(paths: impl IntoIterator<Item = PathBuf>) -> BTreeMap<PathBuf, Fingerprint> {
    paths.into_iter().map(|path| (path.clone(), Fingerprint::of_path(&path))).collect()
}

/// Translates and validates the Compose project in `directory`, and logs its warnings.
fn load(directory: &Path, parser: &ManifestParser, read_file: compose::ReadFile<'_>) -> FileState {
    let invalid = |errors: Vec<ValidationError>| FileState::Invalid(errors.into());
    // The agent's environment is not passed on, so the project's variables come from `.env` alone.
    let mut input = compose::Input { directory: directory.to_owned(), ..Default::default() };
    let paths = match default_files(directory) {
        Ok(paths) => paths,
        Err(error) => return unreadable_file(directory.display().to_string(), &error),
    };
    for path in paths {
        let name = path.display().to_string();
        match read_file(&path).map(|bytes| manifest::text(&name, bytes)) {
            Ok(Ok(text)) => input.files.push((name, text)),
            Ok(Err(error)) => return invalid(vec![error]),
            Err(error) => return unreadable_file(name, &error),
        }
    }
    let name = directory.display().to_string();
    if input.files.is_empty() {
        return unreadable_file(name, &io::ErrorKind::NotFound.into());
    }
    let project = match compose::read_with(&input, read_file) {
        Ok(project) => project,
        Err(errors) => return invalid(errors),
    };
    project.warnings.iter().for_each(|warning| log::warn!("{warning}"));
    match parser(&[(name, project.manifests.clone())]) {
        Ok(documents) => valid_file(documents),
        Err(errors) => invalid(errors.into_iter().map(|error| project.locate(error)).collect()),
    }
}
