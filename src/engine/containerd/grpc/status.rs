//! Parses the result of a gRPC call from the `grpc-status` and `grpc-message` headers. Performs no
//! I/O.

use http::HeaderMap;

use crate::limits::MAX_ENGINE_MESSAGE_BYTES;

/// The gRPC status codes that the containerd client handles specifically.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// gRPC code 1: the call was canceled by the client, or by a server that is shutting down.
    Cancelled,
    /// gRPC code 2: any error for which containerd has no specific code, which is most of them.
    Unknown,
    /// gRPC code 3: the request is invalid.
    InvalidArgument,
    /// gRPC code 4: the call's deadline expired on the server.
    DeadlineExceeded,
    /// gRPC code 5: the requested object does not exist.
    NotFound,
    /// gRPC code 6: the object to create already exists.
    AlreadyExists,
    /// gRPC code 7: the caller is not allowed to perform the operation.
    PermissionDenied,
    /// gRPC code 9: the object's current state does not allow the operation.
    FailedPrecondition,
    /// gRPC code 12: the server does not have this method or service.
    Unimplemented,
    /// gRPC code 14: the server is temporarily unavailable.
    Unavailable,
    /// Any other gRPC status code.
    Other(u32),
}

/// A gRPC status other than OK.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    pub code: Code,
    /// The gRPC server's error message, truncated to a maximum length.
    pub message: String,
}

impl Code {
    fn new(number: u32) -> Self {
        match number {
            1 => Self::Cancelled,
            2 => Self::Unknown,
            3 => Self::InvalidArgument,
            4 => Self::DeadlineExceeded,
            5 => Self::NotFound,
            6 => Self::AlreadyExists,
            7 => Self::PermissionDenied,
            9 => Self::FailedPrecondition,
            12 => Self::Unimplemented,
            14 => Self::Unavailable,
            other => Self::Other(other),
        }
    }
}

/// Parses the gRPC status from response headers or trailers. Returns `None` if they contain no
/// valid `grpc-status`.
pub(super) fn parse(headers: &HeaderMap) -> Option<Result<(), Status>> {
    let number = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    if number == 0 {
        return Some(Ok(()));
    }
    let message = headers.get("grpc-message").map_or(&b""[..], |value| value.as_bytes());
    Some(Err(Status { code: Code::new(number), message: decode_message(message) }))
}

/// Percent-decodes a `grpc-message` header value and truncates it to a maximum length.
fn decode_message(encoded: &[u8]) -> String {
    let decoded = percent_encoding::percent_decode(encoded).take(MAX_ENGINE_MESSAGE_BYTES);
    String::from_utf8_lossy(&decoded.collect::<Vec<u8>>()).into_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn parses_status_code_and_message() {
        assert_eq!(parse(&headers(&[])), None);
        assert_eq!(parse(&headers(&[("grpc-status", "x")])), None);
        assert_eq!(
            parse(&headers(&[("grpc-status", "0"), ("grpc-message", "fine")])),
            Some(Ok(()))
        );
        let status =
            parse(&headers(&[("grpc-status", "5"), ("grpc-message", "no %22x%22%0A%C3%A5")]));
        let Some(Err(Status { code, message })) = status else { panic!("{status:?}") };
        assert_eq!((code, message.as_str()), (Code::NotFound, "no \"x\"\nå"));
    }

    #[test]
    fn keeps_invalid_escapes_and_truncates_long_messages() {
        for malformed in ["%", "%4", "100%", "%zz", "a%+1b"] {
            assert_eq!(decode_message(malformed.as_bytes()), malformed);
        }
        assert_eq!(decode_message(b"%ff"), "\u{fffd}");
        assert_eq!(decode_message(&[b'x'; 10_000]).len(), MAX_ENGINE_MESSAGE_BYTES);
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_does_not_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..100),
        ) {
            decode_message(&bytes);
        }
    }
}
