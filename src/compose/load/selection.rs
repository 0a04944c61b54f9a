//! Drops the services of a Compose project whose profiles are not active, and finds those that a
//! command acts on.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::{Loader, Variables, tree};
use crate::compose::Input;
use crate::util::text::quoted;
use crate::yaml::nearest::did_you_mean;
use crate::yaml::{Entry, Node};

fn services(root: &Node) -> &[Entry] {
    tree::get(root, "services").map_or(&[][..], |all| tree::entries(all))
}

pub(super) fn service_names(root: &Node) -> Vec<String> {
    services(root).iter().map(|service| service.key.clone()).collect()
}

/// Returns the texts in the list, or the single text, under `key`.
fn texts<'a>(service: &'a Node, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    tree::get(service, key).into_iter().flat_map(tree::items).filter_map(|item| tree::text(item))
}

/// Returns the services that `service` depends on or shares something with. `containers` maps each
/// `container_name` to its service.
fn dependencies<'a>(service: &'a Node, containers: &BTreeMap<&str, &'a str>) -> Vec<&'a str> {
    let declared = tree::get(service, "depends_on").into_iter().flat_map(|all| tree::entries(all));
    let mut all: Vec<_> = declared.map(|entry| entry.key.as_str()).collect();
    for key in ["links", "volumes_from", "network_mode", "ipc"] {
        let is_list = matches!(key, "links" | "volumes_from");
        all.extend(texts(service, key).filter_map(|text| {
            let mut parts = text.split(':');
            match (parts.next()?, parts.next()) {
                ("container", Some(name)) => containers.get(name).copied(),
                (name, _) if is_list => Some(name),
                ("service", name) => name,
                _ => None,
            }
        }));
    }
    all
}

/// Returns the services `named` together with their direct and transitive dependencies.
fn with_dependencies(root: &Node, named: &[String]) -> BTreeSet<String> {
    let all = services(root).iter().map(|service| (service.key.as_str(), &*service.value));
    let containers: BTreeMap<_, _> = all
        .clone()
        .filter_map(|(name, service)| Some((tree::get_text(service, "container_name")?, name)))
        .collect();
    let mut unvisited: BTreeMap<_, _> = all.collect();
    let mut pending: Vec<_> = named.iter().map(String::as_str).collect();
    let mut found = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if let Some(service) = unvisited.remove(name) {
            found.insert(name.to_owned());
            pending.extend(dependencies(service, &containers));
        }
    }
    found
}

impl Loader<'_> {
    /// Applies the profiles and the selection of `input`, and returns the selected services.
    pub(super) fn select_services(
        &mut self,
        root: &mut Node,
        input: &Input,
        variables: &Variables,
    ) -> BTreeSet<String> {
        let (selection, known) = (&input.selection, service_names(root));
        let scaled = selection.scale.iter().map(|(name, _)| name);
        for name in selection.services.iter().chain(scaled).filter(|name| !known.contains(name)) {
            let hint = did_you_mean(name, known.iter().map(String::as_str));
            let message = format!("the project has no service {}{hint}", quoted(name));
            self.errors.add(0, String::new, message);
        }
        self.apply_profiles(root, input, variables);
        for entry in tree::get_mut(root, "services").into_iter().flat_map(tree::entries_mut) {
            let scale = selection.scale.iter().rfind(|(name, _)| *name == entry.key);
            let is_built = tree::get_text(&entry.value, "pull_policy") == Some("build");
            let overrides = [
                ("scale", scale.map(|(_, count)| count.to_string())),
                ("pull_policy", selection.pull_policy.filter(|_| !is_built).map(str::to_owned)),
            ];
            for (key, text) in overrides.into_iter().filter_map(|(key, it)| Some((key, it?))) {
                let value = tree::derived(&entry.value, tree::string(text));
                tree::set(Rc::make_mut(&mut entry.value), key, value);
            }
        }
        match selection.services.as_slice() {
            [] => service_names(root).into_iter().collect(),
            named if selection.with_dependencies => with_dependencies(root, named),
            named => named.iter().cloned().collect(),
        }
    }

    /// Keeps the services that have no profile or an active one. The active profiles are those of
    /// the named services, and the requested ones or else those in `COMPOSE_PROFILES`. The profile
    /// `*` activates all. Warns about an active profile that no service has.
    fn apply_profiles(&mut self, root: &mut Node, input: &Input, variables: &Variables) {
        let requested = &input.profiles;
        let named = services(root).iter().filter(|it| input.selection.services.contains(&it.key));
        let implied: Vec<_> = named
            .flat_map(|service| texts(&service.value, "profiles"))
            .map(str::to_owned)
            .collect();
        let mut active: BTreeSet<&str> = match variables.get("COMPOSE_PROFILES") {
            Some(list) if requested.is_empty() => list.split(',').map(str::trim).collect(),
            _ => requested.iter().map(String::as_str).collect(),
        };
        active.extend(implied.iter().map(String::as_str));
        let Some(services) = tree::get_mut(root, "services") else { return };
        let mut inactive = BTreeSet::new();
        let mut unused = &active - &BTreeSet::from(["", "*"]);
        for entry in tree::entries_mut(services) {
            let Some(profiles) = tree::take(Rc::make_mut(&mut entry.value), "profiles") else {
                continue;
            };
            let names = tree::items(&profiles).iter();
            let names: Vec<&str> = names
                .filter_map(|item| {
                    tree::text(item).or_else(|| self.mismatch(item, "a profile name"))
                })
                .collect();
            unused.retain(|name| !names.contains(name));
            let is_active = names.iter().any(|name| active.contains(name));
            if !(is_active || names.is_empty() || active.contains("*")) {
                inactive.insert(entry.key.clone());
            }
        }
        for name in unused {
            let message = format!("no service has the profile {}", quoted(name));
            self.warnings.add(0, String::new, message);
        }
        tree::retain(services, |service| !inactive.contains(&service.key));
        for service in tree::children_mut(root, "services") {
            let Some(dependencies) = tree::get_mut(service, "depends_on") else { continue };
            tree::retain(dependencies, |dependency| {
                let is_inactive = inactive.contains(&dependency.key);
                if is_inactive && tree::is_required(&dependency.value) {
                    let message = "this service's profiles are not active; activate one, or set \
                                   required: false";
                    self.report(&dependency.value, message);
                }
                !is_inactive
            });
        }
    }
}
