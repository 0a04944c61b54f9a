//! Reads and edits the YAML tree of a Compose project. A node of the wrong type is treated as
//! empty here, and is reported later, when the tree is converted to manifests.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::yaml::{Entry, Node, Scalar, Value};

/// The approximate memory that a YAML node takes, apart from its text.
const NODE_BYTES: usize = 100;

pub fn is_null(node: &Node) -> bool {
    matches!(&node.value, Value::Scalar(scalar) if scalar.is_null())
}

pub fn is_mapping(node: &Node) -> bool {
    matches!(node.value, Value::Mapping(_))
}

/// Returns the text of a scalar that is not null.
pub fn text(node: &Node) -> Option<&str> {
    match &node.value {
        Value::Scalar(scalar) if !scalar.is_null() => Some(&scalar.text),
        _ => None,
    }
}

pub fn entries(node: &Node) -> &[Entry] {
    if let Value::Mapping(entries) = &node.value { entries } else { &[] }
}

pub fn entries_mut(node: &mut Node) -> &mut [Entry] {
    if let Value::Mapping(entries) = &mut node.value { entries } else { &mut [] }
}

/// Returns the items of a YAML list. Any other node is treated as a list of one item.
pub fn items(node: &Rc<Node>) -> &[Rc<Node>] {
    if let Value::Sequence(items) = &node.value { items } else { std::slice::from_ref(node) }
}

/// Returns the value of `key` in a mapping, unless it is null.
pub fn get<'a>(node: &'a Node, key: &str) -> Option<&'a Rc<Node>> {
    let entry = entries(node).iter().find(|entry| entry.key == key)?;
    Some(&entry.value).filter(|value| !is_null(value))
}

pub fn get_text<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    text(get(node, key)?)
}

/// Returns the value of `key` in a mapping for editing, unless it is null.
pub fn get_mut<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Node> {
    let entry = entries_mut(node).iter_mut().find(|entry| entry.key == key)?;
    if is_null(&entry.value) { None } else { Some(Rc::make_mut(&mut entry.value)) }
}

/// Returns mutable references to the list items or mapping values under `key`.
pub fn children_mut<'a>(node: &'a mut Node, key: &str) -> Vec<&'a mut Node> {
    match get_mut(node, key).map(|child| &mut child.value) {
        Some(Value::Sequence(items)) => items.iter_mut().map(Rc::make_mut).collect(),
        Some(Value::Mapping(all)) => {
            all.iter_mut().map(|one| Rc::make_mut(&mut one.value)).collect()
        }
        _ => Vec::new(),
    }
}

/// Removes the entries of a mapping for which `keep` returns false.
pub fn retain(node: &mut Node, keep: impl FnMut(&Entry) -> bool) {
    if let Value::Mapping(entries) = &mut node.value {
        entries.retain(keep);
    }
}

/// Removes `key` from a mapping and returns its value, unless it is null.
pub fn take(node: &mut Node, key: &str) -> Option<Rc<Node>> {
    let value = get(node, key).cloned();
    retain(node, |entry| entry.key != key);
    value
}

/// Sets `key` in a YAML mapping, replacing any existing value.
pub fn set(node: &mut Node, key: &str, value: Node) {
    retain(node, |entry| entry.key != key);
    if let Value::Mapping(entries) = &mut node.value {
        entries.push(entry(key, value));
    }
}

pub fn entry(key: &str, value: Node) -> Entry {
    Entry { key: key.to_owned(), line: value.line, value: Rc::new(value) }
}

/// Returns a new YAML node with `value` and the line and field path of `original`, so that errors
/// point to what the user wrote.
pub fn derived(original: &Node, value: Value) -> Node {
    Node { line: original.line, original_path: original.original_path.clone(), tag: None, value }
}

pub fn string(text: impl Into<String>) -> Value {
    Value::Scalar(Scalar { text: text.into(), quoted: true })
}

pub fn null() -> Value {
    Value::Scalar(Scalar { text: String::new(), quoted: false })
}

/// Removes duplicates by `key`. The last duplicate replaces the first, at the first one's position.
/// Items for which `key` returns `None` are always kept.
pub fn deduplicate<T>(items: Vec<T>, key: impl Fn(&T) -> Option<String>) -> Vec<T> {
    let (mut unique, mut positions) = (Vec::new(), BTreeMap::new());
    for item in items {
        let position = key(&item).map(|key| *positions.entry(key).or_insert(unique.len()));
        match position.and_then(|position| unique.get_mut(position)) {
            Some(earlier) => *earlier = item,
            None => unique.push(item),
        }
    }
    unique
}

/// Estimates the memory of a node without its children.
pub fn own_bytes(node: &Node) -> usize {
    let keys: usize = entries(node).iter().map(|entry| entry.key.len()).sum();
    let path = node.original_path.as_deref().map_or(0, str::len);
    NODE_BYTES + keys + path + text(node).map_or(0, str::len)
}

/// Estimates the memory of a node with its children, as if none of them were shared.
pub fn total_bytes(node: &Node) -> usize {
    let children: usize = match &node.value {
        Value::Scalar(_) => 0,
        Value::Sequence(items) => items.iter().map(|item| total_bytes(item)).sum(),
        Value::Mapping(entries) => entries.iter().map(|entry| total_bytes(&entry.value)).sum(),
    };
    own_bytes(node) + children
}

/// Returns false if a dependency or env file has `required: false`.
pub fn is_required(node: &Node) -> bool {
    let required = get_text(node, "required").map(str::to_ascii_lowercase);
    !matches!(required.as_deref(), Some("false" | "no" | "n" | "off"))
}
