//! The result of scanning the manifests directory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, Uid, WorkloadKey};
use crate::domain::spec::{Registry, ValidationError, WorkloadManifest};

/// The location of the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ManifestDirPath {
    /// The directory's path on the agent's host.
    pub path: Arc<str>,
    /// True if the user did not configure this path, so a missing directory is not an error.
    pub is_default: bool,
}

/// One scan of the manifests directory.
#[derive(Clone, PartialEq, Debug)]
pub struct Scan {
    /// The files that were found, or why the directory could not be read.
    pub result: ScanResult,
    /// Newly generated UIDs, one for each workload in the valid files, in file order. A UID is only
    /// used if its workload is new.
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
    /// The source and type of the mount that holds the directory, such as `/dev/sda1 (ext4)`. Empty
    /// if unknown.
    pub mount: Arc<str>,
    /// The manifest files, by file name.
    pub files: BTreeMap<Arc<str>, FileState>,
    /// Names of directory entries that are not manifest files.
    pub ignored: Vec<String>,
}

/// The state of one file in the manifests directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileState {
    /// The file is being written or was just removed. The change takes effect once the file has
    /// stopped changing.
    Changing,
    /// The file is a valid manifest with these contents.
    Valid(FileContents),
    /// The file has these validation errors.
    Invalid(Arc<[ValidationError]>),
}

/// The workloads and registries that a valid manifest file defines.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileContents {
    /// The file's workload manifests, validated and with defaults filled in.
    pub workloads: Arc<[Arc<WorkloadManifest>]>,
    /// The registries in the file. Their `source` and `origin` fields are ignored.
    pub registries: Arc<[Registry]>,
}

impl FromIterator<Arc<WorkloadManifest>> for FileContents {
    fn from_iter<I: IntoIterator<Item = Arc<WorkloadManifest>>>(workloads: I) -> Self {
        Self { workloads: workloads.into_iter().collect(), registries: Arc::default() }
    }
}

impl FileContents {
    pub(crate) fn names(&self) -> impl Iterator<Item = UniqueName<'_>> {
        let workloads = self.workloads.iter().map(|one| UniqueName::Workload(&one.key));
        let registries = self.registries.iter();
        workloads.chain(
            registries
                .flat_map(|one| [UniqueName::Registry(&one.name), UniqueName::Host(&one.host)]),
        )
    }
}

/// A name that only one manifest file may define.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum UniqueName<'a> {
    Workload(&'a WorkloadKey),
    Registry(&'a DnsLabel),
    /// A registry host, which may only be defined under one registry name.
    Host(&'a str),
}

impl fmt::Display for UniqueName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(key) => key.fmt(f),
            Self::Registry(name) => write!(f, "registry {name}"),
            Self::Host(host) => write!(f, "the registry at {host}"),
        }
    }
}
