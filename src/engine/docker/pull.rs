//! Pulls images through the Docker or Podman API.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use ureq::Agent;

use super::lines::Lines;
use super::transport::{ApiRequest, TimeoutClass};
use super::wire::{IdResponse, PullLine};
use super::{Docker, Flavor, podman, url};
use crate::domain::runtime::EngineErrorKind::{InvalidSpec, Timeout, Transient};
use crate::domain::runtime::{EngineError, EngineResult, PullErrorReason, StoredImage};
use crate::domain::spec::Secret;
use crate::domain::spec::image_ref::{host_of, normalize};
use crate::domain::status::PullProgress;
use crate::engine::{PullRequest, pull_errors};
use crate::limits::{ENGINE_PULL_MS, ENGINE_READ_MS, PULL_LAYERS, SILENT_PULL_TIMEOUT_MS};
use crate::os::cancel::Cancel;
use crate::os::http::unix::{self, Failure};

/// A username and a password.
type Credentials = (String, Secret);

/// The length of an image ID as `bargee image ls` and `docker images` show it.
const SHORT_ID_DIGITS: usize = 12;

/// Adds advice to a TLS error from a registry whose `Registry` resource has `insecure: true`.
/// Docker ignores that field, and only uses `insecure-registries` in its own configuration.
fn explain_insecure(error: EngineError) -> EngineError {
    let mut error = pull_errors::classify(error);
    let is_already_insecure = error.message.contains(pull_errors::HTTP_FALLBACK);
    if error.kind.pull_error_reason() == Some(PullErrorReason::Tls) && !is_already_insecure {
        error.message.push_str(
            "; Docker ignores insecure: true, so add the registry to insecure-registries in \
             /etc/docker/daemon.json and restart Docker",
        );
    }
    error
}

impl Docker {
    /// Pulls an image and verifies that the engine confirmed the pull. Returns true if anything was
    /// downloaded. See [`Engine::pull`](crate::engine::Engine::pull) for the errors.
    pub(crate) fn pull(
        &self,
        pull_request: PullRequest<'_>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> EngineResult<bool> {
        let PullRequest { image, platform, auth } = pull_request;
        let credentials = auth.and_then(|auth| auth.credentials.as_ref());
        let (name, tag) = split_reference(image);
        let mut target =
            format!("/images/create?fromImage={}&tag={}", url::escape(name), url::escape(tag));
        if let Some(platform) = platform {
            target.push_str(&format!("&platform={}", url::escape(platform)));
        }
        let mut pull = |target| {
            let mut request = ApiRequest::post("pull", image, target);
            request.registry_auth = credentials.map(|login| auth_header(login, None));
            self.run_pull(request, credentials, cancel, on_progress)
        };
        let is_insecure = auth.is_some_and(|auth| auth.insecure);
        if self.transport.flavor == Flavor::Docker {
            return pull(target).map_err(|e| if is_insecure { explain_insecure(e) } else { e });
        }
        if is_insecure {
            return pull(podman::insecure_pull_target(image, platform));
        }
        match pull(target) {
            Err(error) if podman::is_local_registry(image) && may_need_http(&error) => {
                pull(podman::insecure_pull_target(image, platform))
            }
            pulled => pulled,
        }
    }

    fn run_pull(
        &self,
        request: ApiRequest<'_>,
        credentials: Option<&Credentials>,
        cancel: &Cancel,
        on_progress: &mut dyn FnMut(PullProgress),
    ) -> EngineResult<bool> {
        let request = request.with_timeout_class(match self.transport.flavor {
            Flavor::Docker => TimeoutClass::Pull,
            Flavor::Podman => TimeoutClass::QuietPull,
        });
        // Use a dedicated HTTP client, because the engine cancels a pull when its connection is
        // closed.
        let agent = self.transport.dedicated_agent();
        let cancel_handle = agent.clone();
        if !cancel.begin(move || cancel_handle.shutdown()) {
            return Err(request.error(Transient, "the pull was canceled"));
        }
        // Image pull errors other than status 400 are transient, because the tag may be pushed, the
        // registry may recover, or the credentials may be fixed.
        let response = self.transport.stream(&agent, &request, &[(400, InvalidSpec)]);
        if self.is_podman() && response.as_ref().is_err_and(|error| error.kind == Timeout) {
            self.check_rate_limit(&agent, &request, credentials)?;
        }
        let mut lines = Lines::new(response?);
        let mut layers = Layers::default();
        let mut confirmation = Confirmation::None;
        let mut timeouts = 0;
        loop {
            let line = match lines.next() {
                Ok(Some(line)) => line,
                Ok(None) => break,
                Err(error) => {
                    timeouts += 1;
                    let is_quiet = request.timeout_class == TimeoutClass::QuietPull
                        && unix::classify_io(&error) == Failure::Timeout;
                    if !is_quiet || !may_be_quiet(timeouts, &layers) {
                        return Err(request.body_error(&error));
                    }
                    if timeouts == 1 && !layers.downloaded_any {
                        self.check_rate_limit(&agent, &request, credentials)?;
                    }
                    if layers.downloaded_any && layers.downloading.is_empty() {
                        on_progress(layers.totals());
                    }
                    continue;
                }
            };
            timeouts = 0;
            let Ok(line) = serde_json::from_slice::<PullLine>(line) else { continue };
            if let Some(message) = line.failure() {
                return Err(request.error(Transient, message));
            }
            if layers.update(&line) {
                on_progress(layers.totals());
            }
            confirmation.update(self.transport.flavor, line);
        }
        let missing = "the engine finished the pull, but the image is missing";
        let id = self.image_id(request.object)?.ok_or_else(|| request.error(Transient, missing))?;
        // Require the engine's confirmation of the pull. Finding the image is not enough, because
        // an older image may have the same tag.
        if !confirmation.confirms(&id) {
            return Err(request.error(Transient, "the pull ended without a final status"));
        }
        Ok(layers.downloaded_any)
    }

    /// Fails if the registry is rate limiting a Podman pull that has not begun to download. Podman
    /// retries such a pull silently for two minutes, but reports the registry's answer to a query
    /// after 30 s.
    fn check_rate_limit(
        &self,
        agent: &Agent,
        pull: &ApiRequest<'_>,
        credentials: Option<&Credentials>,
    ) -> EngineResult<()> {
        for target in podman::registry_queries(pull.object, &pull.target) {
            let mut query = ApiRequest::get(pull.call, pull.object, target);
            // Podman's queries ignore credentials that do not name their registry.
            let host = Some(host_of(pull.object));
            query.registry_auth = credentials.map(|login| auth_header(login, host));
            let query = query.with_timeout_class(TimeoutClass::Write);
            let Err(error) = self.transport.stream(agent, &query, &[]) else { break };
            let error = pull_errors::classify(error);
            match error.kind.pull_error_reason() {
                Some(PullErrorReason::RateLimited) => return Err(error),
                Some(PullErrorReason::Tls | PullErrorReason::Auth) => {}
                _ => break,
            }
        }
        Ok(())
    }

    /// Returns the engine's data directory, if images are stored there and it has the expected
    /// layout.
    pub(crate) fn image_root(&self) -> Option<String> {
        let info = self.info().ok()?;
        let root = Path::new(&info.docker_root_dir);
        let has_expected_layout = match self.transport.flavor {
            Flavor::Docker => root.join("containers").is_dir(),
            Flavor::Podman => podman::is_data_root(root),
        };
        (info.stores_images_in_data_root() && has_expected_layout).then_some(info.docker_root_dir)
    }

    /// Returns the engine's ID of an image, or `None` if the image is not present on the device.
    pub(crate) fn image_id(&self, image: &str) -> EngineResult<Option<String>> {
        let request =
            ApiRequest::get("inspect image", image, format!("/images/{}/json", url::escape(image)));
        match self.transport.call(&request)?.json_if_found::<IdResponse>(&request) {
            // Inspecting an image with a damaged layer fails, but the image is still listed.
            Err(error) if error.kind == Transient => self.listed_id(image).map(Some).ok_or(error),
            found => Ok(found?.map(|image| image.id)),
        }
    }

    /// Points the tag `image` at the image with this ID. Ignores a name with a digest.
    pub(crate) fn tag_image(&self, id: &str, image: &str) -> EngineResult<()> {
        if image.contains('@') {
            return Ok(());
        }
        let (name, tag) = split_reference(image);
        let [id, name, tag] = [id, name, tag].map(url::escape);
        let target = format!("/images/{id}/tag?repo={name}&tag={tag}");
        let request = ApiRequest::post("tag image", image, target);
        self.transport.call(&request)?.check(&request, &[201], &[]).map(drop)
    }

    /// Looks up an image by reference or ID in the list of all images, and returns its ID.
    fn listed_id(&self, image: &str) -> Option<String> {
        let (reference, digits) = (normalize(image), image.trim_start_matches("sha256:"));
        let is_match = |stored: &StoredImage| {
            let id = stored.id.trim_start_matches("sha256:");
            stored.tags.iter().any(|tag| normalize(tag) == reference)
                || digits.len() >= SHORT_ID_DIGITS && id.starts_with(digits)
        };
        self.images().ok()?.into_iter().find(is_match).map(|stored| stored.id)
    }
}

/// Returns true if a failed Podman pull may succeed over plain HTTP. A registry that rate limits
/// has answered, and a second pull would only double the wait.
fn may_need_http(error: &EngineError) -> bool {
    let reason = pull_errors::classify(error.clone()).kind.pull_error_reason();
    error.kind == Transient && reason != Some(PullErrorReason::RateLimited)
}

/// Encodes credentials as the value of Docker's `X-Registry-Auth` header. With `host`, it uses the
/// form that maps registries to credentials, which only Podman accepts there.
fn auth_header((username, password): &Credentials, host: Option<&str>) -> Secret {
    let mut json = serde_json::json!({ "username": username, "password": password.reveal() });
    if let Some(host) = host {
        json = serde_json::json!({ host: json });
    }
    Secret::new(URL_SAFE.encode(json.to_string()))
}

/// Returns true if a Podman pull should keep waiting after `timeouts` read timeouts in a row. The
/// limit is shorter while a layer is downloading, because a download reports progress continuously.
fn may_be_quiet(timeouts: u64, layers: &Layers) -> bool {
    let limit_ms =
        if layers.downloading.is_empty() { SILENT_PULL_TIMEOUT_MS } else { ENGINE_PULL_MS };
    timeouts < limit_ms / ENGINE_READ_MS
}

/// Splits an image reference into name and tag. A reference with a digest is passed whole as the
/// name. A missing tag becomes `latest`, because Docker would otherwise pull all tags.
fn split_reference(image: &str) -> (&str, &str) {
    if image.contains('@') {
        return (image, "");
    }
    // In an image reference, a colon before the last slash belongs to the registry's port.
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        _ => (image, "latest"),
    }
}

/// The evidence in a pull stream that the pull has completed.
#[derive(Debug)]
enum Confirmation {
    None,
    /// Docker sent its final `Status:` line.
    FinalStatus,
    /// The last ID in Podman's pull progress stream. A complete stream ends with the ID of the
    /// pulled image.
    LastId(String),
}

impl Confirmation {
    fn update(&mut self, flavor: Flavor, line: PullLine) {
        if line.status.starts_with("Status: ") {
            *self = Self::FinalStatus;
        } else if flavor == Flavor::Podman && !line.id.is_empty() {
            *self = Self::LastId(line.id);
        }
    }

    /// Returns true if the pull completed, given the ID that the image's name resolves to now.
    fn confirms(&self, image_id: &str) -> bool {
        match self {
            Self::None => false,
            Self::FinalStatus => true,
            Self::LastId(id) => image_id.trim_start_matches("sha256:").starts_with(id.as_str()),
        }
    }
}

/// The download and extraction progress of each layer in an image pull.
#[derive(Debug, Default)]
struct Layers {
    by_id: BTreeMap<String, Layer>,
    /// The IDs of the layers whose download has started but not finished.
    downloading: BTreeSet<String>,
    /// Whether the pull has downloaded anything that was not on the device before.
    downloaded_any: bool,
}

#[derive(Debug, Default)]
struct Layer {
    done: u64,
    total: u64,
    unpacked: u64,
}

impl Layers {
    /// Updates the layers' progress from one line of the pull stream. Returns true if the line
    /// shows progress; lines about waiting or retrying do not.
    fn update(&mut self, line: &PullLine) -> bool {
        let has_capacity = self.by_id.len() < PULL_LAYERS;
        let (detail, totals_before) = (line.progress_detail, self.totals());
        match line.status.as_str() {
            "Pulling fs layer" if self.downloading.len() < PULL_LAYERS => {
                self.downloading.insert(line.id.clone());
            }
            "Download complete" | "Already exists" | "Pull complete" => {
                self.downloading.remove(&line.id);
            }
            _ => {}
        }
        let progressed = match line.status.as_str() {
            "Downloading" if has_capacity || self.by_id.contains_key(&line.id) => {
                let layer = self.by_id.entry(line.id.clone()).or_default();
                let before = (layer.done, layer.total);
                layer.done = detail.current;
                layer.total = detail.total.max(layer.done);
                before != (layer.done, layer.total)
            }
            "Extracting" => match self.by_id.get_mut(&line.id) {
                Some(layer) => {
                    std::mem::replace(&mut layer.unpacked, detail.current) != detail.current
                }
                None => true,
            },
            "Download complete" | "Pull complete" => {
                if let Some(layer) = self.by_id.get_mut(&line.id) {
                    layer.done = layer.total;
                }
                true
            }
            "Verifying Checksum" => true,
            _ => podman::is_copying(&line.stream),
        };
        self.downloaded_any |= progressed;
        // A layer's size is unknown until its first bytes arrive. Repeating complete totals in the
        // meantime would say that only unpacking remains.
        let awaits_layer = !self.downloading.is_empty()
            && totals_before.is_complete()
            && self.totals() == totals_before;
        progressed && !awaits_layer
    }

    fn totals(&self) -> PullProgress {
        let sum =
            |part: fn(&Layer) -> u64| self.by_id.values().map(part).fold(0, u64::saturating_add);
        PullProgress { done_bytes: sum(|layer| layer.done), total_bytes: sum(|layer| layer.total) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_reference_into_name_and_tag() {
        for (image, name, tag) in [
            ("nginx", "nginx", "latest"),
            ("nginx:1.27-alpine", "nginx", "1.27-alpine"),
            ("registry:5000/web", "registry:5000/web", "latest"),
            ("registry:5000/shop/web:2", "registry:5000/shop/web", "2"),
            ("nginx@sha256:abc", "nginx@sha256:abc", ""),
            ("nginx:1@sha256:abc", "nginx:1@sha256:abc", ""),
        ] {
            assert_eq!(split_reference(image), (name, tag));
        }
    }

    fn apply_line(layers: &mut Layers, line: &str) -> Option<(u64, u64)> {
        let progressed = layers.update(&serde_json::from_str(line).unwrap());
        let progress = layers.totals();
        progressed.then_some((progress.done_bytes, progress.total_bytes))
    }

    #[test]
    fn progress_is_summed_over_layers() {
        let mut layers = Layers::default();
        let line = |id: &str, current: u64, total: u64| {
            format!(
                r#"{{"status":"Downloading","id":"{id}","progress":"[=>  ]",
                "progressDetail":{{"current":{current},"total":{total}}}}}"#
            )
        };
        let status = |id: &str, status: &str| {
            format!(r#"{{"status":"{status}","id":"{id}","progressDetail":{{}}}}"#)
        };
        for no_progress in
            ["Pulling from web", "Waiting", "Already exists", "Retrying in 3 seconds"]
        {
            assert_eq!(apply_line(&mut layers, &status("latest", no_progress)), None);
        }
        assert!(!layers.downloaded_any);
        assert_eq!(apply_line(&mut layers, &line("a", 10, 100)), Some((10, 100)));
        assert!(layers.downloaded_any);
        assert_eq!(
            apply_line(&mut layers, &line("a", 10, 100)),
            None,
            "no new bytes were downloaded"
        );
        assert_eq!(apply_line(&mut layers, &line("b", 5, 50)), Some((15, 150)));
        assert_eq!(apply_line(&mut layers, &status("a", "Download complete")), Some((105, 150)));
        assert_eq!(apply_line(&mut layers, &status("c", "Pull complete")), Some((105, 150)));
        // Extracting an image layer counts as pull progress, but does not add to the byte totals.
        let extracting = line("a", 1, 100).replace("Downloading", "Extracting");
        assert_eq!(apply_line(&mut layers, &extracting), Some((105, 150)));
        assert_eq!(apply_line(&mut layers, &extracting), None);
        // If a layer's size is unknown, the bytes downloaded so far are used as its total.
        assert_eq!(apply_line(&mut layers, &line("d", 7, 0)), Some((112, 157)));

        // The download is not over while a layer of unknown size has yet to begin.
        assert_eq!(apply_line(&mut layers, &status("e", "Pulling fs layer")), None);
        assert_eq!(apply_line(&mut layers, &line("b", 50, 50)), Some((157, 157)));
        assert_eq!(apply_line(&mut layers, &status("b", "Pull complete")), None);
        assert_eq!(apply_line(&mut layers, &status("e", "Download complete")), Some((157, 157)));
    }

    #[test]
    fn limits_number_of_tracked_layers() {
        let mut layers = Layers::default();
        for id in 0..PULL_LAYERS + 10 {
            let line = format!(
                r#"{{"status":"Downloading","id":"{id}",
                "progressDetail":{{"current":1,"total":2}}}}"#
            );
            apply_line(&mut layers, &line);
        }
        assert_eq!(layers.by_id.len(), PULL_LAYERS);
    }
}
