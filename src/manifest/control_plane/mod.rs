//! Converts between manifests of kind `ControlPlane` and the workload that runs the ioFog
//! Controller. Only the workload is stored, and the manifest is rebuilt from it.

mod container;
mod decode;
pub(super) mod fields;
mod render;

pub(super) use decode::decode;
pub use render::render;
