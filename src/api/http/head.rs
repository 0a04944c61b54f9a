//! Parses HTTP request heads (request line and headers) without doing I/O. Rejects anything that
//! two parsers could interpret differently, to prevent request smuggling (RFC 9112, sections 6 and
//! 11).

use httparse::{EMPTY_HEADER, Header, Status};

use crate::api::error::{ApiError, ApiResult, Code};
use crate::limits::{HEAD_BYTES, MAX_HEADERS};

/// The parts of an HTTP request line and headers that the API uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestHead {
    /// The HTTP method, exactly as the client sent it.
    pub method: String,
    /// The request's path and query string, in printable ASCII.
    pub target: String,
    /// Whether the request uses HTTP/1.0, which does not support chunked encoding.
    pub is_http_1_0: bool,
    /// The names and values of all headers, except those that are not ASCII.
    pub headers: Vec<(String, String)>,
    /// Whether the connection closes after this request.
    pub closes_connection: bool,
    /// How the length of the request body is determined, from `Content-Length` or
    /// `Transfer-Encoding`.
    pub length: BodyLength,
    /// Whether the `Content-Type` header is `application/json`.
    pub is_json: bool,
    /// Whether the client waits for `100 Continue` before it sends the body.
    pub expects_continue: bool,
    /// Whether the client asked to upgrade the connection to a raw TCP stream.
    pub wants_upgrade: bool,
    /// The web page that made the request, if any.
    pub initiator: Initiator,
    /// The `Host` header, which only HTTP/1.0 requests may omit.
    pub host: Option<String>,
    /// The `Authorization` header, including its scheme.
    pub authorization: Option<String>,
    /// The values of all `Cookie` headers, separated by semicolons.
    pub cookies: String,
    /// The `X-CSRF-Token` header, which the dashboard's script sends.
    pub csrf_token: Option<String>,
    /// The `If-None-Match` header.
    pub if_none_match: Option<String>,
    /// Whether the `Accept-Encoding` header lists gzip.
    pub accepts_gzip: bool,
}

/// The web page that made a request, according to the `Origin` and `Sec-Fetch-Site` headers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Initiator {
    /// No header names a web page. Browsers also omit both headers from some GET requests over
    /// plain HTTP.
    NoWebPage,
    /// A page from the host and port that the request is sent to.
    SameOrigin,
    /// Any other page, even one from another port of the same host.
    OtherOrigin,
}

/// How the length of a request body is determined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyLength {
    /// The request body has exactly this many bytes.
    Fixed(u64),
    /// The request body uses chunked transfer encoding.
    Chunked,
}

/// Parses the request head at the start of `bytes` and returns it with its length in bytes, or
/// `None` if it is still incomplete. Fails if the head is too large, malformed or ambiguous.
pub fn parse(bytes: &[u8]) -> ApiResult<Option<(RequestHead, usize)>> {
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
) -> ApiResult<RequestHead> {
    let header = |name| unique_header(headers, name);
    let host = header("Host")?;
    if host.is_none() && !is_http_1_0 {
        return Err(ApiError::invalid("missing Host header"));
    }
    let length = length(header("Content-Length")?, header("Transfer-Encoding")?, is_http_1_0)?;
    if length != BodyLength::Fixed(0) && matches!(method, "GET" | "HEAD" | "DELETE") {
        return Err(ApiError::invalid(format!("a {method} request must not have a body")));
    }
    let ascii = |header: &Header| Some((header.name.to_owned(), ascii_value(header)?.to_owned()));
    let connection = header("Connection")?;
    // Other servers on the same host may have set cookies that are not ASCII.
    let cookies = headers.iter().filter(|header| header.name.eq_ignore_ascii_case("Cookie"));
    let cookies: Vec<_> = cookies.map(|header| String::from_utf8_lossy(header.value)).collect();
    Ok(RequestHead {
        method: method.to_owned(),
        target: target.to_owned(),
        is_http_1_0,
        headers: headers.iter().filter_map(ascii).collect(),
        closes_connection: is_http_1_0 || has_token(connection, "close"),
        length,
        is_json: is_json(header("Content-Type")?),
        expects_continue: !is_http_1_0 && has_token(header("Expect")?, "100-continue"),
        wants_upgrade: !is_http_1_0
            && has_token(connection, "upgrade")
            && has_token(header("Upgrade")?, "tcp"),
        initiator: initiator(host, header("Origin")?, header("Sec-Fetch-Site")?),
        host: host.map(str::to_owned),
        authorization: header("Authorization")?.map(str::to_owned),
        cookies: cookies.join(";"),
        csrf_token: header("X-CSRF-Token")?.map(str::to_owned),
        if_none_match: header("If-None-Match")?.map(str::to_owned),
        accepts_gzip: has_token(header("Accept-Encoding")?, "gzip"),
    })
}

/// Returns true if the value of a `Content-Type` header is `application/json`.
pub fn is_json(content_type: Option<&str>) -> bool {
    has_token(content_type, "application/json")
}

fn has_token(list: Option<&str>, token: &str) -> bool {
    list.unwrap_or_default().split([',', ';']).any(|item| item.trim().eq_ignore_ascii_case(token))
}

fn initiator(host: Option<&str>, origin: Option<&str>, site: Option<&str>) -> Initiator {
    // The scheme is not compared, because a reverse proxy may terminate TLS.
    let is_own = |origin: &str| origin.split_once("://").is_some_and(|(_, at)| Some(at) == host);
    // `Sec-Fetch-Site: none` means that the user typed the URL into the browser.
    match (origin, site.filter(|site| *site != "none")) {
        (None, None) => Initiator::NoWebPage,
        (_, None | Some("same-origin")) if origin.is_none_or(is_own) => Initiator::SameOrigin,
        _ => Initiator::OtherOrigin,
    }
}

/// Returns the value of the header `name`, if present. Fails if the header is repeated or not
/// ASCII.
fn unique_header<'a>(headers: &[Header<'a>], name: &str) -> ApiResult<Option<&'a str>> {
    let mut found = headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
    let Some(first) = found.next() else { return Ok(None) };
    if found.next().is_some() {
        return Err(ApiError::invalid(format!("duplicate {name} header")));
    }
    let not_ascii = || ApiError::invalid(format!("{name} header must be ASCII"));
    ascii_value(first).map(Some).ok_or_else(not_ascii)
}

fn ascii_value<'a>(header: &Header<'a>) -> Option<&'a str> {
    std::str::from_utf8(header.value).ok().filter(|value| value.is_ascii())
}

fn length(length: Option<&str>, coding: Option<&str>, is_http_1_0: bool) -> ApiResult<BodyLength> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let message = match (length, coding) {
        (None, None) => return Ok(BodyLength::Fixed(0)),
        (None, Some(coding)) if coding.eq_ignore_ascii_case("chunked") && !is_http_1_0 => {
            return Ok(BodyLength::Chunked);
        }
        (Some(digits), None) if is_number(digits) => {
            return Ok(BodyLength::Fixed(digits.parse().unwrap_or(u64::MAX)));
        }
        (Some(_), None) => "Content-Length must contain only digits",
        (None, Some(_)) => "Transfer-Encoding must be chunked and requires HTTP/1.1",
        (Some(_), Some(_)) => "Content-Length and Transfer-Encoding are mutually exclusive",
    };
    Err(ApiError::invalid(message))
}
