//! The head of a request. Whatever two readers could understand in two ways is refused (RFC 9112,
//! sections 6 and 11). Pure.

use httparse::{EMPTY_HEADER, Header, Status};

use crate::api::reply::{ApiError, Code};
use crate::limits::{HEAD_BYTES, MAX_HEADERS};

/// All that is kept of a head.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestHead {
    /// As it was sent.
    pub method: String,
    /// Path and query, in visible ASCII.
    pub target: String,
    /// HTTP/1.0, which has no chunks.
    pub is_http_1_0: bool,
    /// No other request follows.
    pub closes_connection: bool,
    /// How the end of the body is known.
    pub length: BodyLength,
    /// The body is said to be JSON.
    pub is_json: bool,
    /// The body is held back until the server asks for it.
    pub expects_continue: bool,
    /// The client asks for the connection itself.
    pub wants_upgrade: bool,
    /// A browser says that a page had it sent.
    pub is_from_web_page: bool,
    /// `Host`.
    pub host: Option<String>,
    /// `Authorization`.
    pub authorization: Option<String>,
}

/// The length of a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyLength {
    /// So many bytes.
    Fixed(u64),
    /// Each chunk says its own.
    Chunked,
}

/// The head at the beginning of `bytes`, and how long it is; `None`: it is not whole yet.
///
/// # Errors
/// It is too long, malformed or ambiguous.
pub fn parse(bytes: &[u8]) -> Result<Option<(RequestHead, usize)>, ApiError> {
    let too_large = || {
        let text = format!(
            "request head exceeds the limit of {MAX_HEADERS} headers or {HEAD_BYTES} bytes"
        );
        ApiError::new(Code::HeadTooLarge, text)
    };
    let mut headers = [EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let end = match request.parse(&bytes[..bytes.len().min(HEAD_BYTES)]) {
        Ok(Status::Complete(end)) => end,
        Ok(Status::Partial) if bytes.len() < HEAD_BYTES => return Ok(None),
        Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Err(too_large()),
        Err(error) => return Err(ApiError::invalid(format!("invalid HTTP/1.1 request: {error}"))),
    };
    let mut lines = bytes[..end].split_inclusive(|byte| *byte == b'\n');
    if !lines.all(|header_line| header_line.ends_with(b"\r\n")) {
        return Err(ApiError::invalid("each line of the request head must end in CRLF"));
    }
    let target = request.path.unwrap_or_default();
    if !target.starts_with('/') || !target.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(ApiError::invalid("request target must be a percent-encoded path"));
    }
    let method = request.method.unwrap_or_default();
    build_head(method, target, request.version == Some(0), request.headers)
        .map(|head| Some((head, end)))
}

fn build_head(
    method: &str,
    target: &str,
    is_http_1_0: bool,
    headers: &[Header],
) -> Result<RequestHead, ApiError> {
    let header = |name| unique_header(headers, name);
    let host = header("Host")?;
    if host.is_none() && !is_http_1_0 {
        return Err(ApiError::invalid("missing Host header"));
    }
    let length = length(header("Content-Length")?, header("Transfer-Encoding")?, is_http_1_0)?;
    if length != BodyLength::Fixed(0) && matches!(method, "GET" | "HEAD" | "DELETE") {
        return Err(ApiError::invalid(format!("a {method} request must not have a body")));
    }
    let has_token = |list: Option<&str>, token: &str| {
        list.is_some_and(|list| {
            list.split([',', ';']).any(|w| w.trim().eq_ignore_ascii_case(token))
        })
    };
    let (connection, site) = (header("Connection")?, header("Sec-Fetch-Site")?);
    Ok(RequestHead {
        method: method.to_owned(),
        target: target.to_owned(),
        is_http_1_0,
        closes_connection: is_http_1_0 || has_token(connection, "close"),
        length,
        is_json: has_token(header("Content-Type")?, "application/json"),
        expects_continue: !is_http_1_0 && has_token(header("Expect")?, "100-continue"),
        wants_upgrade: !is_http_1_0
            && has_token(connection, "upgrade")
            && has_token(header("Upgrade")?, "tcp"),
        // `none`: somebody typed the address.
        is_from_web_page: header("Origin")?.is_some() || site.is_some_and(|site| site != "none"),
        host: host.map(str::to_owned),
        authorization: header("Authorization")?.map(str::to_owned),
    })
}

/// The value of a header that counts, and so may be there once.
fn unique_header<'a>(headers: &[Header<'a>], name: &str) -> Result<Option<&'a str>, ApiError> {
    let mut found = headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
    let Some(first) = found.next() else { return Ok(None) };
    if found.next().is_some() {
        return Err(ApiError::invalid(format!("duplicate {name} header")));
    }
    match std::str::from_utf8(first.value) {
        Ok(value) if value.is_ascii() => Ok(Some(value)),
        _ => Err(ApiError::invalid(format!("{name} header must be ASCII"))),
    }
}

fn length(
    length: Option<&str>,
    coding: Option<&str>,
    is_http_1_0: bool,
) -> Result<BodyLength, ApiError> {
    let message = match (length, coding) {
        (None, None) => return Ok(BodyLength::Fixed(0)),
        (None, Some(coding)) if coding.eq_ignore_ascii_case("chunked") && !is_http_1_0 => {
            return Ok(BodyLength::Chunked);
        }
        (Some(digits), None)
            if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) =>
        {
            return Ok(BodyLength::Fixed(digits.parse().unwrap_or(u64::MAX)));
        }
        (Some(_), None) => "Content-Length must contain only digits",
        (None, Some(_)) => "Transfer-Encoding must be chunked and requires HTTP/1.1",
        (Some(_), Some(_)) => "Content-Length and Transfer-Encoding are mutually exclusive",
    };
    Err(ApiError::invalid(message))
}
