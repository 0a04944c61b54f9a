//! Helpers for reading typed values from a YAML tree and reporting errors with their field path and
//! line.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;

use super::nearest::nearest;
use super::{Diagnostic, Diagnostics, Entry, Node, Value};
use crate::util::text::{FileLine, must_be, quoted};

/// A function that reads a YAML field's value. Returns `None` after reporting an error.
pub trait Decoder<T>: FnOnce(&Field) -> Option<T> {}

impl<T, F: FnOnce(&Field) -> Option<T>> Decoder<T> for F {}

/// A YAML node together with its path from the document root. The path is only formatted when an
/// error is reported.
#[derive(Clone, Copy, Debug)]
pub struct Field<'a> {
    pub node: &'a Node,
    /// The line of the YAML node's key, or of the node itself if it has no key.
    key_line: usize,
    segment: PathSegment<'a>,
    parent: Option<&'a Field<'a>>,
    /// Collects the errors of the whole YAML file.
    diagnostics: &'a RefCell<Diagnostics>,
}

#[derive(Clone, Copy, Debug)]
enum PathSegment<'a> {
    Root,
    Key(&'a str),
    Index(usize),
}

/// The keys that a YAML mapping may have.
#[derive(Debug)]
pub struct Schema {
    /// The field path of the YAML mapping, such as `spec.log`. Empty for the top level of the
    /// document.
    pub path: &'static str,
    /// The keys that the YAML mapping allows.
    pub keys: &'static [&'static str],
}

/// The entries of a YAML mapping, with helpers to read them by key.
///
/// An invalid value is reported and then treated as absent, so that all keys can be read and all
/// errors reported at once. Pass the result to [`Members::if_valid`] before using it.
#[derive(Debug)]
pub struct Members<'a> {
    field: &'a Field<'a>,
    entries: &'a [Entry],
    has_invalid_value: Cell<bool>,
}

impl<'a> Field<'a> {
    /// Returns the field for the root of a YAML document.
    pub fn root(node: &'a Node, diagnostics: &'a RefCell<Diagnostics>) -> Self {
        Self { node, key_line: node.line, segment: PathSegment::Root, parent: None, diagnostics }
    }

    /// Returns a field for `node`, the root of another YAML document. Its validation errors go to
    /// the same list as this field's errors.
    pub fn with_root(&self, node: &'a Node) -> Self {
        Self::root(node, self.diagnostics)
    }

    pub fn is_mapping(&self) -> bool {
        matches!(self.node.value, Value::Mapping(_))
    }

    pub fn is_list(&self) -> bool {
        matches!(self.node.value, Value::Sequence(_))
    }

    /// Returns the line number of the YAML field's value, starting at 1.
    pub fn line(&self) -> usize {
        self.node.line
    }

    /// Returns the field's path from the document root, such as `spec.ports[1]`.
    pub fn path(&self) -> String {
        if let Some(path) = &self.node.original_path {
            return path.to_string();
        }
        let before = self.parent.map(Field::path).unwrap_or_default();
        match self.segment {
            PathSegment::Root => before,
            PathSegment::Key(key) => join(before, key),
            PathSegment::Index(index) => format!("{before}[{index}]"),
        }
    }

    /// Returns true if an error has been reported anywhere in this field's YAML file.
    pub fn has_errors(&self) -> bool {
        !self.diagnostics.borrow().is_empty()
    }

    /// Reports a validation error at this YAML field's line and path.
    pub fn report(&self, message: impl Display) {
        self.diagnostics.borrow_mut().add(self.node.line, || self.path(), message);
    }

    /// Reports that this YAML field conflicts with the definition at `line` of `file`. `message`
    /// is displayed with ` in FILE:LINE` appended.
    pub fn report_conflict(&self, message: impl Display, file: &str, line: usize) {
        self.diagnostics.borrow_mut().push(|| Diagnostic {
            conflict: Some(FileLine { file: file.to_owned(), line }),
            ..Diagnostic::new(self.node.line, self.path(), message.to_string())
        });
    }

    /// Reports an error on `line` for a key of this YAML mapping, whether or not the key exists.
    pub fn report_key(&self, key: &str, line: usize, message: impl Display) {
        self.diagnostics.borrow_mut().add(line, || join(self.path(), key), message);
    }

    /// Reports an error for the nested field at `path`, such as `spec.log.driver`, or for its
    /// closest ancestor that exists. A path into a list, such as `spec.volumes[].driver`, ends at
    /// the list.
    pub fn report_at(&self, path: &str, message: impl Display) {
        let (key, rest) = path.split_once('.').unwrap_or((path, ""));
        let key = key.trim_end_matches("[]");
        let entries = match &self.node.value {
            Value::Mapping(entries) => entries.as_slice(),
            _ => &[],
        };
        match entries.iter().find(|entry| entry.key == key) {
            Some(entry) => child(self, entry).report_at(rest, message),
            None => self.report(message),
        }
    }

    /// Reports a validation error for this YAML field and returns `None`.
    pub fn reject<T>(&self, message: impl Display) -> Option<T> {
        self.report(message);
        None
    }

    /// Reports that this YAML field has the wrong kind of value, and returns `None`.
    fn mismatch<T>(&self, expected: &str) -> Option<T> {
        self.reject(format!("must be {expected}, found {}", self.node.describe()))
    }

    /// Returns the literal text of a YAML scalar. For any other value, reports that the field must
    /// be `expected`.
    pub fn text(&self, expected: &str) -> Option<&'a str> {
        match &self.node.value {
            // Neither the engines nor the kernel accept strings that contain NUL.
            Value::Scalar(scalar) if scalar.text.contains('\0') => {
                self.reject("the value must not contain a NUL character")
            }
            Value::Scalar(scalar) if !scalar.is_null() => Some(&scalar.text),
            _ => self.mismatch(expected),
        }
    }

    /// Parses a YAML scalar with `parse`. An error from `parse` is reported for this field, and
    /// must be phrased to follow the field's name.
    pub fn parse<T>(
        &self,
        expected: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let text = self.text(expected)?;
        parse(text).map_err(|message| self.report(message)).ok()
    }

    /// Parses a YAML scalar with `parse`. If that returns `None`, reports that the field must be
    /// `expected`.
    pub fn parse_opt<T>(&self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        self.parse(expected, |text| parse(text).ok_or_else(|| must_be(expected, text)))
    }

    /// Decodes each item of a list with `read`, which also gets the item's index. All items are
    /// checked, even after an error.
    pub fn list_of<T>(
        &self,
        expected: &str,
        mut read: impl FnMut(usize, &Field) -> Option<T>,
    ) -> Option<Vec<T>> {
        let Value::Sequence(items) = &self.node.value else { return self.mismatch(expected) };
        let values = items.iter().enumerate().map(|(index, node)| {
            let segment = PathSegment::Index(index);
            read(index, &Field { node, key_line: node.line, segment, parent: Some(self), ..*self })
        });
        values.collect::<Vec<_>>().into_iter().collect()
    }

    /// Returns the entries of a mapping without checking its keys, or reports an error if the value
    /// is not a mapping.
    pub fn mapping(&self, expected: &str) -> Option<Members<'_>> {
        let Value::Mapping(entries) = &self.node.value else { return self.mismatch(expected) };
        Some(Members { field: self, entries, has_invalid_value: Cell::new(false) })
    }

    /// Decodes a mapping with user-chosen keys. `key_error` returns the error for an invalid key.
    /// All entries are checked, even after an error.
    pub fn map_of<T>(
        &self,
        expected: &str,
        key_error: impl Fn(&str) -> Option<String>,
        read: impl Decoder<T> + Copy,
    ) -> Option<BTreeMap<String, T>> {
        let entries = self.mapping(expected)?.all().map(|(key, field)| {
            let key_error = key_error(key).map(|error| field.report(error));
            Some((key.to_owned(), read(&field).filter(|_| key_error.is_none())?))
        });
        entries.collect::<Vec<_>>().into_iter().collect()
    }

    /// Returns the entries of a mapping and reports each key that `schema` does not allow. The
    /// mapping is still returned, so that its other keys can be validated.
    pub fn members<'s>(&'s self, schema: &Schema) -> Option<Members<'s>> {
        self.members_rejecting(schema, &[])
    }

    /// Like [`Field::members`], but `rejected` gives the error message for particular keys that
    /// `schema` does not allow.
    pub fn members_rejecting<'s>(
        &'s self,
        schema: &Schema,
        rejected: &[(&str, &str)],
    ) -> Option<Members<'s>> {
        let members = self.mapping(&schema.expected())?;
        for (key, field) in members.all().filter(|(key, _)| !schema.keys.contains(key)) {
            // Report the line of the unknown YAML key and not of its value, because the key is the
            // error.
            match rejected.iter().find(|(known, _)| *known == key) {
                Some((_, message)) => self.report_key(key, field.key_line, message),
                None => self.report_key(key, field.key_line, schema.unknown_key_message(key)),
            }
        }
        Some(members)
    }
}

impl Schema {
    /// Describes the expected YAML mapping for an error message, with one of its keys as an
    /// example.
    fn expected(&self) -> String {
        match self.keys {
            [first, ..] if !self.path.is_empty() => format!("a mapping such as {{{first}: ...}}"),
            _ => "a mapping".to_owned(),
        }
    }

    fn unknown_key_message(&self, key: &str) -> String {
        let allowed = self.keys.join(", ");
        match nearest(key, self.keys.iter().copied()) {
            Some(suggestion) => {
                format!("is unknown; did you mean {suggestion}? Allowed keys: {allowed}")
            }
            None => format!("is unknown; allowed keys: {allowed}"),
        }
    }
}

impl<'a> Members<'a> {
    /// Returns all entries of the YAML mapping in file order.
    pub fn all(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> + use<'a> {
        let field = self.field;
        self.entries.iter().map(move |entry| (entry.key.as_str(), child(field, entry)))
    }

    /// Returns the value of `key`, if the mapping has it.
    pub fn get(&self, key: &str) -> Option<Field<'a>> {
        self.entries.iter().find(|entry| entry.key == key).map(|entry| child(self.field, entry))
    }

    /// Reads an optional key of the YAML mapping with `read`. Returns `None` if the key is absent
    /// or invalid.
    pub fn optional<T>(&self, key: &str, read: impl Decoder<T>) -> Option<T> {
        let value = read(&self.get(key)?);
        if value.is_none() {
            self.has_invalid_value.set(true);
        }
        value
    }

    /// Reads an optional key of the YAML mapping with `read`. Returns `default` if the key is
    /// absent or invalid.
    pub fn or<T>(&self, key: &str, default: T, read: impl Decoder<T>) -> T {
        self.optional(key, read).unwrap_or(default)
    }

    /// Reads an optional key of the YAML mapping with `read`. Returns `T::default()` if the key is
    /// absent or invalid.
    pub fn or_default<T: Default>(&self, key: &str, read: impl Decoder<T>) -> T {
        self.or(key, T::default(), read)
    }

    /// Reads a key of the YAML mapping with `read`, and reports an error if the key is absent.
    pub fn required<T>(&self, key: &str, read: impl Decoder<T>) -> Option<T> {
        if self.get(key).is_none() {
            self.field.report_key(key, self.field.key_line, "is missing");
        }
        self.optional(key, read)
    }

    /// Returns the value of `key`, and reports an error if the key is absent.
    pub fn required_field(&self, key: &str) -> Option<Field<'a>> {
        self.required(key, |_| Some(()))?;
        self.get(key)
    }

    /// Returns `decoded`, or `None` if any value read from this YAML mapping so far was invalid.
    pub fn if_valid<T>(&self, decoded: T) -> Option<T> {
        (!self.has_invalid_value.get()).then_some(decoded)
    }
}

fn child<'a>(parent: &'a Field<'a>, entry: &'a Entry) -> Field<'a> {
    let (node, segment) = (&*entry.value, PathSegment::Key(&entry.key));
    Field { node, key_line: entry.line, segment, parent: Some(parent), ..*parent }
}

/// Appends `key` to a field path. A key that would be ambiguous in a path is quoted.
pub(crate) fn join(path: String, key: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '/');
    let key = if !key.is_empty() && key.len() <= 64 && key.chars().all(plain) {
        key.to_owned()
    } else {
        quoted(key)
    };
    if path.is_empty() { key } else { format!("{path}.{key}") }
}
