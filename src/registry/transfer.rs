//! Downloads one file and verifies its hash. The download continues from the bytes that are already
//! on disk, and reconnects by itself as long as that makes progress.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use ureq::http::StatusCode;

use super::client::{BodyStream, Client};
use super::error::{self, Error, ErrorKind, Result};
use super::staged::StagedFile;
use crate::domain::runtime::PullErrorReason::{Connect, Dns, Stalled};
use crate::limits::{DOWNLOAD_MIN_PROGRESS_BYTES, DOWNLOAD_OUTAGE_MS, DOWNLOAD_RETRY_MAX_DELAY_MS};
use crate::os::cancel::Cancel;
use crate::os::clock;

const CHUNK_BYTES: usize = 64 << 10;

/// A hash in progress, together with the value that it must reach.
pub(crate) trait Checksum: Clone {
    fn update(&mut self, bytes: &[u8]);
    fn matches(self) -> bool;
}

/// The download of one file.
pub(crate) struct Transfer<'a, C> {
    pub client: &'a mut Client,
    /// The file's URL, relative to the registry's.
    pub source: &'a str,
    pub size: u64,
    /// The checksum before the file's first byte.
    pub checksum: C,
    /// True if the file may itself be a web page.
    pub may_be_html: bool,
    /// The path of the partially downloaded file, which need not exist yet.
    pub path: &'a Path,
    /// Called with the number of bytes of the file that are on disk so far.
    pub progress: &'a mut dyn FnMut(u64),
}

impl<C: Checksum> Transfer<'_, C> {
    /// Downloads the rest of the file, verifies its hash and syncs it. After a failure, the partial
    /// file is kept for the next attempt, unless the hash was wrong.
    pub fn run(mut self) -> Result<()> {
        let mut file = StagedFile::open(self.path, self.size)?;
        // The bytes on disk may be damaged. If a resumed download has the wrong hash, start again
        // from the first byte before reporting that the registry sent bad data.
        let is_resumed = file.length() > 0;
        let mut is_complete = self.complete(&mut file)?;
        if !is_complete && is_resumed {
            file.truncate(0)?;
            is_complete = self.complete(&mut file)?;
        }
        if is_complete {
            return Ok(file.finish()?);
        }
        file.remove()?;
        Err(error::digest_mismatch())
    }

    /// Downloads what `file` lacks. Returns false if the result is not the expected file.
    fn complete(&mut self, file: &mut StagedFile) -> Result<bool> {
        (self.progress)(file.length());
        // Hash the bytes on disk first, because an open request could time out during the hashing.
        let mut checksum = self.checksum.clone();
        for_each_chunk(&mut File::open(self.path)?, self.client.cancel(), Error::from, |chunk| {
            checksum.update(chunk);
            Ok(())
        })?;
        let mut retries = Retries::new(file.length(), clock::boot_ms());
        while file.length() < self.size {
            let error = match self.receive(file, &mut checksum, &mut retries) {
                Ok(true) => break,
                Ok(false) => return Ok(false),
                Err(error) => error,
            };
            let Some(delay_ms) = retries.delay_ms(error.kind, file.length(), clock::boot_ms())
            else {
                // A failed sync loses at most the bytes since the last one.
                let _ = file.sync();
                return Err(error);
            };
            log::debug!("resuming {} at byte {}: {error}", self.source, file.length());
            self.client.wait(Duration::from_millis(delay_ms))?;
        }
        Ok(checksum.matches())
    }

    /// Requests the rest of the file and appends it. Returns false if it has another size.
    fn receive(
        &mut self,
        file: &mut StagedFile,
        checksum: &mut C,
        retries: &mut Retries,
    ) -> Result<bool> {
        let size = self.size;
        let Some((body, offset)) = self.request(file.length())? else { return Ok(false) };
        if offset != file.length() {
            file.truncate(0)?;
            *checksum = self.checksum.clone();
            retries.has_restarted = true;
        }
        let mut body = body.take(size - offset);
        let read_error = |cause: io::Error| error::network(cause.into());
        for_each_chunk(&mut body, self.client.cancel(), read_error, |chunk| {
            file.append(chunk)?;
            checksum.update(chunk);
            (self.progress)(file.length());
            Ok(())
        })?;
        if file.length() < size {
            let message = format!("the response ended after {} of {size} bytes", file.length());
            return Err(error::pull(Connect, message));
        }
        // Reading the end of the response makes the connection available for the next file.
        Ok(!body.into_inner().read(&mut [0]).is_ok_and(|count| count > 0))
    }

    /// Requests the file from `offset` on. Returns the response body and the offset at which it
    /// starts, which is 0 if the server ignores or mishandles ranges. Returns `None` if the server
    /// has a file of another size.
    fn request(&mut self, offset: u64) -> Result<Option<(BodyStream, u64)>> {
        let (url, range) = (self.client.url(self.source)?, format!("bytes={offset}-"));
        let headers = [("range", range.as_str())];
        let response = self.client.get(&url, if offset > 0 { &headers } else { &[] })?;
        let content_range = response.header("content-range").unwrap_or_default();
        let is_requested_range = content_range.starts_with(&format!("bytes {offset}-"));
        match response.status() {
            StatusCode::PARTIAL_CONTENT if is_requested_range => {
                Ok(Some((response.into_body()?, offset)))
            }
            StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE => {
                drop(response);
                if offset > 0 { self.request(0) } else { Ok(None) }
            }
            _ => {
                let has_size = response.content_length().map(|length| length == self.size);
                if response.is_web_page() && !has_size.unwrap_or(self.may_be_html) {
                    return Err(error::web_page(response.url.authority()));
                }
                let body = response.into_body()?;
                Ok(has_size.unwrap_or(true).then_some((body, 0)))
            }
        }
    }
}

/// Decides whether a download sends another request after one has failed. If not, its caller shows
/// the error and tries again later, which loses nothing either.
struct Retries {
    /// The greatest length that the file has had.
    furthest: u64,
    /// The file's length and the time when it last made real progress.
    milestone: (u64, u64),
    /// True once the download has made real progress, and so an outage is worth waiting out.
    has_progressed: bool,
    /// True if the server could not resume, so that every attempt begins at the first byte.
    has_restarted: bool,
    /// The number of failed requests since the last new byte.
    failures: u32,
}

impl Retries {
    fn new(length: u64, now_ms: u64) -> Self {
        let milestone = (length, now_ms);
        Self {
            furthest: length,
            milestone,
            has_progressed: false,
            has_restarted: false,
            failures: 0,
        }
    }

    /// Records a failure that left the file with `length` bytes. Returns the delay before the next
    /// request, or `None` to give up.
    fn delay_ms(&mut self, kind: ErrorKind, length: u64, now_ms: u64) -> Option<u64> {
        if length >= self.milestone.0 + DOWNLOAD_MIN_PROGRESS_BYTES as u64 {
            (self.milestone, self.has_progressed) = ((length, now_ms), true);
        }
        self.failures = if length > self.furthest { 0 } else { self.failures + 1 };
        self.furthest = self.furthest.max(length);
        let is_futile = std::mem::take(&mut self.has_restarted) && self.failures > 0;
        if is_futile || now_ms >= self.milestone.1 + DOWNLOAD_OUTAGE_MS {
            return None;
        }
        match kind {
            // One failure without new bytes may only mean that a kept connection was dead.
            ErrorKind::Pull(Connect) if self.failures <= 1 => Some(0),
            ErrorKind::Pull(Connect | Dns | Stalled) if self.has_progressed => {
                Some((250 << self.failures.min(16)).min(DOWNLOAD_RETRY_MAX_DELAY_MS))
            }
            _ => None,
        }
    }
}

/// Passes everything that `reader` yields to `consume`, in pieces of a fixed maximum size.
pub(crate) fn for_each_chunk<E: From<Error>>(
    reader: &mut dyn Read,
    cancel: &Cancel,
    read_error: fn(io::Error) -> E,
    mut consume: impl FnMut(&[u8]) -> std::result::Result<(), E>,
) -> std::result::Result<(), E> {
    let mut buffer = vec![0; CHUNK_BYTES];
    while !cancel.is_cancelled() {
        match reader.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => consume(&buffer[..count])?,
            Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
            Err(_) if cancel.is_cancelled() => break,
            Err(cause) => return Err(read_error(cause)),
        }
    }
    Err(error::canceled().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::runtime::PullErrorReason::Auth;

    const BROKEN: ErrorKind = ErrorKind::Pull(Connect);

    /// Returns the time at which a download gives up if each request fails at once, after adding
    /// `gain` bytes to the `length` that the first one brought.
    fn gives_up_at(mut length: u64, gain: u64) -> Option<u64> {
        let (mut retries, mut now_ms) = (Retries::new(0, 0), 0);
        for _ in 0..10_000 {
            let Some(delay_ms) = retries.delay_ms(BROKEN, length, now_ms) else {
                return Some(now_ms);
            };
            (length, now_ms) = (length + gain, now_ms + delay_ms + 100);
        }
        None
    }

    #[test]
    fn download_outlasts_resets_and_a_gap_but_not_a_dead_registry() {
        assert_eq!(gives_up_at(0, 10_000), None);
        assert!(gives_up_at(1 << 20, 0).unwrap() > 90_000 + DOWNLOAD_RETRY_MAX_DELAY_MS);
        assert_eq!(gives_up_at(0, 0), Some(100));
        assert_eq!(gives_up_at(0, 1), Some(DOWNLOAD_OUTAGE_MS));
        assert_eq!(Retries::new(0, 0).delay_ms(ErrorKind::Pull(Auth), 1 << 20, 0), None);
    }

    #[test]
    fn server_without_ranges_is_not_asked_for_the_same_bytes_again_and_again() {
        let mut retries = Retries::new(0, 0);
        assert_eq!(retries.delay_ms(BROKEN, 1 << 20, 0), Some(0));
        retries.has_restarted = true;
        assert_eq!(retries.delay_ms(BROKEN, 1 << 20, 1), None);
    }
}
