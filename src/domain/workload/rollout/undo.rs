//! Undoes the changes to the engine that remain after a failed update's container is removed.
//!
//! Most changes need no such step: limits, aliases and ports belong to the container, an inline
//! config file is never modified, and the old container's start restores its networks' options.

use crate::domain::protocol::{MovedTag, UpdateLeftovers};
use crate::domain::record::Fallback;
use crate::domain::spec::image_ref;
use crate::domain::workload::Workload;

impl Workload {
    /// Returns the changes of a rolled-back update that have not been undone yet.
    pub fn update_leftovers(&self) -> Option<UpdateLeftovers> {
        let record = &self.record;
        // Until the old version has survived, the workload may need the new image again.
        let is_due = self.update_in_backoff()
            && self.fallback() == Some(Fallback::Previous)
            && record.retired.is_empty()
            && !self.rollout.is_undone;
        let restored = record.current.as_ref().filter(|_| is_due)?;
        let (old, new) = (&restored.manifest.as_ref()?.spec, &record.manifest.spec);
        let tag = self.moved_tag();
        let has_networks = new.network.is_customized() && new.network != old.network;
        (tag.is_some() || has_networks).then_some(UpdateLeftovers { tag, has_networks })
    }

    /// Returns the tag that the update's pull has moved away from the current container's image.
    pub(in crate::domain::workload) fn moved_tag(&self) -> Option<MovedTag> {
        let record = &self.record;
        let restored = record.current.as_ref()?;
        let (old, new) = (&restored.manifest.as_ref()?.spec, &record.manifest.spec);
        // If the update does not pull, the user has moved the tag, and a retry relies on that.
        let may_have_moved = record.pulls_image() && image_ref::is_same(&old.image, &new.image);
        let ids = restored.known_image_id().zip(record.revision.image_id.as_deref());
        ids.filter(|(from, to)| may_have_moved && from != to).map(|(from, to)| {
            let [image, from, to] = [new.image.as_str(), from, to].map(str::to_owned);
            MovedTag { workload: record.uid.clone(), image, from, to }
        })
    }

    /// Records that the agent has undone the failed update's changes, or has given up on that.
    pub fn on_update_undone(&mut self) {
        self.rollout.is_undone = true;
    }
}
