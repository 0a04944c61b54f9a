//! Translates ioFog's registry settings, and resolves a microservice's image against its registry.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::domain::ids::DnsLabel;
use crate::domain::spec::{PullPolicy, RegistryKind, image_ref};
use crate::manifest::translate::{Pair, text};
use crate::manifest::{enums, registry};
use crate::yaml::field::Field;

/// A microservice's image, and how it is pulled.
pub struct ImageSource {
    /// The image reference, including the registry's host unless that is Docker Hub.
    pub image: String,
    /// `Never` for ioFog's pseudo-registry `from_cache`. Otherwise `Missing`, so that an image that
    /// is already on the device can start offline.
    pub pull: PullPolicy,
    /// The name of the `Registry` resource whose credentials are used to pull the image.
    pub registry: Option<DnsLabel>,
}

impl ImageSource {
    /// Returns the source of an image that must already be on the device.
    pub fn cached(image: &str) -> Self {
        Self { image: image.to_owned(), pull: PullPolicy::Never, registry: None }
    }

    /// Returns the source of an image on the registry server `host`, whose `Registry` resource is
    /// named `name`. If `image` includes another host, it is pulled from that host without this
    /// registry's credentials.
    pub fn in_registry(image: &str, name: Option<DnsLabel>, host: &str) -> Self {
        let image = match image_ref::explicit_host(image) {
            Some(alias) if is_docker_hub(alias) => image.replacen(alias, image_ref::DOCKER_HUB, 1),
            None if host != image_ref::DOCKER_HUB => format!("{host}/{image}"),
            _ => image.to_owned(),
        };
        let registry = name.filter(|_| image_ref::host_of(&image) == host);
        Self { image, pull: PullPolicy::Missing, registry }
    }

    /// Returns the workload fields for the image, which was given in the field `original`.
    pub fn pairs(&self, original: &Field) -> [Pair<'static>; 3] {
        [
            ("image", Some(text(original, &self.image))),
            ("pull", Some(text(original, enums::name_of(enums::PULL, &self.pull)))),
            ("registry", self.registry.as_ref().map(|name| text(original, name))),
        ]
    }
}

/// Returns true if `host` is one of Docker Hub's host names.
fn is_docker_hub(host: &str) -> bool {
    ["docker.io", "index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"]
        .contains(&host)
}

/// Parses the URL of an ioFog registry into its host. The URL may use `http://`. The path of an OCI
/// registry's URL is dropped, because credentials apply to the whole host.
pub fn registry_host(url: &str, kind: RegistryKind) -> Result<String, String> {
    let address = url.strip_prefix("http://").or(url.strip_prefix("https://")).unwrap_or(url);
    let host = match address.split_once('/') {
        // Keep a URL with an `@` whole, so that it is rejected without quoting its password.
        Some((host, _)) if kind == RegistryKind::Oci && !address.contains('@') => host,
        _ => address,
    };
    registry::parse_url(if is_docker_hub(host) { image_ref::DOCKER_HUB } else { host }, kind)
}

/// Decodes the `ca` field of an ioFog registry, a base64-encoded PEM certificate, into PEM text.
pub fn registry_ca(encoded: &str) -> Result<String, String> {
    let encoded: String = encoded.split_whitespace().collect();
    let pem = STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let pem = pem.ok_or("must be a base64-encoded certificate in PEM format")?;
    registry::parse_pem(&pem).map(|_| pem)
}
