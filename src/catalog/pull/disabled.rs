//! Replaces this directory in a build without the `catalog` feature. The agent still maintains the
//! mounts of the models and knowledge bases that a full build has downloaded.

use super::Catalog;
use super::error::{self, Result};
use crate::domain::protocol::catalog::ItemPull;
use crate::domain::status::workload::PullProgress;
use crate::domain::status::{ItemContent, ItemErrorReason};
use crate::os::cancel::Cancel;
use crate::util::feature::{Feature, NotCompiledIn};

impl Catalog {
    /// Fails, because this build cannot download models and knowledge bases.
    pub fn pull(
        &self,
        _: &ItemPull,
        _: &mut dyn FnMut(PullProgress),
        _: &Cancel,
    ) -> Result<ItemContent> {
        Err(error::new(ItemErrorReason::NotCompiledIn, NotCompiledIn(Feature::Catalog)))
    }
}
