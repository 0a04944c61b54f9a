//! Decodes and validates a manifest of kind `ControlPlane`. Error messages never include a secret.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::container::{self, HostPort, LOG_PATH, Settings, TLS_PATH};
use super::fields::{self, MASK, ValueType};
use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::spec::{Spec, StringMap, WorkloadManifest, image_ref};
use crate::manifest::enums::{self, choice};
use crate::manifest::quantity::number;
use crate::manifest::translate::given;
use crate::manifest::validate_set::ParseContext;
use crate::manifest::workload::decode::label;
use crate::manifest::workload::{env, render, volumes};
use crate::manifest::{edgelet, strings};
use crate::util::text::digits;
use crate::yaml::field::{Field, Members, Schema};

const MIN_PASSWORD_CHARS: usize = 12;
const AUTH_MODES: &[(&str, &str)] = &[("embedded", "embedded"), ("external", "external")];
const MASKED: &str = "is the placeholder *** for a hidden secret; replace it with the real value";
const OLD_IMAGE: &str = "Controller 3.7 and earlier keep their database in another directory, so \
    set spec.controller.databasePath; for Datasance's images it is \
    /home/runner/.npm-global/lib/node_modules/@datasance/iofogcontroller/src/data/sqlite_files";

/// Decodes a manifest document of kind `ControlPlane` into the workload that runs the ioFog
/// Controller. `is_edgelet` is true for edgelet's `apiVersion`, in which a registry is a number.
/// If the document is invalid, records validation errors, and any result must be discarded.
pub fn decode(
    root: &Field,
    document: &Members,
    is_edgelet: bool,
    context: &mut ParseContext,
) -> Option<WorkloadManifest> {
    if context.is_cluster {
        let message = "a ControlPlane cannot be deployed to a cluster; deploy it on one device";
        return document.get("kind")?.reject(message);
    }
    context.claim_control_plane(&document.get("kind")?).then_some(())?;
    let key = document.required("metadata", |field| metadata(field, context));
    let mut reader = SpecReader::new(is_edgelet, context);
    document.required("spec", |field| reader.read_mapping(field, &fields::SPEC))?;
    reader.check_combinations(root);
    let (key, labels) = (key?, StringMap::new());
    let spec = container::build(&key, reader.settings);
    if spec.ports[0].container_port == spec.ports[1].container_port {
        root.report_at("spec.console.port", "the console and the API must use different ports");
    }
    for port in &spec.ports {
        context.claim_port(&document.get("spec")?, port);
    }
    let json = render::manifest(&key, &labels, &spec).into();
    Some(WorkloadManifest { key, labels, spec, json })
}

fn metadata(field: &Field, context: &mut ParseContext) -> Option<WorkloadKey> {
    let members = field.members(&fields::METADATA)?;
    let name = members.required("name", label);
    let application = match given(&members, "namespace") {
        Some(field) => label(&field),
        None => DnsLabel::parse("default").ok(),
    };
    let key = WorkloadKey { application: application?, name: name? };
    context.claim_name(&members.get("name")?, &key).then_some(key)
}

/// Collects the settings in the `spec` of a `ControlPlane` manifest. As in edgelet, an empty field
/// counts as absent.
struct SpecReader<'a> {
    is_edgelet: bool,
    context: &'a ParseContext<'a>,
    /// The paths of the fields that the manifest sets, whether or not their values are valid.
    present: BTreeSet<String>,
    settings: Settings,
}

impl<'a> SpecReader<'a> {
    fn new(is_edgelet: bool, context: &'a ParseContext<'a>) -> Self {
        let settings = Settings {
            spec: Spec::new(""),
            database_path: None,
            api_host_port: None,
            console_host_port: None,
            tls_path: None,
        };
        Self { is_edgelet, context, present: BTreeSet::new(), settings }
    }

    fn read_mapping(&mut self, field: &Field, schema: &Schema) -> Option<()> {
        let members = field.members_rejecting(schema, fields::UNMAPPED_KEYS)?;
        if schema.path == "spec.controller" {
            self.read_image(&members);
        }
        for key in schema.keys {
            let Some(value) = given(&members, key) else { continue };
            let path = format!("{}.{key}", schema.path);
            self.read_field(&path, &value);
            self.present.insert(path);
        }
        Some(())
    }

    /// Reads `image`, `registry` and `pull`, which depend on each other in an edgelet manifest.
    fn read_image(&mut self, controller: &Members) -> Option<()> {
        let pull = given(controller, "pull").and_then(|field| choice(enums::PULL)(&field));
        let (field, registry) = (given(controller, "image")?, given(controller, "registry"));
        let image = image(&field)?;
        let spec = &mut self.settings.spec;
        if self.is_edgelet {
            let source = edgelet::image_source(&field, registry, self.context)?;
            (spec.image, spec.pull, spec.registry) = (source.image, source.pull, source.registry);
        } else {
            (spec.image, spec.registry) = (image, registry.as_ref().and_then(label));
        }
        spec.pull = pull.unwrap_or(spec.pull);
        Some(())
    }

    fn read_field(&mut self, path: &str, field: &Field) -> Option<()> {
        if let Some(schema) = fields::MAPPINGS.iter().find(|schema| schema.path == path) {
            return self.read_mapping(field, schema);
        }
        let settings = &mut self.settings;
        let spec = &mut settings.spec;
        match path {
            "spec.controller.databasePath" => settings.database_path = database_path(field),
            "spec.controller.hostPort" => settings.api_host_port = host_port(field),
            "spec.console.hostPort" => settings.console_host_port = host_port(field),
            "spec.tls.path" => settings.tls_path = strings::absolute(field),
            "spec.env" => read_env(field, spec)?,
            _ => {
                let &(_, name, value_type) = fields::VARIABLES.iter().find(|row| row.0 == path)?;
                if value_type.is_secret() && field.is_mapping() {
                    spec.env_files.insert(name.to_owned(), env::file(field)?);
                } else {
                    spec.env.insert(name.to_owned(), variable_value(field, value_type)?);
                }
            }
        }
        Some(())
    }

    /// Reports required fields that are missing, and fields that exclude each other.
    fn check_combinations(&self, root: &Field) {
        let has = |path: &str| self.present.contains(path);
        let require = |paths: &[&str], condition: &str| {
            for path in paths.iter().filter(|path| !has(path)) {
                root.report_at(path, format_args!("{path} is required{condition}"));
            }
        };
        require(&["spec.controller.image", "spec.auth.mode"], "");
        match self.settings.spec.env.get("AUTH_MODE").map(String::as_str) {
            Some("embedded") => require(
                &["spec.auth.bootstrap.username", "spec.auth.bootstrap.password"],
                " with the mode embedded",
            ),
            Some(_) => require(
                &["spec.auth.issuerUrl", "spec.auth.client.id", "spec.auth.client.secret"],
                " with the mode external",
            ),
            None => {}
        }
        let inline = ["spec.tls.base64.cert", "spec.tls.base64.key", "spec.tls.base64.ca"];
        match (has("spec.tls.path"), inline.into_iter().any(has)) {
            (true, true) => root.report_at("spec.tls", "path and base64 are mutually exclusive"),
            (false, true) => require(&inline[..2], " for inline TLS"),
            (_, false) => {}
        }
        if !has("spec.controller.databasePath") && is_before_3_8(&self.settings.spec.image) {
            root.report_at("spec.controller.image", OLD_IMAGE);
        }
    }
}

/// Returns true if the tag of a Controller image is a version from 3.0 to 3.7.
fn is_before_3_8(image: &str) -> bool {
    let name = image.split('@').next().and_then(|image| image.rsplit('/').next());
    let tag = name.and_then(|name| name.split_once(':')).map_or("", |(_, tag)| tag);
    let minor = tag.trim_start_matches('v').strip_prefix("3.");
    let minor = minor.and_then(|rest| digits::<u32>(rest.split(['.', '-']).next()?));
    minor.is_some_and(|minor| minor < 8)
}

fn image(field: &Field) -> Option<String> {
    let image = strings::image(field)?;
    image_ref::validation_error(&image).map_or(Some(image), |error| field.reject(error))
}

fn database_path(field: &Field) -> Option<String> {
    let path = volumes::target(field)?;
    if [LOG_PATH, TLS_PATH].map(volumes::normalize_path).contains(&volumes::normalize_path(&path)) {
        return field.reject("is the directory of the Controller's logs or certificates");
    }
    Some(path)
}

fn host_port(field: &Field) -> Option<HostPort> {
    field.parse_opt("a port such as 8080, or an address and port such as 127.0.0.1:8080", |text| {
        let with_address = text.parse::<SocketAddr>().ok().map(|at| (Some(at.ip()), at.port()));
        with_address.or_else(|| Some((None, digits(text)?))).filter(|(_, port)| *port > 0)
    })
}

/// Adds the environment variables in `spec.env` to `spec`. Rejects a variable that a dedicated
/// `ControlPlane` field sets, so that the manifest can later be rebuilt from the variables.
fn read_env(field: &Field, spec: &mut Spec) -> Option<()> {
    let env::Env { values, files, secrets } = env::env(field)?;
    env::node_env(field, false)?;
    for (name, value) in field.mapping("a mapping")?.all() {
        if let Some(owner) = fields::field_of_variable(name) {
            value.report(format_args!("this variable is set by {owner}; remove it from spec.env"));
        } else if secrets.contains_key(name) {
            value.report(env::NO_SECRETS);
        } else if values.get(name).is_some_and(|text| text == MASK) {
            value.report(MASKED);
        }
    }
    spec.env.extend(values);
    spec.env_files.extend(files);
    Some(())
}

/// Validates a field that sets an environment variable, and returns the variable's value.
fn variable_value(field: &Field, value_type: ValueType) -> Option<String> {
    match value_type {
        ValueType::Flag => enums::flag(field).map(|flag| flag.to_string()),
        ValueType::Count => number(0..=u32::MAX)(field).map(|count| count.to_string()),
        ValueType::PortNumber => number(1..=u16::MAX.into())(field).map(|port| port.to_string()),
        ValueType::AuthMode => choice(AUTH_MODES)(field).map(str::to_owned),
        _ => field.parse("a string", |text| check_text(text, value_type).map(|()| text.to_owned())),
    }
}

fn check_text(text: &str, value_type: ValueType) -> Result<(), String> {
    let is_base64 = || STANDARD.decode(text.replace(char::is_whitespace, "")).is_ok();
    let is_strong = text.chars().count() >= MIN_PASSWORD_CHARS
        && text.chars().any(char::is_uppercase)
        && !text.chars().all(char::is_alphanumeric);
    match value_type {
        _ if text == MASK => Err(MASKED.to_owned()),
        ValueType::Certificate | ValueType::PrivateKey if !is_base64() => {
            Err("must be a PEM file encoded in base64, as printed by `base64 -w0 FILE`".to_owned())
        }
        ValueType::AdminPassword if !is_strong => Err(format!(
            "must have at least {MIN_PASSWORD_CHARS} characters, including an uppercase letter \
             and a special character"
        )),
        _ => Ok(()),
    }
}
