//! A place in a tree: reading it, naming it, saying what is wrong with it.

use std::fmt::Display;

use super::nearest::nearest;
use super::{Diagnostics, Entry, Node, Scalar, Value, quoted};

/// A node and the way to it. The way is spelled out only when something is wrong.
#[derive(Clone, Copy, Debug)]
pub struct Field<'a> {
    /// The node.
    pub node: &'a Node,
    /// Line of the key it stands behind; of itself where there is none.
    key_line: usize,
    segment: PathSegment<'a>,
    parent: Option<&'a Field<'a>>,
}

#[derive(Clone, Copy, Debug)]
enum PathSegment<'a> {
    Root,
    Key(&'a str),
    Index(usize),
}

/// Which keys a mapping may have.
#[derive(Debug)]
pub struct Schema {
    /// Path of the mapping; empty: the document.
    pub path: &'static str,
    /// Keys that are read.
    pub keys: &'static [&'static str],
    /// Keys that have a meaning which is not built yet.
    pub reserved: &'static [&'static str],
}

/// A mapping whose keys were checked.
#[derive(Clone, Copy, Debug)]
pub struct Members<'a> {
    field: &'a Field<'a>,
    entries: &'a [Entry],
}

impl<'a> Field<'a> {
    /// A whole document.
    pub fn root(node: &'a Node) -> Self {
        Self { node, key_line: node.line, segment: PathSegment::Root, parent: None }
    }

    /// Line of the value, from 1.
    pub fn line(&self) -> usize {
        self.node.line
    }

    /// Path from the document, as `spec.ports[1]`.
    pub fn path(&self) -> String {
        let before = self.parent.map(Field::path).unwrap_or_default();
        match self.segment {
            PathSegment::Root => before,
            PathSegment::Key(key) => join(before, key),
            PathSegment::Index(index) => format!("{before}[{index}]"),
        }
    }

    /// Records that something is wrong here.
    pub fn report(&self, diagnostics: &mut Diagnostics, message: impl Display) {
        diagnostics.add(self.node.line, || self.path(), message);
    }

    /// Records that something is wrong at `path` from here, as `spec.log.driver`, or as far on the
    /// way to it as there is something.
    pub fn report_at(&self, path: &str, diagnostics: &mut Diagnostics, message: impl Display) {
        let (key, rest) = path.split_once('.').unwrap_or((path, ""));
        let entries = match &self.node.value {
            Value::Mapping(entries) => entries.as_slice(),
            _ => &[],
        };
        match entries.iter().find(|entry| entry.key == key) {
            Some(entry) => child(self, entry).report_at(rest, diagnostics, message),
            None => self.report(diagnostics, message),
        }
    }

    /// Records that something else was expected here.
    pub fn mismatch(&self, diagnostics: &mut Diagnostics, expected: impl Display) {
        self.report(
            diagnostics,
            format_args!("must be {expected}, found {}", self.node.describe()),
        );
    }

    /// The scalar's own text; `expected` names it for the message when there is none.
    pub fn text(&self, expected: &str, diagnostics: &mut Diagnostics) -> Option<&'a str> {
        match &self.node.value {
            Value::Scalar(scalar) if !scalar.is_null() => {
                self.text_without_nul(scalar, diagnostics)
            }
            _ => {
                self.mismatch(diagnostics, expected);
                None
            }
        }
    }

    fn text_without_nul(
        &self,
        scalar: &'a Scalar,
        diagnostics: &mut Diagnostics,
    ) -> Option<&'a str> {
        // No engine and no kernel takes a NUL within a text.
        if scalar.text.contains('\0') {
            self.report(diagnostics, "must not contain a NUL character");
            return None;
        }
        Some(&scalar.text)
    }

    /// The scalar as `parse` reads it; its error is a sentence that follows the field's name.
    pub fn parse<T>(
        &self,
        expected: &str,
        diagnostics: &mut Diagnostics,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let text = self.text(expected, diagnostics)?;
        parse(text).map_err(|message| self.report(diagnostics, message)).ok()
    }

    /// The items of a list.
    pub fn items<'s>(
        &'s self,
        expected: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<impl Iterator<Item = Field<'s>> + use<'s, 'a>> {
        let Value::Sequence(items) = &self.node.value else {
            self.mismatch(diagnostics, expected);
            return None;
        };
        Some(items.iter().enumerate().map(|(index, node)| Field {
            node,
            key_line: node.line,
            segment: PathSegment::Index(index),
            parent: Some(self),
        }))
    }

    /// The mapping, whatever its keys are.
    pub fn mapping<'s>(
        &'s self,
        expected: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Members<'s>> {
        let Value::Mapping(entries) = &self.node.value else {
            self.mismatch(diagnostics, expected);
            return None;
        };
        Some(Members { field: self, entries })
    }

    /// The mapping with the keys of `shape`. A wrong key is recorded and left out, so that the rest
    /// is still looked at.
    pub fn members<'s>(
        &'s self,
        schema: &Schema,
        diagnostics: &mut Diagnostics,
    ) -> Option<Members<'s>> {
        let members = self.mapping(&schema.expected(), diagnostics)?;
        for (key, field) in members.all() {
            if schema.keys.contains(&key) {
                continue;
            }
            // The line of the key: that is what is wrong.
            diagnostics.add(field.key_line, || field.path(), schema.unknown_key_message(key));
        }
        Some(members)
    }
}

impl Schema {
    /// What is to stand here, with one of its keys.
    fn expected(&self) -> String {
        match self.keys {
            [first, ..] if !self.path.is_empty() => format!("a mapping such as {{{first}: ...}}"),
            _ => "a mapping".to_owned(),
        }
    }

    fn unknown_key_message(&self, key: &str) -> String {
        if self.reserved.contains(&key) {
            return "is not supported yet".to_owned();
        }
        let known = || self.keys.iter().chain(self.reserved).copied();
        let allowed = self.keys.join(", ");
        match nearest(key, known()) {
            Some(suggestion) => {
                format!("is unknown; did you mean {suggestion}? Allowed keys: {allowed}")
            }
            None if allowed.is_empty() => "is unknown; no keys are allowed here".to_owned(),
            None => format!("is unknown; allowed keys: {allowed}"),
        }
    }
}

impl<'a> Members<'a> {
    /// All entries in the order of the file.
    pub fn all(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> + use<'a> {
        let field = self.field;
        self.entries.iter().map(move |entry| (entry.key.as_str(), child(field, entry)))
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<Field<'a>> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| child(self.field, entry))
    }

    /// `Some(None)` without the key, `None` when `read` recorded a flaw.
    pub fn optional<T>(
        &self,
        key: &str,
        diagnostics: &mut Diagnostics,
        read: impl FnOnce(&Field<'_>, &mut Diagnostics) -> Option<T>,
    ) -> Option<Option<T>> {
        match self.get(key) {
            Some(field) => read(&field, diagnostics).map(Some),
            None => Some(None),
        }
    }

    /// As [`Members::optional`], with a default.
    pub fn or<T>(
        &self,
        key: &str,
        default: T,
        diagnostics: &mut Diagnostics,
        read: impl FnOnce(&Field<'_>, &mut Diagnostics) -> Option<T>,
    ) -> Option<T> {
        Some(self.optional(key, diagnostics, read)?.unwrap_or(default))
    }

    /// As [`Members::optional`], where a missing key is a flaw.
    pub fn required<T>(
        &self,
        key: &str,
        diagnostics: &mut Diagnostics,
        read: impl FnOnce(&Field<'_>, &mut Diagnostics) -> Option<T>,
    ) -> Option<T> {
        let value = self.optional(key, diagnostics, read)?;
        if value.is_none() {
            diagnostics.add(self.field.key_line, || join(self.field.path(), key), "is missing");
        }
        value
    }
}

fn child<'a>(parent: &'a Field<'a>, entry: &'a Entry) -> Field<'a> {
    let (node, segment) = (&*entry.value, PathSegment::Key(&entry.key));
    Field { node, key_line: entry.line, segment, parent: Some(parent) }
}

/// `path` and the key after it; a key that would be misread in a path is quoted.
pub(super) fn join(path: String, key: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '/');
    let key = if !key.is_empty() && key.len() <= 64 && key.chars().all(plain) {
        key.to_owned()
    } else {
        quoted(key)
    };
    if path.is_empty() { key } else { format!("{path}.{key}") }
}
