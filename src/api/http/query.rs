//! Splits, percent-decodes and validates the paths and query strings of requests.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::api::error::{ApiError, ApiResult};
use crate::domain::time::Millis;

/// Splits a URL into decoded path segments and query parameters. Fails on invalid percent-encoding
/// or a repeated parameter.
pub fn split(url: &str) -> ApiResult<(Vec<String>, Query)> {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let path = path.strip_prefix('/').unwrap_or(path);
    let segments = path.split('/').map(decode).collect::<Result<_, _>>()?;
    Ok((segments, Query::new(query)?))
}

/// Percent-decodes `text`. Unlike the percent-encoding crate, rejects a malformed escape.
fn decode(text: &str) -> ApiResult<String> {
    let starts_with_hex_pair =
        |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if text.split('%').skip(1).all(starts_with_hex_pair) => Ok(decoded.into()),
        _ => Err(ApiError::invalid(format!("'{text}' in the URL is not percent-encoded UTF-8"))),
    }
}

/// Percent-encodes `text` so that it can be one segment of a path or one value of a query.
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// The query parameters of a request. Each accessor consumes a parameter, and [`Query::finish`]
/// rejects any that remain.
#[derive(Debug, Default)]
pub struct Query {
    remaining: Vec<(String, String)>,
    allowed_names: Vec<&'static str>,
}

impl Query {
    fn new(text: &str) -> ApiResult<Self> {
        let mut remaining: Vec<(String, String)> = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (decode(name)?, decode(&value.replace('+', " "))?);
            if remaining.iter().any(|(known, _)| *known == name) {
                return Err(ApiError::invalid(format!("duplicate query parameter '{name}'")));
            }
            remaining.push((name, value));
        }
        Ok(Self { remaining, allowed_names: Vec::new() })
    }

    /// Returns the names and values of the parameters that have not been consumed.
    pub fn into_remaining(self) -> Vec<(String, String)> {
        self.remaining
    }

    /// Consumes the query parameter `name` and returns its value. An empty value counts as absent.
    pub fn text(&mut self, name: &'static str) -> Option<String> {
        self.allowed_names.push(name);
        let at = self.remaining.iter().position(|(known, _)| known == name)?;
        Some(self.remaining.swap_remove(at).1).filter(|value| !value.is_empty())
    }

    /// Consumes the query parameter `name` as a boolean: `true`, `1` or no value mean true;
    /// `false`, `0` or absence mean false. Fails on any other value.
    pub fn flag(&mut self, name: &'static str) -> ApiResult<bool> {
        let bare = self.remaining.iter().any(|(known, value)| known == name && value.is_empty());
        match self.text(name).as_deref() {
            None => Ok(bare),
            Some("true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            Some(other) => Err(ApiError::invalid(format!("{name}={other}: must be true or false"))),
        }
    }

    /// Consumes the query parameter `name` as an unsigned integer. Fails if the value is not one.
    pub fn number(&mut self, name: &'static str) -> ApiResult<Option<u64>> {
        self.parse(name, "a whole number, 0 or greater", |text| text.parse().ok())
    }

    /// Consumes the query parameter `name` as a positive duration. Fails if the value is not one.
    pub fn duration(&mut self, name: &'static str) -> ApiResult<Option<Millis>> {
        self.parse(name, "a duration like 500ms, 60s, 15m or 1h", Millis::parse)
    }

    /// Consumes the query parameter `name` and converts it with `parse`. If that returns `None`,
    /// fails with an error that says what is `expected`.
    pub fn parse<T>(
        &mut self,
        name: &'static str,
        expected: &str,
        parse: fn(&str) -> Option<T>,
    ) -> ApiResult<Option<T>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let invalid = || ApiError::invalid(format!("{name}={text}: must be {expected}"));
        parse(&text).map(Some).ok_or_else(invalid)
    }

    /// Fails if the query contains a parameter that the route did not consume.
    pub fn finish(&self) -> ApiResult<()> {
        let Some((name, _)) = self.remaining.first() else { return Ok(()) };
        let allowed = match self.allowed_names.as_slice() {
            [] => "this route takes no parameters".to_owned(),
            names => format!("allowed: {}", names.join(", ")),
        };
        Err(ApiError::invalid(format!("unknown query parameter '{name}'; {allowed}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_decoded_after_they_are_split() {
        let (segments, _) = split("/v1/ms/shop%2Fweb").unwrap();
        assert_eq!(segments, ["v1", "ms", "shop/web"]);
        assert_eq!(split("/a%c3%a4/").unwrap().0, ["aä", ""]);
        for bad in ["/%", "/%4", "/%zz", "/%4z", "/%%41", "/%ff", "/a?b=%"] {
            assert!(split(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn percent_encoding_round_trips() {
        let text = "shop/web a+b%ä?&=.~";
        assert_eq!(decode(&encode(text)).unwrap(), text);
        assert_eq!(encode("shop/web-1"), "shop%2Fweb-1");
    }

    #[test]
    fn parses_flags_and_numbers() {
        let (_, mut query) = split("/x?a&b=1&c=false&d=maybe&n=5&m=-1").unwrap();
        assert_eq!(query.flag("a"), Ok(true));
        assert_eq!(query.flag("b"), Ok(true));
        assert_eq!(query.flag("c"), Ok(false));
        assert!(query.flag("d").is_err());
        assert_eq!(query.flag("absent"), Ok(false));
        assert_eq!(query.number("n"), Ok(Some(5)));
        assert!(query.number("m").is_err());
        assert!(query.finish().is_ok());
    }

    #[test]
    fn rejects_unknown_and_duplicate_parameters() {
        let (_, mut query) = split("/x?tail=3&tial=3").unwrap();
        query.number("tail").unwrap();
        let message = query.finish().unwrap_err().message;
        assert_eq!(message, "unknown query parameter 'tial'; allowed: tail");
        assert!(split("/x?a=1&a=2").is_err());
    }
}
