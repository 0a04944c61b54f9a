//! Handlers that provision the node with an ioFog Controller, and that deprovision it.

use std::io::Read;

use crate::api::backend::{Commands, ProvisionRequest};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::decode;
use crate::api::http::response::Reply;
use crate::api::wire::{MessageResponse, ProvisionBody};
use crate::os::http::remote::RemoteUrl;
use crate::util::feature::Feature;

pub fn provision(backend: &dyn Commands, body: &mut dyn Read) -> ApiResult<Reply> {
    Feature::Iofog.require()?;
    // The JSON parser's error is left out, because it may quote the provisioning key.
    let body = serde_json::from_slice(&decode::read(body)?).map_err(|_| {
        ApiError::invalid(
            r#"the body must be {"url": "URL", "key": "KEY"}, and may have "ca" and "allowHttp""#,
        )
    })?;
    let request = validate(body).map_err(ApiError::invalid)?;
    Ok(Reply::ok(&MessageResponse::new(backend.provision(&request)?)))
}

pub fn deprovision(backend: &dyn Commands) -> ApiResult<Reply> {
    Feature::Iofog.require()?;
    Ok(Reply::ok(&MessageResponse::new(backend.deprovision()?)))
}

fn validate(body: ProvisionBody) -> Result<ProvisionRequest, &'static str> {
    let text = body.url.to_ascii_lowercase();
    let text = text.trim_end_matches('/');
    let url = RemoteUrl::parse(text.strip_suffix("/api/v3").unwrap_or(text)).ok();
    let url = url.filter(|_| text.contains("://")).ok_or(
        "the ioFog Controller's URL must be https://HOST[:PORT] or http://HOST[:PORT], \
         optionally followed by /api/v3",
    )?;
    if !url.uses_tls() && body.ca.is_some() {
        return Err("a CA certificate requires an https:// URL for the ioFog Controller");
    }
    if !url.uses_tls() && !url.is_loopback() && !body.allow_http {
        return Err("plain HTTP exposes the node's credential and the workloads' secrets; \
                    use an https:// URL, or allow plain HTTP with --allow-http");
    }
    if body.key.is_empty() {
        return Err("the provisioning key must not be empty");
    }
    Ok(ProvisionRequest { url: url.to_string(), key: body.key, ca: body.ca })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted_url(url: &str, allow_http: bool) -> Option<String> {
        let body = ProvisionBody { url: url.to_owned(), key: "k".to_owned(), ca: None, allow_http };
        validate(body).ok().map(|request| request.url)
    }

    #[test]
    fn url_is_normalized() {
        for url in ["https://a.b", "https://A.b:443/", "https://a.b/api/v3", "https://a.b/api/v3/"]
        {
            assert_eq!(accepted_url(url, false).as_deref(), Some("https://a.b:443"), "{url}");
        }
        for url in ["a.b:51121", "https://a.b/api/v2", "https://user:password@a.b"] {
            assert_eq!(accepted_url(url, true), None, "{url}");
        }
    }

    #[test]
    fn plain_http_beyond_loopback_needs_consent() {
        for url in ["http://localhost:1", "http://127.0.0.2:1", "http://[::1]:1"] {
            assert!(accepted_url(url, false).is_some(), "{url}");
        }
        for url in ["http://10.0.0.1:1", "http://localhost.example:1"] {
            assert!(accepted_url(url, false).is_none() && accepted_url(url, true).is_some());
        }
    }
}
