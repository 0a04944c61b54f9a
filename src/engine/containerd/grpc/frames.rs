//! Encodes and decodes gRPC message framing: a one-byte compression flag, a four-byte big-endian
//! length, and then the message. Performs no I/O.

use bytes::{Buf, BufMut, Bytes, BytesMut};

const HEADER_BYTES: usize = 5;

/// Encodes a protobuf message and prepends the gRPC frame header.
pub(super) fn frame(message: &impl prost::Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + length);
    bytes.put_u8(0);
    // The message length always fits the 32-bit gRPC header: this client never builds a 4 GiB
    // message, and every server would reject one.
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    // Encoding the protobuf message cannot fail, because the buffer has enough capacity.
    let _ = message.encode(&mut bytes);
    bytes.freeze()
}

/// Extracts gRPC messages from a response body that arrives in arbitrary chunks.
#[derive(Debug)]
pub(super) struct FrameDecoder {
    buffer: BytesMut,
    limit: usize,
}

impl FrameDecoder {
    /// Creates a gRPC frame decoder that rejects messages longer than `limit` bytes.
    pub fn new(limit: usize) -> Self {
        Self { buffer: BytesMut::new(), limit }
    }

    /// Appends a chunk of a gRPC response body to the frame decoder's buffer.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    /// Returns the next complete gRPC message, or `None` if more data is needed. Fails with a
    /// description if the message is compressed or too long.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, String> {
        let [compressed, a, b, c, d, ..] = self.buffer[..] else { return Ok(None) };
        if compressed != 0 {
            return Err("the response is compressed, but compression was not requested".into());
        }
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
        if length > self.limit {
            return Err(format!(
                "the response has {length} bytes, but at most {} are allowed",
                self.limit
            ));
        }
        if self.buffer.len() - HEADER_BYTES < length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Returns true if no partial gRPC message is buffered.
    pub fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn framed(content: &[u8]) -> Vec<u8> {
        let length = u32::try_from(content.len()).unwrap().to_be_bytes();
        [&[0], &length[..], content].concat()
    }

    fn take_all(frames: &mut FrameDecoder) -> Vec<Bytes> {
        std::iter::from_fn(|| frames.next_message().unwrap()).collect()
    }

    proptest! {
        #[test]
        fn decodes_messages_across_any_chunk_boundaries(
            messages in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 0..6),
            cuts in prop::collection::vec(1..20_usize, 1..60),
        ) {
            let body: Vec<u8> = messages.iter().flat_map(|message| framed(message)).collect();
            let mut frames = FrameDecoder::new(40);
            let (mut rest, mut came, mut cuts) = (&body[..], Vec::new(), cuts.iter().cycle());
            while !rest.is_empty() {
                let (piece, after) = rest.split_at((*cuts.next().unwrap()).min(rest.len()));
                frames.push(piece);
                came.extend(take_all(&mut frames));
                rest = after;
            }
            prop_assert_eq!(came, messages);
            prop_assert!(frames.is_empty());
        }

        #[test]
        fn arbitrary_bytes_never_yield_oversized_message(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let mut frames = FrameDecoder::new(64);
            frames.push(&bytes);
            while let Ok(Some(message)) = frames.next_message() {
                prop_assert!(message.len() <= 64);
            }
        }
    }

    #[test]
    fn encoded_frames_round_trip() {
        let mut frames = FrameDecoder::new(100);
        frames.push(&frame(&"hello".to_owned()));
        let message = frames.next_message().unwrap().unwrap();
        assert_eq!(<String as prost::Message>::decode(message).unwrap(), "hello");
        frames.push(&frame(&String::new()));
        assert_eq!(frames.next_message().unwrap().unwrap(), Bytes::new());
        assert!(frames.is_empty() && frames.next_message().unwrap().is_none());
    }

    #[test]
    fn rejects_oversized_or_compressed_frame_at_header() {
        let mut frames = FrameDecoder::new(100);
        frames.push(&[0, 0xff, 0xff, 0xff, 0xff]);
        assert!(frames.next_message().unwrap_err().contains("4294967295 bytes"));
        let mut frames = FrameDecoder::new(100);
        frames.push(&[1, 0, 0, 0, 1, 7]);
        assert!(frames.next_message().unwrap_err().contains("compressed"));
    }
}
