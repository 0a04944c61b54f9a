//! Splits, percent-decodes and validates the paths and query strings of requests.

use crate::api::error::ApiError;
use crate::domain::time::Millis;

/// Splits a URL into decoded path segments and query parameters. Fails on invalid percent-encoding
/// or a repeated parameter.
pub fn split(url: &str) -> Result<(Vec<String>, Query), ApiError> {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let path = path.strip_prefix('/').unwrap_or(path);
    let segments = path.split('/').map(decode).collect::<Result<_, _>>()?;
    Ok((segments, Query::parse(query)?))
}

/// Percent-decodes `text`.
fn decode(text: &str) -> Result<String, ApiError> {
    let invalid = || ApiError::invalid(format!("'{text}' in the URL is not percent-encoded UTF-8"));
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, tail @ ..] = rest {
        rest = tail;
        if *first != b'%' {
            bytes.push(*first);
            continue;
        }
        let [high, low, tail @ ..] = rest else { return Err(invalid()) };
        rest = tail;
        let digit = |byte: u8| char::from(byte).to_digit(16);
        let (Some(high), Some(low)) = (digit(*high), digit(*low)) else { return Err(invalid()) };
        bytes.push(u8::try_from(high * 16 + low).map_err(|_| invalid())?);
    }
    String::from_utf8(bytes).map_err(|_| invalid())
}

/// Percent-encodes `text` so that it can be one segment of a path or one value of a query.
pub fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

/// The query parameters of a request. Each accessor consumes a parameter, and [`Query::finish`]
/// rejects any that remain.
#[derive(Debug, Default)]
pub struct Query {
    remaining: Vec<(String, String)>,
    allowed_names: Vec<&'static str>,
}

impl Query {
    fn parse(text: &str) -> Result<Self, ApiError> {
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

    /// Consumes the query parameter `name` and returns its value. An empty value counts as absent.
    pub fn text(&mut self, name: &'static str) -> Option<String> {
        self.allowed_names.push(name);
        let at = self.remaining.iter().position(|(known, _)| known == name)?;
        Some(self.remaining.swap_remove(at).1).filter(|value| !value.is_empty())
    }

    /// Consumes the query parameter `name` as a boolean: `true`, `1` or no value mean true;
    /// `false`, `0` or absence mean false. Fails on any other value.
    pub fn flag(&mut self, name: &'static str) -> Result<bool, ApiError> {
        let bare = self.remaining.iter().any(|(known, value)| known == name && value.is_empty());
        match self.text(name).as_deref() {
            None => Ok(bare),
            Some("true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            Some(other) => Err(ApiError::invalid(format!("{name}={other}: must be true or false"))),
        }
    }

    /// Consumes the query parameter `name` as an unsigned integer. Fails if the value is not one.
    pub fn number(&mut self, name: &'static str) -> Result<Option<u64>, ApiError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        match text.parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(ApiError::invalid(format!(
                "{name}={text}: must be a whole number, 0 or greater"
            ))),
        }
    }

    /// Consumes the query parameter `name` as a positive duration. Fails if the value is not one.
    pub fn duration(&mut self, name: &'static str) -> Result<Option<Millis>, ApiError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let duration = Millis::parse(&text);
        duration.map(Some).ok_or_else(|| {
            ApiError::invalid(format!(
                "{name}={text}: must be a duration like 500ms, 60s, 15m or 1h"
            ))
        })
    }

    /// Fails if the query contains a parameter that the route did not consume.
    pub fn finish(self) -> Result<(), ApiError> {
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
        for bad in ["/%", "/%4", "/%zz", "/%ff", "/a?b=%"] {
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
