//! The settings for metrics export, error reporting and debugging. All are off by default.

use std::net::SocketAddr;

use super::values::{self, optional};
use super::{ConfigBuilder, Setting};
use crate::telemetry::sentry::dsn::Dsn;
use crate::util::text::must_be;

/// The settings for metrics export, error reporting and debugging.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TelemetryConfig {
    /// The `HOST:PORT` of a statsd server to send metrics to.
    pub statsd: Setting<Option<String>>,
    /// The Sentry DSN to report errors to.
    pub sentry_dsn: Setting<Option<Dsn>>,
    /// Whether the API serves thread stacks and profiles.
    pub debug: Setting<bool>,
}

impl ConfigBuilder {
    pub(super) fn telemetry(&mut self) -> TelemetryConfig {
        TelemetryConfig {
            statsd: self.resolve("statsd", None, |text| optional(text, host_and_port)),
            sentry_dsn: self.resolve("sentryDsn", None, |text| optional(text, Dsn::parse)),
            debug: self.resolve("debug", false, |text| {
                text.parse().map_err(|_| must_be("true or false", text))
            }),
        }
    }
}

fn host_and_port(text: &str) -> Result<String, String> {
    let parts = text.rsplit_once(':');
    let is_named =
        parts.is_some_and(|(host, port)| values::node(host).is_ok() && port.parse::<u16>().is_ok());
    if is_named || text.parse::<SocketAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    Err(must_be("a host and a port, such as 127.0.0.1:8125", text))
}
