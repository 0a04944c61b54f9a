//! Reads YAML into trees of nodes with line numbers, within limits on size and depth. This module
//! knows nothing about manifests or the config.
//!
//! Scalars keep their literal text, and the code that reads a field decides whether it is a number,
//! a boolean or a size. So `no` stays "no", `08` stays "08", and `8080:80` is not a base-60 number.

use std::rc::Rc;

pub(crate) use self::write::from_json;
use crate::limits::{BODY_BYTES, MANIFEST_ERRORS, MANIFEST_INDICATORS, MANIFEST_NODES};
use crate::util::text::{FileLine, encoding_error, quoted};

mod brackets;
pub(crate) mod field;
mod json;
pub(crate) mod nearest;
mod read;
mod write;

#[cfg(test)]
mod tests;

/// A YAML value and the line on which it starts.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// The line on which the YAML value starts, counting from 1. A value repeated through an alias
    /// has the line of its anchor.
    pub line: usize,
    /// For a node that was translated from a field of another document, the path of that field.
    /// Errors show this path instead of the node's own.
    pub original_path: Option<Box<str>>,
    /// The value's `!reset` or `!override` tag, which only a Compose file may have.
    pub tag: Option<ComposeTag>,
    /// The YAML node's content, with aliases and merge keys resolved.
    pub value: Value,
}

/// A YAML tag that controls how a Compose file is merged with an earlier one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ComposeTag {
    /// `!reset` removes the earlier file's value.
    Reset,
    /// `!override` replaces the earlier file's value instead of adding to it.
    Override,
}

/// The content of a YAML node.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A YAML string, number, boolean or null, not yet interpreted.
    Scalar(Scalar),
    /// A YAML list. Its nodes are reference-counted, so that an alias can repeat a node without
    /// copying it.
    Sequence(Vec<Rc<Node>>),
    /// A YAML mapping's entries, in file order.
    Mapping(Vec<Entry>),
}

/// A YAML scalar, kept as text.
#[derive(Clone, Debug, PartialEq)]
pub struct Scalar {
    /// The scalar's text, with escapes and line folding resolved.
    pub text: String,
    /// True for a quoted or block scalar, which is always a string and never null.
    pub quoted: bool,
}

/// One key and value of a YAML mapping.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The literal text of the YAML key.
    pub key: String,
    /// The line number of the YAML key, starting at 1.
    pub line: usize,
    /// The value of the mapping entry, shared with every YAML alias that refers to it.
    pub value: Rc<Node>,
}

/// An error in a YAML file, with its location.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagnostic {
    /// The line number of the error, starting at 1. 0 means the whole file.
    pub line: usize,
    /// The path of the YAML field that has the error. Empty means the whole document.
    pub field: String,
    /// The error message: one sentence that says what was found and what is allowed.
    pub message: String,
    /// If a name, port or network is defined twice, the location of the earlier definition.
    pub conflict: Option<FileLine>,
}

/// Collects the errors of one YAML file. The first `MANIFEST_ERRORS` are kept and the rest are only
/// counted.
#[derive(Debug, Default)]
pub struct Diagnostics {
    kept: Vec<Diagnostic>,
    omitted: usize,
}

/// Limits on the size of a YAML file.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum size in bytes, both of the YAML file and of all its values after aliases are
    /// expanded.
    pub bytes: usize,
    /// Maximum number of nodes in a YAML file. An alias counts all its nodes each time it is used.
    pub nodes: usize,
    /// Maximum number of YAML indicator characters, such as `,` and `[`, each of which may become a
    /// token.
    pub indicators: usize,
}

impl Bounds {
    /// The size limits for YAML files that users write.
    pub const FILE: Self =
        Self { bytes: BODY_BYTES, nodes: MANIFEST_NODES, indicators: MANIFEST_INDICATORS };
}

impl Diagnostics {
    /// Records an error in the YAML file. After `MANIFEST_ERRORS` errors, further ones are only
    /// counted.
    pub fn add(&mut self, line: usize, field: impl FnOnce() -> String, message: impl ToString) {
        self.push(|| Diagnostic::new(line, field(), message.to_string()));
    }

    fn push(&mut self, diagnostic: impl FnOnce() -> Diagnostic) {
        if self.kept.len() < MANIFEST_ERRORS {
            self.kept.push(diagnostic());
        } else {
            self.omitted += 1;
        }
    }

    /// Returns true if no error was recorded for the YAML file.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Returns the YAML file's errors in line order, and the number of further errors that were
    /// omitted because of the limit.
    pub fn into_parts(mut self) -> (Vec<Diagnostic>, usize) {
        self.kept.sort_by_key(|diagnostic| diagnostic.line);
        (self.kept, self.omitted)
    }
}

impl Diagnostic {
    /// Creates an error that is not a conflict between two definitions.
    pub(crate) fn new(line: usize, field: String, message: String) -> Self {
        Self { line, field, message, conflict: None }
    }

    /// Formats the error as `file:line: field: message`.
    pub(crate) fn format_with_file(&self, file: &impl std::fmt::Display) -> String {
        let line = if self.line > 0 { format!(":{}", self.line) } else { String::new() };
        let field = if self.field.is_empty() { "" } else { ": " };
        format!("{file}{line}{field}{}: {}", self.field, self.message)
    }
}

impl Scalar {
    /// Returns true if the scalar is YAML null: empty, `~` or `null`.
    pub fn is_null(&self) -> bool {
        !self.quoted && matches!(self.text.as_str(), "" | "~" | "null" | "Null" | "NULL")
    }
}

impl Node {
    /// Describes the YAML node for the "found ..." part of an error message.
    pub fn describe(&self) -> String {
        match &self.value {
            Value::Scalar(scalar) if scalar.is_null() => "nothing".to_owned(),
            Value::Scalar(scalar) => quoted(&scalar.text),
            Value::Sequence(_) => "a list".to_owned(),
            Value::Mapping(_) => "a mapping".to_owned(),
        }
    }
}

/// Parses the documents in a YAML file, skipping empty ones, and adds any errors to `diagnostics`.
/// After a fatal error, the documents before it are still returned.
pub fn read(text: &str, bounds: Bounds, diagnostics: &mut Diagnostics) -> Vec<Rc<Node>> {
    read_documents(text, read::Reader::new(bounds, diagnostics), bounds)
}

/// Like [`read`], but accepts the tags `!reset` and `!override` and standard tags such as `!!str`.
pub fn read_compose(text: &str, diagnostics: &mut Diagnostics) -> Vec<Rc<Node>> {
    read_documents(text, read::Reader::new(Bounds::FILE, diagnostics).with_tags(), Bounds::FILE)
}

fn read_documents(text: &str, reader: read::Reader<'_>, bounds: Bounds) -> Vec<Rc<Node>> {
    // Skip rewriting JSON surrogate pairs if the file is too large, because it is rejected anyway.
    let text =
        if text.len() > bounds.bytes { text.into() } else { json::join_surrogate_pairs(text) };
    reader.documents(&text)
}

/// Converts a file's bytes to text. Fails if there are more than `bytes_max` bytes or they are not
/// UTF-8.
pub(crate) fn text(bytes: Vec<u8>, bytes_max: usize) -> Result<String, Diagnostic> {
    let file_error = |message| Diagnostic::new(0, String::new(), message);
    if bytes.len() > bytes_max {
        return Err(file_error(too_long(bytes_max)));
    }
    String::from_utf8(bytes).map_err(|error| {
        let end = error.utf8_error().valid_up_to();
        let breaks = error.as_bytes().iter().take(end).filter(|byte| **byte == b'\n').count();
        Diagnostic { line: breaks + 1, ..file_error(encoding_error(error.as_bytes()).to_owned()) }
    })
}

fn too_long(bytes_max: usize) -> String {
    format!("the file has more than {bytes_max} bytes")
}
