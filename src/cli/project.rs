//! Relates workloads to the services of a Compose project, and resolves the names that a user gives
//! in the project's directory.

use super::context::Context;
use super::error::{CliError, Exit, Result};
use super::io::Io;
use super::scope::Scope;
use super::volumes;
use crate::api::select::compose_spelling;
use crate::api::wire::{DesiredState, Workload};
use crate::compose::{self, ServiceNames};
use crate::domain::ids::Source;

/// The relation of a workload to a Compose project.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Membership {
    /// A replica of a service that the command acts on, at any scale.
    Selected,
    /// A replica of another service, such as one of an inactive profile.
    Unselected,
    /// A workload that was deployed to the project's application, and belongs to no service.
    Orphan,
    /// A workload of another application, or one that a deploy does not manage.
    Foreign,
}

impl Membership {
    pub(crate) fn of(workload: &Workload, names: &ServiceNames, scope: &Scope) -> Self {
        let is_deployed = scope.is_cluster() || workload.source == Source::Local.as_str();
        if workload.application != names.application || !is_deployed {
            return Self::Foreign;
        }
        match service_of(workload, names) {
            Some(service) if names.is_selected(service) => Self::Selected,
            Some(_) => Self::Unselected,
            None => Self::Orphan,
        }
    }
}

/// Returns the service of which `workload` is a replica.
fn service_of<'a>(workload: &'a Workload, names: &ServiceNames) -> Option<&'a str> {
    if workload.application != names.application || workload.one_off {
        return None;
    }
    let service = names.service_of(&workload.name)?;
    // `web-2` may also be a native workload, or a former service of that name, whose alternate name
    // is `web-2-1`. A read-only token gets no manifest, and has only the name to go by.
    let is_replica = service == workload.name
        || volumes::manifest_of(workload).is_none_or(|manifest| {
            let compose = manifest.spec.compose;
            compose.is_some_and(|it| it.alternate_name.is_none_or(|name| name.as_str() == service))
        });
    is_replica.then_some(service)
}

/// Replaces each name of a service in the current directory's Compose project with the keys of its
/// replicas. Other names are unchanged, and so are all names if the project cannot be read.
pub(crate) fn resolve(cx: &mut Context, scope: &Scope, names: &[String]) -> Result<Vec<String>> {
    let has_bare_name = names.iter().any(|name| !name.contains('/'));
    let Some(project) = has_bare_name.then(|| read_project(current_input(cx.io))).flatten() else {
        return Ok(names.to_vec());
    };
    let workloads = scope.list(cx).map_err(|error| scope.error(error))?;
    let mut resolved = Vec::new();
    for name in names {
        let label = compose_spelling(name);
        if project.service_of(&label).is_none() {
            resolved.push(name.clone());
            continue;
        }
        let all = workloads.iter().filter(|it| service_of(it, &project) == Some(&*label));
        let mut replicas: Vec<_> = all.collect();
        if replicas.iter().any(|it| it.desired_state != DesiredState::Deleted) {
            replicas.retain(|it| it.desired_state != DesiredState::Deleted);
        }
        let mut keys: Vec<_> = replicas.into_iter().map(Workload::key).collect();
        keys.sort_by_key(|key| (key.len(), key.clone()));
        keys.dedup();
        if keys.is_empty() {
            // A service that is not deployed must not resolve to another application's workload.
            keys.push(format!("{}/{label}", project.application));
        }
        resolved.extend(keys);
    }
    Ok(resolved)
}

/// Like [`resolve`], for a command that acts on exactly one workload.
pub(crate) fn resolve_one(cx: &mut Context, scope: &Scope, name: &str) -> Result<String> {
    let mut keys = resolve(cx, scope, &[name.to_owned()])?;
    if keys.len() > 1 {
        let message = format!("service '{name}' has several replicas: {}", keys.join(", "));
        return Err(CliError::new(Exit::Conflict, message).with_hint("name one of them"));
    }
    Ok(keys.remove(0))
}

/// Fails for a bare name in the directory of a project that cannot be read, where the name could
/// resolve to another application's workload. Commands that change a workload call this first.
pub(crate) fn reject_unresolvable(io: &Io, names: &[String]) -> Result {
    let Some(name) = names.iter().find(|name| !name.contains('/')) else { return Ok(()) };
    let input = current_input(io);
    if !input.find_files().iter().any(|path| path.exists()) || read_project(input).is_some() {
        return Ok(());
    }
    let message = format!("failed to resolve '{name}': the current Compose project cannot be read");
    Err(CliError::failed(message)
        .with_hint("run `bargee validate` to see why, or name the workload as APPLICATION/NAME"))
}

/// Returns the application of the current directory's Compose project, if that can be read.
pub(crate) fn current_application(io: &Io) -> Option<String> {
    read_project(current_input(io)).map(|project| project.application)
}

fn current_input(io: &Io) -> compose::Input {
    let mut input = compose::Input {
        environment: io.env.iter().cloned().collect(),
        profiles: vec!["*".to_owned()],
        ..Default::default()
    };
    input.use_env_files_variable();
    input
}

fn read_project(mut input: compose::Input) -> Option<ServiceNames> {
    for path in input.find_files() {
        let text = String::from_utf8(compose::read_file(&path).ok()?).ok()?;
        input.files.push((path.display().to_string(), text));
    }
    let first = std::path::absolute(&input.files.first()?.0).ok()?;
    input.directory = compose::clean_path(&first.join(".."));
    input.add_current_env_file();
    Some(compose::outline(&input).ok()?.services)
}
