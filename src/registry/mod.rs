//! The client for OCI registries, which downloads images, deltas, signatures and catalog items.
//!
//! [`Repository`] reads and writes the manifests and blobs of one repository. It is built on
//! `client`, which handles logins and redirects, and on `transfer`, which resumes downloads.
//! `catalog` uses those two for Hugging Face as well.
//!
//! Nothing that a registry sends is trusted: sizes are bounded, and digests are computed locally.

pub(crate) mod client;
mod compression;
pub(crate) mod error;
pub mod logins;
pub(crate) mod manifest;
mod platform;
mod push;
mod rate;
mod repository;
pub mod signature;
mod staged;
pub(crate) mod transfer;
pub(crate) mod url;

pub use compression::Compression;
pub use error::{Error, ErrorKind, Result};
pub use manifest::{Descriptor, Manifest, OCI_INDEX, OCI_MANIFEST};
pub use platform::Platform;
pub use rate::Meter;
pub use repository::{Repository, ResolvedImage};
pub use staged::{SIDE_FILE_SUFFIX, require_space, staged_bytes};
