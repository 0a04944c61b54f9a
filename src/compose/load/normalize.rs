//! Rewrites Compose keys that allow several syntaxes, such as `environment` as a list or a mapping,
//! to a single syntax, so that files can be merged.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::{Loader, Scope, merge, tree};
use crate::yaml::{Entry, Node, Value};

impl Loader<'_> {
    /// Normalizes one YAML document of a Compose file.
    pub(super) fn normalize(&mut self, root: &mut Node, scope: Scope<'_>) {
        for service in tree::children_mut(root, "services") {
            self.normalize_service(service, scope);
        }
        for section in ["networks", "volumes"] {
            for resource in tree::children_mut(root, section) {
                self.list_to_mapping(resource, "labels", assignment);
            }
        }
    }

    pub(super) fn normalize_service(&mut self, service: &mut Node, scope: Scope<'_>) {
        for key in ["annotations", "environment", "labels", "sysctls"] {
            self.list_to_mapping(service, key, assignment);
        }
        for key in ["environment", "labels"] {
            tree::children_mut(service, key).into_iter().for_each(lowercase_boolean);
        }
        self.list_to_mapping(service, "networks", |name, item| {
            tree::entry(name, tree::derived(item, tree::null()))
        });
        for key in ["post_start", "pre_stop"] {
            let Some(Node { value: Value::Sequence(hooks), .. }) = tree::get_mut(service, key)
            else {
                continue;
            };
            for hook in hooks.iter_mut().map(Rc::make_mut) {
                self.list_to_mapping(hook, "environment", assignment);
                tree::children_mut(hook, "environment").into_iter().for_each(lowercase_boolean);
            }
        }
        self.list_to_mapping(service, "depends_on", dependency);
        if let Some(hosts) = tree::get_mut(service, "extra_hosts") {
            self.normalize_extra_hosts(hosts);
        }
        for key in ["dns", "dns_search", "env_file", "label_file", "tmpfs"] {
            let Some(node) = tree::get_mut(service, key) else { continue };
            if tree::is_mapping(node) {
                self.mismatch::<()>(node, "text or a list");
            } else if tree::text(node).is_some() {
                node.value =
                    Value::Sequence(vec![Rc::new(tree::derived(node, node.value.clone()))]);
            }
        }
        self.normalize_build(service, scope);
        self.resolve_service_paths(service, scope);
    }

    /// If the value of `key` is a YAML list, replaces it with a mapping. `to_entry` converts each
    /// list item to a mapping entry.
    pub(super) fn list_to_mapping(
        &mut self,
        parent: &mut Node,
        key: &str,
        to_entry: fn(&str, &Node) -> Entry,
    ) {
        let Some(node) = tree::get_mut(parent, key) else { return };
        let entries = self.entries_of(node, to_entry);
        node.value = Value::Mapping(tree::deduplicate(entries, |entry| Some(entry.key.clone())));
    }

    /// Returns the entries of a mapping, or the items of a list converted with `to_entry`.
    fn entries_of(&mut self, node: &Node, to_entry: fn(&str, &Node) -> Entry) -> Vec<Entry> {
        match &node.value {
            Value::Mapping(entries) => entries.clone(),
            Value::Sequence(items) => {
                let entries = items.iter().filter_map(|item| match tree::text(item) {
                    Some(text) => Some(to_entry(text, item)),
                    None => self.mismatch(item, "text"),
                });
                entries.collect()
            }
            Value::Scalar(_) => self.mismatch(node, "a mapping or a list").unwrap_or_default(),
        }
    }

    /// Rewrites `extra_hosts` as a mapping from each host name to a list of addresses.
    pub(super) fn normalize_extra_hosts(&mut self, node: &mut Node) {
        let written = self.entries_of(node, |text, item| {
            let (host, address) =
                text.split_once('=').or(text.split_once(':')).unwrap_or((text, ""));
            tree::entry(host, tree::derived(item, tree::string(address)))
        });
        let mut hosts = BTreeMap::<String, Node>::new();
        for Entry { key, value, .. } in written {
            let mut addresses = Vec::new();
            for item in tree::items(&value).iter().filter(|_| value.tag != merge::RESET) {
                let Some(text) = tree::text(item).filter(|text| !text.is_empty()) else {
                    self.report(item, "needs an address, as in example.com=192.0.2.1");
                    continue;
                };
                let address = tree::string(text.trim_matches(['[', ']']));
                addresses.push(Rc::new(tree::derived(item, address)));
            }
            let empty =
                Node { tag: value.tag, ..tree::derived(&value, Value::Sequence(Vec::new())) };
            if let Value::Sequence(all) = &mut hosts.entry(key).or_insert(empty).value {
                all.extend(addresses);
            }
        }
        let entries = hosts.into_iter().map(|(host, addresses)| tree::entry(&host, addresses));
        node.value = Value::Mapping(entries.collect());
    }
}

/// Converts the list item `NAME=value` or `NAME` to a mapping entry.
pub(super) fn assignment(text: &str, item: &Node) -> Entry {
    match text.split_once('=') {
        Some((name, value)) => tree::entry(name, tree::derived(item, tree::string(value))),
        None => tree::entry(text, tree::derived(item, tree::null())),
    }
}

/// Converts a service name in a `depends_on` list to the long syntax.
fn dependency(name: &str, item: &Node) -> Entry {
    let defaults = [("condition", "service_started"), ("required", "true")]
        .map(|(key, value)| tree::entry(key, tree::derived(item, tree::string(value))));
    tree::entry(name, tree::derived(item, Value::Mapping(defaults.into())))
}

/// Lowercases an unquoted boolean such as `True`, as Docker Compose does in environment variables
/// and labels.
fn lowercase_boolean(node: &mut Node) {
    if let Value::Scalar(scalar) = &mut node.value
        && !scalar.quoted
        && matches!(scalar.text.as_str(), "True" | "TRUE" | "False" | "FALSE")
    {
        scalar.text.make_ascii_lowercase();
    }
}
