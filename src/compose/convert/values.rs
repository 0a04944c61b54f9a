//! Reads the value types of Compose: lists, booleans, sizes, durations, file modes and commands.
//!
//! A function that returns `None` has either found no value or reported an invalid one.

use std::collections::BTreeSet;

use super::Project;
use super::output::ManifestValue;
use crate::limits::MAX_MANIFEST_DURATION_MS;
use crate::util::duration::{format_ms, parse_ms};
use crate::util::size::format_size;
use crate::yaml::Value;
use crate::yaml::field::{Field, Members};

/// Returns true if `field` is null, an empty string, an empty list or an empty mapping.
pub fn is_blank(field: &Field) -> bool {
    match &field.node.value {
        Value::Scalar(scalar) => scalar.is_null() || scalar.text.is_empty(),
        Value::Sequence(items) => items.is_empty(),
        Value::Mapping(entries) => entries.is_empty(),
    }
}

/// Returns the text of a YAML scalar. Returns `None` for a list or mapping, without an error.
pub fn scalar<'a>(field: &Field<'a>) -> Option<&'a str> {
    match &field.node.value {
        Value::Scalar(scalar) => Some(&scalar.text),
        _ => None,
    }
}

pub fn is_word(field: &Field, word: &str) -> bool {
    scalar(field) == Some(word)
}

pub fn is_null(field: &Field) -> bool {
    matches!(&field.node.value, Value::Scalar(scalar) if scalar.is_null())
}

/// Returns the value of `key` in a Compose mapping, unless it is missing, null or empty. Compose
/// treats an empty value, which often comes from an unset variable, as not set.
pub fn given<'a>(members: &Members<'a>, key: &str) -> Option<Field<'a>> {
    members.get(key).filter(|field| !is_blank(field))
}

/// Parses the value of `key` in a Compose mapping with `read`, unless it is missing, null or empty.
pub fn read<T>(members: &Members, key: &str, read: impl FnOnce(&Field) -> Option<T>) -> Option<T> {
    read(&given(members, key)?)
}

/// Returns the string value of `key` in a Compose mapping, or `None` if it is missing or empty.
pub fn text_at<'a>(members: &Members<'a>, key: &str) -> Option<&'a str> {
    given(members, key)?.text("a string")
}

/// Converts a Compose string to a manifest string, unchanged.
pub fn text(field: &Field) -> Option<ManifestValue> {
    Some(ManifestValue::text(field, field.text("a string")?))
}

/// Parses each item of a YAML list with `read`, skipping the items for which it returns `None`.
pub fn items<T>(field: &Field, mut read: impl FnMut(&Field) -> Option<T>) -> Vec<T> {
    let all = field.list_of("a list", |_, item| Some(read(item)));
    all.into_iter().flatten().flatten().collect()
}

/// Converts each string of a Compose list with `convert`. Empty items and duplicates are dropped,
/// because Docker tolerates them and a bargee manifest does not.
pub fn unique_strings(
    field: &Field,
    convert: impl Fn(&Field, &str) -> Option<String>,
) -> Option<ManifestValue> {
    let mut seen = BTreeSet::new();
    let strings = items(field, |item| {
        let text = convert(item, (!is_blank(item)).then(|| item.text("a string"))??)?;
        seen.insert(text.clone()).then(|| ManifestValue::text(item, text))
    });
    ManifestValue::list(field, strings)
}

/// Converts a Compose list of strings to a manifest list, dropping empty items and duplicates.
pub fn strings(field: &Field) -> Option<ManifestValue> {
    unique_strings(field, |_, text| Some(text.to_owned()))
}

/// Converts each value of a mapping with `convert`, and keeps the keys.
pub fn map_values(
    field: &Field,
    convert: impl Fn(&Field) -> Option<ManifestValue>,
) -> Option<ManifestValue> {
    let members = field.mapping("a mapping")?;
    ManifestValue::mapping(field, members.all().map(|(key, value)| (key, convert(&value))))
}

/// Converts a Compose mapping of strings to a manifest mapping. Null becomes the empty string.
pub fn string_map(field: &Field) -> Option<ManifestValue> {
    map_values(field, |value| {
        if is_null(value) { Some(ManifestValue::text(value, "")) } else { text(value) }
    })
}

/// Removes duplicates by `key`, keeping the last, because later list items override earlier ones in
/// Compose.
pub fn keep_last<T>(items: &mut Vec<T>, key: impl Fn(&T) -> String) {
    let mut seen = BTreeSet::new();
    items.reverse();
    items.retain(|item| seen.insert(key(item)));
    items.reverse();
}

pub fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

pub fn boolean(field: &Field) -> Option<bool> {
    field.parse_opt("true or false", parse_boolean)
}

pub fn is_true(members: &Members, key: &str) -> bool {
    read(members, key, boolean).unwrap_or(false)
}

/// Converts a Compose boolean for a manifest field that defaults to false. Returns `None` for
/// false, so that the field is omitted from the manifest.
pub fn flag(field: &Field) -> Option<ManifestValue> {
    boolean(field)?.then(|| ManifestValue::literal(field, true))
}

pub fn integer(field: &Field) -> Option<i64> {
    field.parse_opt("a whole number", |text| text.parse().ok())
}

/// Converts a whole number for which zero and negative values mean "not set".
pub fn positive(field: &Field) -> Option<ManifestValue> {
    integer(field).filter(|number| *number > 0).map(|number| ManifestValue::literal(field, number))
}

/// Splits a leading decimal number such as `1.5` from `text`.
fn decimal(text: &str) -> Option<(f64, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    Some((text[..end].parse().ok()?, &text[end..]))
}

/// Parses a size such as `512m`, `1.5G` or `64 KiB` into bytes. `base` is the number of bytes in
/// `1k`: Docker uses 1000 for log driver options and 1024 everywhere else.
pub fn parse_bytes(text: &str, base: u64) -> Option<u64> {
    let (number, unit) = decimal(text)?;
    let unit = unit.trim_start().to_ascii_lowercase();
    let prefix = unit.strip_suffix("ib").or(unit.strip_suffix('b')).unwrap_or(&unit);
    let (power, _) =
        (0..).zip(["", "k", "m", "g", "t", "p"]).find(|(_, known)| *known == prefix)?;
    Some((number * base.pow(power) as f64) as u64)
}

/// Reads a size in bytes. Zero means "not set".
pub fn bytes(field: &Field) -> Option<u64> {
    let bytes = field.parse_opt("a size such as 512m or 1g", |text| parse_bytes(text, 1024));
    bytes.filter(|bytes| *bytes > 0)
}

pub fn size(field: &Field) -> Option<ManifestValue> {
    Some(ManifestValue::literal(field, format_size(bytes(field)?)))
}

/// Parses a duration such as `1m30s` or `1.5h` into milliseconds, rounding up.
pub fn parse_duration_ms(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (mut rest, mut nanoseconds) = (text, 0.0);
    while !rest.is_empty() {
        let (number, after) = decimal(rest)?;
        rest = after.trim_start_matches(char::is_alphabetic);
        let unit: f64 = match &after[..after.len() - rest.len()] {
            "ns" => 1.0,
            "us" | "µs" | "μs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3_600e9,
            "d" => 86_400e9,
            "w" => 604_800e9,
            _ => return None,
        };
        nanoseconds += (number * unit).round();
    }
    Some((nanoseconds / 1e6).ceil() as u64)
}

pub fn duration_ms(field: &Field) -> Option<u64> {
    field.parse_opt("a duration with a unit, such as 10s or 1m30s", parse_duration_ms)
}

/// Converts the duration `ms`, which was read from `field`, to a manifest value. A duration outside
/// the range that bargee supports is clamped, with a warning.
pub fn duration(project: &Project, field: &Field, ms: u64, min_ms: u64) -> Option<ManifestValue> {
    let limited = ms.clamp(min_ms, MAX_MANIFEST_DURATION_MS);
    if limited != ms {
        let limit = format_ms(limited);
        project.warn(field, format_args!("is outside the supported range; using {limit}"));
    }
    let written = field.text("a duration").filter(|text| parse_ms(text) == Some(limited));
    Some(ManifestValue::literal(field, written.map_or_else(|| format_ms(limited), str::to_owned)))
}

/// Reads file permissions. As in Compose, a string is octal, and a YAML number is decimal unless it
/// begins with `0` or `0o`.
pub fn mode(field: &Field) -> Option<u32> {
    let is_string = matches!(&field.node.value, Value::Scalar(scalar) if scalar.quoted);
    field.parse_opt("file permissions such as 0440", |text| {
        let radix = if is_string || text.starts_with('0') { 8 } else { 10 };
        u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), radix).ok()
    })
}

/// Reads a command: a list of arguments, or a string that is split into words.
pub fn command(project: &Project, field: &Field) -> Option<Vec<String>> {
    if field.is_list() {
        return Some(items(field, |item| item.text("a string").map(str::to_owned)));
    }
    let (words, operator) = field.parse("a string or a list of strings", |text| {
        split_words(text).ok_or_else(|| "the command has an unclosed quote or escape".to_owned())
    })?;
    if let Some(operator) = operator {
        let message = format_args!(
            "the command does not run in a shell, so it ends at '{operator}', as in Docker \
             Compose; to run all of it, write [sh, -c, \"...\"]"
        );
        project.warn(field, message);
    }
    Some(words)
}

/// Splits a Compose command string into arguments. Stops at the first unquoted shell operator, such
/// as `|`, and returns that operator too. Returns `None` for an unclosed quote or escape.
///
/// Compose's rules differ from those of a POSIX shell, so a general-purpose crate would produce
/// other arguments: `#` starts no comment, `\n` and `\t` are escapes, a backslash also escapes any
/// character inside double quotes, and command substitutions are kept as part of one word.
pub fn split_words(text: &str) -> Option<(Vec<String>, Option<char>)> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the current quoted section or command substitution.
    let mut closing = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let kept = match (closing, c) {
            (_, '\\') if closing != Some('\'') => Some(match chars.next()? {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            (Some(end), _) if c == end => {
                closing = None;
                matches!(c, '`' | ')').then_some(c)
            }
            (Some(_), _) => Some(c),
            (None, ' ' | '\t' | '\r' | '\n') => {
                words.extend(word.take());
                continue;
            }
            (None, ';' | '&' | '|' | '<' | '>') => {
                // In `2>file`, the number belongs to the redirection.
                let is_descriptor = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
                words.extend(word.filter(|word| c != '>' || !is_descriptor(word)));
                return Some((words, Some(c)));
            }
            (None, '"' | '\'' | '`') => {
                closing = Some(c);
                (c == '`').then_some(c)
            }
            (None, '(') if word.as_ref().is_some_and(|word| word.ends_with('$')) => {
                closing = Some(')');
                Some(c)
            }
            (None, _) => Some(c),
        };
        word.get_or_insert_default().extend(kept);
    }
    words.extend(word);
    closing.is_none().then_some((words, None))
}
