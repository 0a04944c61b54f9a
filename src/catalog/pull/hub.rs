//! Lists the files of a repository on the Hugging Face Hub. A model comes from a model repository,
//! and a knowledge base from a dataset repository.

use glob::{MatchOptions, Pattern};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::error::{self, Result};
use super::listing::{BoundedList, Hash, Listing, Part, Placement, check_file_count, hex_digits};
use crate::domain::protocol::catalog::ItemPull;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::ItemKind;
use crate::domain::status::{ItemError, ItemErrorReason};
use crate::limits::{ITEM_LISTING_BYTES, ITEM_LISTING_PAGES, REGISTRY_METADATA_BYTES};
use crate::registry::client::Client;
use crate::registry::url::{Url, encode_path, encode_segment};
use crate::util::text::{join_limited, quoted, truncate};

const SHA1_DIGITS: usize = 40;

#[derive(Deserialize)]
struct Revision {
    sha: String,
}

#[derive(Deserialize)]
struct TreeEntry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    #[serde(default)]
    size: u64,
    oid: String,
    /// Set for a file stored in Git LFS. `oid` is then only the hash of the LFS pointer file.
    lfs: Option<LargeFile>,
}

#[derive(Deserialize)]
struct LargeFile {
    oid: String,
    size: u64,
}

/// Resolves `spec.revision` of a model or knowledge base to a Git commit, and returns the files
/// that `spec.files` selects from that commit.
pub(super) fn list(client: &mut Client, pull: &ItemPull) -> Result<Listing> {
    let repo = &pull.spec.repo;
    let (api, files) = match pull.key.kind {
        ItemKind::Model => (format!("api/models/{repo}"), repo.clone()),
        ItemKind::Knowledge => (format!("api/datasets/{repo}"), format!("datasets/{repo}")),
    };
    let revision = pull.spec.revision.as_deref().unwrap_or("main");
    let commit = resolve(client, &api, revision)
        .map_err(error::failed_to(format!("resolve revision {revision}")))
        .map_err(|error| explain_repository_type(error, pull))?;
    let patterns = pull.spec.files.iter().map(|text| Pattern::new(text).map_err(error::invalid));
    let patterns = patterns.collect::<Result<Vec<_>>>()?;
    let tree = client.url(&format!("{api}/tree/{commit}?recursive=true"))?;
    let entries = read_tree(client, tree, &patterns)
        .map_err(error::failed_to("list the repository's files"))
        .map_err(|error| explain_repository_type(error, pull))?;
    check_selection(&entries, &patterns)?;
    let parts = entries.into_iter().map(|entry| {
        let source = format!("{files}/resolve/{commit}/{}", encode_path(&entry.path));
        let (hash, size) = entry.hash_and_size()?;
        Ok(Part { source, hash, size, placement: Placement::File(entry.path) })
    });
    let parts = parts.collect::<Result<_>>()?;
    Ok(Listing { is_floating: commit != revision, revision: commit, parts })
}

/// Adds the type of repository that was looked for to an error that may mean that there is none.
/// The Hub answers anonymous requests for a missing repository with 401.
fn explain_repository_type(error: ItemError, pull: &ItemPull) -> ItemError {
    let ItemErrorReason::Pull(PullErrorReason::NotFound | PullErrorReason::Auth) = error.reason
    else {
        return error;
    };
    let (wanted, other, other_kind) = match pull.key.kind {
        ItemKind::Model => ("model", "dataset", "Knowledge"),
        ItemKind::Knowledge => ("dataset", "model", "Model"),
    };
    let repo = &pull.spec.repo;
    let hint = format!("looked for a {wanted} named {repo}; for a {other}, use kind: {other_kind}");
    error::new(error.reason, format_args!("{error} ({hint})"))
}

fn resolve(client: &mut Client, api: &str, revision: &str) -> Result<String> {
    if let Ok(commit) = hex_digits(revision, SHA1_DIGITS) {
        return Ok(commit);
    }
    let url = client.url(&format!("{api}/revision/{}", encode_segment(revision)))?;
    let Revision { sha } =
        parse_json(&client.get(&url, &[])?.into_bytes(REGISTRY_METADATA_BYTES)?)?;
    hex_digits(&sha, SHA1_DIGITS)
}

/// Reads all pages of the file list at `url`, and returns the files that match any of `patterns`,
/// or all files if there is no pattern.
fn read_tree(client: &mut Client, mut url: Url, patterns: &[Pattern]) -> Result<Vec<TreeEntry>> {
    let mut selected = Vec::new();
    let (mut received_bytes, mut selected_bytes) = (0, 0);
    for _ in 0..ITEM_LISTING_PAGES {
        let response = client.get(&url, &[])?;
        let next = response.next_page()?;
        let body = response.into_bytes(REGISTRY_METADATA_BYTES)?;
        received_bytes += body.len();
        let mut page = parse_json::<BoundedList<TreeEntry>>(&body)?.into_vec()?;
        page.retain(|entry| {
            entry.kind == "file"
                && (patterns.is_empty() || patterns.iter().any(|pattern| entry.matches(pattern)))
        });
        selected_bytes += page.iter().map(TreeEntry::text_bytes).sum::<usize>();
        if received_bytes > ITEM_LISTING_BYTES || selected_bytes as u64 > REGISTRY_METADATA_BYTES {
            return Err(error::invalid("the file list is too large"));
        }
        check_file_count(selected.len() + page.len())?;
        selected.extend(page);
        let Some(next) = next else { return Ok(selected) };
        url = next;
    }
    Err(error::invalid(format_args!("the file list has more than {ITEM_LISTING_PAGES} pages")))
}

/// Parses a JSON response. Invalid JSON is a retryable error, because a captive portal may have
/// answered instead of the registry.
fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|cause| {
        let cause = cause.to_string();
        let cause = truncate(&cause, 200);
        let message = format!("the registry's response is not the expected JSON: {cause}");
        error::new(ItemErrorReason::Other, message)
    })
}

fn check_selection(entries: &[TreeEntry], patterns: &[Pattern]) -> Result<()> {
    let is_unused = |pattern: &&Pattern| !entries.iter().any(|entry| entry.matches(pattern));
    if let Some(pattern) = patterns.iter().find(is_unused) {
        let pattern = quoted(pattern.as_str());
        return Err(error::invalid(format_args!("no file matches {pattern} in spec.files")));
    }
    // Several GGUF files are usually the same model in different precisions, and only one is
    // needed.
    let weights = entries.iter().filter(|entry| entry.path.to_lowercase().ends_with(".gguf"));
    let weights: Vec<String> = weights.map(|entry| quoted(&entry.path)).collect();
    if patterns.is_empty() && weights.len() > 1 {
        return Err(error::invalid(format_args!(
            "the repository has several GGUF files ({}); select those you need with spec.files",
            join_limited(&weights, 5)
        )));
    }
    Ok(())
}

impl TreeEntry {
    fn text_bytes(&self) -> usize {
        self.path.len() + self.oid.len() + self.lfs.as_ref().map_or(0, |large| large.oid.len())
    }

    fn matches(&self, pattern: &Pattern) -> bool {
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        self.path == pattern.as_str() || pattern.matches_with(&self.path, options)
    }

    fn hash_and_size(&self) -> Result<(Hash, u64)> {
        match &self.lfs {
            // The Hub lists the files of a gated repository to everyone, but masks their hashes.
            Some(large) if large.oid.starts_with('*') => Err(error::pull(
                PullErrorReason::Auth,
                "the repository is gated; use a Hugging Face token that has access to it",
            )),
            Some(large) => Ok((Hash::Sha256(hex_digits(&large.oid, 64)?), large.size)),
            None => Ok((Hash::GitBlob(hex_digits(&self.oid, SHA1_DIGITS)?), self.size)),
        }
    }
}
