//! Substitutes variables in the values of a Compose file, and drops the `x-` extension keys of
//! other tools.

use std::rc::Rc;

use super::{Loader, Scope, field_path, tree};
use crate::compose::EXTENSION_KEY;
use crate::yaml::field::join;
use crate::yaml::{ComposeTag, Entry, Node, Value};

/// The Compose mappings whose keys are user-defined names. In these, a key that starts with `x-` is
/// an ordinary name, not an extension.
const NAMED_ENTRIES: &[&str] = &[
    "annotations",
    "configs",
    "depends_on",
    "driver_opts",
    "environment",
    "extra_hosts",
    "labels",
    "networks",
    "options",
    "secrets",
    "services",
    "sysctls",
    "volumes",
];

impl Loader<'_> {
    /// Returns a copy of the YAML value `written` with its variables substituted. For error
    /// messages, each copied node records its field path, starting from `path`, and has `offset`
    /// added to its line number.
    pub(super) fn interpolate(
        &mut self,
        written: &Node,
        offset: usize,
        path: String,
        scope: Scope<'_>,
    ) -> Option<Node> {
        let (line, original_path) = (written.line + offset, Some(path.as_str().into()));
        let mut node = Node { line, original_path, tag: written.tag, value: tree::null() };
        node.value = match &written.value {
            _ if written.tag == Some(ComposeTag::Reset) => tree::null(),
            Value::Scalar(scalar) if scalar.text.contains('$') => {
                tree::string(self.substitute(&scalar.text, &node, scope))
            }
            Value::Scalar(_) => written.value.clone(),
            Value::Sequence(items) => {
                let mut copies = Vec::new();
                for (index, item) in items.iter().enumerate() {
                    let copy = self.interpolate(item, offset, format!("{path}[{index}]"), scope)?;
                    copies.extend((copy.tag != Some(ComposeTag::Reset)).then(|| Rc::new(copy)));
                }
                Value::Sequence(copies)
            }
            Value::Mapping(entries) => {
                let has_names =
                    path.rsplit('.').next().is_some_and(|key| NAMED_ENTRIES.contains(&key))
                        || path.split('.').any(|key| key == EXTENSION_KEY);
                let is_kept = |entry: &&Entry| {
                    has_names || entry.key == EXTENSION_KEY || !entry.key.starts_with("x-")
                };
                let mut copies = Vec::new();
                for entry in entries.iter().filter(is_kept) {
                    let path = join(path.clone(), &entry.key);
                    let value = Rc::new(self.interpolate(&entry.value, offset, path, scope)?);
                    copies.push(Entry { key: entry.key.clone(), line: entry.line + offset, value });
                }
                Value::Mapping(copies)
            }
        };
        self.add_size(tree::own_bytes(&node), &node)?;
        Some(node)
    }

    /// Substitutes the variables in `text`, and reports errors and warnings at `node`.
    fn substitute(&mut self, text: &str, node: &Node, scope: Scope<'_>) -> String {
        let expanded = self.interpolator.expand(text, &|name| scope.variables.get(name).cloned());
        for name in self.interpolator.take_unset() {
            let message = format!("the variable {name} is not set; using an empty string");
            if self.unset_variables.insert(name) {
                self.warnings.add(node.line, || field_path(node), message);
            }
        }
        expanded.map_err(|error| self.report(node, error)).unwrap_or_default()
    }
}
