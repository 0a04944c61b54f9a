//! Decodes manifests of kind `Model` and `Knowledge`, which declare models and knowledge bases.
//!
//! Their repository, revision and file patterns become parts of URLs and host paths, so these
//! fields are validated strictly.

use super::schema;
use super::validate_set::ParseContext;
use super::workload::decode::label;
use crate::domain::ids::{DnsLabel, Source};
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind, ItemSpec};
use crate::util::feature::Feature;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Decoder, Field, Members};

/// The error message for deploying a model or knowledge base, or a mount of one, to a cluster.
pub const NOT_IN_CLUSTER: &str = "is not supported in a cluster; deploy it to each node directly";

/// Maximum length of `spec.repo` in a `Model` or `Knowledge` manifest.
const MAX_REPO_BYTES: usize = 255;
/// Maximum length of `spec.revision` and `spec.format` in a `Model` or `Knowledge` manifest.
const MAX_WORD_BYTES: usize = 128;
/// Maximum number of entries in `spec.files` of a `Model` or `Knowledge` manifest.
const MAX_FILE_PATTERNS: usize = 256;
/// Maximum length of one entry in `spec.files` of a `Model` or `Knowledge` manifest.
const MAX_FILE_PATTERN_BYTES: usize = 512;
/// Maximum number of `*` in one entry of `spec.files`. Each one multiplies the cost of a match.
const MAX_FILE_PATTERN_STARS: usize = 6;

/// Decodes a manifest document of kind `Model` or `Knowledge`. `registry` decodes `spec.registry`,
/// whose form depends on the `apiVersion`. If the document is invalid, records a validation error
/// and returns `None`.
pub fn item(
    kind: ItemKind,
    document: &Members,
    context: &mut ParseContext,
    registry: impl Decoder<DnsLabel>,
) -> Option<CatalogItem> {
    require_feature(&document.get("kind")?)?;
    if context.is_cluster {
        let field = document.get("kind")?;
        return field.reject(format_args!("{} {NOT_IN_CLUSTER}", field.text("a kind")?));
    }
    let key = document.required("metadata", |field| {
        let members = field.members(&schema::ITEM_METADATA)?;
        let key = ItemKey { kind, name: members.required("name", label)? };
        context.claim_item(&members.get("name")?, &key).then_some(key)
    });
    let spec = document.required("spec", |field| spec(field, registry));
    let (key, spec) = (key?, spec?);
    Some(CatalogItem { key, spec, source: Source::Local, origin: None, controller_id: None })
}

/// Rejects `field` if this build has no models and knowledge bases.
pub fn require_feature(field: &Field) -> Option<()> {
    Feature::Catalog.require().map_or_else(|error| field.reject(error), Some)
}

fn spec(field: &Field, registry: impl Decoder<DnsLabel>) -> Option<ItemSpec> {
    let members = field.members(&schema::ITEM)?;
    let registry = members.required("registry", registry);
    let repo = members.required("repo", |field| field.parse("a repository", repo));
    let revision = members.or_default("revision", |field| field.parse("a revision", revision));
    let files = members.or_default("files", files);
    let format = members.or_default("format", |field| field.parse("a string", format));
    members.if_valid(ItemSpec { registry: registry?, repo: repo?, revision, files, format })
}

/// Returns true if `text` is a relative path that needs no escaping in a URL, and in which no
/// component begins with a dot.
fn is_plain_path(text: &str) -> bool {
    text.split('/').all(|component| {
        component.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
            && component.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
    })
}

fn repo(text: &str) -> Result<String, String> {
    if text.len() <= MAX_REPO_BYTES && is_plain_path(text) {
        return Ok(text.to_owned());
    }
    Err(must_be("a repository path without a host or tag, such as acme/detector", text))
}

/// Parses `spec.revision` of a model or knowledge base. An empty string selects the default:
/// `latest` in an OCI registry, and `main` on Hugging Face.
fn revision(text: &str) -> Result<Option<String>, String> {
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_valid = match text.strip_prefix("sha256:") {
        Some(hex) => hex.len() == 64 && hex.bytes().all(is_hex),
        None if text.is_empty() => return Ok(None),
        None => text.len() <= MAX_WORD_BYTES && is_plain_path(text),
    };
    if is_valid {
        return Ok(Some(text.to_owned()));
    }
    Err(must_be("a tag, a branch, a commit, or sha256: and 64 hexadecimal digits", text))
}

fn files(field: &Field) -> Option<Vec<String>> {
    let expected = r#"a list of paths or patterns such as [config.json, "*.onnx"]"#;
    let patterns = field.list_of(expected, |_, item| item.parse("a path", file_pattern))?;
    if patterns.len() > MAX_FILE_PATTERNS {
        return field.reject(format_args!("has more than {MAX_FILE_PATTERNS} entries"));
    }
    Some(patterns)
}

fn file_pattern(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= MAX_FILE_PATTERN_BYTES
        && !text.contains(|c: char| c.is_control() || c == '\\')
        && text.split('/').all(|component| !matches!(component, "" | "." | ".."));
    if !is_valid {
        return Err(must_be("a relative path without . or .., such as onnx/model.onnx", text));
    }
    if text.matches('*').count() > MAX_FILE_PATTERN_STARS {
        return Err(format!("{} has more than {MAX_FILE_PATTERN_STARS} asterisks", quoted(text)));
    }
    #[cfg(feature = "catalog")]
    if let Err(error) = glob::Pattern::new(text) {
        return Err(format!("{} is not a valid glob pattern: {}", quoted(text), error.msg));
    }
    Ok(text.to_owned())
}

/// Parses `spec.format` of a model or knowledge base. An empty string means that it is not set.
fn format(text: &str) -> Result<Option<String>, String> {
    if text.len() > MAX_WORD_BYTES || text.contains(char::is_control) {
        return Err(must_be("a short description such as gguf or onnx", text));
    }
    Ok((!text.is_empty()).then(|| text.to_owned()))
}
