//! The messages between the reconciler and the threads that download and mount catalog items
//! (models and knowledge bases).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{ContentDigest, DnsLabel, PullId, Uid};
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind, ItemSpec, Registry};
use crate::domain::status::{ItemContent, ItemError, PullProgress};

/// All catalog items of the node, as the store keeps them.
pub type StoredCatalog = BTreeMap<ItemKey, StoredItem>;

/// Everything that the store keeps about one catalog item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredItem {
    /// The catalog item as it was declared.
    pub item: CatalogItem,
    /// The result of the last successful download, which may be of an earlier spec.
    pub content: Option<ItemContent>,
    /// True until a download succeeds that began after the catalog item was declared or changed, or
    /// after a user last asked to pull it.
    pub needs_pull: bool,
}

/// An API request that concerns catalog items.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CatalogRequest {
    /// Resolve a catalog item's revision again and download its files, or join the download that is
    /// already in progress. The response names a task that ends with that download.
    Pull(ItemKey),
    /// Remove a local catalog item and its files.
    Remove(ItemKey),
    /// Remove the local catalog items that no workload names and that are not being downloaded.
    Prune {
        /// Whether models or knowledge bases are removed.
        kind: ItemKind,
        /// If true, only report the catalog items that would be removed.
        dry_run: bool,
    },
}

/// Work on catalog items that the reconciler gives to the agent's I/O threads.
#[derive(Clone, PartialEq, Debug)]
pub enum CatalogEffect {
    /// Download a catalog item. Always answered with [`CatalogEvent::Pulled`].
    Pull(PullId, Box<ItemPull>),
    /// Abort a download of a catalog item, keeping its partial files.
    CancelPull(PullId),
    /// Make the catalog's directory match this layout. Always answered with
    /// [`CatalogEvent::LayoutApplied`], and never sent again before that.
    ApplyLayout(Arc<CatalogLayout>),
}

/// A result of work on catalog items.
#[derive(Clone, PartialEq, Debug)]
pub enum CatalogEvent {
    /// A download of a catalog item made progress.
    Progress(PullId, PullProgress),
    /// A download of a catalog item ended. After a success, its files are durable.
    Pulled(PullId, Result<ItemContent, ItemError>),
    /// The agent finished a [`CatalogEffect::ApplyLayout`].
    LayoutApplied(LayoutOutcome),
}

/// A request to download a catalog item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ItemPull {
    /// The catalog item to download. A download resumes from the partial files of the same item.
    pub key: ItemKey,
    /// The repository, revision and files to download.
    pub spec: ItemSpec,
    /// The host, credentials and TLS settings of the registry that `spec` names.
    pub registry: Registry,
}

/// Identifies the host directory through which a workload sees the catalog items of one kind.
pub type MountKey = (Uid, ItemKind);

/// Everything that the catalog's directory should contain. The agent deletes the rest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CatalogLayout {
    /// The completed downloads to keep.
    pub contents: BTreeSet<ContentDigest>,
    /// The catalog items whose partial downloads are kept, so that they can be resumed.
    pub downloads: BTreeSet<ItemKey>,
    /// The directories that containers mount. `None` leaves a directory as it is, and reports it as
    /// failed if it was never completely written.
    pub mounts: BTreeMap<MountKey, Option<MountContents>>,
    /// If false, completed downloads that are not in `contents` are kept too. If true, no download
    /// runs until the layout has been applied.
    pub may_delete_contents: bool,
    /// If false, directories that are not in `mounts` are kept too, because containers that the
    /// store does not know may use them.
    pub may_delete_mounts: bool,
}

/// The catalog items in a directory that a container mounts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MountContents {
    /// The download that each subdirectory holds, by the name of its catalog item.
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
