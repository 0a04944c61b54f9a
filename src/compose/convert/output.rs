//! Builds bargee manifests and writes them as YAML. Each value records the Compose field that it
//! came from, so that errors can point to the Compose file.

use std::rc::Rc;

use crate::limits::BODY_BYTES;
use crate::yaml::field::Field;

/// A list or mapping is written on one line only if that takes at most this many bytes.
const INLINE_BYTES: usize = 80;

/// The line and path of a field in the Compose project.
#[derive(Clone, PartialEq, Debug)]
struct Origin {
    line: usize,
    path: Rc<str>,
}

/// A value in a generated bargee manifest, with the location of the Compose field that it came
/// from. Clones share their content, so a definition that many services use is stored only once.
#[derive(Clone)]
pub struct ManifestValue {
    origin: Origin,
    content: Rc<Content>,
}

enum Content {
    /// A string, which is quoted if a YAML reader could take it for another type.
    Text(String),
    /// A number, boolean, size or duration.
    Literal(String),
    List(Vec<ManifestValue>),
    Mapping(Vec<(String, ManifestValue)>),
}

/// A key and value in a generated manifest. The key is omitted if the value is `None`.
pub type Pair = (&'static str, Option<ManifestValue>);

impl ManifestValue {
    fn new(field: &Field, content: Content) -> Self {
        let origin = Origin { line: field.line(), path: field.path().into() };
        Self { origin, content: Rc::new(content) }
    }

    pub fn text(field: &Field, text: impl ToString) -> Self {
        Self::new(field, Content::Text(text.to_string()))
    }

    /// Returns a number, boolean, size or duration, which is written without quotes.
    pub fn literal(field: &Field, value: impl ToString) -> Self {
        Self::new(field, Content::Literal(value.to_string()))
    }

    /// Returns a list of strings that all come from the Compose field `field`. It may be empty.
    pub fn words(field: &Field, words: impl IntoIterator<Item = impl ToString>) -> Self {
        let words = words.into_iter().map(|word| Self::text(field, word));
        Self::new(field, Content::List(words.collect()))
    }

    /// Returns a list, or `None` if there are no items.
    pub fn list(field: &Field, items: impl IntoIterator<Item = Self>) -> Option<Self> {
        let items: Vec<Self> = items.into_iter().collect();
        (!items.is_empty()).then(|| Self::new(field, Content::List(items)))
    }

    /// Returns a mapping of the keys that have a value, or `None` if no key has one.
    pub fn mapping<K: Into<String>>(
        field: &Field,
        pairs: impl IntoIterator<Item = (K, Option<Self>)>,
    ) -> Option<Self> {
        let entries = entries(pairs);
        (!entries.is_empty()).then(|| Self::new(field, Content::Mapping(entries)))
    }

    pub fn empty_mapping(field: &Field) -> Self {
        Self::new(field, Content::Mapping(Vec::new()))
    }

    /// Returns a string that comes from the same Compose field as this value.
    pub fn with_text(&self, text: impl ToString) -> Self {
        self.with(Content::Text(text.to_string()))
    }

    /// Returns an unquoted value, such as a number, from the same Compose field as this value.
    pub fn with_literal(&self, value: impl ToString) -> Self {
        self.with(Content::Literal(value.to_string()))
    }

    /// Returns a mapping that comes from the same Compose field as this value.
    pub fn with_mapping(&self, pairs: impl IntoIterator<Item = Pair>) -> Self {
        self.with(Content::Mapping(entries(pairs)))
    }

    /// Merges the native fields `later` into this value, as Compose merges an override file:
    /// mappings by key, and lists by appending, except for the values that only make sense as a
    /// whole, such as commands. `path` leads from `spec` to this value.
    pub fn merged_with(&self, later: &Self, path: &[&str]) -> Self {
        let (earlier, later) = (self.in_long_form(path), later.in_long_form(path));
        let is_replaced = matches!(
            path,
            ["command" | "entrypoint" | "placement"] | ["healthCheck", "test"] | ["rollout", _]
        );
        match (&*earlier.content, &*later.content) {
            _ if is_replaced => later.clone(),
            (Content::Mapping(entries), Content::Mapping(overrides)) => {
                let mut entries = entries.clone();
                for (key, value) in overrides {
                    match entries.iter_mut().find(|(existing, _)| existing == key) {
                        Some((_, existing)) => {
                            *existing =
                                existing.merged_with(value, &[path, &[key.as_str()]].concat())
                        }
                        None => entries.push((key.clone(), value.clone())),
                    }
                }
                // An error in the spec as a whole belongs to the service.
                let origin = if path.is_empty() { &earlier } else { &later };
                origin.with(Content::Mapping(entries))
            }
            (Content::List(items), Content::List(more)) => {
                later.with(Content::List([items.as_slice(), more.as_slice()].concat()))
            }
            _ => later.clone(),
        }
    }

    /// Expands a short form such as `restart: always` to its mapping, so that it can be merged.
    fn in_long_form(&self, path: &[&str]) -> Self {
        let key = match (path, &*self.content) {
            (_, Content::List(_)) => return self.clone(),
            (["envFile"], _) => return self.with(Content::List(vec![self.clone()])),
            (_, Content::Mapping(_)) => return self.clone(),
            (["restart"], _) => "policy",
            (["dependsOn", _], _) => "condition",
            _ => return self.clone(),
        };
        self.with_mapping([(key, Some(self.clone()))])
    }

    fn with(&self, content: Content) -> Self {
        Self { origin: self.origin.clone(), content: Rc::new(content) }
    }

    /// Formats a value on one line, in YAML's flow style. Returns `None` if a list or mapping is
    /// too long, or if its parts come from different Compose fields. Such parts need separate
    /// lines, because errors are mapped back to Compose fields by line number.
    fn inline(&self) -> Option<String> {
        let part = |part: &Self| match &*part.content {
            _ if part.origin != self.origin => None,
            Content::Text(text) if text.contains('\n') => None,
            _ => part.inline(),
        };
        let entry =
            |(key, value): &(String, Self)| Some(format!("{}: {}", string(key), part(value)?));
        let text = match &*self.content {
            Content::Text(text) => return Some(string(text)),
            Content::Literal(text) => return Some(literal(text)),
            Content::List(items) => {
                format!("[{}]", items.iter().map(part).collect::<Option<Vec<_>>>()?.join(", "))
            }
            Content::Mapping(entries) => {
                format!("{{{}}}", entries.iter().map(entry).collect::<Option<Vec<_>>>()?.join(", "))
            }
        };
        (text.len() <= INLINE_BYTES).then_some(text)
    }
}

fn entries<K: Into<String>>(
    pairs: impl IntoIterator<Item = (K, Option<ManifestValue>)>,
) -> Vec<(String, ManifestValue)> {
    pairs.into_iter().filter_map(|(key, value)| Some((key.into(), value?))).collect()
}

/// Maps each line of the generated manifests to the line and path of its Compose field.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Origins(Vec<(usize, String)>);

impl Origins {
    /// Returns the line and path of the Compose field that produced `line` of the generated
    /// manifests. Lines count from 1.
    pub fn get(&self, line: usize) -> Option<(usize, &str)> {
        self.0.get(line.checked_sub(1)?).map(|(line, path)| (*line, path.as_str()))
    }
}

/// Writes bargee manifests as YAML documents, and records which Compose field produced each line.
#[derive(Default)]
pub struct Writer {
    pub text: String,
    pub origins: Origins,
}

impl Writer {
    /// Appends a manifest. Returns `None` if the output exceeds the size limit of a deploy request.
    pub fn document(&mut self, manifest: &ManifestValue) -> Option<()> {
        if !self.text.is_empty() {
            self.line("---", manifest)?;
        }
        self.block(manifest, "", "")
    }

    fn line(&mut self, text: &str, value: &ManifestValue) -> Option<()> {
        self.text.push_str(text);
        self.text.push('\n');
        self.origins.0.push((value.origin.line, value.origin.path.to_string()));
        (self.text.len() <= BODY_BYTES).then_some(())
    }

    /// Writes a list or mapping in YAML's block style. `first` is the prefix of the first line, and
    /// may end in the `- ` of an enclosing list item. `indent` is the prefix of the other lines.
    fn block(&mut self, value: &ManifestValue, first: &str, indent: &str) -> Option<()> {
        let children: Vec<(String, &ManifestValue)> = match &*value.content {
            Content::List(items) => items.iter().map(|item| ("-".to_owned(), item)).collect(),
            Content::Mapping(entries) => {
                entries.iter().map(|(key, value)| (string(key) + ":", value)).collect()
            }
            Content::Text(_) | Content::Literal(_) => Vec::new(),
        };
        let deeper = format!("{indent}  ");
        for (index, (label, child)) in children.into_iter().enumerate() {
            let head = format!("{}{label}", if index == 0 { first } else { indent });
            if let Content::Text(text) = &*child.content
                && fits_literal_block(text)
            {
                let style = if text.ends_with('\n') { "|" } else { "|-" };
                self.line(&format!("{head} {style}"), child)?;
                for line in text.lines() {
                    let indent = if line.is_empty() { "" } else { deeper.as_str() };
                    self.line(&format!("{indent}{line}"), child)?;
                }
            } else if let Some(text) = child.inline() {
                self.line(&format!("{head} {text}"), child)?;
            } else if label == "-" {
                self.block(child, &format!("{head} "), &deeper)?;
            } else {
                self.line(&head, child)?;
                self.block(child, &deeper, &deeper)?;
            }
        }
        Some(())
    }
}

/// Returns true if `text` has several lines, and a YAML literal block (`|`) without an indentation
/// indicator preserves it exactly.
fn fits_literal_block(text: &str) -> bool {
    text.trim_end().contains('\n')
        && !text.starts_with(char::is_whitespace)
        && !text.ends_with("\n\n")
        && text.lines().all(|line| line.is_empty() || !line.trim().is_empty())
        && !text.contains(|c| needs_escape(c) && c != '\n' && c != '\t')
}

/// Returns true for a character that YAML does not allow, or may take for a line break.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Formats a string as a YAML scalar that YAML 1.1 and 1.2 both read as that string, in block and
/// in flow style.
fn string(text: &str) -> String {
    const KEYWORDS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
    let is_plain =
        text.trim_start_matches('-').starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
            && !text.starts_with("---")
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:@=+".contains(c))
            && !text.ends_with([':', '-'])
            && !KEYWORDS.iter().any(|keyword| text.eq_ignore_ascii_case(keyword));
    if is_plain {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            c if needs_escape(c) => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted + "\""
}

/// Formats a number, boolean, size or duration as YAML. An invalid value is quoted, so that the
/// user gets a validation error for the field instead of a YAML syntax error.
fn literal(text: &str) -> String {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let is_quantity = unsigned.starts_with(|c: char| c.is_ascii_digit())
        && unsigned.chars().all(|c| c.is_ascii_alphanumeric() || c == '.');
    if is_quantity || matches!(text, "true" | "false") { text.to_owned() } else { string(text) }
}
