//! Sends only the differences between two sets of values: assignments in one direction, and reports
//! in the other.
//!
//! Values travel as pieces, each known by the hash of its key and contents. The sender learns once
//! per connection which pieces the receiver has, so an interrupted transfer continues where it
//! ended, even in the middle of a large value.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::ops::{Deref, Range};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};

use super::Message;
use crate::domain::cluster::transaction::Value;
use crate::limits;

/// The number of hashes in one page of an inventory.
const INVENTORY_PAGE_HASHES: usize = 256;

/// The first 8 bytes of a SHA-256. It only saves traffic: a node checks its assignments against the
/// full digest in their `head`.
pub type PieceHash = u64;

/// A part of a stored value, which shares the value's memory. It is serialized as a string with one
/// character per byte, which unlike Base64 compresses well. The `Debug` output has only its length.
#[derive(Clone)]
pub struct Bytes {
    value: Value,
    range: Range<usize>,
}

impl From<Value> for Bytes {
    fn from(value: Value) -> Self {
        Self { range: 0..value.len(), value }
    }
}

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.value[self.range.clone()]
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Bytes {}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(self) {
            Ok(text) if text.is_ascii() => serializer.serialize_str(text),
            _ => serializer.serialize_str(&self.iter().map(|b| char::from(*b)).collect::<String>()),
        }
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes: Result<Vec<u8>, _> = match text.is_ascii() {
            true => Ok(text.into_bytes()),
            false => text.chars().map(u8::try_from).collect(),
        };
        bytes.map(|bytes| Self::from(Value::from(bytes))).map_err(de::Error::custom)
    }
}

/// A report, or a part of the value of one of a node's assignment keys.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// An assignment's key in the store, or a report's key relative to the node's reports.
    pub key: String,
    /// The position among the pieces of the value.
    pub index: usize,
    /// The contents.
    pub bytes: Bytes,
}

impl Piece {
    /// Returns the only piece of a value that is not split.
    pub fn whole(key: String, value: Value) -> Self {
        Self { key, index: 0, bytes: value.into() }
    }

    /// Splits a value into one or more pieces.
    pub fn split(key: String, value: Value) -> impl Iterator<Item = Self> {
        let size = limits::CLUSTER_PIECE_BYTES;
        (0..value.len().div_ceil(size).max(1)).map(move |index| {
            let range = index * size..value.len().min((index + 1) * size);
            Self { key: key.clone(), index, bytes: Bytes { value: value.clone(), range } }
        })
    }

    /// Returns the hash by which both ends know the piece.
    pub fn hash(&self) -> PieceHash {
        let hasher = Sha256::new().chain_update((self.key.len() as u64).to_be_bytes());
        let hasher = hasher.chain_update(&self.key).chain_update((self.index as u64).to_be_bytes());
        finish(hasher.chain_update(&*self.bytes))
    }

    /// Returns the size of the key and the contents in bytes.
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.bytes.len()
    }
}

/// Returns one hash for a set of pieces, by which both ends find that nothing has changed.
pub fn summarize(hashes: &BTreeSet<PieceHash>) -> PieceHash {
    finish(hashes.iter().fold(Sha256::new(), |all, hash| all.chain_update(hash.to_be_bytes())))
}

fn finish(hasher: Sha256) -> PieceHash {
    let digest = hasher.finalize();
    u64::from_be_bytes(std::array::from_fn(|index| digest[index]))
}

/// One message of a transfer.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct Update {
    /// New pieces. Each replaces the piece with the same key and index.
    pub put: Vec<Piece>,
    /// The pieces to delete, unless they were replaced.
    pub remove: Vec<PieceHash>,
    /// True if the receiver now has the sender's set.
    pub is_last: bool,
}

/// The sending end of the transfers on one connection. It keeps little data unacknowledged, so that
/// a heartbeat never waits long behind it.
#[derive(Default)]
pub struct Outbox {
    /// The pieces that the receiver has once the queue is sent.
    receiver: BTreeSet<PieceHash>,
    queue: VecDeque<Message>,
    /// The next message, if it did not fit in the window.
    encoded: Option<Vec<u8>>,
    /// The sizes of the unacknowledged messages, oldest first.
    in_flight: VecDeque<usize>,
}

impl Outbox {
    /// Records pieces that the receiver has. Those beyond a limit are ignored, and so sent again.
    pub fn add_received(&mut self, hashes: impl IntoIterator<Item = PieceHash>) {
        let room = limits::CLUSTER_INVENTORY_PIECES.saturating_sub(self.receiver.len());
        self.receiver.extend(hashes.into_iter().take(room));
    }

    /// Queues the list of the pieces that this end has received, ahead of any updates.
    pub fn queue_inventory(&mut self, hashes: &BTreeSet<PieceHash>) {
        let hashes: Vec<PieceHash> = hashes.iter().copied().collect();
        let mut pages = hashes.chunks(INVENTORY_PAGE_HASHES).map(<[PieceHash]>::to_vec);
        let last = pages.next().unwrap_or_default();
        self.queue.push_front(Message::Inventory { hashes: last, is_last: true });
        for hashes in pages {
            self.queue.push_front(Message::Inventory { hashes, is_last: false });
        }
    }

    /// Queues the updates that leave the receiver with exactly `pieces`. The last of `pieces` is
    /// sent after all other changes. Returns false, and queues nothing, if nothing differs.
    pub fn queue_changes(&mut self, pieces: Vec<Piece>) -> bool {
        let mut pieces: Vec<_> = pieces.into_iter().map(|piece| (piece.hash(), piece)).collect();
        let wanted: BTreeSet<PieceHash> = pieces.iter().map(|(hash, _)| *hash).collect();
        if wanted == self.receiver {
            return false;
        }
        let is_new = |(hash, _): &(PieceHash, Piece)| !self.receiver.contains(hash);
        let (last, mut batches) = (pieces.pop().filter(is_new), Batches::default());
        pieces.into_iter().filter(is_new).for_each(|(_, piece)| batches.put(piece));
        // A replaced piece is removed after its replacement has arrived, so its key always exists.
        for hash in self.receiver.difference(&wanted) {
            batches.with_room(0).remove.push(*hash);
        }
        if let Some((_, piece)) = last {
            batches.put(piece);
        }
        batches.full.push(Update { is_last: true, ..batches.open });
        self.queue.extend(batches.full.into_iter().map(Message::Update));
        self.receiver = wanted;
        true
    }

    /// Queues an update that tells the receiver that it has the sender's set already.
    pub fn queue_confirmation(&mut self) {
        self.queue.push_back(Message::Update(Update { is_last: true, ..Update::default() }));
    }

    /// Returns true if all queued messages have been sent.
    pub fn is_drained(&self) -> bool {
        self.queue.is_empty() && self.encoded.is_none()
    }

    /// Records that the receiver has processed the oldest `count` messages.
    pub fn acknowledge(&mut self, count: usize) {
        self.in_flight.drain(..count.min(self.in_flight.len()));
    }

    /// Returns the next message to send, if the window has room for it.
    pub fn next_message(&mut self) -> Option<Vec<u8>> {
        let Some(message) = self.encoded.take().or_else(|| Some(self.queue.pop_front()?.encode()))
        else {
            self.queue.shrink_to_fit();
            return None;
        };
        let bytes = self.in_flight.iter().sum::<usize>() + message.len();
        let fits = self.in_flight.len() < limits::CLUSTER_WINDOW_MESSAGES
            && (bytes <= limits::CLUSTER_WINDOW_BYTES || self.in_flight.is_empty());
        if !fits {
            self.encoded = Some(message);
            return None;
        }
        self.in_flight.push_back(message.len());
        Some(message)
    }
}

/// Groups changes into updates of limited size.
#[derive(Default)]
struct Batches {
    full: Vec<Update>,
    open: Update,
}

impl Batches {
    fn put(&mut self, piece: Piece) {
        self.with_room(piece.size_bytes()).put.push(piece);
    }

    /// Returns the update to which a change of `size_bytes` must be added.
    fn with_room(&mut self, size_bytes: usize) -> &mut Update {
        let changes = self.open.put.len() + self.open.remove.len();
        let bytes = self.open.put.iter().map(Piece::size_bytes).sum::<usize>() + size_bytes;
        let is_full =
            changes >= limits::CLUSTER_UPDATE_CHANGES || bytes > limits::CLUSTER_UPDATE_BYTES;
        if changes > 0 && is_full {
            self.full.push(std::mem::take(&mut self.open));
        }
        &mut self.open
    }
}
