//! Downloads one file and verifies its hash, resuming from the bytes that are already on disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

use ureq::http::StatusCode;

use super::client::{BodyStream, Client};
use super::error::{self, Result};
use super::listing::Part;
use super::{tree, verify};
use crate::domain::runtime::PullErrorReason;
use crate::domain::status::{ItemError, ItemErrorReason};
use crate::limits::ITEM_SYNC_BYTES;
use crate::os::cancel::Cancel;

const CHUNK_BYTES: usize = 64 << 10;

/// The download of one file.
pub(super) struct Transfer<'a> {
    pub client: &'a mut Client,
    pub part: &'a Part,
    /// The path of the partially downloaded file, which need not exist yet.
    pub path: &'a Path,
    pub cancel: &'a Cancel,
    /// Called with the number of bytes of the file that are on disk so far.
    pub progress: &'a mut dyn FnMut(u64),
}

impl Transfer<'_> {
    /// Downloads the rest of the file and verifies its hash. After a failure, the partial file is
    /// kept for the next attempt, unless the hash was wrong.
    pub fn run(mut self) -> Result<()> {
        let file = OpenOptions::new().read(true).append(true).create(true).open(self.path)?;
        let length = file.metadata()?.len();
        // A power cut can leave garbage in a partial file. If a resumed download has the wrong
        // hash, start again from the first byte before reporting that the registry sent bad data.
        let can_resume = (1..=self.part.size).contains(&length);
        if (can_resume && self.complete(&file, length)?) || self.complete(&file, 0)? {
            return Ok(());
        }
        fs::remove_file(self.path)?;
        let message = "the registry sent data that does not have the digest and size it announced";
        Err(error::new(ItemErrorReason::DigestMismatch, message))
    }

    /// Keeps the first `offset` bytes of `file` and downloads the rest. Returns false if the result
    /// is not the expected file, or if the registry cannot send that range.
    fn complete(&mut self, mut file: &File, offset: u64) -> Result<bool> {
        let size = self.part.size;
        let mut hasher = self.part.hasher();
        file.set_len(offset)?;
        (self.progress)(offset);
        // Hash the bytes on disk first, because an open request could time out during the hashing.
        verify::hash_file(self.path, &mut hasher, self.cancel)?;
        if offset == size {
            return Ok(self.part.matches(hasher));
        }
        let Some((body, mut length)) = self.request(offset)? else { return Ok(false) };
        if length != offset {
            file.set_len(0)?;
            hasher = self.part.hasher();
        }
        let mut synced_length = length;
        let mut body = body.take(size - length);
        let read_error = |cause: io::Error| error::network(cause.into());
        for_each_chunk(&mut body, self.cancel, read_error, &mut |chunk| {
            file.write_all(chunk)?;
            hasher.update(chunk);
            length += chunk.len() as u64;
            (self.progress)(length);
            if length - synced_length >= ITEM_SYNC_BYTES {
                synced_length = length;
                file.sync_data()?;
                // Another download or a container may have filled the disk since this download
                // began.
                tree::require_space(self.path, size - length)?;
            }
            Ok(())
        })?;
        if length < size {
            let message = format!("the response ended after {length} of {size} bytes");
            return Err(error::pull(PullErrorReason::Connect, message));
        }
        // Reading the end of the response makes the connection available for the next file.
        let has_more = body.into_inner().read(&mut [0]).is_ok_and(|count| count > 0);
        Ok(!has_more && self.part.matches(hasher))
    }

    /// Requests the file from `offset` on. Returns the response body and the offset at which it
    /// starts, which is 0 if the server ignores ranges. Returns `None` if the server sends another
    /// range, or a file of another size.
    fn request(&mut self, offset: u64) -> Result<Option<(BodyStream, u64)>> {
        let range = format!("bytes={offset}-");
        let headers = [("range", range.as_str())];
        let response = self.client.get(&self.part.url, if offset > 0 { &headers } else { &[] })?;
        let content_range = response.header("content-range").unwrap_or_default();
        let is_requested_range = content_range.starts_with(&format!("bytes {offset}-"));
        Ok(match response.status() {
            StatusCode::PARTIAL_CONTENT if is_requested_range => {
                Some((response.into_body()?, offset))
            }
            StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE => None,
            _ => {
                let has_size = response.content_length().map(|length| length == self.part.size);
                // The requested file may itself be a web page.
                let has_html_name = self.part.path().is_some_and(|path| path.contains(".htm"));
                if response.is_web_page() && !has_size.unwrap_or(has_html_name) {
                    return Err(error::web_page(response.url.authority()));
                }
                let body = response.into_body()?;
                has_size.unwrap_or(true).then_some((body, 0))
            }
        })
    }
}

/// Passes everything that `reader` yields to `consume`, in pieces of a fixed maximum size.
pub(super) fn for_each_chunk(
    reader: &mut dyn Read,
    cancel: &Cancel,
    read_error: fn(io::Error) -> ItemError,
    consume: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    while !cancel.is_cancelled() {
        match reader.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => consume(&buffer[..count])?,
            Err(cause) if cause.kind() == ErrorKind::Interrupted => {}
            Err(cause) => return Err(read_error(cause)),
        }
    }
    Err(error::canceled())
}
