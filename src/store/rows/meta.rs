//! The keys of the `meta` table, and the text formats of their values.

use super::{catalog, registry, secret};
use crate::domain::ids::{BootId, EngineKind, Token};
use crate::domain::protocol::Write;
use crate::domain::record::{
    AppliedChange, BootScopedInstant, EngineMigration, ManagedImages, Quiesce,
};
use crate::domain::time::BootInstant;

/// A key in the store's `meta` table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Meta {
    /// The random ID of the store.
    Id,
    /// The `meta` table key whose value is `1` once the database has a record of every container
    /// that the agent created while using this store.
    Complete,
    /// Counts changes to the desired state, to tell whether the database or `workloads.json` is
    /// newer.
    Revision,
    /// The key for a checksummed copy of the schema version that is in the SQLite header.
    Schema,
    /// The highest sequence number ever given to a journal entry.
    LastSeq,
    /// The key for the current pause of reconciliation (`bargee quiesce`). Its value is empty if
    /// reconciliation is not paused.
    Quiesce,
    /// ID of the engine that holds the containers.
    EngineId,
    /// The key for the kind of container engine (Docker, Podman or containerd) that the agent last
    /// reached.
    EngineKind,
    /// The configured image registries.
    Registries,
    /// The names and versions of the device's own secrets.
    Secrets,
    /// The declared models and knowledge bases, and their last downloads.
    Catalog,
    /// The images that bargee pulled and may therefore prune.
    ManagedImages,
    /// The state of a migration to another container engine.
    EngineMigration,
    /// The key for an upper bound on the sequence numbers given to workload state transitions.
    LastEvent,
    /// The ID of the last change to its cluster assignments that this node applied. Empty if the
    /// node left the cluster.
    AppliedChange,
}

impl Meta {
    /// Returns the key's name in the `meta` table. The names are part of the on-disk format and
    /// must not change.
    pub fn key(self) -> &'static str {
        match self {
            Self::Id => "id",
            Self::Complete => "whole",
            Self::Revision => "revision",
            Self::Schema => "schema",
            Self::LastSeq => "lastSeq",
            Self::Quiesce => "quiesce",
            Self::EngineId => "engine",
            Self::EngineKind => "engineName",
            Self::Registries => "registries",
            Self::Secrets => "secrets",
            Self::Catalog => "catalog",
            Self::ManagedImages => "pulled",
            Self::EngineMigration => "changeover",
            Self::LastEvent => "lastEvent",
            Self::AppliedChange => "appliedChange",
        }
    }
}

/// Returns the key and value that `write` stores in the `meta` table, or `None` if it changes
/// another table.
pub fn encode(write: &Write) -> Option<(Meta, String)> {
    Some(match write {
        Write::MarkComplete => (Meta::Complete, "1".to_owned()),
        Write::Quiesce(None) => (Meta::Quiesce, String::new()),
        Write::Quiesce(Some(Quiesce { boot, since, until })) => {
            (Meta::Quiesce, format!("{} {} {boot}", since.0, until.0))
        }
        Write::SetEngineId(id) => (Meta::EngineId, id.to_string()),
        Write::SetEngineKind(kind) => (Meta::EngineKind, kind.as_str().to_owned()),
        Write::Registries(registries) => (Meta::Registries, registry::encode(registries)),
        Write::Secrets(all) => (Meta::Secrets, secret::encode(all)),
        Write::Catalog(all) => (Meta::Catalog, catalog::encode(all)),
        Write::PulledImages(images) => (Meta::ManagedImages, encode_images(images)),
        Write::SetEngineMigration(migration) => {
            (Meta::EngineMigration, encode_migration(migration))
        }
        Write::SetAppliedChange(applied) => {
            (Meta::AppliedChange, applied.as_ref().map(encode_applied_change).unwrap_or_default())
        }
        _ => return None,
    })
}

/// Parses a stored pause of reconciliation, which has the format `<since> <until> <boot ID>`.
pub fn decode_quiesce(text: &str) -> Option<Quiesce> {
    let (since, rest) = text.split_once(' ')?;
    let (until, boot) = rest.split_once(' ')?;
    let (since, until) = (BootInstant(since.parse().ok()?), BootInstant(until.parse().ok()?));
    Some(Quiesce { boot: BootId::new(boot), since, until })
}

/// Encodes the last applied change to the node's assignments as `<cluster ID> <change ID>`.
pub fn encode_applied_change(applied: &AppliedChange) -> String {
    format!("{} {}", applied.cluster, applied.change)
}

/// Parses a change as written by [`encode_applied_change`].
pub fn decode_applied_change(text: &str) -> Option<AppliedChange> {
    let (cluster, change) = text.split_once(' ')?;
    Some(AppliedChange { cluster: Token::new(cluster), change: Token::new(change) })
}

/// Encodes the images that bargee pulled as a space-separated list of ID prefixes, followed by one
/// `<prefix>/<until>/<boot ID>` for each image that is temporarily exempt from pruning.
fn encode_images(images: &ManagedImages) -> String {
    let staged = images.staged().iter();
    let staged = staged.map(|(id, until)| format!("{id}/{}/{}", until.instant.0, until.boot));
    images.id_prefixes().iter().cloned().chain(staged).collect::<Vec<_>>().join(" ")
}

/// Parses a list of images as written by [`encode_images`], skipping malformed items.
pub fn decode_images(text: &str) -> ManagedImages {
    let is_hex = |word: &&str| word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut images = ManagedImages::from_ids(text.split_whitespace().filter(is_hex));
    for word in text.split_whitespace() {
        if let [id, until, boot] = word.split('/').collect::<Vec<_>>()[..]
            && let Ok(until) = until.parse()
        {
            let until = BootScopedInstant { boot: BootId::new(boot), instant: BootInstant(until) };
            images.stage(id, until);
        }
    }
    images
}

/// Encodes the state of an engine migration as text: one `left <engine> <containers>` line for the
/// containers left on each old engine, then `brought <images>` for the images pulled by the
/// migration.
fn encode_migration(migration: &EngineMigration) -> String {
    let mut text = String::new();
    for (engine, containers) in &migration.old_engines {
        text += &format!("left {} {}\n", engine.as_str(), containers.join(" "));
    }
    match migration.pulled_images.id_prefixes() {
        [] => text,
        images => format!("{text}brought {}\n", images.join(" ")),
    }
}

/// Parses the stored state of an engine migration, as written by [`encode_migration`], skipping
/// malformed lines.
pub fn decode_migration(text: &str) -> EngineMigration {
    let mut migration = EngineMigration::default();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        if let Some(images) = line.strip_prefix("brought ") {
            migration.pulled_images = decode_images(images);
        } else if words.next() == Some("left")
            && let Some(engine) = words.next().and_then(EngineKind::parse)
        {
            migration.old_engines.insert(engine, words.map(str::to_owned).collect());
        }
    }
    migration
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiesce_round_trips_and_rejects_malformed_text() {
        let quiesce =
            Quiesce { boot: BootId::new("b-1 c"), since: BootInstant(7), until: BootInstant(9) };
        let (_, text) = encode(&Write::Quiesce(Some(quiesce.clone()))).unwrap();
        assert_eq!(text, "7 9 b-1 c");
        assert_eq!(decode_quiesce(&text), Some(quiesce));
        for bad in ["", "1", "1 2", "x 2 b", "1 -2 b"] {
            assert_eq!(decode_quiesce(bad), None, "{bad}");
        }
    }

    #[test]
    fn malformed_image_ids_are_skipped() {
        assert_eq!(decode_images("what? aaaa").id_prefixes(), ["aaaa"]);
        assert_eq!(decode_images(""), ManagedImages::default());
    }

    #[test]
    fn staged_images_round_trip() {
        let images = decode_images("aa bb bb/7/boot-1");
        assert_eq!(images.candidates(BootInstant(6)), ["aa"]);
        assert_eq!(encode_images(&images), "aa bb bb/7/boot-1");
    }

    #[test]
    fn migration_round_trips_and_skips_malformed_lines() {
        let text = "left docker a b\nleft podman \nbrought 0123456789abcdef aa\n";
        let migration = decode_migration(&format!("left rkt c\nnonsense\n{text}"));
        assert_eq!(migration.old_engines[&EngineKind::Docker], ["a", "b"]);
        assert_eq!(encode_migration(&migration), text);
    }
}
