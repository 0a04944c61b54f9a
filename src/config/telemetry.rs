//! The settings for metrics export, error reporting and debugging. All are off by default.

use std::net::SocketAddr;

use super::keys::{DEBUG, SENTRY_DSN, STATSD};
use super::values::{self, optional, or_none};
use super::{ConfigBuilder, Row, Setting};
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

impl TelemetryConfig {
    pub(super) fn rows(&self) -> [Row<'_>; 3] {
        let Self { statsd, sentry_dsn: dsn, debug } = self;
        [
            (&STATSD, or_none(statsd.value.clone()), &statsd.origin),
            (&SENTRY_DSN, or_none(dsn.value.as_ref().map(Dsn::redacted)), &dsn.origin),
            (&DEBUG, debug.value.to_string(), &debug.origin),
        ]
    }
}

impl ConfigBuilder {
    pub(super) fn telemetry(&mut self) -> TelemetryConfig {
        TelemetryConfig {
            statsd: self.resolve(&STATSD, None, |text| optional(text, host_and_port)),
            sentry_dsn: self.resolve(&SENTRY_DSN, None, |text| optional(text, Dsn::parse)),
            debug: self.resolve(&DEBUG, false, |text| {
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
