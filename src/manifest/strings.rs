//! Parses the string fields of a manifest: image, paths, user, arguments and labels.

use std::collections::BTreeMap;

use crate::domain::runtime::container::label;
use crate::limits::MANIFEST_NAME_BYTES;
use crate::util::text::quoted;
use crate::yaml::field::Field;

const ARGUMENTS: &str = "a list of strings such as [sh, -c, \"sleep 10\"]";

/// Parses an image reference. Only common mistakes are rejected here, each with its own message.
/// New manifests are also checked against the full grammar, but stored ones are not.
pub fn image(field: &Field) -> Option<String> {
    let expected = "an image such as nginx:1.27 or registry.example/team/app:2";
    field.parse(expected, |text| match image_error(text) {
        None => Ok(text.to_owned()),
        Some(detail) => Err(format!("must be {expected}, found {}, {detail}", quoted(text))),
    })
}

fn image_error(text: &str) -> Option<&'static str> {
    if text.is_empty() {
        return Some("which is empty");
    }
    if text.chars().any(|c| c.is_whitespace() || c.is_control()) {
        return Some("but an image name cannot contain a space or control character");
    }
    if text.contains("://") {
        return Some("which is a URL");
    }
    let (name, digest) = text.split_once('@').unwrap_or((text, "sha256:"));
    // In an image reference, a colon before the last slash introduces the registry's port and not a
    // tag.
    let path_end = name.rfind('/').map_or(0, |slash| slash + 1);
    let (name, tag) = match name[path_end..].split_once(':') {
        Some((last, tag)) => (&name[..path_end + last.len()], tag),
        None => (name, "latest"),
    };
    if name.split('/').any(str::is_empty) || tag.is_empty() || !digest.contains(':') {
        return Some("but an image name cannot have an empty part");
    }
    // The first component of an image reference may be a registry host name, which may contain
    // uppercase letters, unlike the repository.
    let repository = name.split_once('/').map_or(name, |(_, rest)| rest);
    if repository.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Some("but an image repository must be lowercase");
    }
    None
}

/// Parses an absolute path.
pub fn absolute(field: &Field) -> Option<String> {
    field.parse_opt("an absolute path", |text| text.starts_with('/').then(|| text.to_owned()))
}

/// Parses `user` or `user:group`, each given by name or numeric ID.
pub fn user(field: &Field) -> Option<String> {
    field.parse_opt("a user or user:group, by name or numeric UID and GID", |text| {
        (text.split(':').count() <= 2 && text.split(':').all(is_single_word))
            .then(|| text.to_owned())
    })
}

/// Returns true if `text` is not empty and has no whitespace or control characters.
pub fn is_single_word(text: &str) -> bool {
    !text.is_empty() && !text.chars().any(|c| c.is_whitespace() || c.is_control())
}

/// Parses an image platform such as `linux/arm64`.
pub fn platform(field: &Field) -> Option<String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_plain);
    field.parse_opt("a platform such as linux/arm64 or linux/arm/v7", |text| {
        let is_valid = (2..=3).contains(&text.split('/').count()) && text.split('/').all(is_part);
        is_valid.then(|| text.to_owned())
    })
}

/// Parses `spec.runtime`, the engine's name for an OCI runtime.
pub fn runtime(field: &Field) -> Option<String> {
    field.parse_opt("the name of a runtime such as runsc", |text| {
        is_object_name(text).then(|| text.to_owned())
    })
}

/// Parses `spec.entrypoint`: the program and its first arguments. An empty list clears the
/// image's entrypoint.
pub fn entrypoint(field: &Field) -> Option<Vec<String>> {
    let parts = list(field, ARGUMENTS)?;
    if parts.first().is_some_and(String::is_empty) {
        return field
            .reject("the command begins with an empty string; the first part is the program");
    }
    Some(parts)
}

/// Parses a manifest field that holds a list of command arguments. A single string is rejected,
/// because splitting it would require shell quoting rules.
pub fn arguments(field: &Field) -> Option<Vec<String>> {
    let parts = list(field, ARGUMENTS)?;
    if parts.is_empty() {
        return field.reject("the argument list is empty; omit it to use the image's default");
    }
    Some(parts)
}

/// Parses a manifest field that holds a list of strings. All items are checked, even after an
/// error.
pub fn list(field: &Field, expected: &str) -> Option<Vec<String>> {
    field.list_of(expected, |_, item| item.text("a string").map(str::to_owned))
}

/// Returns true if `name` is a valid name for a volume or network.
pub fn is_object_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= MANIFEST_NAME_BYTES
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

/// Parses the user's `metadata.labels`.
pub fn labels(field: &Field) -> Option<BTreeMap<String, String>> {
    field.map_of("a mapping of labels to values", label_error, |value| {
        value.text("a string, number or boolean").map(str::to_owned)
    })
}

/// Returns an error message if `key` is not a valid key for a user's label.
pub fn label_error(key: &str) -> Option<String> {
    if key.starts_with(label::PREFIX) {
        return Some("the label uses the reserved prefix bargee.".to_owned());
    }
    name_error(key)
}

/// Returns an error message if `name` is not a valid label key or environment variable name.
pub fn name_error(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("the label or variable has an empty name".to_owned());
    }
    if name.len() > MANIFEST_NAME_BYTES {
        return Some(format!(
            "the label or variable has a name of more than {MANIFEST_NAME_BYTES} bytes"
        ));
    }
    name.chars()
        .any(char::is_control)
        .then(|| "the label or variable has a control character in its name".to_owned())
}
