//! The compression formats of image layers.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;

use super::error::{self, Result};
use crate::util::text::quoted;

/// How the tar archive of a layer is compressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Compression {
    /// A plain tar archive.
    None,
    /// gzip, which almost all images use.
    Gzip,
    /// Zstandard. Decoding takes as much memory as the publisher chose, up to 128 MiB.
    Zstd,
}

impl Compression {
    /// Returns the compression of a layer with an OCI or Docker media type. Fails for other types,
    /// such as encrypted layers.
    pub fn of(media_type: &str) -> Result<Self> {
        match media_type.rsplit_once(".tar").map(|(_, suffix)| suffix) {
            Some("") => Ok(Self::None),
            Some("+gzip" | ".gzip") => Ok(Self::Gzip),
            Some("+zstd" | ".zstd") => Ok(Self::Zstd),
            _ => Err(error::invalid(format_args!(
                "layers of type {} are not supported; use tar, tar+gzip or tar+zstd",
                quoted(media_type)
            ))),
        }
    }

    /// Returns a reader of the tar archive in `layer`. The caller must bound the output.
    pub fn decompress<'a>(self, layer: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self {
            Self::None => Box::new(layer),
            Self::Gzip => Box::new(MultiGzDecoder::new(layer)),
            Self::Zstd => Box::new(zstd::Decoder::new(layer)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_type_names_the_compression() {
        for (suffix, expected) in [
            ("oci.image.layer.v1.tar", Some(Compression::None)),
            ("docker.image.rootfs.diff.tar.gzip", Some(Compression::Gzip)),
            ("oci.image.layer.v1.tar+zstd", Some(Compression::Zstd)),
            ("oci.image.layer.v1.tar+gzip+encrypted", None),
            ("in-toto+json", None),
        ] {
            assert_eq!(Compression::of(&format!("application/vnd.{suffix}")).ok(), expected);
        }
    }
}
