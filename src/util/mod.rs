//! Small pure helpers for text and units, shared by all other modules.

pub(crate) mod address;
pub mod dotenv;
pub(crate) mod duration;
pub mod feature;
pub(crate) mod human;
pub mod interpolate;
pub(crate) mod relative_path;
pub mod rfc3339;
pub(crate) mod signal;
pub(crate) mod size;
pub mod store_url;
pub(crate) mod text;
pub(crate) mod untrusted;
