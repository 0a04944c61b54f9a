//! The result of scanning the manifests directory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, Uid, WorkloadKey};
use crate::domain::spec::{
    CatalogItem, ItemKey, NewSecret, Registry, SecretKey, ValidationError, WorkloadManifest,
};

/// The location of the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ManifestDirPath {
    /// The path of the manifests directory on the agent's host.
    pub path: Arc<str>,
    /// True if the user did not configure the manifests directory's path, so it is not an error if
    /// the directory is missing.
    pub is_default: bool,
}

/// One scan of the manifests directory.
#[derive(Clone, PartialEq, Debug)]
pub struct Scan {
    /// The files found in the manifests directory, or why it could not be read.
    pub result: ScanResult,
    /// Newly generated UIDs, one for each workload in the valid manifest files, in file order. A
    /// UID is only used if its workload is new.
    pub new_uids: Vec<Uid>,
}

/// The result of scanning the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScanResult {
    /// The manifests directory does not exist.
    Missing,
    /// The manifests directory cannot be read, for the given reason.
    Unreadable(String),
    /// The manifests directory exists and has these contents.
    Present(DirectoryListing),
}

/// The contents of the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DirectoryListing {
    /// The device and filesystem type of the mount that holds the manifests directory, such as
    /// `/dev/sda1 (ext4)`. Empty if unknown.
    pub mount: Arc<str>,
    /// The manifest files by file name, and the Compose projects by subdirectory name.
    pub files: BTreeMap<Arc<str>, FileState>,
    /// Names of the entries in the manifests directory that are ignored because they are not
    /// manifest files.
    pub ignored: Vec<String>,
}

/// The state of one file in the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileState {
    /// The manifest file is being written or was just removed. The change takes effect once the
    /// file has stopped changing.
    Changing,
    /// The manifest file is valid and defines these workloads and registries.
    Valid(FileContents),
    /// The manifest file has these validation errors.
    Invalid(Arc<[ValidationError]>),
}

/// The workloads, registries, models and knowledge bases that a valid manifest file defines.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileContents {
    /// The workloads that one manifest file defines, validated and with defaults filled in.
    pub workloads: Arc<[Arc<WorkloadManifest>]>,
    /// The image registries that one manifest file defines. Their `source` and `origin` fields are
    /// ignored.
    pub registries: Arc<[Registry]>,
    /// The models and knowledge bases that one manifest file defines. Their `source` and `origin`
    /// fields are ignored.
    pub items: Arc<[CatalogItem]>,
    /// The secrets that one manifest file defines.
    pub secrets: Arc<[NewSecret]>,
}

impl FromIterator<Arc<WorkloadManifest>> for FileContents {
    fn from_iter<I: IntoIterator<Item = Arc<WorkloadManifest>>>(workloads: I) -> Self {
        Self { workloads: workloads.into_iter().collect(), ..Self::default() }
    }
}

impl FileContents {
    pub(crate) fn names(&self) -> impl Iterator<Item = UniqueName<'_>> {
        let workloads = self.workloads.iter().map(|one| UniqueName::Workload(&one.key));
        let items = self.items.iter().map(|one| UniqueName::Item(&one.key));
        let secrets = self.secrets.iter().map(|(key, _)| UniqueName::Secret(key));
        workloads.chain(items).chain(secrets).chain(self.registries.iter().flat_map(|one| {
            let host = one.default_for_host().map(UniqueName::Host);
            [UniqueName::Registry(&one.name)].into_iter().chain(host)
        }))
    }
}

/// Something that only one manifest file may define: a registry host, or the name of a workload,
/// Registry resource, secret, model or knowledge base.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum UniqueName<'a> {
    Workload(&'a WorkloadKey),
    Item(&'a ItemKey),
    Secret(&'a SecretKey),
    Registry(&'a DnsLabel),
    /// A registry host, which may only be defined under one registry name.
    Host(&'a str),
}

impl fmt::Display for UniqueName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(key) => key.fmt(f),
            Self::Item(key) => key.fmt(f),
            Self::Secret(key) => write!(f, "secret {key}"),
            Self::Registry(name) => write!(f, "registry {name}"),
            Self::Host(host) => write!(f, "the registry at {host}"),
        }
    }
}
