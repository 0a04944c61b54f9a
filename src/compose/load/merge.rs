//! Merges normalized Compose files or services by the rules of the Compose specification: mappings
//! are merged by key, lists are concatenated, and other values are replaced.
//!
//! In this module, `path` is the list of keys that lead to a YAML node, such as
//! `["services", "web", "ports"]`.

use std::collections::BTreeMap;
use std::mem;
use std::rc::Rc;

use super::tree;
use crate::compose::EXTENSION_KEY;
use crate::yaml::{ComposeTag, Entry, Node, Value};

pub const RESET: Option<ComposeTag> = Some(ComposeTag::Reset);

/// Merges the Compose YAML value `later` into `earlier`. Values tagged `!reset` and duplicate list
/// items remain in the result until [`finish`] is called, because the result may be merged again.
pub fn merge(earlier: Node, later: Node, path: &[&str]) -> Node {
    if later.tag.is_some() || earlier.tag == RESET || is_replaced(&earlier, &later, path) {
        return later;
    }
    if tree::is_null(&later) {
        return earlier;
    }
    let value = match (earlier.value, later.value) {
        (Value::Mapping(earlier), Value::Mapping(later)) => {
            Value::Mapping(merge_entries(earlier, later, path))
        }
        (Value::Sequence(earlier), Value::Sequence(later)) => Value::Sequence(match path {
            ["networks", _, "ipam", "config"] => merge_subnets(&earlier, later),
            _ => [earlier, later].concat(),
        }),
        (_, value) => value,
    };
    Node { line: later.line, original_path: later.original_path, tag: None, value }
}

/// Returns true if Compose replaces the value at `path` instead of merging it, as for `command`.
fn is_replaced(earlier: &Node, later: &Node, path: &[&str]) -> bool {
    match path {
        ["services", _, "command" | "entrypoint"]
        | ["services", _, "healthcheck", "test"]
        | ["services", _, EXTENSION_KEY, "command" | "entrypoint"]
        | ["services", _, EXTENSION_KEY, "healthCheck", "test"]
        | ["services", _, EXTENSION_KEY, "rollout", "batch" | "canary"]
        | [EXTENSION_KEY, "rollout", "batch" | "canary"]
        | ["services", _, "environment" | "labels" | "ulimits", _]
        | ["services", _, "build", "args" | "ulimits", _] => true,
        // The options of one logging driver mean nothing to another.
        ["services", _, "logging"] => {
            let drivers = tree::get_text(earlier, "driver").zip(tree::get_text(later, "driver"));
            drivers.is_some_and(|(earlier, later)| earlier != later)
        }
        _ => false,
    }
}

fn merge_entries(earlier: Vec<Entry>, later: Vec<Entry>, path: &[&str]) -> Vec<Entry> {
    let mut positions: BTreeMap<String, usize> =
        earlier.iter().enumerate().map(|(position, entry)| (entry.key.clone(), position)).collect();
    let mut merged = earlier;
    for entry in later {
        match positions.remove(&entry.key).and_then(|position| merged.get_mut(position)) {
            Some(existing) => {
                let path = [path, &[entry.key.as_str()]].concat();
                let value = merge((*existing.value).clone(), (*entry.value).clone(), &path);
                (existing.line, existing.value) = (entry.line, Rc::new(value));
            }
            None => merged.push(entry),
        }
    }
    merged
}

/// Merges two `ipam.config` lists. Only the subnets in `later` are kept, and each inherits the
/// settings of the same subnet in `earlier`.
fn merge_subnets(earlier: &[Rc<Node>], later: Vec<Rc<Node>>) -> Vec<Rc<Node>> {
    let mut earlier: BTreeMap<Option<String>, &Rc<Node>> =
        earlier.iter().map(|item| (subnet(item), item)).collect();
    let merged = later.into_iter().map(|item| match earlier.remove(&subnet(&item)) {
        Some(same) => Rc::new(merge(Node::clone(same), Node::clone(&item), &[])),
        None => item,
    });
    merged.collect()
}

fn subnet(item: &Node) -> Option<String> {
    tree::get_text(item, "subnet").map(str::to_owned)
}

/// Completes a merge of Compose files: removes the values tagged `!reset` and duplicate list items.
pub fn finish(node: &mut Node, path: &[&str]) {
    node.tag = None;
    match &mut node.value {
        Value::Scalar(_) => {}
        Value::Sequence(items) => {
            *items = tree::deduplicate(mem::take(items), |item| identity(item, path));
            items.iter_mut().for_each(|item| finish(Rc::make_mut(item), &[]));
        }
        Value::Mapping(entries) => {
            entries.retain(|entry| entry.value.tag != RESET);
            for Entry { key, value, .. } in entries {
                finish(Rc::make_mut(value), &[path, &[key.as_str()]].concat());
            }
        }
    }
}

/// Returns the key that identifies duplicates in the Compose list at `path`, such as a volume's
/// target path. Returns `None` if that list may contain duplicates.
fn identity(item: &Node, path: &[&str]) -> Option<String> {
    let ["services", _, path @ ..] = path else { return None };
    let (short, field) = (tree::text(item), |key: &str| tree::get_text(item, key));
    match path {
        ["ports"] => port_identity(item),
        ["volumes" | "devices"] => {
            let target = short.map(|text| text.split(':').nth(1).unwrap_or(text));
            Some(target.or(field("target"))?.trim_end_matches('/').to_owned())
        }
        [section @ ("secrets" | "configs")] => {
            let target = short.or(field("target")).or(field("source"))?;
            let directory = if *section == "secrets" { "/run/secrets/" } else { "/" };
            Some(target.strip_prefix(directory).unwrap_or(target).to_owned())
        }
        ["env_file"] => short.or(field("path")).map(str::to_owned),
        ["tmpfs"] => short?.split(':').next().map(str::to_owned),
        ["cap_add" | "cap_drop" | "device_cgroup_rules" | "group_add" | "security_opt"]
        | ["dns" | "dns_opt" | "dns_search" | "expose" | "links"]
        | ["extra_hosts", _]
        | ["networks", _, "aliases"] => short.map(str::to_owned),
        _ => None,
    }
}

/// Returns a key for detecting duplicate `ports` items in the short or long syntax. It consists of
/// the host address, host port, container port and protocol.
fn port_identity(item: &Node) -> Option<String> {
    let [address, published, target, protocol] = match tree::text(item) {
        Some(text) => {
            let (ports, protocol) = text.split_once('/').unzip();
            let mut parts = ports.unwrap_or(text).rsplitn(3, ':');
            let (target, published, address) = (parts.next(), parts.next(), parts.next());
            [address, published, target, protocol]
        }
        None => ["host_ip", "published", "target", "protocol"].map(|key| tree::get_text(item, key)),
    };
    let address = address.unwrap_or("0.0.0.0").trim_matches(['[', ']']);
    let (published, protocol) = (published.unwrap_or(""), protocol.unwrap_or("tcp"));
    Some(format!("{address} {published} {} {protocol}", target?))
}
