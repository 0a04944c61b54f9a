//! Sends a node the changes to its assignments.
//!
//! The coordinator's copy of the store may lag behind a tombstone. A node that got its old
//! assignment together with a new lease would run an instance that the leader has replaced. So the
//! copy only signals a change, and is sent only after the same `head` was read from the store.

use std::collections::{BTreeMap, BTreeSet};

use super::context::{Context, End, decode};
use crate::cluster::protocol::{Message, Outbox, Piece, PieceHash, summarize};
use crate::domain::cluster::assignment::{Head, digest};
use crate::domain::cluster::keys::{Key, assignments_prefix};
use crate::domain::cluster::transaction::{Entry, Value};
use crate::domain::time::BootInstant;

/// How much the session knows about the node's copy of its assignments.
enum NodeCopy {
    /// Only the summary in the node's hello.
    Summary(PieceHash),
    /// The node is sending its inventory.
    Listing,
    /// The outbox knows the node's pieces.
    Known,
}

/// Follows a node's `head` key.
pub(super) struct AssignmentSender {
    copy: NodeCopy,
    /// The `head` of the last assignments that were queued on this connection.
    sent: Option<Entry>,
    /// The `head` in the coordinator's copy when the store was last read.
    signaled: Option<Entry>,
    /// When to read the store without a signal, in case the watch has died silently.
    read_at: BootInstant,
}

impl AssignmentSender {
    pub fn new(summary: PieceHash) -> Self {
        let copy = NodeCopy::Summary(summary);
        Self { copy, sent: None, signaled: None, read_at: BootInstant(0) }
    }

    pub fn on_inventory(
        &mut self,
        hashes: Vec<PieceHash>,
        is_last: bool,
        outbox: &mut Outbox,
    ) -> Result<(), End> {
        if !matches!(self.copy, NodeCopy::Listing) {
            return Err(End::protocol("an inventory was not requested"));
        }
        outbox.add_received(hashes);
        if is_last {
            (self.copy, self.signaled) = (NodeCopy::Known, None);
        }
        Ok(())
    }

    /// Queues the node's assignments if they have changed. Returns when to call again, or `None`
    /// while the session waits for the node. Changes during a transfer are merged into the next.
    pub fn tick(
        &mut self,
        cx: &mut Context,
        signal: &Entry,
        member: &Entry,
        outbox: &mut Outbox,
    ) -> Result<Option<BootInstant>, End> {
        if matches!(self.copy, NodeCopy::Listing) || !outbox.is_drained() {
            return Ok(None);
        }
        if self.signaled.as_ref() == Some(signal) && cx.now() < self.read_at {
            return Ok(Some(self.read_at));
        }
        (self.signaled, self.read_at) = (Some(signal.clone()), cx.now() + cx.timing().resync);
        let head = cx.get(Key::Head)?;
        if self.sent.as_ref() != Some(&head) {
            match read(cx, head)? {
                // A copy that lacks this head may also lack that the name now has another owner.
                Some((head, _)) if head != *signal && cx.get(Key::Member)? != *member => {
                    return Err(End::Closed("the member record has changed"));
                }
                Some((head, values)) => self.send(cx, head, values, outbox),
                None => self.read_at = cx.now() + cx.timing().max_retry,
            }
        }
        Ok(Some(self.read_at))
    }

    fn send(&mut self, cx: &mut Context, head: Entry, values: Values, outbox: &mut Outbox) {
        let pieces: Vec<Piece> =
            values.into_iter().flat_map(|(key, value)| Piece::split(key, value)).collect();
        if let NodeCopy::Summary(summary) = self.copy {
            let hashes: BTreeSet<PieceHash> = pieces.iter().map(Piece::hash).collect();
            if summary == summarize(&hashes) {
                outbox.add_received(hashes);
            } else if summary != summarize(&BTreeSet::new()) {
                self.copy = NodeCopy::Listing;
                return cx.send(&Message::ListAssignments);
            }
        }
        if !outbox.queue_changes(pieces) {
            outbox.queue_confirmation();
        }
        (self.copy, self.sent) = (NodeCopy::Known, Some(head));
    }
}

type Values = BTreeMap<String, Value>;

/// Returns the node's keys as of `head`, which was just read from the store, or as of a later head.
/// Returns `None` while the leader has written only a part of a change.
fn read(cx: &Context, head: Entry) -> Result<Option<(Entry, Values)>, End> {
    if head.value.is_none() {
        return Ok(Some((head, Values::new())));
    }
    let cached = cx.coordinator.cached_assignments(&cx.peer.name);
    if cached.get(&head.key) == head.value.as_ref() && is_committed(&head, &cached) {
        return Ok(Some((head, cached)));
    }
    let entries = cx.store().list(&assignments_prefix(&cx.peer.name))?.into_iter();
    let listed: Values = entries.filter_map(|entry| Some((entry.key, entry.value?))).collect();
    let head = Entry { value: listed.get(&head.key).cloned(), key: head.key };
    Ok(is_committed(&head, &listed).then_some((head, listed)))
}

fn is_committed(head: &Entry, values: &Values) -> bool {
    let others = values.iter().filter(|(key, _)| **key != head.key);
    decode::<Head>(head).is_some_and(|head| head.digest == digest(others))
}
