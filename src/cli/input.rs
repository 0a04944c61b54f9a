//! The options that select manifests and Compose files, which `deploy`, `diff`, `delete`,
//! `validate` and `convert` share.
//!
//! The CLI translates Compose files to native manifests, so the agent never sees a Compose file. An
//! error in a generated manifest is reported at the Compose file line that caused it.

use std::char::REPLACEMENT_CHARACTER;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::client::ApiError;
use super::context::Context;
use super::error::{CliError, Exit, Result};
use super::io::Io;
use super::output::diagnostics;
use super::scope::Scope;
use super::{manifest_files, volumes};
use crate::api::wire::{Applied, ApplyBody, ApplyFile};
use crate::compose::{self, Project, Selection, ServiceNames};
use crate::domain::dependencies::cycle;
use crate::domain::ids::EngineKind;
use crate::domain::spec::{ValidationError, WorkloadManifest};
use crate::manifest;

/// The placeholder file name for the manifests generated from a Compose project.
const TRANSLATION: &str = "the Compose project";

/// The name and text of a file.
type File = (String, String);

// This is not a doc comment, because clap would show that as help text.
#[derive(clap::Args)]
pub(crate) struct InputArgs {
    /// Manifest or Compose file, directory, or '-' for stdin (repeatable) [default: compose.yaml]
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Compose project name, which becomes the application [default: its directory's name]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// File with variables for the Compose files (repeatable) [default: the project's .env]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    /// Compose profile to enable (repeatable) [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    #[arg(skip)]
    selection: Selection,
}

impl InputArgs {
    /// Limits the Compose project to the services that a command names.
    pub(crate) fn select(&mut self, selection: Selection) {
        self.selection = selection;
    }

    /// Reads the input files, and translates all Compose files among them to manifests as one
    /// project. Prints any warnings from the translation.
    pub(crate) fn read(&self, io: &mut Io, scope: &Scope) -> Result<Manifests> {
        let (mut files, input) = self.read_files(io)?;
        let Some(mut input) = input else { return Ok(Manifests { files, project: None }) };
        input.is_cluster = scope.is_cluster();
        let project = compose::read(&input).map_err(|errors| invalid(&errors, &input.files, io))?;
        reject_altered_text(&input, &project)?;
        for warning in &project.warnings {
            io.warn(&warning.to_string());
        }
        files.push((TRANSLATION.to_owned(), project.manifests.clone()));
        Ok(Manifests { files, project: Some(project) })
    }

    /// Like [`Self::read`], but also warns if the Compose files use relative host paths and the
    /// containers may run on another machine (a remote agent or a cluster).
    pub(crate) fn read_for_agent(&self, cx: &mut Context, scope: &Scope) -> Result<Manifests> {
        let manifests = self.read(cx.io, scope)?;
        let has_local_paths = manifests.project.as_ref().is_some_and(|it| it.has_local_paths);
        if has_local_paths && (scope.is_cluster() || !cx.client.is_local()) {
            cx.io.warn(
                "relative paths in the Compose files were resolved on this machine, and no files \
                 are copied; the same absolute paths must exist where the containers run",
            );
        }
        Ok(manifests)
    }

    /// Returns the names of the workloads that the input files define, and a count of other
    /// objects. Compose files are not translated, so they may use keys that bargee does not
    /// support.
    pub(crate) fn read_names(&self, io: &mut Io, scope: &Scope) -> Result<Contents> {
        let (files, input) = self.read_files(io)?;
        let mut contents = match files.is_empty() {
            true => Contents::default(),
            false => Manifests { files, project: None }.validate(io, scope, None)?,
        };
        if let Some(input) = input {
            let outline = compose::outline(&input);
            let outline = outline.map_err(|errors| invalid(&errors, &input.files, io))?;
            (contents.project, contents.services) = (Some(outline.name), outline.workloads);
            contents.service_names = outline.services;
            contents.workloads.extend_from_slice(&contents.services);
        }
        Ok(contents)
    }

    /// Reads the files, and separates the native manifests from the Compose project.
    fn read_files(&self, io: &mut Io) -> Result<(Vec<File>, Option<compose::Input>)> {
        let reads_stdin = |paths: &[PathBuf]| {
            paths.iter().any(|path| path == Path::new("-") || path == Path::new("/dev/stdin"))
        };
        if reads_stdin(&self.files) && reads_stdin(&self.env_files) {
            let message = "'--file' and '--env-file' cannot both read standard input";
            return Err(CliError::new(Exit::Usage, message));
        }
        let mut input = compose::Input {
            project_name: self.project_name.clone(),
            env_files: self.env_files.clone(),
            profiles: self.profiles.clone(),
            selection: self.selection.clone(),
            environment: io.env.iter().cloned().collect(),
            ..Default::default()
        };
        input.use_env_files_variable();
        let files = manifest_files::read(&self.paths(&input)?, io.stdin)?.files.into_iter();
        let (files, native): (Vec<File>, Vec<File>) = files
            .map(|file| (file.name, file.text))
            .partition(|(_, text)| compose::is_compose(text));
        let Some((first, _)) = files.first() else {
            return self.reject_compose_options().map(|()| (native, None));
        };
        input.directory = directory_of(Path::new(first))?;
        input.files = files;
        if self.files.is_empty() {
            input.add_current_env_file();
        }
        Ok((native, Some(input)))
    }

    /// Returns the paths given with `-f`, or else the default Compose files of `input`.
    fn paths(&self, input: &compose::Input) -> Result<Vec<PathBuf>> {
        if self.files.iter().filter(|file| file.as_os_str() == "-").count() > 1 {
            return Err(CliError::new(Exit::Usage, "'-f -' can only be used once"));
        }
        let paths = match self.files.is_empty() {
            true => input.find_files(),
            false => self.files.clone(),
        };
        if paths.is_empty() {
            let error = CliError::new(Exit::Usage, "the current directory has no compose.yaml");
            return Err(error.with_hint("name a manifest or a Compose file with '-f FILE'"));
        }
        Ok(paths)
    }

    fn reject_compose_options(&self) -> Result {
        let options = [
            ("--project-name", self.project_name.is_some()),
            ("--env-file", !self.env_files.is_empty()),
            ("--profile", !self.profiles.is_empty()),
            ("SERVICE", !self.selection.services.is_empty()),
            ("--scale", !self.selection.scale.is_empty()),
            ("--pull", self.selection.pull_policy.is_some()),
        ];
        let Some((name, _)) = options.iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
        let message = format!("'{name}' only applies to Compose files, and none was given");
        Err(CliError::new(Exit::Usage, message))
    }
}

/// Fails if the project uses a variable or a directory whose text is not UTF-8. Its invalid bytes
/// have become replacement characters, so the container would get another value or path.
fn reject_altered_text(input: &compose::Input, project: &Project) -> Result {
    let is_used = |text: &str| {
        let mut words = text.split(|c: char| c.is_ascii() && !c.is_ascii_alphanumeric());
        words.any(|word| word.contains(REPLACEMENT_CHARACTER) && project.manifests.contains(word))
    };
    let subject = match input.environment.iter().find(|(_, value)| is_used(value)) {
        Some((name, _)) => format!("the value of the environment variable {name}"),
        None if is_used(&input.directory.to_string_lossy()) => "the project's directory".to_owned(),
        None => return Ok(()),
    };
    Err(CliError::failed(format!("{subject} is not UTF-8 text, which a manifest cannot hold")))
}

/// Returns the absolute path of the directory that contains `file`.
fn directory_of(file: &Path) -> Result<PathBuf> {
    let absolute = std::path::absolute(file).map_err(|error| {
        CliError::failed(format!("failed to find the directory of {}: {error}", file.display()))
    })?;
    Ok(compose::clean_path(&absolute.join("..")))
}

/// Prints the validation errors in `files`, and returns a summary error.
fn invalid(errors: &[ValidationError], files: &[File], io: &mut Io) -> CliError {
    CliError::failed(format!("found {}", diagnostics::print(errors, files, io)))
}

/// A summary of the objects that a set of files defines.
#[derive(Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Contents {
    /// The `application/name` of each workload.
    pub(crate) workloads: Vec<String>,
    /// The `workloads` that come from Compose files.
    #[serde(skip)]
    pub(crate) services: Vec<String>,
    /// All services of the Compose project.
    #[serde(skip)]
    pub(crate) service_names: ServiceNames,
    /// The name of the Compose project, if there is one.
    #[serde(skip)]
    pub(crate) project: Option<String>,
    /// The number of registries, secrets, models, knowledge bases, control planes and nodes.
    pub(crate) other_objects: usize,
    /// The engine's names of the workloads' named volumes, except for external ones.
    #[serde(skip)]
    pub(crate) volumes: BTreeSet<String>,
}

/// Native manifests that are not validated yet, including those generated from a Compose project.
pub(crate) struct Manifests {
    files: Vec<File>,
    project: Option<Project>,
}

impl Manifests {
    /// Returns the Compose project among the input files, if there is one.
    pub(crate) fn project(&self) -> Option<&Project> {
        self.project.as_ref()
    }

    /// Returns the text of each manifest file.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|(_, text)| text.as_str())
    }

    /// Returns the workloads in the manifests, or none if a manifest is invalid.
    pub(crate) fn workloads(&self) -> Vec<WorkloadManifest> {
        let parsed = manifest::parse(&self.files, None).into_iter();
        parsed.flat_map(|all| all.workloads.into_iter().chain(all.control_plane)).collect()
    }

    /// Validates the manifests locally, without an agent, and prints the errors. If `engine` is
    /// given, also rejects the fields that this container engine does not support.
    pub(crate) fn validate(
        &self,
        io: &mut Io,
        scope: &Scope,
        engine: Option<EngineKind>,
    ) -> Result<Contents> {
        let parsed: Result<(Vec<WorkloadManifest>, usize), _> = if scope.is_cluster() {
            manifest::parse_for_cluster(&self.files, None).map(|all| {
                let workloads = all.workloads.into_iter().map(|workload| workload.manifest);
                (workloads.collect(), all.registries.len() + all.secrets.len() + all.nodes.len())
            })
        } else {
            manifest::parse(&self.files, engine).map(|all| {
                let control_planes = usize::from(all.control_plane.is_some());
                (
                    all.workloads,
                    all.registries.len() + all.secrets.len() + all.items.len() + control_planes,
                )
            })
        };
        let (workloads, other_objects) = parsed.map_err(|errors| {
            let errors: Vec<_> = errors.into_iter().map(|error| self.locate(error)).collect();
            invalid(&errors, &self.sources(), io)
        })?;
        let keys = || workloads.iter().map(|workload| &workload.key);
        let cycle = cycle::find(keys(), |key| {
            workloads.iter().find(|workload| workload.key == *key).map(|it| &it.spec.depends_on)
        });
        if let Some(cycle) = cycle {
            return Err(CliError::failed(cycle::describe(&cycle)));
        }
        let volumes = volumes::owned_by(&workloads);
        Ok(Contents {
            workloads: keys().map(ToString::to_string).collect(),
            services: self.project.as_ref().map(|it| it.workloads.clone()).unwrap_or_default(),
            service_names: self.project.as_ref().map(|it| it.services.clone()).unwrap_or_default(),
            project: workloads.iter().rev().find_map(|it| it.compose_project()).map(str::to_owned),
            other_objects,
            volumes,
        })
    }

    /// Like [`Self::validate`], but a host port conflict between otherwise valid Compose services
    /// is a warning instead of an error, because the services could run on different cluster nodes.
    pub(crate) fn validate_translation(&self, io: &mut Io) -> Result {
        if self.project.is_some()
            && self.files.len() == 1
            && let Err(conflicts) = manifest::parse(&self.files, None)
            && manifest::parse_for_cluster(&self.files, None).is_ok()
        {
            for conflict in conflicts {
                io.warn(&format!("{}; a deploy to one device will fail", self.locate(conflict)));
            }
            return Ok(());
        }
        self.validate(io, &Scope::default(), None).map(drop)
    }

    /// Posts the manifests to the API route `path`, and prints the agent's validation errors.
    pub(crate) fn apply(&self, cx: &mut Context, path: &str) -> Result<Applied> {
        let files = self.files.iter().cloned().map(|(name, text)| ApplyFile { name, text });
        let body = manifest_files::encode(&ApplyBody { files: files.collect() })?;
        let result = cx.post(path, &body);
        result.map_err(|error| match error {
            ApiError::Rejected(422, detail) => {
                diagnostics::report(&detail, |error| self.locate(error), &self.sources(), cx.io)
            }
            error => error.into(),
        })
    }

    /// Maps an error in a manifest generated from Compose files back to its Compose file and line.
    /// Returns other errors unchanged.
    fn locate(&self, error: ValidationError) -> ValidationError {
        match &self.project {
            Some(project) if error.file == TRANSLATION => project.locate(error),
            _ => error,
        }
    }

    /// Returns the files whose lines may be quoted in errors.
    fn sources(&self) -> Vec<File> {
        let compose_files = self.project.iter().flat_map(|project| &project.sources);
        self.files.iter().chain(compose_files).cloned().collect()
    }
}
