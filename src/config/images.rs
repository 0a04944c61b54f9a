//! The settings for downloading images. All of them can be reloaded.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::trust::{self, TrustRules};
use super::values::{NONE, absolute_path, list, optional, or_none};
use super::{ConfigBuilder, Entry, Setting};
use crate::domain::spec::{DeltaLookup, DownloadMode, DownloadSettings};
use crate::limits::MIN_DOWNLOAD_BYTES_PER_SECOND;
use crate::util::size::{format_size, size};
use crate::util::text::{must_be, number_in};
use crate::yaml::field::Field;

pub(super) const HELPERS_KEY: &str = "images.credentialHelpers";

const DOWNLOAD_MODES: [(&str, DownloadMode); 3] = [
    ("auto", DownloadMode::Auto),
    ("agent", DownloadMode::Agent),
    ("engine", DownloadMode::Engine),
];
const DELTA_LOOKUPS: [(&str, DeltaLookup); 3] =
    [("auto", DeltaLookup::Auto), ("always", DeltaLookup::Always), ("never", DeltaLookup::Never)];

/// The `images` section of the configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImagesConfig {
    /// Whether the engine or the agent downloads images.
    pub download: Setting<DownloadMode>,
    /// The limit for all of the agent's downloads together, in bytes per second.
    pub max_download_rate: Setting<Option<u64>>,
    /// The registries in which the agent looks for deltas.
    pub deltas: Setting<DeltaLookup>,
    /// The most extra bytes that a delta may write to disk for each byte that it saves.
    pub max_delta_write_ratio: Setting<u64>,
    /// The file that `docker login` or `podman login` has written.
    pub auth_file: Setting<Option<PathBuf>>,
    /// The credential helper of each registry host.
    pub credential_helpers: Setting<BTreeMap<String, String>>,
    /// The images that may run, and the files of the keys that must have signed them.
    pub trust: Setting<TrustRules>,
}

impl ImagesConfig {
    /// Returns the settings that decide how an image is downloaded.
    pub fn download_settings(&self) -> DownloadSettings {
        DownloadSettings {
            mode: self.download.value,
            max_bytes_per_second: self.max_download_rate.value,
            deltas: self.deltas.value,
            max_delta_write_ratio: self.max_delta_write_ratio.value,
        }
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        vec![
            self.download.entry("images.download", |mode| name_of(&DOWNLOAD_MODES, *mode)),
            self.max_download_rate.entry("images.maxDownloadRate", |rate| {
                rate.map_or(NONE.to_owned(), |rate| format!("{}/s", format_size(rate)))
            }),
            self.deltas.entry("images.deltas", |lookup| name_of(&DELTA_LOOKUPS, *lookup)),
            self.max_delta_write_ratio.entry("images.maxDeltaWriteRatio", u64::to_string),
            self.auth_file.entry("images.authFile", |file| {
                or_none(file.as_ref().map(|path| path.display()).as_slice())
            }),
            self.credential_helpers.entry(HELPERS_KEY, |helpers| {
                let pairs = helpers.iter().map(|(host, helper)| format!("{host}={helper}"));
                or_none(&pairs.collect::<Vec<_>>())
            }),
            self.trust.entry(trust::KEY, trust::format),
        ]
    }
}

impl ConfigBuilder {
    pub(super) fn images(&mut self) -> ImagesConfig {
        let DownloadSettings { mode, deltas, max_delta_write_ratio: ratio, .. } =
            Default::default();
        let images = ImagesConfig {
            download: self.resolve("images.download", mode, |text| choice(&DOWNLOAD_MODES, text)),
            max_download_rate: self
                .resolve("images.maxDownloadRate", None, |text| optional(text, rate)),
            deltas: self.resolve("images.deltas", deltas, |text| choice(&DELTA_LOOKUPS, text)),
            max_delta_write_ratio: self
                .resolve("images.maxDeltaWriteRatio", ratio, |text| number_in(1..=1_000_000, text)),
            auth_file: self.resolve("images.authFile", None, |text| optional(text, absolute_path)),
            credential_helpers: self.resolve(HELPERS_KEY, BTreeMap::new(), |text| {
                Ok(list(text, host_and_helper)?.into_iter().collect())
            }),
            trust: self.resolve(trust::KEY, TrustRules::new(), trust::parse),
        };
        if images.download.value == DownloadMode::Engine && images.max_download_rate.value.is_some()
        {
            self.errors.push(format!(
                "{}: images.maxDownloadRate cannot limit the engine; set images.download to auto \
                 or agent",
                images.max_download_rate.origin
            ));
        }
        images
    }
}

/// Converts the mapping of `images.credentialHelpers` to the form of its environment variable.
pub(super) fn helpers_text(mapping: &Field<'_>) -> Option<String> {
    let members = mapping.mapping("a mapping")?;
    let pairs = members.all().map(|(host, name)| Some(format!("{host}={}", name.text("a name")?)));
    Some(or_none(&pairs.collect::<Option<Vec<_>>>()?))
}

fn host_and_helper(text: &str) -> Result<(String, String), String> {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '*', ' ']);
    match text.split_once('=') {
        Some((host, helper)) if is_host(host) && !helper.is_empty() => {
            Ok((host.to_owned(), helper.to_owned()))
        }
        _ => Err(must_be("a registry's host and a helper, such as registry.example=pass", text)),
    }
}

fn rate(text: &str) -> Result<u64, String> {
    let bytes = size(text.strip_suffix("/s").unwrap_or(text)).ok();
    let expected = "bytes per second, such as 200k/s or 2Mi/s, and at least 1k/s";
    bytes.filter(|bytes| *bytes >= MIN_DOWNLOAD_BYTES_PER_SECOND).ok_or(must_be(expected, text))
}

fn choice<T: Copy>(names: &[(&str, T); 3], text: &str) -> Result<T, String> {
    let [first, second, third] = names.map(|(name, _)| name);
    let found = names.iter().find(|(name, _)| *name == text).map(|(_, value)| *value);
    found.ok_or_else(|| must_be(&format!("{first}, {second} or {third}"), text))
}

fn name_of<T: PartialEq>(names: &[(&str, T)], wanted: T) -> String {
    names.iter().filter(|(_, value)| *value == wanted).map(|(name, _)| *name).collect()
}
