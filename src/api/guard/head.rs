//! The head of a request. Whatever two readers could understand in two ways is refused (RFC 9112,
//! sections 6 and 11). Pure.

use httparse::{EMPTY_HEADER, Header, Status};

use crate::api::reply::{ApiError, Code};
use crate::limits::{HEAD_BYTES, HEADERS};

/// All that is kept of a head.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Head {
    /// As it was sent.
    pub method: String,
    /// Path and query, in visible ASCII.
    pub target: String,
    /// HTTP/1.0, which has no chunks.
    pub is_old: bool,
    /// No other request follows.
    pub closes: bool,
    /// How the end of the body is known.
    pub length: Length,
    /// The body is said to be JSON.
    pub is_json: bool,
    /// The body is held back until the server asks for it.
    pub expects_continue: bool,
    /// The client asks for the connection itself.
    pub upgrades: bool,
    /// A browser says that a page had it sent.
    pub is_from_page: bool,
    /// `Host`.
    pub host: Option<String>,
    /// `Authorization`.
    pub authorization: Option<String>,
}

/// The length of a body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Length {
    /// So many bytes.
    Fixed(u64),
    /// Each chunk says its own.
    Chunked,
}

/// The head at the beginning of `bytes`, and how long it is; `None`: it is not whole yet.
///
/// # Errors
/// It is too long, malformed or ambiguous.
pub fn parse(bytes: &[u8]) -> Result<Option<(Head, usize)>, ApiError> {
    let too_large = || {
        let text = format!("the head of a request may have {HEADERS} lines and {HEAD_BYTES} bytes");
        ApiError::new(Code::HeadTooLarge, text)
    };
    let mut headers = [EMPTY_HEADER; HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let end = match request.parse(&bytes[..bytes.len().min(HEAD_BYTES)]) {
        Ok(Status::Complete(end)) => end,
        Ok(Status::Partial) if bytes.len() < HEAD_BYTES => return Ok(None),
        Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Err(too_large()),
        Err(error) => return Err(ApiError::invalid(format!("this is not HTTP/1.1: {error}"))),
    };
    let mut lines = bytes[..end].split_inclusive(|byte| *byte == b'\n');
    if !lines.all(|line| line.ends_with(b"\r\n")) {
        return Err(ApiError::invalid("each line of the head must end in CR LF"));
    }
    let target = request.path.unwrap_or_default();
    if !target.starts_with('/') || !target.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(ApiError::invalid("the target must be a path, percent-encoded"));
    }
    let method = request.method.unwrap_or_default();
    head(method, target, request.version == Some(0), request.headers).map(|head| Some((head, end)))
}

fn head(method: &str, target: &str, is_old: bool, headers: &[Header]) -> Result<Head, ApiError> {
    let one = |name| only(headers, name);
    let host = one("Host")?;
    if host.is_none() && !is_old {
        return Err(ApiError::invalid("the header Host is missing"));
    }
    let length = length(one("Content-Length")?, one("Transfer-Encoding")?, is_old)?;
    if length != Length::Fixed(0) && matches!(method, "GET" | "HEAD" | "DELETE") {
        return Err(ApiError::invalid(format!("a {method} has no body")));
    }
    let has = |list: Option<&str>, word: &str| {
        list.is_some_and(|list| list.split([',', ';']).any(|w| w.trim().eq_ignore_ascii_case(word)))
    };
    let (connection, site) = (one("Connection")?, one("Sec-Fetch-Site")?);
    Ok(Head {
        method: method.to_owned(),
        target: target.to_owned(),
        is_old,
        closes: is_old || has(connection, "close"),
        length,
        is_json: has(one("Content-Type")?, "application/json"),
        expects_continue: !is_old && has(one("Expect")?, "100-continue"),
        upgrades: !is_old && has(connection, "upgrade") && has(one("Upgrade")?, "tcp"),
        // `none`: somebody typed the address.
        is_from_page: one("Origin")?.is_some() || site.is_some_and(|site| site != "none"),
        host: host.map(str::to_owned),
        authorization: one("Authorization")?.map(str::to_owned),
    })
}

/// The value of a header that counts, and so may be there once.
fn only<'a>(headers: &[Header<'a>], name: &str) -> Result<Option<&'a str>, ApiError> {
    let mut found = headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
    let Some(first) = found.next() else { return Ok(None) };
    if found.next().is_some() {
        return Err(ApiError::invalid(format!("the header {name} is there twice")));
    }
    match std::str::from_utf8(first.value) {
        Ok(value) if value.is_ascii() => Ok(Some(value)),
        _ => Err(ApiError::invalid(format!("the header {name} must be ASCII"))),
    }
}

fn length(length: Option<&str>, coding: Option<&str>, is_old: bool) -> Result<Length, ApiError> {
    let wrong = match (length, coding) {
        (None, None) => return Ok(Length::Fixed(0)),
        (None, Some(coding)) if coding.eq_ignore_ascii_case("chunked") && !is_old => {
            return Ok(Length::Chunked);
        }
        (Some(digits), None)
            if !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit()) =>
        {
            return Ok(Length::Fixed(digits.parse().unwrap_or(u64::MAX)));
        }
        (Some(_), None) => "Content-Length must be digits",
        (None, Some(_)) => "Transfer-Encoding must be chunked, and needs HTTP/1.1",
        (Some(_), Some(_)) => "Content-Length and Transfer-Encoding exclude each other",
    };
    Err(ApiError::invalid(wrong))
}
