//! Creates the HTTP client for one error report or webhook request.

use std::time::Duration;

use crate::os::tls;

/// Returns a client that follows no redirects. `tls` is `None` for plain HTTP. Callers drop the
/// client after each request, so that the trust store is not kept in memory in between.
pub fn new(timeout_ms: u64, tls: Option<&tls::ClientOptions>) -> Result<ureq::Agent, String> {
    let timeout = Some(Duration::from_millis(timeout_ms));
    let config = ureq::Agent::config_builder().proxy(None).timeout_global(timeout);
    let config = match tls {
        None => config,
        #[cfg(feature = "tls")]
        Some(options) => config.tls_config(tls::ureq_config(options).map_err(|e| e.to_string())?),
        #[cfg(not(feature = "tls"))]
        Some(_) => unreachable!("an https URL is rejected when it is parsed"),
    };
    Ok(config.max_redirects(0).build().into())
}
