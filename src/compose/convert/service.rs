//! Assembles the manifests of one Compose service, and converts its image and process settings.

use super::build::{self, BuildPolicy};
use super::output::{ManifestValue, Pair};
use super::values::{self, flag, given, is_null, read, string_map, strings, text};
use super::{Project, Service, Services, keys, optional_section};
use super::{extension, files, lifecycle, mounts, networks, ports, resources, security};
use crate::util::text::must_be;
use crate::yaml::field::{Field, Members};

/// Returns one bargee manifest for each replica of a Compose service.
pub fn manifests<'a>(
    project: &'a Project,
    services: &'a Services,
    service: &'a Service,
) -> impl Iterator<Item = ManifestValue> {
    let Service { field, members, .. } = service;
    let deploy = members.get("deploy");
    let deploy = optional_section(project, deploy.as_ref(), &keys::DEPLOY);
    let network = networks::mode(services, service);
    let process = process(project, service);
    let ports = ports::read_all(project, service, &network);
    let mounts = mounts::with_inherited(project, services, service);
    let rest = [
        mounts::other_fields(service),
        networks::fields(project, service, &network),
        security::fields(project, services, service),
        resources::fields(project, service, deploy.as_ref()),
        lifecycle::fields(project, services, service, deploy.as_ref()),
    ]
    .concat();
    let labels = read(members, "labels", string_map);
    let native = extension::native_fields(members);
    let word = move |word: &str| Some(ManifestValue::text(field, word));
    service.workloads.iter().enumerate().filter_map(move |(replica, name)| {
        let per_replica = [
            (
                "ports",
                ManifestValue::list(field, ports.iter().map(|port| port.manifest_value(replica))),
            ),
            ("volumes", mounts::volumes(field, &mounts, replica)),
        ];
        let alternate_name = service.names_of(replica).nth(1);
        let compose = [
            ("project", word(project.name)),
            ("alternateName", alternate_name.and_then(|name| word(name.as_str()))),
            ("anonymousVolumes", mounts::anonymous_volumes(field, &mounts, replica)),
        ];
        let spec = process.iter().cloned().chain(per_replica).chain(rest.iter().cloned());
        let spec = spec.chain([("compose", ManifestValue::mapping(field, compose))]);
        let spec = ManifestValue::mapping(field, spec)?;
        let native = project.native.iter().chain(&native);
        let spec = native.fold(spec, |spec, native| spec.merged_with(native, &[]));
        let metadata = [
            ("name", word(name.as_str())),
            ("application", word(project.application.as_str())),
            ("labels", labels.clone()),
        ];
        let manifest = [
            ("apiVersion", word("bargee/v1")),
            ("kind", word("Workload")),
            ("metadata", ManifestValue::mapping(field, metadata)),
            ("spec", Some(spec)),
        ];
        ManifestValue::mapping(field, manifest)
    })
}

fn process(project: &Project, service: &Service) -> Vec<Pair> {
    let members = &service.members;
    // Docker uses the image's command if the Compose command is empty.
    let command = |field: &Field| {
        let words = values::command(project, field).filter(|words| !words.is_empty())?;
        Some(ManifestValue::words(field, words))
    };
    vec![
        ("image", image(project, service)),
        ("pull", pull_policy(project, service)),
        ("platform", read(members, "platform", platform)),
        ("runtime", read(members, "runtime", text)),
        ("entrypoint", entrypoint(project, members)),
        ("command", read(members, "command", command)),
        ("workingDir", read(members, "working_dir", text)),
        ("user", read(members, "user", user)),
        ("groupAdd", read(members, "group_add", strings)),
        ("init", security::init(project, members)),
        ("tty", read(members, "tty", flag)),
        ("stdin", read(members, "stdin_open", flag)),
        ("env", read(members, "environment", string_map)),
        ("envFile", files::env_file(project, service)),
    ]
}

fn image(project: &Project, service: &Service) -> Option<ManifestValue> {
    let field = ["image", "build"].into_iter().find_map(|key| given(&service.members, key));
    match field {
        Some(field) => Some(ManifestValue::text(&field, build::image_name(project, service)?)),
        // A service without replicas is often only a template for `extends`.
        None if service.workloads.is_empty() => None,
        None => service.field.reject("the service has no image; set image or build"),
    }
}

/// Converts `pull_policy`. An image that only a build provides is never pulled, because a registry
/// may have another image of that name.
fn pull_policy(project: &Project, service: &Service) -> Option<ManifestValue> {
    let written = read(&service.members, "pull_policy", |field| pull(project, field));
    let is_pushed = project.cluster.is_some() && build::is_published(&service.members);
    match build::policy(&service.members) {
        Some(BuildPolicy::Always | BuildPolicy::IfMissing) if !is_pushed => {
            Some(ManifestValue::text(service.field, "never"))
        }
        _ => written,
    }
}

fn pull(project: &Project, field: &Field) -> Option<ManifestValue> {
    let expected = "always, never, missing, build, daily, weekly or every_DURATION";
    let policy = match field.text(expected)? {
        "missing" | "if_not_present" | "build" => return None,
        policy @ ("always" | "never") => policy,
        text if matches!(text, "daily" | "weekly" | "refresh") || text.starts_with("every_") => {
            let message = "the image is pulled whenever the service changes; set update.poll \
                under x-bargee to follow its tag";
            project.warn(field, message);
            "always"
        }
        text => return field.reject(must_be(expected, text)),
    };
    Some(ManifestValue::text(field, policy))
}

fn platform(field: &Field) -> Option<ManifestValue> {
    Some(ManifestValue::text(field, platform_name(field)?))
}

/// Converts a platform to the form `linux/arm64`. Like Docker, accepts an architecture without an
/// OS, and the names `x86_64` and `aarch64`.
pub fn platform_name(field: &Field) -> Option<String> {
    let name = field.text("a platform such as linux/arm64")?.to_ascii_lowercase();
    let name = name.replace("x86_64", "amd64").replace("aarch64", "arm64");
    let name = if name.contains('/') { name } else { format!("linux/{name}") };
    (name != "linux/linux").then_some(name)
}

/// Converts `entrypoint`. An empty value clears the image's entrypoint, whereas for most Compose
/// keys it means "not set".
fn entrypoint(project: &Project, service: &Members) -> Option<ManifestValue> {
    let field = service.get("entrypoint").filter(|field| !is_null(field))?;
    let mut words = values::command(project, &field)?;
    if words == [""] {
        words.clear();
    }
    Some(ManifestValue::words(&field, words))
}

/// Converts `user`. Like Docker, accepts an empty user or group, which `$UID:$GID` produces when
/// the variables are not set.
pub fn user(field: &Field) -> Option<ManifestValue> {
    let user = field.text("a user or user:group")?.trim_end_matches(':');
    let root = if user.starts_with(':') { "0" } else { "" };
    (!user.is_empty()).then(|| ManifestValue::text(field, format!("{root}{user}")))
}
