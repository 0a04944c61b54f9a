//! Tracks the progress of a containerd image pull.
//!
//! The CRI does not report progress, so this module polls the writes in progress (ingests) in
//! containerd's content store. Labels identify the ingests of this image: before containerd fetches
//! an image's layers, it labels the manifest with the source repository and the layer digests.

use std::collections::{BTreeMap, BTreeSet};

use super::client::{Client, Rpc, decode};
use super::wire::containerd;
use crate::domain::runtime::{EngineErrorKind, EngineResult};
use crate::domain::spec::image_ref::{host_of, path_of};
use crate::domain::status::PullProgress;
use crate::limits::{PULL_LAYERS, SILENT_PULL_TIMEOUT_MS};
use crate::os::clock;

const LIST_INGESTS: &str = "/containerd.services.content.v1.Content/ListStatuses";
const LIST_CONTENT: &str = "/containerd.services.content.v1.Content/List";
const LIST_SNAPSHOTS: &str = "/containerd.services.snapshots.v1.Snapshots/List";

/// The observed progress of one containerd image pull.
#[derive(Debug)]
pub(super) struct ProgressTracker {
    /// The registry and repository from which the image is pulled.
    origin: Origin,
    /// The current and finished blob downloads into containerd's content store, keyed by
    /// containerd's reference for each.
    blobs: BTreeMap<String, BlobProgress>,
    /// The boot-clock time in milliseconds at which all started downloads were complete. From then
    /// on containerd is unpacking the image, and no progress can be observed.
    unpacking_since_ms: Option<u64>,
    /// The boot-clock time in milliseconds at which the image pull last made progress.
    pub last_progress_ms: u64,
}

#[derive(Debug)]
struct Origin {
    label: String,
    repository: String,
}

/// The download progress of one layer or other blob, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct BlobProgress {
    /// Whether the downloaded blob belongs to the image whose pull is being tracked, and not to a
    /// concurrent pull.
    is_ours: bool,
    done: u64,
    total: u64,
}

impl ProgressTracker {
    /// Starts tracking a pull of `image`.
    pub fn new(image: &str) -> Self {
        // containerd's `distribution.source` label on pulled content has the registry's host name
        // without the port or IPv6 brackets.
        let host = host_of(image);
        let is_port = |end: &str| end.bytes().all(|byte| byte.is_ascii_digit());
        let name = host.rsplit_once(':').filter(|(_, end)| is_port(end)).map_or(host, |(n, _)| n);
        let name = name.trim_matches(['[', ']']);
        let label = format!("containerd.io/distribution.source.{name}");
        let origin = Origin { label, repository: path_of(image) };
        let last_progress_ms = clock::boot_ms();
        Self { origin, blobs: BTreeMap::new(), unpacking_since_ms: None, last_progress_ms }
    }

    /// Returns the downloaded and total bytes, summed over the image's blobs whose download has
    /// started.
    pub fn totals(&self) -> PullProgress {
        let ours = self.blobs.values().filter(|blob| blob.is_ours);
        ours.fold(PullProgress::default(), |totals, blob| PullProgress {
            done_bytes: totals.done_bytes.saturating_add(blob.done),
            total_bytes: totals.total_bytes.saturating_add(blob.total),
        })
    }

    /// Returns the bytes that the finished pull downloaded, given the blobs that were stored
    /// `before` it. Polling misses small blobs, and containerd may discard unpacked ones.
    pub fn final_bytes(&self, client: &Client, before: &BTreeSet<String>) -> EngineResult<u64> {
        let mut added = list_content(client, Some(&self.origin.label))?;
        added.retain(|blob| self.origin.is_source_of(blob) && !before.contains(&blob.digest));
        let bytes = added.iter().map(|blob| blob.size).fold(0, u64::saturating_add);
        Ok(bytes.max(self.totals().total_bytes))
    }

    /// Queries containerd and returns true if the image pull has made progress. A failed query
    /// counts as no progress.
    pub fn poll(&mut self, client: &Client) -> bool {
        let progressed = self.query(client).unwrap_or(false);
        if progressed {
            self.last_progress_ms = clock::boot_ms();
        }
        progressed
    }

    fn query(&mut self, client: &Client) -> EngineResult<bool> {
        let rpc = Rpc::read("get progress of", "a pull", LIST_INGESTS);
        let containerd::ListStatusesResponse { statuses } = client.request(&rpc, &())?;
        let is_new = |ingest: &containerd::Ingest| !self.blobs.contains_key(&ingest.reference);
        let registry_content = match statuses.iter().any(is_new) {
            true => list_content(client, Some(&self.origin.label))?,
            false => Vec::new(),
        };
        // An earlier attempt to pull the image may have downloaded all layers, so that only
        // unpacking remains.
        let unpacking = self.totals().total_bytes == 0 && is_unpacking(client).unwrap_or(false);
        Ok(self.update(&statuses, &registry_content, unpacking, clock::boot_ms()))
    }

    /// Updates an image pull's progress from containerd's blob downloads in progress (`ingests`),
    /// and returns true if it advanced. Unpacking counts as progress for a limited time.
    ///
    /// `registry_content` is the stored content from the image's registry, and is only needed if
    /// there is a new download. `unpacking` means that nothing of this image was downloaded yet and
    /// some image is being unpacked.
    fn update(
        &mut self,
        ingests: &[containerd::Ingest],
        registry_content: &[containerd::Content],
        unpacking: bool,
        now: u64,
    ) -> bool {
        let before = self.totals();
        let is_in_progress = |name: &String| ingests.iter().any(|ingest| ingest.reference == *name);
        for (_, blob) in self.blobs.iter_mut().filter(|(name, _)| !is_in_progress(name)) {
            blob.done = blob.total;
        }
        let mut is_downloading = false;
        for ingest in ingests {
            let bytes = |count: i64| u64::try_from(count).unwrap_or_default();
            let (done, total) = (bytes(ingest.offset), bytes(ingest.total.max(ingest.offset)));
            if !self.blobs.contains_key(&ingest.reference) && self.blobs.len() >= PULL_LAYERS {
                continue;
            }
            let blob = self.blobs.entry(ingest.reference.clone()).or_insert_with(|| {
                let is_ours = self.origin.owns_ingest(&ingest.reference, registry_content);
                BlobProgress { is_ours, ..BlobProgress::default() }
            });
            is_downloading |= blob.is_ours;
            (blob.done, blob.total) = (done, total);
        }
        let totals = self.totals();
        if is_downloading || (totals.total_bytes == 0 && !unpacking) {
            self.unpacking_since_ms = None;
            return totals != before;
        }
        let since = *self.unpacking_since_ms.get_or_insert(now);
        now.saturating_sub(since) < SILENT_PULL_TIMEOUT_MS
    }
}

impl Origin {
    fn is_source_of(&self, content: &containerd::Content) -> bool {
        let repositories = content.labels.get(&self.label);
        repositories.is_some_and(|all| all.split(',').any(|name| name == self.repository))
    }

    /// Returns true if an image manifest from the repository being pulled refers to the blob that
    /// containerd is downloading under the reference `ingest`. That reference ends with the blob's
    /// digest.
    fn owns_ingest(&self, ingest: &str, registry_content: &[containerd::Content]) -> bool {
        let ours = registry_content.iter().filter(|content| self.is_source_of(content));
        let labels = ours.flat_map(|content| &content.labels);
        let mut references =
            labels.filter(|(key, _)| key.starts_with("containerd.io/gc.ref.content"));
        references.any(|(_, digest)| ingest.ends_with(digest.as_str()))
    }
}

/// Returns the digests of all blobs in containerd's content store.
pub(super) fn stored_blobs(client: &Client) -> EngineResult<BTreeSet<String>> {
    Ok(list_content(client, None)?.into_iter().map(|content| content.digest).collect())
}

/// Lists the blobs in containerd's content store: those that have `label`, or else all.
fn list_content(client: &Client, label: Option<&str>) -> EngineResult<Vec<containerd::Content>> {
    let rpc = Rpc::read("list content of", "an image", LIST_CONTENT);
    let filters = label.iter().map(|label| format!("labels.\"{label}\"")).collect();
    let request = containerd::FilterRequest { filters };
    let responses = collect_stream::<containerd::ListContentResponse>(client, &rpc, &request)?;
    Ok(responses.into_iter().flat_map(|response| response.content).collect())
}

/// Returns true if containerd is unpacking any image.
fn is_unpacking(client: &Client) -> EngineResult<bool> {
    let rpc = Rpc::read("list snapshots of", "an image", LIST_SNAPSHOTS);
    let snapshotter = client.snapshotter()?;
    let filters = vec!["kind==active,name~=/^extract-/".to_owned()];
    let request = containerd::ListSnapshotsRequest { snapshotter, filters };
    Ok(!collect_stream::<()>(client, &rpc, &request)?.is_empty())
}

/// Makes a server-streaming call to containerd and collects all response messages.
fn collect_stream<R: prost::Message + Default>(
    client: &Client,
    rpc: &Rpc,
    request: &impl prost::Message,
) -> EngineResult<Vec<R>> {
    let mut stream = client.stream(client.connect(rpc)?, rpc, request)?;
    let timeout = client.timeouts.read;
    let deadline_ms = clock::boot_ms_after(timeout);
    let mut messages = Vec::new();
    loop {
        let response = stream.next(Some(deadline_ms));
        let response =
            response.map_err(|failure| client.to_engine_error(rpc, &failure, timeout))?;
        match response.map_err(|status| rpc.status_error(EngineErrorKind::Transient, status))? {
            Some(bytes) => messages.push(decode(rpc, bytes)?),
            None => return Ok(messages),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ingest(name: &str, offset: i64, total: i64) -> containerd::Ingest {
        containerd::Ingest { reference: format!("layer-sha256:{name}"), offset, total }
    }

    /// Returns the manifests of two images from one registry. Each image has two layers, and they
    /// share layer `b`.
    fn manifests() -> Vec<containerd::Content> {
        let manifest = |repository: &str, layers: [&str; 2]| {
            let layer = |(n, name): (usize, &&str)| {
                (format!("containerd.io/gc.ref.content.l.{n}"), format!("sha256:{name}"))
            };
            let mut labels: BTreeMap<String, String> =
                layers.iter().enumerate().map(layer).collect();
            let source = "containerd.io/distribution.source.r1".to_owned();
            labels.insert(source, format!("old/name,{repository}"));
            containerd::Content { labels, ..Default::default() }
        };
        vec![manifest("shop/web", ["a", "b"]), manifest("shop/db", ["b", "c"])]
    }

    fn totals(progress: &ProgressTracker) -> (u64, u64) {
        let PullProgress { done_bytes, total_bytes } = progress.totals();
        (done_bytes, total_bytes)
    }

    #[test]
    fn reports_progress_while_downloading_then_until_unpack_timeout() {
        let mut progress = ProgressTracker::new("r1:5000/shop/web:1");
        assert!(!progress.update(&[], &[], false, 0), "nothing was downloaded yet");
        assert!(progress.update(&[ingest("a", 1, 10), ingest("b", 5, 0)], &manifests(), false, 1));
        assert_eq!(totals(&progress), (6, 15));
        assert!(!progress.update(&[ingest("a", 1, 10), ingest("b", 5, 0)], &[], false, 2));
        // A layer whose download has finished still counts toward the pull's byte totals.
        assert!(progress.update(&[ingest("a", 2, 10)], &[], false, 3));
        assert_eq!(totals(&progress), (7, 15));
        assert!(progress.update(&[], &[], false, 4));
        assert_eq!(totals(&progress), (15, 15));
        assert!(progress.update(&[], &[], false, 3 + SILENT_PULL_TIMEOUT_MS));
        assert!(!progress.update(&[], &[], false, 4 + SILENT_PULL_TIMEOUT_MS));
    }

    #[test]
    fn unpack_only_pull_reports_progress_until_unpack_timeout() {
        let mut progress = ProgressTracker::new("r1:5000/shop/web:1");
        assert!(!progress.update(&[], &[], false, 0));
        assert!(progress.update(&[], &[], true, 1));
        assert!(progress.update(&[], &[], true, SILENT_PULL_TIMEOUT_MS));
        assert!(!progress.update(&[], &[], true, 1 + SILENT_PULL_TIMEOUT_MS));
        assert!(!progress.update(&[], &[], false, 2 + SILENT_PULL_TIMEOUT_MS));
    }

    #[test]
    fn ignores_downloads_of_other_pulls() {
        let mut progress = ProgressTracker::new("r1:5000/shop/web@sha256:0");
        assert!(!progress.update(&[ingest("c", 1, 10)], &manifests(), false, 0));
        assert!(progress.update(&[ingest("c", 2, 10), ingest("a", 1, 10)], &manifests(), false, 1));
        assert!(!progress.update(&[ingest("c", 3, 10), ingest("a", 1, 10)], &[], false, 2));
        assert_eq!(totals(&progress), (1, 10));
        assert!(progress.origin.label.ends_with(".r1"));
        assert!(ProgressTracker::new("[::1]/shop/web").origin.label.ends_with(".::1"));
        // An image pull reports its download as complete even while another image's pull is still
        // downloading.
        assert!(progress.update(&[ingest("c", 4, 10)], &[], false, 3));
        assert_eq!(totals(&progress), (10, 10));
    }
}
