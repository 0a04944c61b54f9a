//! Image registry definitions: credentials and TLS settings. The reconciler stores and compares
//! them but never reads the secrets. A pull looks them up on each attempt.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, Origin, Source};

/// All configured registries, by name.
pub type Registries = BTreeMap<DnsLabel, Registry>;

/// The settings for pulling images from one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registry {
    /// The `metadata.name` of the `kind: Registry` document.
    pub name: DnsLabel,
    /// The registry host as it appears in image references, such as `registry.example:5000`.
    pub host: String,
    /// The registry credentials, or `None` for anonymous pulls.
    pub login: Option<Login>,
    /// Host path of the CA certificate that signs the registry's certificate. `None` uses the
    /// engine's default trust store.
    pub ca: Option<String>,
    /// If true, the registry's certificate is not verified and plain HTTP is allowed.
    pub insecure: bool,
    /// Where the registry's manifest came from: the API or the manifests directory.
    pub source: Source,
    /// The file in the manifests directory that defines the registry, if any.
    pub origin: Option<Origin>,
}

/// Credentials for a registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The account name that is sent to the registry when an image is pulled.
    pub username: String,
    /// The registry password, or a token that is used as the password.
    pub password: Password,
}

/// A registry password, given inline or as the path of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Password {
    /// The registry password as written in the manifest.
    Text(Secret),
    /// Path of a host file that contains the password. The file is read again for each pull.
    File(String),
}

/// A secret string that is hidden from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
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
    use crate::domain::spec::image_ref::{host_of, path_of};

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
    fn debug_output_hides_secret() {
        let password = Password::Text(Secret::new("hunter2"));
        let login = Login { username: "me".to_owned(), password };
        assert!(!format!("{login:?}").contains("hunter2"));
    }
}
