//! Drops the services of a Compose project whose profiles are not active.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::{Loader, Variables, tree};
use crate::util::text::quoted;
use crate::yaml::Node;

impl Loader<'_> {
    /// Keeps the services that have no profile or an active one. The active profiles are
    /// `requested`, or else those in `COMPOSE_PROFILES`. The profile `*` activates all.
    /// Warns about an active profile that no service has: with `--prune`, a misspelled name removes
    /// the services that it was meant to keep.
    pub(super) fn apply_profiles(
        &mut self,
        root: &mut Node,
        requested: &[String],
        variables: &Variables,
    ) {
        let active: BTreeSet<&str> = match variables.get("COMPOSE_PROFILES") {
            Some(list) if requested.is_empty() => list.split(',').map(str::trim).collect(),
            _ => requested.iter().map(String::as_str).collect(),
        };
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
