//! Creates the HTTP client for one error report or webhook request.

use std::time::Duration;

use ureq::http::Uri;

use crate::os::http::proxy;
use crate::os::tls;

/// Returns a client for `url` that follows no redirects. Callers drop the client after each
/// request, so that the trust store is not kept in memory in between.
pub fn new(url: &Uri, timeout_ms: u64, tls: &tls::ClientOptions) -> Result<ureq::Agent, String> {
    let proxy = proxy::for_url(url).map_err(|error| error.to_string())?;
    let timeout = Some(Duration::from_millis(timeout_ms));
    let config = ureq::Agent::config_builder().proxy(proxy).timeout_global(timeout);
    let config = match (url.scheme_str() == Some("https")).then_some(tls) {
        None => config,
        #[cfg(feature = "tls")]
        Some(options) => config.tls_config(tls::ureq_config(options).map_err(|e| e.to_string())?),
        #[cfg(not(feature = "tls"))]
        Some(_) => unreachable!("an https URL is rejected when it is parsed"),
    };
    Ok(config.max_redirects(0).build().into())
}
