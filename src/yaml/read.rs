//! Builds YAML trees from parser events without recursion, enforcing the limits on size and depth.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Tag};

use super::brackets::indent_closing_lines;
use super::field::join;
use super::{Bounds, ComposeTag, Diagnostics, Entry, Node, Scalar, Value, too_long};

/// Maximum nesting depth of a manifest.
const MANIFEST_DEPTH: usize = 32;

/// Builds the YAML trees of one file.
pub(super) struct Reader<'f> {
    bounds: Bounds,
    /// True for a Compose file, the only kind of file that may contain YAML tags.
    allows_tags: bool,
    diagnostics: &'f mut Diagnostics,
    /// The YAML sequences and mappings that have started but not ended, outermost first.
    open: Vec<OpenCollection>,
    /// The completed nodes of the current document that an alias may refer to, by the parser's
    /// anchor ID.
    anchors: BTreeMap<usize, Anchored>,
    /// The root node of the current YAML document, once it is completely parsed.
    root: Option<Rc<Node>>,
    /// Total nodes and bytes of text read so far in this file, with aliases expanded.
    size: ExpandedSize,
}

/// The size of a YAML subtree, with aliases expanded.
#[derive(Clone, Copy, Default)]
struct ExpandedSize {
    nodes: usize,
    bytes: usize,
}

struct Anchored {
    node: Rc<Node>,
    size: ExpandedSize,
    depth: usize,
}

/// A YAML sequence or mapping whose start has been parsed, but not yet its end.
struct OpenCollection {
    line: usize,
    anchor: usize,
    /// The number of nodes and bytes that had been read from the YAML file when this sequence or
    /// mapping began, with aliases expanded.
    size_before: ExpandedSize,
    /// The nesting depth of this YAML sequence or mapping so far, counting itself.
    depth: usize,
    tag: Option<ComposeTag>,
    /// The index of this mapping's merge key (`<<`) among its entries.
    merge_key: Option<usize>,
    items: Items,
}

enum Items {
    Sequence(Vec<Rc<Node>>),
    Mapping { entries: Vec<Entry>, key: Option<(String, usize)> },
}

/// Signals that the rest of the YAML file cannot be read. The error has already been reported.
struct Fatal;

impl<'f> Reader<'f> {
    pub(super) fn new(bounds: Bounds, diagnostics: &'f mut Diagnostics) -> Self {
        let (open, anchors, size) = (Vec::new(), BTreeMap::new(), ExpandedSize::default());
        Self { bounds, allows_tags: false, diagnostics, open, anchors, root: None, size }
    }

    pub(super) fn with_tags(self) -> Self {
        Self { allows_tags: true, ..self }
    }

    pub(super) fn documents(mut self, text: &str) -> Vec<Rc<Node>> {
        let mut documents = Vec::new();
        if self.check_text(text).is_err() {
            return documents;
        }
        let text = &*indent_closing_lines(text);
        for event in Parser::new_from_str(text) {
            let (event, span) = match event {
                Ok(read) => read,
                Err(error) => {
                    self.report_syntax_error(text, &error);
                    break;
                }
            };
            if self.event(event, span.start.line()).is_err() {
                break;
            }
            documents.extend(self.root.take().filter(|root| !is_empty(root)));
        }
        documents
    }

    /// Reports a syntax error from the YAML parser. Detects a tab in the indentation separately,
    /// because the parser blames the previous line for it.
    fn report_syntax_error(&mut self, text: &str, error: &ScanError) {
        let line = error.marker().line();
        let mut near = text.lines().enumerate().skip(line.saturating_sub(1)).take(2);
        let indentation = |line: &str| line.len() - line.trim_start().len();
        if let Some((index, _)) = near.find(|(_, line)| line[..indentation(line)].contains('\t')) {
            self.diagnostics.add(
                index + 1,
                String::new,
                "the line is indented with a tab; YAML requires spaces",
            );
        } else {
            self.diagnostics.add(
                line,
                String::new,
                format!("the file is not valid YAML: {}", error.info()),
            );
        }
    }

    /// Rejects a YAML file before parsing if it is too large, contains NUL, or has too many
    /// indicator characters such as `[`.
    fn check_text(&mut self, text: &str) -> Result<(), Fatal> {
        if text.len() > self.bounds.bytes {
            return self.fail(0, too_long(self.bounds.bytes));
        }
        if let Some(at) = text.find('\0') {
            let line = text[..at].bytes().filter(|byte| *byte == b'\n').count() + 1;
            return self.fail(line, "the file has a NUL character; this is not a text file");
        }
        let indicators = text.bytes().filter(|byte| b",[]{}:?&*!".contains(byte)).count();
        let max = self.bounds.indicators;
        if indicators > max {
            return self.fail(
                0,
                format!("the file has more than {max} of the YAML syntax characters ,[]{{}}:?&*!"),
            );
        }
        Ok(())
    }

    fn event(&mut self, event: Event<'_>, line: usize) -> Result<(), Fatal> {
        match event {
            Event::DocumentStart(_) => self.anchors.clear(),
            Event::Alias(anchor) => self.alias(anchor, line)?,
            Event::Scalar(text, style, anchor, tag) => {
                let is_string = tag.as_deref().and_then(standard_tag) == Some("str");
                let tag = self.tag(tag.as_deref(), line);
                self.add_size(ExpandedSize { nodes: 1, bytes: text.len() }, line)?;
                let quoted = is_string || style != ScalarStyle::Plain;
                self.scalar(Scalar { text: text.into_owned(), quoted }, tag, anchor, line)?;
            }
            Event::SequenceStart(anchor, tag) => {
                let tag = self.tag(tag.as_deref(), line);
                self.begin(Items::Sequence(Vec::new()), tag, anchor, line)?;
            }
            Event::MappingStart(anchor, tag) => {
                let tag = self.tag(tag.as_deref(), line);
                self.begin(Items::Mapping { entries: Vec::new(), key: None }, tag, anchor, line)?;
            }
            Event::SequenceEnd | Event::MappingEnd => self.end()?,
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => {}
        }
        Ok(())
    }

    fn begin(
        &mut self,
        items: Items,
        tag: Option<ComposeTag>,
        anchor: usize,
        line: usize,
    ) -> Result<(), Fatal> {
        let before = self.size;
        self.add_size(ExpandedSize { nodes: 1, bytes: 0 }, line)?;
        if self.open.len() >= MANIFEST_DEPTH {
            return self.fail_too_deep(line);
        }
        self.open.push(OpenCollection {
            line,
            anchor,
            size_before: before,
            depth: 1,
            tag,
            merge_key: None,
            items,
        });
        Ok(())
    }

    fn end(&mut self) -> Result<(), Fatal> {
        let Some(open) = self.open.pop() else { return Ok(()) };
        let value = match open.items {
            Items::Sequence(items) => Value::Sequence(items),
            Items::Mapping { mut entries, .. } => {
                self.check_keys(&entries);
                if let Some(index) = open.merge_key {
                    self.expand_merge_key(&mut entries, index);
                }
                Value::Mapping(entries)
            }
        };
        let node = Rc::new(Node { line: open.line, original_path: None, tag: open.tag, value });
        if open.anchor != 0 {
            let nodes = self.size.nodes - open.size_before.nodes;
            let bytes = self.size.bytes - open.size_before.bytes;
            let size = ExpandedSize { nodes, bytes };
            let anchored = Anchored { node: Rc::clone(&node), size, depth: open.depth };
            self.anchors.insert(open.anchor, anchored);
        }
        self.attach(node, open.depth, open.line)
    }

    fn scalar(
        &mut self,
        scalar: Scalar,
        tag: Option<ComposeTag>,
        anchor: usize,
        line: usize,
    ) -> Result<(), Fatal> {
        if anchor == 0 && self.expects_key() {
            return self.key(&scalar, line);
        }
        let size = ExpandedSize { nodes: 1, bytes: scalar.text.len() };
        let node = Rc::new(Node { line, original_path: None, tag, value: Value::Scalar(scalar) });
        if anchor != 0 {
            self.anchors.insert(anchor, Anchored { node: Rc::clone(&node), size, depth: 0 });
        }
        self.attach(node, 0, line)
    }

    fn alias(&mut self, anchor: usize, line: usize) -> Result<(), Fatal> {
        let Some(Anchored { node, size, depth }) = self.anchors.get(&anchor) else {
            let message = "an alias must refer to a complete, earlier value in the same document";
            return self.fail(line, message);
        };
        let (node, size, depth) = (Rc::clone(node), *size, *depth);
        self.add_size(size, line)?;
        if self.open.len() + depth > MANIFEST_DEPTH {
            return self.fail_too_deep(line);
        }
        self.attach(node, depth, line)
    }

    /// Adds a completed YAML node to its parent sequence or mapping, or makes it the document root.
    fn attach(&mut self, node: Rc<Node>, depth: usize, line: usize) -> Result<(), Fatal> {
        if self.expects_key() {
            return match &node.value {
                Value::Scalar(scalar) => self.key(scalar, line),
                _ => self.fail(line, format_args!("a key must be text, found {}", node.describe())),
            };
        }
        let Some(open) = self.open.last_mut() else {
            self.root = Some(node);
            return Ok(());
        };
        open.depth = open.depth.max(depth + 1);
        match &mut open.items {
            Items::Sequence(items) => items.push(node),
            Items::Mapping { entries, key } => {
                if let Some((key, line)) = key.take() {
                    entries.push(Entry { key, line, value: node });
                }
            }
        }
        Ok(())
    }

    fn expects_key(&self) -> bool {
        self.open.last().is_some_and(|open| matches!(open.items, Items::Mapping { key: None, .. }))
    }

    fn key(&mut self, scalar: &Scalar, line: usize) -> Result<(), Fatal> {
        // The key `null` is allowed, because it is a valid environment variable name.
        if !scalar.quoted && matches!(scalar.text.as_str(), "" | "~") {
            return self.fail(line, "a key must be text, found nothing");
        }
        if let Some(OpenCollection { items: Items::Mapping { entries, key }, merge_key, .. }) =
            self.open.last_mut()
        {
            if scalar.text == "<<" && !scalar.quoted {
                *merge_key = Some(entries.len());
            }
            *key = Some((scalar.text.clone(), line));
        }
        Ok(())
    }

    /// Replaces the YAML merge key (`<<`) at `index` with the entries of the mappings that it
    /// refers to. The mapping's own keys take precedence, and earlier merged mappings override
    /// later ones. The merged entries were already counted toward the size limits when their
    /// aliases were read.
    fn expand_merge_key(&mut self, entries: &mut Vec<Entry>, index: usize) {
        let Some(Entry { line, value, .. }) = entries.get(index).cloned() else { return };
        let sources = match &value.value {
            Value::Sequence(items) => items.as_slice(),
            _ => std::slice::from_ref(&value),
        };
        let mut keys: BTreeSet<String> = entries.iter().map(|entry| entry.key.clone()).collect();
        let mut merged = Vec::new();
        for source in sources {
            if let Value::Mapping(more) = &source.value {
                merged.extend(more.iter().filter(|entry| keys.insert(entry.key.clone())).cloned());
            } else {
                let found = source.describe();
                let message = format_args!(
                    "the merge key << must be a mapping or a list of mappings, found {found}"
                );
                self.diagnostics.add(line, || path(&self.open), message);
            }
        }
        entries.splice(index..=index, merged);
    }

    fn check_keys(&mut self, entries: &[Entry]) {
        let mut sorted: Vec<&Entry> = entries.iter().collect();
        // The sort is stable, so of two equal keys the earlier one in the file comes first.
        sorted.sort_by(|a, b| a.key.cmp(&b.key));
        for pair in sorted.windows(2) {
            if let [first, second] = pair
                && first.key == second.key
            {
                let message = format_args!("this key is already defined on line {}", first.line);
                self.diagnostics.add(second.line, || join(path(&self.open), &second.key), message);
            }
        }
    }

    /// Returns the tag if it is `!reset` or `!override`, and reports a tag that is not allowed.
    fn tag(&mut self, tag: Option<&Tag>, line: usize) -> Option<ComposeTag> {
        let tag = tag?;
        let message = match (tag.handle.as_str(), tag.suffix.as_str()) {
            _ if !self.allows_tags => {
                "YAML tags are not supported; quote a value that must be text"
            }
            ("!", "reset") => return Some(ComposeTag::Reset),
            ("!", "override") => return Some(ComposeTag::Override),
            _ if standard_tag(tag).is_some() => return None,
            _ => "this YAML tag is not supported; use !reset, !override or a type such as !!str",
        };
        self.diagnostics.add(line, || path(&self.open), message);
        None
    }

    fn add_size(&mut self, more: ExpandedSize, line: usize) -> Result<(), Fatal> {
        self.size.nodes += more.nodes;
        self.size.bytes += more.bytes;
        let Bounds { bytes, nodes, .. } = self.bounds;
        if self.size.nodes > nodes {
            return self.fail(
                line,
                format_args!("the file has more than {nodes} values after expanding aliases"),
            );
        }
        if self.size.bytes > bytes {
            return self.fail(
                line,
                format_args!("the file has more than {bytes} bytes after expanding aliases"),
            );
        }
        Ok(())
    }

    fn fail_too_deep(&mut self, line: usize) -> Result<(), Fatal> {
        self.fail(line, format_args!("the YAML is nested deeper than {MANIFEST_DEPTH} levels"))
    }

    fn fail(&mut self, line: usize, message: impl ToString) -> Result<(), Fatal> {
        self.diagnostics.add(line, || path(&self.open), message);
        Err(Fatal)
    }
}

/// Returns the type that a standard YAML tag names, such as `str` for `!!str`.
fn standard_tag(tag: &Tag) -> Option<&str> {
    let types = ["str", "int", "float", "bool", "null", "seq", "map", "merge"];
    Some(tag.suffix.as_str()).filter(|name| tag.is_yaml_core_schema() && types.contains(name))
}

fn is_empty(node: &Node) -> bool {
    matches!(&node.value, Value::Scalar(scalar) if scalar.text.is_empty() && !scalar.quoted)
}

/// Returns the field path, such as `spec.ports[1]`, of the YAML value that is read next.
fn path(open: &[OpenCollection]) -> String {
    let mut path = String::new();
    for frame in open {
        match &frame.items {
            Items::Sequence(items) => path = format!("{path}[{}]", items.len()),
            Items::Mapping { key: Some((key, _)), .. } => path = join(path, key),
            Items::Mapping { key: None, .. } => {}
        }
    }
    path
}
