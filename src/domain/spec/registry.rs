//! Registry definitions: the credentials and TLS settings for pulling images, models and knowledge
//! bases. The reconciler stores and compares them but never reads the secrets. The secrets are
//! looked up again for each pull.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::image_ref::host_of;
use super::secret::SecretKey;
use super::workload::Image;
use crate::domain::ids::{DnsLabel, Origin, Source, Token};

/// All configured registries, by name.
pub type Registries = BTreeMap<DnsLabel, Registry>;

/// A Registry resource: the settings for pulling images, models or knowledge bases from one
/// registry server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registry {
    /// The `metadata.name` of the `kind: Registry` document.
    pub name: DnsLabel,
    /// The protocol that the registry speaks.
    pub kind: RegistryKind,
    /// The registry host as it appears in image references, such as `registry.example:5000`. The
    /// host of a Hugging Face mirror may be followed by a path, without a trailing slash.
    pub host: String,
    /// The registry credentials, or `None` for anonymous pulls.
    pub login: Option<Login>,
    /// The CA certificate that signs the registry's certificate. `None` uses the default trust
    /// store.
    pub ca: Option<CaCertificate>,
    /// If true, the registry's certificate is not verified and plain HTTP is allowed.
    pub insecure: bool,
    /// Where the Registry resource came from, such as the API or the manifests directory.
    pub source: Source,
    /// The file in the manifests directory that defines the registry, if any.
    pub origin: Option<Origin>,
}

impl Registry {
    /// Returns a locally defined Registry resource for an OCI registry, without credentials or TLS
    /// settings.
    pub fn new(name: DnsLabel, host: impl Into<String>) -> Self {
        Self {
            name,
            kind: RegistryKind::Oci,
            host: host.into(),
            login: None,
            ca: None,
            insecure: false,
            source: Source::Local,
            origin: None,
        }
    }

    /// Returns the settings for a host that has no Registry resource.
    pub fn unnamed(host: &str) -> Self {
        Self::new(DnsLabel::lowest(), host)
    }

    /// Returns the host whose images are pulled with this registry's settings if the workload has
    /// no `spec.registry`. No two Registry resources may return the same host. Returns `None` for
    /// Hugging Face and for the ioFog Controller's registries, which are selected only by name.
    pub fn default_for_host(&self) -> Option<&str> {
        let is_default = self.kind == RegistryKind::Oci && self.source != Source::Managed;
        is_default.then_some(&self.host)
    }

    /// Returns true if the two Registry resources cannot both be configured, because they have the
    /// same name or are the default for the same host.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let host = self.default_for_host();
        self.name == other.name || host.is_some() && host == other.default_for_host()
    }
}

/// Returns the Registry resource whose settings are used to pull `image`, or `None` for an
/// anonymous pull.
///
/// # Errors
/// Fails if the workload's `spec.registry` refers to a Registry that does not exist or does not
/// serve the image. Credentials are therefore never sent to a host other than their own.
pub(crate) fn registry_for<'a>(
    registries: &'a Registries,
    image: &Image,
) -> Result<Option<&'a Registry>, RegistryMismatch> {
    let host = host_of(&image.name);
    let Some(name) = &image.registry else {
        return Ok(registries.values().find(|one| one.default_for_host() == Some(host)));
    };
    match registries.get(name) {
        None => Err(RegistryMismatch::Unknown(name.clone())),
        Some(found) if found.kind != RegistryKind::Oci => Err(RegistryMismatch::Kind(name.clone())),
        Some(found) if found.host != host => {
            Err(RegistryMismatch::Host { name: name.clone(), host: found.host.clone() })
        }
        found => Ok(found),
    }
}

/// Why the Registry resource in a workload's `spec.registry` cannot be used to pull the workload's
/// image.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RegistryMismatch {
    /// No Registry resource has this name.
    #[error("spec.registry refers to Registry {0}, which does not exist; deploy that Registry")]
    Unknown(DnsLabel),
    /// The registry with this name is not an OCI registry.
    #[error("spec.registry refers to Registry {0}, which has type hf and serves no images")]
    Kind(DnsLabel),
    /// The image's host differs from the host in the Registry resource.
    #[error("spec.registry refers to Registry {name}, which is for {host}, not the image's host")]
    Host {
        /// The name of the Registry resource.
        name: DnsLabel,
        /// The host in the Registry resource.
        host: String,
    },
}

/// The protocol that a registry speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum RegistryKind {
    /// The OCI distribution API, which serves container images, models and knowledge bases.
    #[default]
    #[serde(rename = "oci")]
    Oci,
    /// The API of the Hugging Face Hub, which serves only models and knowledge bases.
    #[serde(rename = "hf")]
    HuggingFace,
}

impl RegistryKind {
    /// Returns `oci` or `hf`, as used in manifests and in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Oci => "oci",
            Self::HuggingFace => "hf",
        }
    }
}

/// One or more CA certificates in PEM format, given inline or as the path of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CaCertificate {
    /// Path of a host file that contains the certificates. The file is read again for each pull.
    File(String),
    /// The text of the certificates.
    Pem(String),
}

impl CaCertificate {
    /// Interprets the value of a registry's `spec.ca`: an absolute path, or else PEM text.
    pub fn from_text(text: String) -> Self {
        if text.starts_with('/') { Self::File(text) } else { Self::Pem(text) }
    }

    /// Returns the path or the PEM text, as [`Self::from_text`] reads it.
    pub fn into_text(self) -> String {
        let (Self::File(text) | Self::Pem(text)) = self;
        text
    }
}

/// The line with which each certificate in PEM format begins.
pub(crate) const PEM_CERTIFICATE_HEADER: &str = "-----BEGIN CERTIFICATE-----";

/// Credentials for a registry.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The account name that is sent to an OCI registry. Empty for Hugging Face, which takes only
    /// the password, as a bearer token.
    pub username: String,
    /// The registry password, or a token that is used as the password.
    #[serde(flatten)]
    pub password: Password,
}

/// A registry password, given inline, as the path of a file or as the name of a secret.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub enum Password {
    /// Path of a host file that contains the password. The file is read again for each pull.
    #[serde(rename = "passwordFile")]
    File(String),
    /// The secret that holds the password.
    #[serde(rename = "passwordSecret")]
    Secret {
        /// The secret's `application/name`.
        name: SecretKey,
        /// The version that the registry is bound to, or `None` if the secret does not exist.
        version: Option<Token>,
    },
    /// The registry password as written in the manifest. Serializing it fails, so that it cannot
    /// reach a cluster's store.
    #[serde(skip)]
    Text(Secret),
}

/// A secret string that is hidden from `Debug` output.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Wraps a plaintext credential, so that it is not logged by accident.
    pub fn new(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// Returns the secret text. Use it only to authenticate to a registry or to write the store.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::image_ref::path_of;

    #[test]
    fn image_reference_is_split_into_host_and_path() {
        for (image, host, path) in [
            ("nginx", "docker.io", "library/nginx"),
            ("nginx:1.27", "docker.io", "library/nginx"),
            ("docker.io/nginx", "docker.io", "library/nginx"),
            ("team/app:2", "docker.io", "team/app"),
            ("localhost/app", "localhost", "app"),
            ("registry:5000/web:1", "registry:5000", "web"),
            ("registry.example/team/app:1@sha256:00", "registry.example", "team/app"),
            ("[::1]:5000/web", "[::1]:5000", "web"),
        ] {
            assert_eq!((host_of(image), path_of(image).as_str()), (host, path));
        }
    }

    #[test]
    fn registry_is_selected_by_name_or_else_by_host() {
        let label = |name| DnsLabel::parse(name).unwrap();
        let new = |name, host| Registry::new(label(name), host);
        let all = [
            Registry { kind: RegistryKind::HuggingFace, ..new("hub", "r:1") },
            Registry { source: Source::Managed, ..new("iofog-3", "r:1") },
            new("local", "r:1"),
        ];
        let all: Registries = all.into_iter().map(|one| (one.name.clone(), one)).collect();
        let other_host = RegistryMismatch::Host { name: label("local"), host: "r:1".to_owned() };
        for (image, name, expected) in [
            ("r:1/web", None, Ok(Some("local"))),
            ("r:2/web", None, Ok(None)),
            ("r:1/web", Some("iofog-3"), Ok(Some("iofog-3"))),
            ("r:1/web", Some("gone"), Err(RegistryMismatch::Unknown(label("gone")))),
            ("r:1/web", Some("hub"), Err(RegistryMismatch::Kind(label("hub")))),
            ("r:2/web", Some("local"), Err(other_host)),
        ] {
            let image = Image { registry: name.map(label), ..Image::new(image) };
            let found = registry_for(&all, &image).map(|one| one.map(|one| one.name.as_str()));
            assert_eq!(found, expected, "{image:?}");
        }
    }

    #[test]
    fn debug_output_hides_secret() {
        let password = Password::Text(Secret::new("hunter2"));
        let login = Login { username: "me".to_owned(), password };
        assert!(!format!("{login:?}").contains("hunter2"));
    }
}
