//! The persisted state of a migration to another container engine.

use std::collections::BTreeMap;

use crate::domain::ids::EngineKind;
use crate::domain::record::managed_images::ManagedImages;

/// The persisted state of a migration from one container engine to another.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EngineMigration {
    /// Engines that are no longer used, each with the names of containers that may still need to be
    /// removed from it.
    pub old_engines: BTreeMap<EngineKind, Vec<String>>,
    /// Images that the agent has pulled on the engine it is migrating to.
    pub pulled_images: ManagedImages,
}

impl EngineMigration {
    /// Encodes the migration state for the store: one line per old engine, and one line for the
    /// pulled images.
    pub fn to_text(&self) -> String {
        let line = |(from, names): (&EngineKind, &Vec<String>)| {
            format!("left {} {}\n", from.as_str(), names.join(" "))
        };
        let mut text: String = self.old_engines.iter().map(line).collect();
        if self.pulled_images != ManagedImages::default() {
            text.push_str(&format!("brought {}\n", self.pulled_images.to_text()));
        }
        text
    }

    /// Parses the output of [`EngineMigration::to_text`], skipping malformed lines.
    pub fn parse(text: &str) -> Self {
        let mut migration = Self::default();
        for line in text.lines() {
            if let Some(images) = line.strip_prefix("brought ") {
                migration.pulled_images = ManagedImages::parse(images);
            }
            let mut words = line.split_whitespace();
            let (keyword, engine) = (words.next(), words.next().and_then(EngineKind::parse));
            if let (Some("left"), Some(from)) = (keyword, engine) {
                migration.old_engines.insert(from, words.map(str::to_owned).collect());
            }
        }
        migration
    }

    /// Returns the engine to use now and the engine to migrate to, if any. `configured` is the
    /// engine named in the config, and `known` is the engine that has the containers.
    pub fn select_engines(
        &mut self,
        configured: Option<EngineKind>,
        known: Option<EngineKind>,
        has_workloads: bool,
    ) -> (Option<EngineKind>, Option<EngineKind>) {
        let is_migration =
            has_workloads && known.is_some() && configured.is_some() && configured != known;
        let (active, to) =
            if is_migration { (known, configured) } else { (configured.or(known), None) };
        // Drop the cleanup list of the active engine, so that containers created there from now on
        // are not mistaken for leftovers.
        self.old_engines.retain(|left, _| Some(*left) != active);
        (active, to)
    }
}
