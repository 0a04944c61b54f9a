//! Converts a service's `build` section to the arguments of `docker build` or `podman build`.

use std::path::Path;

use super::service::platform_name;
use super::values::{self, given, is_blank, is_null, is_true, items, read, text_at};
use super::{Project, Service, Services, entries, keys};
use crate::util::text::quoted;
use crate::yaml::field::{Field, Members};

/// The keys that have a text or a list of texts, each of which becomes the value of an option.
const TEXT_OPTIONS: [(&str, &str); 9] = [
    ("target", "--target"),
    ("network", "--network"),
    ("shm_size", "--shm-size"),
    ("provenance", "--provenance"),
    ("sbom", "--sbom"),
    ("cache_from", "--cache-from"),
    ("cache_to", "--cache-to"),
    ("no_cache_filter", "--no-cache-filter"),
    ("entitlements", "--allow"),
];

/// The keys that turn an option on.
const SWITCHES: [(&str, &str); 3] =
    [("no_cache", "--no-cache"), ("pull", "--pull"), ("privileged", "--allow=security.insecure")];

/// The instructions for building the image of one service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Build {
    /// The service's name in the Compose files.
    pub service: String,
    /// The name under which the service's workloads expect the image.
    pub image: String,
    /// Further names of the image.
    pub tags: Vec<String>,
    /// When a deploy builds the image.
    pub policy: BuildPolicy,
    /// False if the service has no replicas, so that only other builds can need the image.
    pub is_deployed: bool,
    /// An absolute path or a URL.
    pub context: String,
    /// The options of the build command, except those for the tags and the platform.
    pub options: Vec<String>,
    /// The text of the Dockerfile, which the options expect on standard input.
    pub dockerfile: Option<String>,
    /// The environment variables in which the options expect the values of secrets.
    pub secrets: Vec<(String, String)>,
    /// A secret without a value. Only a build fails for that, because a deploy may need none.
    pub missing_secret: Option<String>,
    /// The service's `platform`, which decides alone if it is set.
    pub platform: Option<String>,
    /// The platforms that the image can be built for, or none if it can be built for any.
    pub platforms: Vec<String>,
    /// The services whose images are additional contexts.
    pub bases: Vec<String>,
    /// The services in `depends_on`, which come first if they are built too.
    pub dependencies: Vec<String>,
}

/// When a deploy builds an image without being asked to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BuildPolicy {
    /// On every deploy.
    Always,
    /// If the device lacks the image.
    #[default]
    IfMissing,
    /// If the device lacks the image and fails to pull it.
    IfPullFails,
    /// Not at all, because the device always pulls the image.
    Never,
}

/// Returns the name of a service's image, which is `PROJECT-SERVICE` if it only has `build`.
pub fn image_name(project: &Project, service: &Service) -> Option<String> {
    let generated = || format!("{}-{}", project.name, service.name).to_lowercase();
    let image = text_at(&service.members, "image").map(str::to_owned);
    image.or_else(|| given(&service.members, "build").map(|_| generated()))
}

/// Returns true if a registry can have a service's own image. A name without a slash would be one
/// of Docker Hub's official images.
pub fn is_published(service: &Members) -> bool {
    text_at(service, "image").is_some_and(|image| image.contains('/'))
}

/// Returns when the image of a service is built, or `None` if it has no `build`.
pub fn policy(service: &Members) -> Option<BuildPolicy> {
    given(service, "build")?;
    Some(match text_at(service, "pull_policy") {
        Some("build") => BuildPolicy::Always,
        _ if !is_published(service) => BuildPolicy::IfMissing,
        Some("never") => BuildPolicy::IfMissing,
        None | Some("missing" | "if_not_present") => BuildPolicy::IfPullFails,
        Some(_) => BuildPolicy::Never,
    })
}

/// Converts the `build` of `service`, if it has one.
pub fn convert(project: &Project, services: &Services, service: &Service) -> Option<Build> {
    let field = given(&service.members, "build")?;
    let members = project.section(&field, &keys::BUILD)?;
    let dependencies = given(&service.members, "depends_on").filter(Field::is_mapping);
    let mut build = Build {
        service: service.name.to_owned(),
        image: image_name(project, service)?,
        tags: texts(&members, "tags"),
        policy: policy(&service.members)?,
        is_deployed: !service.workloads.is_empty() && !project.unselected.contains(service.name),
        context: text_at(&members, "context")?.to_owned(),
        options: options(project, &members),
        dockerfile: text_at(&members, "dockerfile_inline").map(str::to_owned),
        platform: read(&service.members, "platform", platform_name),
        platforms: read(&members, "platforms", |all| Some(items(all, platform_name)))
            .unwrap_or_default(),
        dependencies: entries(dependencies.as_ref()).iter().map(|it| it.0.to_owned()).collect(),
        ..Build::default()
    };
    match (text_at(&members, "dockerfile"), &build.dockerfile) {
        (Some(_), Some(_)) => field.report("cannot have both dockerfile and dockerfile_inline"),
        (Some(file), None) if build.context.starts_with('/') => {
            build
                .options
                .push(format!("--file={}", Path::new(&build.context).join(file).display()));
        }
        (Some(file), None) => build.options.push(format!("--file={file}")),
        (None, Some(_)) => build.options.push("--file=-".to_owned()),
        (None, None) => {}
    }
    let contexts = given(&members, "additional_contexts");
    for (name, field) in entries(contexts.as_ref()) {
        let mut context = field.text("a path, a URL or service:NAME")?.to_owned();
        if let Some(base) = context.strip_prefix("service:") {
            let base = services.find(base, &field)?;
            build.bases.push(base.name.to_owned());
            context = format!("docker-image://{}", image_name(project, base)?);
        }
        build.options.push(format!("--build-context={name}={context}"));
    }
    if let Some(secrets) = given(&members, "secrets") {
        items(&secrets, |item| add_secret(project, item, &mut build));
    }
    Some(build)
}

/// Returns the text or the list of texts under `key`.
fn texts(members: &Members, key: &str) -> Vec<String> {
    given(members, key).map(|field| texts_of(&field)).unwrap_or_default()
}

fn texts_of(field: &Field) -> Vec<String> {
    let text =
        |item: &Field| (!is_blank(item)).then(|| item.text("a string").map(str::to_owned))?;
    if field.is_list() { items(field, text) } else { Vec::from_iter(text(field)) }
}

/// Returns the options for the keys that need no other part of the project.
fn options(project: &Project, build: &Members) -> Vec<String> {
    let mut options = Vec::new();
    for (key, option) in TEXT_OPTIONS {
        options.extend(texts(build, key).iter().map(|text| format!("{option}={text}")));
    }
    let switches = SWITCHES.into_iter().filter(|(key, _)| is_true(build, key));
    options.extend(switches.map(|(_, option)| option.to_owned()));
    let mut add = |key: &str, option: &str, values: &dyn Fn(&str, &Field) -> Vec<String>| {
        let mapping = given(build, key);
        for (name, field) in entries(mapping.as_ref()) {
            options.extend(values(name, &field).iter().map(|value| format!("{option}={value}")));
        }
    };
    let pair = |name: &str, field: &Field| vec![format!("{name}={}", texts_of(field).join(","))];
    // An argument without a value keeps the default in the Dockerfile.
    add("args", "--build-arg", &|name, it| if is_null(it) { Vec::new() } else { pair(name, it) });
    add("labels", "--label", &pair);
    add("ssh", "--ssh", &|name, it| if is_blank(it) { vec![name.into()] } else { pair(name, it) });
    add("extra_hosts", "--add-host", &|name, field| {
        texts_of(field).iter().map(|address| format!("{name}:{address}")).collect()
    });
    add("ulimits", "--ulimit", &|name, field| {
        Vec::from_iter(ulimit(project, field).map(|limits| format!("{name}={limits}")))
    });
    options
}

fn ulimit(project: &Project, field: &Field) -> Option<String> {
    if !field.is_mapping() {
        return values::integer(field).map(|limit| limit.to_string());
    }
    let members = project.section(field, &keys::ULIMIT)?;
    let [soft, hard] = ["soft", "hard"].map(|key| values::integer(&members.required_field(key)?));
    Some(format!("{}:{}", soft?, hard?))
}

/// Passes a secret as a file or in the environment, because other users can read a command line.
fn add_secret(project: &Project, item: &Field, build: &mut Build) -> Option<()> {
    let (source, target) = if item.is_mapping() {
        let members = project.section(item, &keys::BUILD_SECRET)?;
        (members.required_field("source")?.text("a name")?, text_at(&members, "target"))
    } else {
        (item.text("a name, or a mapping with source")?, None)
    };
    let id = target.unwrap_or(source);
    let definition = project.secrets.by_key.get(source).and_then(|it| it.0.mapping("a mapping"));
    let content = definition.as_ref().and_then(|it| it.get("content")?.text("a string"));
    match (content, definition.as_ref().and_then(|it| text_at(it, "file"))) {
        (Some(content), _) => {
            let variable = format!("BUILD_SECRET_{}", build.secrets.len());
            build.options.push(format!("--secret=id={id},env={variable}"));
            build.secrets.push((variable, content.to_owned()));
        }
        (None, Some(file)) => build.options.push(format!("--secret=id={id},src={file}")),
        (None, None) => build.missing_secret = Some(quoted(source).to_string()),
    }
    Some(())
}
