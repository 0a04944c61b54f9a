//! Writes YAML for people to read.

use std::io;

use serde_transcode::Transcoder;

/// Converts `json` to YAML, keeping the order of keys. Fails if `json` is invalid.
pub(crate) fn from_json(json: &str) -> io::Result<String> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let data = Transcoder::new(&mut deserializer);
    // Keep each YAML value on one line, so that the output can be searched with grep.
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(&data, options).map_err(io::Error::other)
}
