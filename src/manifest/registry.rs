//! Decodes manifest documents of kind `Registry`. Error messages never include the password.

use super::secret::parse_secret_key;
use super::validate_set::ParseContext;
use super::workload::decode::label;
use super::{catalog, enums, schema, strings};
use crate::domain::ids::DnsLabel;
use crate::domain::spec::image_ref::DOCKER_HUB;
use crate::domain::spec::{
    CaCertificate, Login, PEM_CERTIFICATE_HEADER, Password, Registry, RegistryKind, Secret,
};
use crate::limits::SECRET_BYTES;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Members};

/// Maximum length of a registry username or password. Some registries use tokens of 4 KiB.
const MAX_REGISTRY_CREDENTIAL_BYTES: usize = 8 << 10;

/// Describes a valid registry URL in error messages.
const URL_EXAMPLES: &str = "a registry such as registry.example:5000 or https://registry.example";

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
    let kind = members.or_default("type", |field| kind(field, context));
    let host =
        members.required("url", |field| field.parse(URL_EXAMPLES, |url| parse_url(url, kind)));
    let login = match kind {
        RegistryKind::Oci => login(&members, context),
        RegistryKind::HuggingFace => bearer_token(&members, context),
    };
    let ca = members.optional("ca", |field| ca(field, context));
    let insecure = members.or("insecure", false, enums::flag);
    if insecure && let Some(ca) = members.get("ca") {
        return ca
            .reject("a CA file has no effect with insecure: true; remove either ca or insecure");
    }
    let (name, host, login) = (name?, host?, login?);
    members.if_valid(Registry { kind, login, ca, insecure, ..Registry::new(name, host) })
}

fn kind(field: &Field, context: &ParseContext) -> Option<RegistryKind> {
    match enums::choice(enums::REGISTRY_KIND)(field)? {
        RegistryKind::HuggingFace if context.is_cluster => {
            field.reject("hf is not supported in a cluster, which has no models or knowledge bases")
        }
        kind @ RegistryKind::HuggingFace => catalog::require_feature(field).map(|()| kind),
        kind => Some(kind),
    }
}

/// Parses a registry URL into the host name that image references use. The URL of a Hugging Face
/// mirror may also have a path, which is kept.
pub fn parse_url(text: &str, kind: RegistryKind) -> Result<String, String> {
    if text.starts_with("http://") {
        return Err(
            "the registry URL uses plain HTTP; remove http:// and set insecure: true instead"
                .to_owned(),
        );
    }
    // Do not echo a registry URL with an `@` in the error message, because it may contain a
    // password.
    if text.contains('@') {
        return Err(
            "the registry URL must not contain credentials; use the username and password \
                    fields"
                .into(),
        );
    }
    let host = text.strip_prefix("https://").unwrap_or(text);
    // Docker Hub's traditional URL ends in `/v1/`.
    let host = host.strip_suffix("/v1/").unwrap_or(host).trim_end_matches('/');
    let is_hugging_face = kind == RegistryKind::HuggingFace;
    let symbols = if is_hugging_face { ".-:[]/_~" } else { ".-:[]" };
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || symbols.contains(c);
    if host.is_empty()
        || host.starts_with('/')
        || host.contains("//")
        || !host.chars().all(is_allowed)
    {
        return Err(must_be(URL_EXAMPLES, text));
    }
    match host {
        "index.docker.io" | "registry-1.docker.io" => Ok(DOCKER_HUB.to_owned()),
        // The first part of an image reference only counts as a host if it has a dot or a port, or
        // is `localhost`.
        _ if is_hugging_face || host.contains(['.', ':']) || host == "localhost" => {
            Ok(host.to_owned())
        }
        _ => Err(format!(
            "{} has neither a dot nor a port, so image references cannot use it as a host; add a \
             port, such as {host}:443",
            quoted(host)
        )),
    }
}

/// Parses a registry's `ca`: the path of a file, or certificates in PEM format.
fn ca(field: &Field, context: &ParseContext) -> Option<CaCertificate> {
    if context.is_cluster {
        return strings::absolute(field).map(CaCertificate::File);
    }
    let expected = "an absolute path, or a certificate in PEM format";
    field.parse(expected, |text| match text {
        _ if text.starts_with('/') => Ok(CaCertificate::File(text.to_owned())),
        _ if text.contains("-----BEGIN") => parse_pem(text),
        _ => Err(must_be(expected, text)),
    })
}

/// Checks that `text` holds CA certificates in PEM format. Any text before the first one is
/// dropped. The error does not quote `text`, which may be a private key given by mistake.
pub fn parse_pem(text: &str) -> Result<CaCertificate, String> {
    if text.len() > SECRET_BYTES {
        return Err(format!("the CA certificate has more than {SECRET_BYTES} bytes"));
    }
    match text.find(PEM_CERTIFICATE_HEADER) {
        Some(start) => Ok(CaCertificate::Pem(text[start..].to_owned())),
        None => Err(format!("the CA certificate lacks the line {PEM_CERTIFICATE_HEADER}")),
    }
}

/// Decodes the access token of a Hugging Face registry. Returns `Some(None)` if there is none, and
/// `None` after recording a validation error.
fn bearer_token(members: &Members, context: &ParseContext) -> Option<Option<Login>> {
    if let Some(username) = members.get("username") {
        return username.reject("has no effect with type: hf; put the access token in password");
    }
    let Some(token) = members.get("password") else { return Some(None) };
    Some(Some(Login { username: String::new(), password: password(&token, context)? }))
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

/// Parses a registry password: inline text, `{file: /path}` or `{secret: application/name}`.
fn password(field: &Field, context: &ParseContext) -> Option<Password> {
    if field.is_mapping() {
        let members = field.members(&schema::PASSWORD)?;
        let Some(secret) = members.get("secret") else {
            return members.required("file", strings::absolute).map(Password::File);
        };
        if let Some(file) = members.get("file") {
            return file.reject("cannot be combined with secret; remove one of them");
        }
        let expected = "the name of a secret, such as shop/registry-password";
        let key = |text: &str| parse_secret_key(text).map_err(|_| format!("must be {expected}"));
        return secret.parse(expected, key).map(|name| Password::Secret { name, version: None });
    }
    if context.is_cluster {
        let message = "an inline password would show in exports; store it with `bargee secret set \
             --cluster NAME` and use {secret: NAME}";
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
