//! Decodes manifest documents of kind `Registry`. Error messages never include the password.

use super::validate_set::ParseContext;
use super::workload::decode::label;
use super::{enums, schema, strings};
use crate::domain::ids::{EngineKind, Source};
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::registry::{Login, Password, Registry, Secret};
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Members};
use crate::yaml::{Diagnostics, Value};

/// Maximum length of a registry username or password. Some registries use tokens of 4 KiB.
const MAX_REGISTRY_CREDENTIAL_BYTES: usize = 8 << 10;

/// Decodes a `Registry` document. Returns `None` after reporting an error.
pub fn registry(document: &Members<'_>, context: &mut ParseContext<'_>) -> Option<Registry> {
    let engine = context.engine;
    let diagnostics = &mut context.diagnostics;
    let name = document.required("metadata", diagnostics, |field, diagnostics| {
        field.members(&schema::REGISTRY_METADATA, diagnostics)?.required("name", diagnostics, label)
    });
    let spec = document.required("spec", diagnostics, |field, diagnostics| {
        let members = field.members(&schema::REGISTRY, diagnostics)?;
        let host = members.required("url", diagnostics, host);
        let login = login(&members, diagnostics);
        let ca = members.optional("ca", diagnostics, strings::absolute);
        let insecure = members
            .or("insecure", false, diagnostics, |f, diagnostics| insecure(f, engine, diagnostics));
        if let (Some(field), Some(true)) = (members.get("ca"), insecure) {
            return field
                .reject(diagnostics, "has no effect with insecure: true; remove one of the two");
        }
        Some((host?, login?, ca?, insecure?))
    });
    let (name, (host, login, ca, insecure)) = (name?, spec?);
    let line = document.get("metadata")?.line();
    if !context.claim_registry(line, &name) {
        return None;
    }
    let registry =
        Registry { name, host, login, ca, insecure, source: Source::Local, origin: None };
    Some(registry)
}

/// Parses a registry URL into the host name that image references use.
fn host(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<String> {
    let expected = "a registry such as registry.example:5000 or https://registry.example";
    field.parse(expected, diagnostics, |text| {
        if text.starts_with("http://") {
            return Err("uses plain HTTP; remove http:// and set insecure: true instead".to_owned());
        }
        let host = text.strip_prefix("https://").unwrap_or(text);
        // Docker Hub's traditional URL ends in `/v1/`.
        let host = host.strip_suffix("/v1/").unwrap_or(host).trim_end_matches('/');
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
        // Do not echo this URL in the error, because it may contain a password.
        if host.contains('@') {
            return Err(
                "must not contain credentials; use the username and password fields".to_owned()
            );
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

fn login(members: &Members<'_>, diagnostics: &mut Diagnostics) -> Option<Option<Login>> {
    let username = members.optional("username", diagnostics, |field, diagnostics| {
        let expected = "a username";
        field.parse(expected, diagnostics, |text| match text.contains(':') {
            true => Err("must not contain a colon".to_owned()),
            false => credential(text),
        })
    });
    let password = members.optional("password", diagnostics, password);
    match (username?, password?) {
        (None, None) => Some(None),
        (Some(username), Some(password)) => Some(Some(Login { username, password })),
        (Some(_), None) => members.required("password", diagnostics, |_, _| None),
        (None, Some(_)) => members.required("username", diagnostics, |_, _| None),
    }
}

/// Parses a registry password: either inline text or `{file: /path}`.
fn password(field: &Field<'_>, diagnostics: &mut Diagnostics) -> Option<Password> {
    if matches!(field.node.value, Value::Mapping(_)) {
        let members = field.members(&schema::PASSWORD, diagnostics)?;
        return members.required("file", diagnostics, strings::absolute).map(Password::File);
    }
    let expected = "a string, or {file: /path}";
    field.parse(expected, diagnostics, credential).map(|text| Password::Text(Secret::new(text)))
}

fn credential(text: &str) -> Result<String, String> {
    match text.len() {
        0 => Err("is empty".to_owned()),
        1..=MAX_REGISTRY_CREDENTIAL_BYTES => Ok(text.to_owned()),
        _ => Err(format!("has more than {MAX_REGISTRY_CREDENTIAL_BYTES} bytes")),
    }
}

/// Parses a registry's `insecure` flag. It is rejected on Docker, which only reads this setting
/// from its own daemon config.
fn insecure(
    field: &Field<'_>,
    engine: Option<EngineKind>,
    diagnostics: &mut Diagnostics,
) -> Option<bool> {
    let is_insecure = enums::flag(field, diagnostics)?;
    if is_insecure && engine == Some(EngineKind::Docker) {
        let message = "is not supported on Docker; add the registry to insecure-registries in \
                 /etc/docker/daemon.json, restart Docker, and remove this line";
        return field.reject(diagnostics, message);
    }
    Some(is_insecure)
}
