//! Translates documents in other formats, such as edgelet's, to `bargee/v1` documents.
//!
//! A translation is a tree of YAML nodes that the ordinary decoder validates. Each node keeps the
//! line and path of the field that it was made from, so errors name the field that the user wrote.

use std::rc::Rc;

use super::validate_set::ParseContext;
use super::workload::decode::{self, Document};
use crate::yaml::field::{Field, Members};
use crate::yaml::{Entry, Node, Scalar, Value};

/// A key of a translated mapping and its value. The key is left out if the value is `None`.
pub type Pair<'a> = (&'a str, Option<Node>);

/// Decodes the `bargee/v1` document that was translated from the document `original`.
pub fn decode(
    original: &Field,
    kind: &str,
    (metadata, spec): (Node, Node),
    context: &mut ParseContext,
) -> Option<Document> {
    let pairs = [
        ("apiVersion", Some(text(original, decode::API_VERSION))),
        ("kind", Some(text(original, kind))),
        ("metadata", Some(metadata)),
        ("spec", Some(spec)),
    ];
    decode::document(&original.with_root(&mapping(original, pairs)), context)
}

fn node(original: &Field, value: Value) -> Node {
    Node { line: original.line(), original_path: Some(original.path().into()), tag: None, value }
}

/// Returns the unchanged value of the field `original`.
pub fn copy(original: &Field) -> Node {
    node(original, original.node.value.clone())
}

/// Returns a YAML string node whose errors are reported at the field `original`.
pub fn text(original: &Field, text: impl ToString) -> Node {
    node(original, Value::Scalar(Scalar { text: text.to_string(), quoted: true }))
}

/// Returns a YAML list node whose errors are reported at the field `original`.
pub fn list(original: &Field, items: impl IntoIterator<Item = Node>) -> Node {
    node(original, Value::Sequence(items.into_iter().map(Rc::new).collect()))
}

/// Returns a YAML mapping node whose errors are reported at the field `original`.
pub fn mapping<K: Into<String>>(
    original: &Field,
    pairs: impl IntoIterator<Item = (K, Option<Node>)>,
) -> Node {
    let entries = pairs.into_iter().filter_map(|(key, value)| {
        value.map(|value| Entry { key: key.into(), line: value.line, value: Rc::new(value) })
    });
    node(original, Value::Mapping(entries.collect()))
}

/// Returns the value of `key`, unless it is missing, null or empty. The ioFog Controller and
/// edgelet use all of these for a field that is not set.
pub fn given<'a>(members: &Members<'a>, key: &str) -> Option<Field<'a>> {
    members.get(key).filter(|field| match &field.node.value {
        Value::Scalar(scalar) => !scalar.is_null() && !scalar.text.is_empty(),
        Value::Sequence(items) => !items.is_empty(),
        Value::Mapping(entries) => !entries.is_empty(),
    })
}

/// Returns the unchanged value of `key`, unless it is missing, null or empty.
pub fn copy_given(members: &Members, key: &str) -> Option<Node> {
    given(members, key).map(|field| copy(&field))
}
