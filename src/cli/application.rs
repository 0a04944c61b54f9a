//! The `--application` option, which selects the workloads of one application.

use super::error::{CliError, Exit, Result};
use super::io::Io;
use super::project;
use crate::api::select::compose_spelling;
use crate::api::wire::Workload;
use crate::yaml::nearest::nearest;

// This is not a doc comment, because clap would show that as help text.
#[derive(clap::Args, Clone, Default)]
pub(crate) struct ApplicationArg {
    /// Use the workloads of this application or Compose project
    #[arg(long, value_name = "APP", value_parser = parse)]
    application: Option<String>,
}

/// Parses an application name, which may be spelled like a Compose project name.
pub(crate) fn parse(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("expected a name") } else { Ok(compose_spelling(text)) }
}

impl ApplicationArg {
    /// Returns the value of `--application`, normalized like a Compose project name (`my_app`
    /// becomes `my-app`).
    pub(crate) fn name(&self) -> Option<&str> {
        self.application.as_deref()
    }

    /// Selects the Compose project in the current directory if neither `names` nor an application
    /// were given. Fails with a usage error if there is no such project.
    pub(crate) fn or_current_project(self, io: &Io, names: &[String]) -> Result<Self> {
        if self.application.is_some() || !names.is_empty() {
            return Ok(self);
        }
        let application = project::current_application(io).ok_or_else(|| {
            CliError::new(
                Exit::Usage,
                "no workload was named, and there is no valid Compose project",
            )
            .with_hint("give a NAME or --application, or run the command in a project's directory")
        })?;
        Ok(Self { application: Some(application) })
    }

    /// Prefixes a bare workload name with `APPLICATION/` if `--application` was given. Otherwise
    /// returns `name` unchanged.
    pub(crate) fn qualify(&self, name: &str) -> String {
        match self.name() {
            Some(application) if !name.starts_with(&format!("{application}/")) => {
                format!("{application}/{name}")
            }
            _ => name.to_owned(),
        }
    }

    /// Removes the workloads of other applications from `workloads`. Fails like [`Self::check`].
    pub(crate) fn retain(&self, workloads: &mut Vec<Workload>) -> Result {
        self.check(workloads.iter().map(|workload| workload.application.as_str()))?;
        workloads.retain(|workload| self.name().is_none_or(|name| workload.application == name));
        Ok(())
    }

    /// Fails with exit code 4 and suggests a similar name if `--application` names an application
    /// that is not in `known`.
    pub(crate) fn check<'a>(&self, known: impl Iterator<Item = &'a str> + Clone) -> Result {
        let Some(name) = self.name().filter(|name| known.clone().all(|other| other != *name))
        else {
            return Ok(());
        };
        let suggestion = nearest(name, known).map(|other| format!("; did you mean '{other}'?"));
        let message = format!("application '{name}' not found{}", suggestion.unwrap_or_default());
        Err(CliError::new(Exit::NotFound, message)
            .with_hint("run `bargee ps` to list all workloads"))
    }
}
