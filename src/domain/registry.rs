//! Registries that were declared: whose images need a login, and how to ask them. The machine keeps
//! and compares them, and looks at no secret; a puller looks them up at each try.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::names::{DnsLabel, Source};
use super::record::Origin;

/// All registries that were declared, by name.
pub type Registries = BTreeMap<DnsLabel, Registry>;

/// A registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registry {
    /// What it is called here.
    pub name: DnsLabel,
    /// As references of images begin: `registry.example:5000`.
    pub host: String,
    /// How to log in; `None`: everybody may pull.
    pub login: Option<Login>,
    /// The file of the host with the certificate of whoever vouches for it; `None`: whom the engine
    /// trusts anyway.
    pub ca: Option<String>,
    /// Its certificate does not count, and plain HTTP will do.
    pub insecure: bool,
    /// Who declared it.
    pub source: Source,
    /// The file that declares it.
    pub origin: Option<Origin>,
}

/// Who logs in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The user.
    pub username: String,
    /// The password, or a token that is used as one.
    pub password: Password,
}

/// A password, or where it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Password {
    /// As it was declared.
    Text(Secret),
    /// In this file of the host, which is read afresh at each pull.
    File(String),
}

/// A text that is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Keeps `text`.
    pub fn new(text: impl Into<Arc<str>>) -> Self {
        Self(text.into())
    }

    /// The text, for a registry and the store, and nobody else.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The registry that an image reference names; without one it is Docker's.
pub fn host_of(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => DOCKER_HUB,
    }
}

/// The path of an image at its registry, without tag and digest.
pub fn path_of(image: &str) -> String {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let path = name.strip_prefix(host_of(image)).and_then(|rest| rest.strip_prefix('/'));
    let path = path.unwrap_or(name);
    let path = path.split_once(':').map_or(path, |(path, _)| path);
    match host_of(image) {
        DOCKER_HUB if !path.contains('/') => format!("library/{path}"),
        _ => path.to_owned(),
    }
}

/// Docker's registry, as references name it that name it at all.
pub const DOCKER_HUB: &str = "docker.io";

#[cfg(test)]
mod tests {
    use super::*;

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
