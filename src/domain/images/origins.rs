//! The record of where the images on the device came from, and of why they are trusted.
//!
//! Engines keep no registry digest for a loaded image, or a wrong one. An image ID is a digest of
//! the image's configuration or manifest, so a record is true on every engine that has an image
//! with that ID, provided that its layers match. Podman does not check that, so the agent does.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::domain::spec::Digest;
use crate::domain::spec::image_ref::{repository_of, version_of};
use crate::domain::spec::trust::{Signer, TrustRule};

/// The registry content that an image on the device was pulled from.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The repository in its full form, such as `docker.io/library/nginx`.
    pub repository: String,
    /// The digest of the index or manifest that the pulled reference named.
    pub digest: Digest,
    /// The digest of the image's configuration.
    pub config: Digest,
    /// The engine's ID of the image.
    pub image_id: String,
    /// When the image was built, in Unix milliseconds.
    pub created_ms: Option<i64>,
    /// The key whose signature was verified, if the trust policy required one.
    pub signer: Option<Signer>,
    /// True if the agent loaded the image. The engine then does not know which blobs of a registry
    /// its layers are, and would download them again for another image.
    #[serde(default)]
    pub is_loaded: bool,
}

impl Origin {
    /// Returns the image's reference as `repository@digest`.
    pub fn reference(&self) -> String {
        format!("{}@{}", self.repository, self.digest)
    }
}

/// The origins of all images, oldest first, and the images that a user vouched for.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct OriginTable {
    origins: Vec<Origin>,
    /// The IDs of the images from `bargee image load --trust`.
    vouched: BTreeSet<String>,
}

impl OriginTable {
    /// Records `origin`, and keeps an earlier signer if it has none.
    pub fn add(&mut self, origin: Origin) {
        let mut known = self.origins.iter_mut().filter(|it| it.image_id == origin.image_id);
        match known.find(|it| it.repository == origin.repository && it.digest == origin.digest) {
            Some(known) => {
                known.signer = origin.signer.or(known.signer.take());
                known.is_loaded |= origin.is_loaded;
            }
            None => self.origins.push(origin),
        }
    }

    /// Adds the records of a table that predates this one.
    pub fn add_older(&mut self, older: Self) {
        let newer = std::mem::replace(self, older);
        newer.origins.into_iter().for_each(|origin| self.add(origin));
        self.vouched.extend(newer.vouched);
    }

    /// Trusts these images under every rule.
    pub fn vouch_for(&mut self, ids: Vec<String>) {
        self.vouched.extend(ids);
    }

    /// Forgets the images for whose ID `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.origins.retain(|origin| keep(&origin.image_id));
        self.vouched.retain(|id| keep(id));
    }

    /// Returns all origins, newest first.
    pub fn iter(&self) -> impl Iterator<Item = &Origin> {
        self.origins.iter().rev()
    }

    /// Returns the IDs of the images that were pulled as `reference`, if that names a digest.
    pub fn ids_of(&self, reference: &str) -> Vec<String> {
        let (repository, version) = (repository_of(reference), version_of(reference));
        let found = self.iter().filter(|it| it.digest.as_str() == version);
        found.filter(|it| it.repository == repository).map(|it| it.image_id.clone()).collect()
    }

    /// Returns true if `rule` lets a new revision run the image `id`.
    pub fn is_trusted(&self, id: &str, rule: &TrustRule) -> bool {
        let own = || self.iter().filter(|origin| origin.image_id == id);
        self.vouched.contains(id)
            || match rule {
                TrustRule::Allow => true,
                TrustRule::Reject => false,
                TrustRule::SignedBy(keys) => {
                    keys.iter().any(|key| own().any(|it| it.signer == Some(key.signer())))
                }
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::trust::PublicKey;

    #[test]
    fn image_is_trusted_while_its_key_is_or_if_a_user_vouched_for_it() {
        let [key, other] = [
            include_str!("../../../tests/fixtures/cosign/cosign.pub"),
            include_str!("../../../tests/fixtures/cosign/other.pub"),
        ]
        .map(|pem| PublicKey::from_pem(pem).unwrap());
        let origin = Origin {
            repository: "docker.io/library/web".into(),
            digest: Digest::of(b"manifest"),
            config: Digest::of(b"config"),
            image_id: "signed".into(),
            created_ms: None,
            signer: Some(key.signer()),
            is_loaded: true,
        };
        let mut table = OriginTable::default();
        table.add(origin.clone());
        table.vouch_for(vec!["loaded".into()]);
        let before = table.clone();
        table.add(Origin { signer: None, is_loaded: false, ..origin.clone() });
        assert_eq!(table, before);
        assert_eq!(table.ids_of(&format!("web:1@{}", origin.digest)), ["signed"]);
        assert!(table.ids_of(&format!("api@{}", origin.digest)).is_empty());

        let trusted = |table: &OriginTable, rule: TrustRule| {
            ["signed", "loaded", "unknown"].map(|id| table.is_trusted(id, &rule))
        };
        let both = TrustRule::SignedBy(vec![other.clone(), key]);
        assert_eq!(trusted(&table, both.clone()), [true, true, false]);
        assert_eq!(trusted(&table, TrustRule::SignedBy(vec![other])), [false, true, false]);
        assert_eq!(trusted(&table, TrustRule::Reject), [false, true, false]);
        table.retain(|_| false);
        assert_eq!(trusted(&table, both), [false; 3]);
    }
}
