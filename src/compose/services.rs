//! The services that a command selects from a Compose project, and the workloads that belong to
//! each service.

use std::collections::BTreeMap;

/// The services that a command acts on, and the settings that it overrides.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The named services, whose profiles become active. Empty selects all enabled services.
    pub services: Vec<String>,
    /// True to also select the services that the named ones depend on, directly or transitively.
    pub with_dependencies: bool,
    /// The number of replicas, by service.
    pub scale: Vec<(String, usize)>,
    /// The `pull_policy` of all services that are not always built.
    pub pull_policy: Option<&'static str>,
}

/// The names of all services of a Compose project, including those of inactive profiles.
#[derive(Clone, Debug, Default)]
pub struct ServiceNames {
    /// The application that the project's workloads belong to.
    pub application: String,
    /// Whether each service is selected, by its name as a DNS label.
    pub(super) selected: BTreeMap<String, bool>,
}

impl ServiceNames {
    /// Returns the service that has a workload named `name` at some scale, as a DNS label.
    pub fn service_of<'a>(&self, name: &'a str) -> Option<&'a str> {
        let is_replica = |(_, number): &(&str, &str)| number.parse::<usize>().is_ok();
        let scaled = name.rsplit_once('-').filter(is_replica).map(|(service, _)| service);
        [Some(name), scaled].into_iter().flatten().find(|name| self.selected.contains_key(*name))
    }

    /// Returns true if the command acts on `service`, which is a DNS label.
    pub fn is_selected(&self, service: &str) -> bool {
        self.selected.get(service) == Some(&true)
    }
}
