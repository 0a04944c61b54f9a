//! The messages between the reconciler and the threads that download and mount models and knowledge
//! bases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{ContentDigest, DnsLabel, PullId, Uid};
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind, ItemSpec, Registry};
use crate::domain::status::{ItemContent, ItemError, PullProgress};

/// All models and knowledge bases of the node, as the store keeps them.
pub type StoredCatalog = BTreeMap<ItemKey, StoredItem>;

/// Everything that the store keeps about one model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredItem {
    /// The model or knowledge base as it was declared.
    pub item: CatalogItem,
    /// The result of the last successful download, which may be of an earlier spec.
    pub content: Option<ItemContent>,
    /// True if the model or knowledge base must be downloaded. Set when it is declared or changed
    /// or a user asks to pull it, and cleared when a download that began after that succeeds.
    pub needs_pull: bool,
    /// The spec from which `content` was downloaded. Set only while `needs_pull` is true.
    pub previous_spec: Option<ItemSpec>,
}

impl StoredItem {
    /// Returns the spec from which the last successful download was made, if there was one.
    pub fn content_spec(&self) -> Option<&ItemSpec> {
        if self.needs_pull { self.previous_spec.as_ref() } else { Some(&self.item.spec) }
    }
}

/// An API request that concerns models and knowledge bases.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CatalogRequest {
    /// Download a model or knowledge base again from its newly resolved revision, or join the
    /// download that is already in progress. The response contains the ID of a task that ends with
    /// that download.
    Pull(ItemKey),
    /// Remove a local model or knowledge base and its files, and cancel its download.
    Remove(ItemKey),
    /// Remove the local models and knowledge bases that no workload mounts and that are not being
    /// downloaded.
    Prune {
        /// Whether models or knowledge bases are removed.
        kind: ItemKind,
        /// If true, only report the models and knowledge bases that would be removed.
        dry_run: bool,
    },
}

/// Work on models and knowledge bases that the reconciler gives to the agent's I/O threads.
#[derive(Clone, PartialEq, Debug)]
pub enum CatalogEffect {
    /// Download a model or knowledge base. Always answered with [`CatalogEvent::Pulled`].
    Pull(PullId, Box<ItemPull>),
    /// Abort a download of a model or knowledge base, keeping its partial files.
    CancelPull(PullId),
    /// Make the model and knowledge base files on disk match this layout. Always answered with
    /// [`CatalogEvent::LayoutApplied`], and never sent again before that.
    ApplyLayout(Arc<CatalogLayout>),
}

/// The progress or result of downloading or mounting models and knowledge bases.
#[derive(Clone, PartialEq, Debug)]
pub enum CatalogEvent {
    /// A download of a model or knowledge base made progress.
    Progress(PullId, PullProgress),
    /// A download of a model or knowledge base ended. After a success, its files are durable.
    Pulled(PullId, Result<ItemContent, ItemError>),
    /// The agent finished a [`CatalogEffect::ApplyLayout`].
    LayoutApplied(LayoutOutcome),
}

/// A request to download a model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ItemPull {
    /// The model or knowledge base to download. A download resumes from any partial files stored
    /// under this key.
    pub key: ItemKey,
    /// The repository, revision and files to download.
    pub spec: ItemSpec,
    /// The host, credentials and TLS settings of the registry to download from.
    pub registry: Registry,
}

/// Identifies the host directory through which a workload sees either its models or its knowledge
/// bases.
pub type MountKey = (Uid, ItemKind);

/// All model and knowledge base files that should be on disk. The agent deletes the rest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CatalogLayout {
    /// The completed downloads to keep.
    pub contents: BTreeSet<ContentDigest>,
    /// The completed downloads that are deleted even if `may_delete_contents` is false. A running
    /// download that reuses their files at that moment fails, and is retried.
    pub discarded: BTreeSet<ContentDigest>,
    /// The models and knowledge bases whose partial downloads are kept, so that they can be
    /// resumed.
    pub downloads: BTreeSet<ItemKey>,
    /// The directories that containers mount. `None` leaves a directory as it is, and reports it as
    /// failed if it was never completely written.
    pub mounts: BTreeMap<MountKey, Option<MountContents>>,
    /// If false, completed downloads that are not in `contents` are kept too. If true, no download
    /// runs until this cleanup has finished.
    pub may_delete_contents: bool,
    /// If false, directories that are not in `mounts` are kept too, because containers that the
    /// store does not know may use them.
    pub may_delete_mounts: bool,
}

/// The models or knowledge bases in a directory that a container mounts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MountContents {
    /// The content digest of each model or knowledge base, by its name, which is also the name of
    /// its subdirectory.
    pub items: BTreeMap<DnsLabel, ContentDigest>,
    /// True if the container may write to the files, which are then copies instead of hard links.
    pub is_writable: bool,
}

/// The parts of a [`CatalogLayout`] that could not be applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LayoutOutcome {
    /// The completed downloads that are no longer on disk, and must be downloaded again.
    pub missing: BTreeSet<ContentDigest>,
    /// The mounted directories that could not be updated, each with an error message.
    pub failed_mounts: BTreeMap<MountKey, String>,
}
