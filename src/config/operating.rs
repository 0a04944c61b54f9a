//! The settings for operating the agent remotely: API access and telemetry. By default the agent
//! listens only on its Unix socket and sends no telemetry.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::keys::*;
use super::{ConfigBuilder, Origin, Setting, values};
use crate::telemetry::sentry::dsn::Dsn;
use crate::util::text::{must_be, quoted};

/// The value that stands for an unset optional key.
const NONE: &str = "none";

/// The settings that control who can use the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AccessConfig {
    /// The group that owns the API socket, by name or ID, or `None` for the agent's own group.
    pub group: Setting<Option<String>>,
    /// The TCP address on which the API is served, if any.
    pub listen: Setting<Option<SocketAddr>>,
    /// The dotted host names under which clients may reach this device's API.
    pub hosts: Setting<Vec<String>>,
    /// The endpoints that need no token over TCP: `health`, `metrics` or both.
    pub public: Setting<Vec<&'static str>>,
    /// The file of tokens with full access to the API.
    pub token_file: Setting<PathBuf>,
    /// The file of tokens with read-only access to the API.
    pub read_token_file: Setting<PathBuf>,
}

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

type Row<'a> = (&'static Key, String, &'a Origin);

fn or_none(text: Option<String>) -> String {
    text.filter(|text| !text.is_empty()).unwrap_or_else(|| NONE.to_owned())
}

impl AccessConfig {
    pub(super) fn rows(&self) -> [Row<'_>; 6] {
        let Self { group, listen, hosts, public, token_file: admin, read_token_file: read } = self;
        [
            (&API_GROUP, or_none(group.value.clone()), &group.origin),
            (&API_LISTEN, or_none(listen.value.map(|at| at.to_string())), &listen.origin),
            (&API_HOSTS, or_none(Some(hosts.value.join(", "))), &hosts.origin),
            (&API_PUBLIC, or_none(Some(public.value.join(", "))), &public.origin),
            (&API_TOKEN_FILE, admin.value.display().to_string(), &admin.origin),
            (&API_READ_TOKEN_FILE, read.value.display().to_string(), &read.origin),
        ]
    }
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
    pub(super) fn access(&mut self, data_dir: &Path) -> AccessConfig {
        let read_token = data_dir.join("read-token");
        let access = AccessConfig {
            group: self.resolve(&API_GROUP, None, |text| optional(text, name)),
            listen: self.resolve(&API_LISTEN, None, |text| optional(text, address)),
            hosts: self.resolve(&API_HOSTS, Vec::new(), |text| list(text, name)),
            public: self.resolve(&API_PUBLIC, Vec::new(), |text| list(text, public)),
            token_file: self.resolve(
                &API_TOKEN_FILE,
                data_dir.join("token"),
                values::absolute_path,
            ),
            read_token_file: self.resolve(&API_READ_TOKEN_FILE, read_token, values::absolute_path),
        };
        if access.token_file.value == access.read_token_file.value {
            self.errors.push("api.tokenFile and api.readTokenFile must be two files".to_owned());
        }
        access
    }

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

fn optional<T>(text: &str, parse_item: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    if text == NONE { Ok(None) } else { parse_item(text).map(Some) }
}

/// Parses a comma-separated list, or `none` as the empty list.
fn list<T>(text: &str, parse_item: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    text.split(',').map(str::trim).filter(|_| text != NONE).map(parse_item).collect()
}

/// Parses a host or group name, which follows the same rules as a node name.
fn name(text: &str) -> Result<String, String> {
    values::node(text)
}

fn address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        let expected =
            "must be an address and a port, such as 127.0.0.1:7373, 0.0.0.0:7373 or [::]:7373";
        format!("{expected}, found {}", quoted(text))
    })
}

fn public(text: &str) -> Result<&'static str, String> {
    let found = ["health", "metrics"].into_iter().find(|word| *word == text);
    found.ok_or_else(|| must_be("health, metrics, both or none", text))
}

fn host_and_port(text: &str) -> Result<String, String> {
    let parts = text.rsplit_once(':');
    let is_named =
        parts.is_some_and(|(host, port)| name(host).is_ok() && port.parse::<u16>().is_ok());
    if is_named || address(text).is_ok() {
        return Ok(text.to_owned());
    }
    Err(must_be("a host and a port, such as 127.0.0.1:8125", text))
}
