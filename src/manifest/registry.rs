//! Decodes manifest documents of kind `Registry`. Error messages never include the password.

use super::validate_set::ParseContext;
use super::workload::decode::label;
use super::{enums, schema, strings};
use crate::domain::ids::{DnsLabel, EngineKind, Source};
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::{Login, Password, Registry, Secret};
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Members};

/// Maximum length of a registry username or password. Some registries use tokens of 4 KiB.
const MAX_REGISTRY_CREDENTIAL_BYTES: usize = 8 << 10;

/// Decodes a manifest document of kind `Registry`. If it is invalid, records a validation error and
/// returns `None`.
pub fn registry(document: &Members, context: &mut ParseContext) -> Option<Registry> {
    let name = document.required("metadata", |field| {
        field.members(&schema::REGISTRY_METADATA)?.required("name", label)
    });
    let registry = document.required("spec", |field| spec(field, name, context))?;
    context.claim_registry(&document.get("metadata")?, &registry.name).then_some(registry)
}

/// Decodes the `spec` section of a `Registry` manifest. `name` is `None` if `metadata.name` was
/// invalid.
fn spec(field: &Field, name: Option<DnsLabel>, context: &ParseContext) -> Option<Registry> {
    let members = field.members(&schema::REGISTRY)?;
    let host = members.required("url", host);
    let login = login(&members, context);
    let ca = members.optional("ca", strings::absolute);
    let insecure = members.or("insecure", false, |field| insecure(field, context.engine));
    if insecure && let Some(ca) = members.get("ca") {
        return ca
            .reject("a CA file has no effect with insecure: true; remove either ca or insecure");
    }
    let (name, host, login) = (name?, host?, login?);
    members.if_valid(Registry {
        name,
        host,
        login,
        ca,
        insecure,
        source: Source::Local,
        origin: None,
    })
}

/// Parses a registry URL into the host name that image references use.
fn host(field: &Field) -> Option<String> {
    let expected = "a registry such as registry.example:5000 or https://registry.example";
    field.parse(expected, |text| {
        if text.starts_with("http://") {
            return Err(
                "the registry URL uses plain HTTP; remove http:// and set insecure: true instead"
                    .to_owned(),
            );
        }
        let host = text.strip_prefix("https://").unwrap_or(text);
        // Docker Hub's traditional URL ends in `/v1/`.
        let host = host.strip_suffix("/v1/").unwrap_or(host).trim_end_matches('/');
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
        // Do not echo a registry URL with an `@` in the error message, because it may contain a
        // password.
        if host.contains('@') {
            return Err("the registry URL must not contain credentials; use the username and \
                 password fields"
                .into());
        }
        if host.is_empty() || !host.bytes().all(plain) {
            return Err(must_be(expected, text));
        }
        Ok(match host {
            "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB.to_owned(),
            // The first part of an image reference only counts as a host if it has a dot or a port,
            // or is `localhost`.
            _ if host.contains(['.', ':']) || host == "localhost" => host.to_owned(),
            _ => {
                return Err(format!(
                    "{} has neither a dot nor a port, so image references cannot use it as a \
                     host; add a port, such as {host}:443",
                    quoted(host)
                ));
            }
        })
    })
}

/// Decodes the username and password of a `Registry` manifest. Returns `Some(None)` if neither is
/// set, and `None` after recording a validation error.
fn login(members: &Members, context: &ParseContext) -> Option<Option<Login>> {
    let username = members.get("username").map(|field| field.parse("a username", username));
    let password = members.get("password").map(|field| password(&field, context));
    match (username, password) {
        (None, None) => Some(None),
        (Some(username), Some(password)) => {
            Some(Some(Login { username: username?, password: password? }))
        }
        (Some(username), None) => username.and_then(|_| members.required("password", |_| None)),
        (None, Some(password)) => password.and_then(|_| members.required("username", |_| None)),
    }
}

fn username(text: &str) -> Result<String, String> {
    if text.contains(':') {
        Err("the username must not contain a colon".to_owned())
    } else {
        credential(text)
    }
}

/// Parses a registry password: either inline text or `{file: /path}`.
fn password(field: &Field, context: &ParseContext) -> Option<Password> {
    if field.is_mapping() {
        let members = field.members(&schema::PASSWORD)?;
        return members.required("file", strings::absolute).map(Password::File);
    }
    if context.is_cluster {
        let message = "an inline password would be plain text in the cluster store; put it in a \
             file on each node and use {file: /path}";
        return field.reject(message);
    }
    let expected = "a string, or {file: /path}";
    field.parse(expected, credential).map(|text| Password::Text(Secret::new(text)))
}

fn credential(text: &str) -> Result<String, String> {
    match text.len() {
        0 => Err("is empty".to_owned()),
        1..=MAX_REGISTRY_CREDENTIAL_BYTES => Ok(text.to_owned()),
        _ => Err(format!("the credential has more than {MAX_REGISTRY_CREDENTIAL_BYTES} bytes")),
    }
}

/// Parses a registry's `insecure` flag. It is rejected on Docker, which only reads this setting
/// from its own daemon config.
fn insecure(field: &Field, engine: Option<EngineKind>) -> Option<bool> {
    let is_insecure = enums::flag(field)?;
    if is_insecure && engine == Some(EngineKind::Docker) {
        let message = "an insecure registry in a manifest is not supported on Docker; add the \
             registry to insecure-registries in /etc/docker/daemon.json, restart Docker, and \
             remove this line";
        return field.reject(message);
    }
    Some(is_insecure)
}
