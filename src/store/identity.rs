//! The store's identity: a random ID generated with the database, and kept both in it and in a
//! separate file.

use crate::domain::ids::StoreId;
use crate::util::text::hex;

use super::checksum::{Checksum, DIGITS};

/// The random ID of a store, as 32 hex digits. The store ID in container labels is a hash of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RandomId(String);

impl RandomId {
    /// Generates a new random ID for a store, using `random` to fill a buffer with random bytes.
    pub fn generate(random: &mut dyn FnMut(&mut [u8])) -> Self {
        let mut bytes = [0; DIGITS / 2];
        random(&mut bytes);
        Self(hex(&bytes))
    }

    /// Parses a store's random ID. Returns `None` unless `text` is exactly 32 lowercase hex digits.
    pub fn parse(text: &str) -> Option<Self> {
        let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        (text.len() == DIGITS && text.bytes().all(digit)).then(|| Self(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the store ID used in container labels: a hash of the store type (`sqlite`) and this
    /// random ID.
    pub fn store_id(&self) -> StoreId {
        StoreId::new(Checksum::of(&[b"sqlite", self.0.as_bytes()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_valid_ids_and_rejects_others() {
        let id = RandomId::generate(&mut |bytes| bytes.fill(0xa7));
        assert_eq!(RandomId::parse(id.as_str()), Some(id.clone()));
        let upper = id.as_str().to_uppercase();
        for bad in ["", "a7", upper.as_str(), &format!("{}\n", id.as_str())] {
            assert_eq!(RandomId::parse(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn store_id_is_derived_from_random_id() {
        let first = RandomId::generate(&mut |bytes| bytes.fill(1));
        let second = RandomId::generate(&mut |bytes| bytes.fill(2));
        assert_eq!(first.store_id(), first.clone().store_id());
        assert_ne!(first.store_id(), second.store_id());
        assert_ne!(first.store_id().as_str(), first.as_str());
    }
}
