//! Serializes models and knowledge bases for the database and for `workloads.json`.

use serde::{Deserialize, Serialize};

use super::common::{self, OriginRow, is_default};
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::catalog::{StoredCatalog, StoredItem};
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind, ItemSpec};
use crate::domain::status::ItemContent;

/// The stored JSON form of a model or knowledge base.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemRow {
    kind: ItemKind,
    name: DnsLabel,
    source: String,
    #[serde(skip_serializing_if = "is_default")]
    origin: Option<OriginRow>,
    #[serde(skip_serializing_if = "is_default")]
    controller_id: Option<String>,
    spec: ItemSpec,
    #[serde(skip_serializing_if = "is_default")]
    content: Option<ItemContent>,
    #[serde(default, skip_serializing_if = "is_default")]
    needs_pull: bool,
    #[serde(skip_serializing_if = "is_default")]
    previous_spec: Option<ItemSpec>,
}

impl ItemRow {
    fn from_domain(stored: &StoredItem) -> Self {
        let StoredItem { item, content, needs_pull, previous_spec } = stored.clone();
        Self {
            kind: item.key.kind,
            name: item.key.name,
            source: item.source.as_str().into(),
            origin: item.origin.as_ref().map(OriginRow::from_domain),
            controller_id: item.controller_id,
            spec: item.spec,
            content,
            needs_pull,
            previous_spec,
        }
    }

    fn into_domain(self) -> Result<(ItemKey, StoredItem), String> {
        let Self { kind, name, source, origin, controller_id, spec, content, needs_pull, .. } =
            self;
        let (key, source) = (ItemKey { kind, name }, common::parse_source(&source)?);
        let origin = origin.map(OriginRow::into_domain);
        let item = CatalogItem { key: key.clone(), spec, source, origin, controller_id };
        Ok((key, StoredItem { item, content, needs_pull, previous_spec: self.previous_spec }))
    }
}

/// Converts stored rows to models and knowledge bases. The error describes the first invalid row.
pub fn from_rows(rows: Vec<ItemRow>) -> Result<StoredCatalog, String> {
    rows.into_iter().map(ItemRow::into_domain).collect()
}

/// Serializes the models and knowledge bases as JSON for the database.
pub fn encode(all: &StoredCatalog) -> String {
    let rows: Vec<_> = all.values().map(ItemRow::from_domain).collect();
    serde_json::to_string(&rows).expect("catalog rows should serialize to JSON")
}

/// Parses models and knowledge bases that were serialized by [`encode`]. Returns `None` if the text
/// is invalid.
pub fn decode(text: &str) -> Option<StoredCatalog> {
    from_rows(serde_json::from_str(text).ok()?).ok()
}
