//! The address of a cluster store, as `cluster.store` and `cluster.prefix` give it.

use std::fmt;
use std::net::Ipv6Addr;

/// The software that implements a cluster store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreKind {
    /// etcd 3.4 or later.
    Etcd,
    /// Redis 7 or later, or Valkey.
    Redis,
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Etcd => "etcd",
            Self::Redis => "redis",
        })
    }
}

/// A URL such as `etcd://a:2379,b:2379` or `rediss://host:6379/0`. It is displayed in a canonical
/// form: in lower case, with sorted endpoints and with the defaults filled in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreUrl {
    kind: StoreKind,
    uses_tls: bool,
    endpoints: Vec<String>,
    database: u32,
}

impl StoreUrl {
    /// Parses a URL. The error states the violated rule, and never repeats a password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.to_ascii_lowercase();
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let (kind, uses_tls, default_port) = match scheme {
            "etcd" | "etcds" => (StoreKind::Etcd, scheme == "etcds", 2379),
            "redis" | "rediss" => (StoreKind::Redis, scheme == "rediss", 6379),
            _ => return Err("must start with etcd://, etcds://, redis:// or rediss://"),
        };
        if rest.contains('@') {
            return Err("must not contain credentials; put them in the credentials file");
        }
        let (hosts, path) = rest.split_once('/').unwrap_or((rest, ""));
        let endpoints = hosts.split(',').map(|host| parse_endpoint(host, default_port));
        let mut endpoints = endpoints
            .collect::<Option<Vec<_>>>()
            .ok_or("must list endpoints as HOST or HOST:PORT, separated by commas")?;
        endpoints.sort();
        endpoints.dedup();
        if kind == StoreKind::Redis && endpoints.len() > 1 {
            return Err("must name only one Redis server, the primary");
        }
        let database = match kind {
            _ if path.is_empty() => 0,
            StoreKind::Etcd => return Err("must not have a path for etcd"),
            StoreKind::Redis => path.parse().map_err(|_| "must have a database number as path")?,
        };
        Ok(Self { kind, uses_tls, endpoints, database })
    }

    /// Returns whether the URL addresses etcd or Redis.
    pub fn kind(&self) -> StoreKind {
        self.kind
    }

    /// Returns true for `etcds://` and `rediss://`.
    pub fn uses_tls(&self) -> bool {
        self.uses_tls
    }

    /// Returns the sorted endpoints as `host:port`. There is at least one, and for Redis only one.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Returns the number of the Redis database, or 0 for etcd.
    pub fn database(&self) -> u32 {
        self.database
    }
}

fn parse_endpoint(text: &str, default_port: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, default_port),
    };
    let is_valid = match host.strip_prefix('[') {
        Some(address) => address.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => consists_of(host, b"._-"),
    };
    (is_valid && port != 0).then(|| format!("{host}:{port}"))
}

fn consists_of(text: &str, punctuation: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tls = if self.uses_tls { "s" } else { "" };
        write!(f, "{}{tls}://{}", self.kind, self.endpoints.join(","))?;
        match self.kind {
            StoreKind::Etcd => Ok(()),
            StoreKind::Redis => write!(f, "/{}", self.database),
        }
    }
}

/// Validates the prefix of a cluster's keys. The prefix becomes part of Redis key names and
/// patterns, so it can contain neither a wildcard nor a colon.
pub fn check_prefix(prefix: &str) -> Result<(), &'static str> {
    if !consists_of(prefix, b"/._-") || prefix.ends_with('/') {
        return Err("must consist of letters, digits, '/', '.', '_' and '-', and not end with '/'");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_displayed_in_canonical_form() {
        for (text, canonical) in [
            ("etcd://B:1,a,b:1/", "etcd://a:2379,b:1"),
            ("etcds://[::1],[::2]:7", "etcds://[::1]:2379,[::2]:7"),
            ("redis://10.0.0.1", "redis://10.0.0.1:6379/0"),
            ("rediss://db.example:1/3", "rediss://db.example:1/3"),
        ] {
            assert_eq!(StoreUrl::parse(text).unwrap().to_string(), canonical);
        }
    }

    #[test]
    fn invalid_urls_and_prefixes_are_rejected() {
        let urls = "a:1 http://a etcd:// etcd://a, etcd://a:0 etcd://a:65536 etcd://::1 etcd://[a] \
            etcd://a/0 etcd://a?x redis://a,b redis://a/x redis://:secret@a redis://u:1/2@a";
        for url in urls.split(' ') {
            assert!(StoreUrl::parse(url).is_err(), "{url}");
        }
        for prefix in ["", "/", "/a/", "/a*", "a:b", "a@0", "a b"] {
            assert!(check_prefix(prefix).is_err(), "{prefix}");
        }
        assert_eq!(check_prefix("/bargee/site-1"), Ok(()));
    }
}
