//! Deltas between image layers, in the tar-diff format of `github.com/containers/tar-diff`.
//!
//! `bargee image delta` creates deltas and publishes them next to an image. A device finds them
//! there, and applies one to a layer that it has instead of downloading the new layer.

mod apply;
mod artifact;
mod create;
mod format;
mod matching;
mod publish;
#[cfg(test)]
mod tests;

pub use apply::{ApplyError, apply};
pub use artifact::{Delta, find};
pub use create::create;
pub use publish::{LayerReport, Outcome, publish};
