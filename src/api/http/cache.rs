//! Conditional requests and compression, which keep the dashboard usable on a slow link.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};

use super::head::RequestHead;
use super::response::{NOT_MODIFIED, Reply};

/// Returns a response with `text` and its `ETag`, compressed if the client accepts gzip. Returns
/// 304 without a body if the client already has this text.
pub fn conditional_reply(request: &RequestHead, content_type: &'static str, text: &str) -> Reply {
    let hash: String =
        Sha256::digest(text)[..12].iter().map(|byte| format!("{byte:02x}")).collect();
    // The tag is weak because the compressed and the uncompressed response share it.
    let headers = vec![("ETag", format!("W/\"{hash}\"")), ("Vary", "Accept-Encoding".to_owned())];
    let mut reply = Reply { status: 200, content_type, body: Vec::new(), headers };
    if request.if_none_match.as_ref().is_some_and(|tags| tags.contains(&hash)) {
        reply.status = NOT_MODIFIED;
    } else if request.accepts_gzip {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let compressed = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
        reply.body = compressed.expect("writing to memory should not fail");
        reply.headers.push(("Content-Encoding", "gzip".to_owned()));
    } else {
        reply.body = text.into();
    }
    reply
}
