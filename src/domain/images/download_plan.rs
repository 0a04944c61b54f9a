//! Decides who downloads an image, the engine or the agent, and which layers the agent takes from
//! an image on the device instead of downloading them.

use std::cmp::Reverse;

use crate::domain::runtime::PullErrorReason::{Connect, DiskFull, Dns, RateLimited, Stalled};
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::spec::{Digest, DownloadMode, DownloadSettings};
use crate::limits;

/// Whether the engine or the agent downloads the layers of an image.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Downloader {
    Engine,
    /// The engine, unless the agent can use a delta or a layer that it has loaded, or the engine's
    /// download is interrupted.
    PreferEngine,
    /// The agent, unless it [cannot](Self::engine_may_take_over).
    PreferAgent,
    Agent,
}

impl Downloader {
    /// Chooses the downloader. `was_interrupted` is true if an earlier download from the image's
    /// repository has begun and not finished.
    pub fn choose(settings: &DownloadSettings, was_interrupted: bool) -> Self {
        match settings.mode {
            DownloadMode::Engine => Self::Engine,
            DownloadMode::Agent => Self::Agent,
            DownloadMode::Auto if settings.max_bytes_per_second.is_some() => Self::Agent,
            DownloadMode::Auto if was_interrupted => Self::PreferAgent,
            DownloadMode::Auto => Self::PreferEngine,
        }
    }

    /// Returns true if the engine pulls the image after the agent has failed with `error`. The
    /// engine may have a mirror, a proxy, credentials or disk space that the agent lacks.
    pub fn engine_may_take_over(self, error: &EngineError, has_staged_data: bool) -> bool {
        let may_help = match error.kind {
            EngineErrorKind::Unreachable | EngineErrorKind::Pull(RateLimited) => false,
            // The engine would start from the beginning, on the same link or disk.
            EngineErrorKind::Pull(DiskFull) => !has_staged_data,
            _ => !(has_staged_data && is_link_failure(error)),
        };
        may_help && self != Self::Agent
    }
}

/// Returns true if `error` means that the connection to the registry is down or has broken.
pub fn is_link_failure(error: &EngineError) -> bool {
    matches!(error.kind.pull_error_reason(), Some(Dns | Connect | Stalled))
}

/// An image on the device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalImage {
    pub id: String,
    /// The diff IDs of the layers, lowest first.
    pub layers: Vec<Digest>,
    /// How many bytes the engine writes to disk in order to export any layer.
    pub spool_bytes: u64,
}

/// A layer that neither the engine can reuse nor the agent has staged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingLayer {
    pub diff_id: Digest,
    /// The compressed size.
    pub blob_bytes: u64,
    /// The part of `blob_bytes` that has not been downloaded yet.
    pub remaining_bytes: u64,
    /// The deltas that produce this layer, each as its old layer and the bytes left to download.
    pub deltas: Vec<(Digest, u64)>,
}

/// Where the agent gets a missing layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LayerSource {
    Registry,
    /// The exported image has the same layer, but above different ones.
    Copy,
    /// The delta with this index in [`MissingLayer::deltas`], applied to an exported layer.
    Delta(usize),
}

/// The layers to take from one image on the device. An export is expensive, so there is only one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExportPlan<'a> {
    pub image: &'a LocalImage,
    /// The source of each missing layer.
    pub sources: Vec<LayerSource>,
    /// The bytes that need not be downloaded.
    pub saved_bytes: u64,
    /// An estimate of the size of the exported and the rebuilt layers.
    pub staged_bytes: u64,
}

/// Returns the image that has the most leading layers of `diff_ids`, if any has one. An engine
/// reuses a layer only if all layers below it match too.
pub fn choose_base<'a>(diff_ids: &[Digest], images: &'a [LocalImage]) -> Option<&'a LocalImage> {
    let shared = |image: &&LocalImage| {
        image.layers.iter().zip(diff_ids).take_while(|(old, new)| old == new).count()
    };
    images.iter().filter(|image| shared(image) > 0).max_by_key(shared)
}

/// Returns the export that saves the most bytes on the link, or `None` if each would write more
/// than `max_write_ratio` bytes to disk for each byte that it saves.
pub fn plan_export<'a>(
    missing: &[MissingLayer],
    images: &'a [LocalImage],
    max_write_ratio: u64,
) -> Option<ExportPlan<'a>> {
    let is_worthwhile =
        |saved: u64, written: u64| saved > 0 && saved.saturating_mul(max_write_ratio) >= written;
    let plan = |image: &'a LocalImage| {
        let mut plan = ExportPlan { image, sources: Vec::new(), saved_bytes: 0, staged_bytes: 0 };
        for layer in missing {
            let best = cheapest_source(layer, image);
            let best = best.filter(|(_, saved, written)| is_worthwhile(*saved, *written));
            let (source, saved, written) = best.unwrap_or((LayerSource::Registry, 0, 0));
            plan.sources.push(source);
            plan.saved_bytes = plan.saved_bytes.saturating_add(saved);
            plan.staged_bytes = plan.staged_bytes.saturating_add(written);
        }
        let written = plan.staged_bytes.saturating_add(image.spool_bytes);
        is_worthwhile(plan.saved_bytes, written).then_some(plan)
    };
    let plans = images.iter().filter_map(plan);
    plans.max_by_key(|plan| (plan.saved_bytes, Reverse(plan.image.spool_bytes)))
}

/// Returns the source of `layer` in `image` that needs the smallest download, with the bytes that
/// it saves and an estimate of those that it writes.
fn cheapest_source(layer: &MissingLayer, image: &LocalImage) -> Option<(LayerSource, u64, u64)> {
    let tar_bytes = layer.blob_bytes.saturating_mul(limits::TYPICAL_LAYER_COMPRESSION);
    if image.layers.contains(&layer.diff_id) {
        return Some((LayerSource::Copy, layer.remaining_bytes, tar_bytes));
    }
    let usable = layer.deltas.iter().enumerate().filter(|(_, (old, _))| image.layers.contains(old));
    let (index, (_, bytes)) = usable.min_by_key(|(_, (_, bytes))| *bytes)?;
    let saved = layer.remaining_bytes.saturating_sub(*bytes);
    // Both the old and the new layer are written.
    Some((LayerSource::Delta(index), saved, tar_bytes.saturating_mul(2)))
}

#[cfg(test)]
mod tests {
    use super::LayerSource::{Copy, Delta, Registry};
    use super::*;
    use crate::domain::runtime::PullErrorReason::{Auth, Tls};

    fn digests(names: &str) -> Vec<Digest> {
        names.bytes().map(|name| Digest::of(&[name])).collect()
    }

    /// Returns an image with one layer for each letter.
    fn image(layers: &str, spool_bytes: u64) -> LocalImage {
        LocalImage { id: layers.to_owned(), layers: digests(layers), spool_bytes }
    }

    fn layer(name: &str, deltas: &[(&str, u64)]) -> MissingLayer {
        let deltas = deltas.iter().map(|(old, bytes)| (digests(old).remove(0), *bytes)).collect();
        let diff_id = digests(name).remove(0);
        MissingLayer { diff_id, blob_bytes: 1_000, remaining_bytes: 1_000, deltas }
    }

    fn plan(missing: &[MissingLayer], images: &[LocalImage]) -> Option<(String, Vec<LayerSource>)> {
        plan_export(missing, images, 100).map(|plan| (plan.image.id.clone(), plan.sources))
    }

    #[test]
    fn auto_uses_the_agent_under_a_rate_limit_and_after_an_interruption() {
        let auto = DownloadSettings::default();
        let limited = DownloadSettings { max_bytes_per_second: Some(1), ..auto };
        let with_mode = |mode| DownloadSettings { mode, ..auto };
        for (settings, was_interrupted, expected) in [
            (auto, false, Downloader::PreferEngine),
            (auto, true, Downloader::PreferAgent),
            (limited, true, Downloader::Agent),
            (with_mode(DownloadMode::Agent), false, Downloader::Agent),
            (with_mode(DownloadMode::Engine), true, Downloader::Engine),
        ] {
            assert_eq!(Downloader::choose(&settings, was_interrupted), expected);
        }
    }

    #[test]
    fn engine_takes_over_only_where_it_can_do_better() {
        for (reason, without_data, with_data) in [
            (Tls, true, true),
            (Auth, true, true),
            (Connect, true, false),
            (Stalled, true, false),
            (DiskFull, true, false),
            (RateLimited, false, false),
        ] {
            let error = EngineError::pull(reason, "web", String::new());
            let takes_over = |data| Downloader::PreferAgent.engine_may_take_over(&error, data);
            assert_eq!([false, true].map(takes_over), [without_data, with_data], "{reason:?}");
            assert!(!Downloader::Agent.engine_may_take_over(&error, false));
        }
    }

    #[test]
    fn base_has_the_longest_common_prefix() {
        let images = [image("xbcd", 0), image("abx", 0), image("axcd", 0)];
        assert_eq!(choose_base(&digests("abcd"), &images), Some(&images[1]));
        assert_eq!(choose_base(&digests("bcd"), &images), None);
    }

    #[test]
    fn exports_the_image_that_saves_most_and_uses_its_smallest_deltas() {
        let missing =
            [layer("B", &[("x", 1), ("a", 300), ("b", 20)]), layer("c", &[]), layer("D", &[])];
        let images = [image("abc", 0), image("x", 0)];
        assert_eq!(plan(&missing, &images), Some(("abc".into(), vec![Delta(2), Copy, Registry])));
        assert_eq!(plan_export(&missing, &images, 100).unwrap().saved_bytes, 1_980);
        assert_eq!(plan(&missing, &[image("yz", 0)]), None);
    }

    #[test]
    fn skips_what_saves_too_little_for_the_bytes_that_it_writes() {
        let missing = [layer("A", &[("a", 990)]), layer("B", &[("b", 500)])];
        assert_eq!(plan(&missing, &[image("ab", 44_000)]).unwrap().1, [Registry, Delta(0)]);
        assert_eq!(plan(&missing, &[image("ab", 44_001)]), None);
    }

    #[test]
    fn almost_complete_download_is_finished_instead_of_starting_a_delta() {
        let almost = MissingLayer { remaining_bytes: 100, ..layer("A", &[("a", 200)]) };
        assert_eq!(plan(&[almost], &[image("a", 0)]), None);
    }
}
