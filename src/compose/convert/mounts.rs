//! Converts a Compose service's `volumes`, `volumes_from` and `tmpfs`.

use std::collections::{BTreeSet, VecDeque};

use super::output::{ManifestValue, Pair};
use super::values::{self, boolean, given, is_true, items, keep_last, read, text, text_at};
use super::{Project, Service, Services, files, keys, optional_section};
use crate::domain::ids::DnsLabel;
use crate::domain::runtime::anonymous_volume::compose_name;
use crate::util::size::format_size;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::{Field, Members};

const SHORT_FORM: &str = "a mount such as data:/var/lib/app, ./conf:/etc/app:ro or /cache";

/// The mounts that a Compose service declares, not counting those inherited through `volumes_from`.
#[derive(Default)]
pub struct Mounts {
    pub volumes: Vec<Mount>,
    /// The items of the manifest's `spec.tmpfs`, each with its path in the container.
    tmpfs: Vec<(String, ManifestValue)>,
    /// The items of the manifest's `spec.configs`, each with its path in the container.
    pub configs: Vec<(String, ManifestValue)>,
    /// The items of `volumes_from`.
    pub sources: Vec<VolumesFrom>,
}

/// A volume or bind mount.
pub struct Mount {
    /// The path in the container as a manifest value. It also records where the Compose file
    /// declares the mount, for error messages.
    origin: ManifestValue,
    target: String,
    source: Source,
    options: Options,
}

enum Source {
    HostPath(String),
    /// The host file of a secret or config.
    File(ManifestValue),
    Volume(Volume),
    /// An anonymous volume. Each replica gets its own.
    Anonymous,
}

#[derive(Default)]
struct Options {
    read_only: bool,
    create: bool,
    no_copy: bool,
    selinux: Option<String>,
    propagation: Option<String>,
    subpath: Option<ManifestValue>,
}

/// A top-level Compose volume, converted to the `source` and options of a bargee manifest mount.
#[derive(Clone)]
pub struct Volume {
    source: ManifestValue,
    settings: Vec<Pair>,
}

/// An item of `volumes_from`.
pub struct VolumesFrom {
    name: String,
    is_container: bool,
    read_only: bool,
}

/// A mount of a service, either its own or inherited through `volumes_from`. `owner` is the service
/// that declares the mount.
pub struct UsedMount<'a> {
    owner: &'a Service<'a>,
    is_inherited: bool,
    mount: &'a Mount,
    read_only: bool,
}

impl Mount {
    fn new(item: &Field, source: Source, target: &str, options: Options) -> Self {
        let target = clean_path(target);
        Self { origin: ManifestValue::text(item, &target), target, source, options }
    }

    pub fn read_only_file(item: &Field, path: ManifestValue, target: &str) -> Self {
        let options = Options { read_only: true, ..Options::default() };
        Self::new(item, Source::File(path), target, options)
    }
}

impl VolumesFrom {
    fn parse(item: &Field) -> Option<Self> {
        let text = item.text("a service such as db or db:ro")?;
        let (is_container, rest) = match text.strip_prefix("container:") {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (name, mode) = rest.split_once(':').unzip();
        if let Some(mode) = mode.filter(|mode| !matches!(*mode, "ro" | "rw")) {
            return item.reject(format_args!("the access mode {}", must_be("ro or rw", mode)));
        }
        let (name, read_only) = (name.unwrap_or(rest).to_owned(), mode == Some("ro"));
        Some(Self { name, is_container, read_only })
    }

    pub fn service<'a>(&self, services: &'a Services<'a>) -> Option<&'a Service<'a>> {
        let names = if self.is_container { &services.by_container_name } else { &services.by_name };
        services.all.get(*names.get(self.name.as_str())?)
    }
}

/// Reads a service's `volumes`, `tmpfs`, `secrets`, `configs` and `volumes_from`.
pub fn read_all(project: &Project, service: &Members) -> Mounts {
    let mut mounts = Mounts::default();
    // Secrets and configs come first, because a volume with the same target overrides them.
    files::add_all(project, service, &mut mounts);
    if let Some(list) = given(service, "tmpfs") {
        mounts.tmpfs = items(&list, |item| tmpfs(project, item));
    }
    if let Some(list) = given(service, "volumes") {
        let volumes = items(&list, |item| match item.is_mapping() {
            true => long_mount(project, item, &mut mounts.tmpfs),
            false => short_mount(project, item),
        });
        mounts.volumes.extend(volumes);
    }
    if let Some(list) = given(service, "volumes_from") {
        mounts.sources = items(&list, VolumesFrom::parse);
    }
    keep_last(&mut mounts.volumes, |mount| mount.target.clone());
    keep_last(&mut mounts.tmpfs, |(target, _)| target.clone());
    keep_last(&mut mounts.configs, |(target, _)| target.clone());
    let targets: BTreeSet<&String> = mounts.volumes.iter().map(|mount| &mount.target).collect();
    mounts.configs.retain(|(target, _)| !targets.contains(target));
    mounts
}

fn short_mount(project: &Project, item: &Field) -> Option<Mount> {
    let text = item.text(SHORT_FORM)?;
    let (source, target, flags) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => return Some(Mount::new(item, Source::Anonymous, target, Options::default())),
        ["", ..] => {
            return item.reject("the mount's source is empty; if it is a variable, set it in .env");
        }
        [source, target] => (source, target, "rw"),
        [source, target, flags] => (source, target, flags),
        _ => return item.reject(must_be(SHORT_FORM, text)),
    };
    let mut options = Options { create: true, ..Options::default() };
    for flag in flags.split(',') {
        match flag {
            "ro" | "rw" => options.read_only = flag == "ro",
            "nocopy" => options.no_copy = true,
            "z" | "Z" => options.selinux = Some(flag.to_owned()),
            "shared" | "slave" | "private" | "rshared" | "rslave" | "rprivate" => {
                options.propagation = Some(flag.to_owned());
            }
            _ => {
                let message = "is ignored, as in Docker Compose on Linux";
                project.warn(item, format_args!("the mount option {} {message}", quoted(flag)));
            }
        }
    }
    let source = match source.starts_with(['/', '.', '~']) {
        true => Source::HostPath(source.to_owned()),
        false => named_volume(project, item, source)?,
    };
    Some(Mount::new(item, source, target, options))
}

/// Reads a `volumes` item in Compose's long syntax. A tmpfs mount is appended to the `tmpfs`
/// argument instead of being returned.
fn long_mount(
    project: &Project,
    item: &Field,
    tmpfs: &mut Vec<(String, ManifestValue)>,
) -> Option<Mount> {
    let members = project.section(item, &keys::MOUNT)?;
    let (kind, target) = (members.required_field("type")?, members.required_field("target")?);
    let target = target.text("a path in the container")?;
    let [bind, volume, memory] = ["bind", "volume", "tmpfs"].map(|key| members.get(key));
    let read_only = is_true(&members, "read_only");
    let mut options = Options { read_only, create: true, ..Options::default() };
    if let Some(bind) = optional_section(project, bind.as_ref(), &keys::MOUNT_BIND) {
        options.create = read(&bind, "create_host_path", boolean).unwrap_or(true);
        options.selinux = text_at(&bind, "selinux").map(str::to_owned);
        options.propagation = text_at(&bind, "propagation").map(str::to_owned);
    }
    if let Some(volume) = optional_section(project, volume.as_ref(), &keys::MOUNT_VOLUME) {
        options.no_copy = is_true(&volume, "nocopy");
        options.subpath = read(&volume, "subpath", |field| {
            if !values::is_word(&kind, "volume") || given(&members, "source").is_none() {
                return field.reject("only a named volume can have a subpath");
            }
            text(field)
        });
    }
    let source = match (kind.text("bind, volume or tmpfs")?, text_at(&members, "source")) {
        ("bind", Some(path)) => Source::HostPath(path.to_owned()),
        ("bind", None) => return item.reject("a bind mount must have a source"),
        ("volume", Some(key)) => named_volume(project, item, key)?,
        ("volume", None) => Source::Anonymous,
        ("tmpfs", _) => {
            let mut flags = Vec::from_iter(options.read_only.then(|| "ro".to_owned()));
            if let Some(memory) = optional_section(project, memory.as_ref(), &keys::MOUNT_TMPFS) {
                let size = read(&memory, "size", values::bytes);
                flags.extend(size.map(|bytes| format!("size={}", format_size(bytes))));
                let mode = read(&memory, "mode", values::mode).filter(|mode| *mode > 0);
                flags.extend(mode.map(|mode| format!("mode={mode:o}")));
            }
            tmpfs.push(tmpfs_item(item, target, &flags));
            return None;
        }
        (other, _) => {
            let message = "is not supported; use bind, volume or tmpfs";
            return kind.reject(format_args!("the mount type {} {message}", quoted(other)));
        }
    };
    Some(Mount::new(item, source, target, options))
}

/// Looks up and converts a top-level Compose volume. The volume keeps the name that Docker Compose
/// would give it, so that a project keeps its data when it moves to bargee.
fn named_volume(project: &Project, item: &Field, key: &str) -> Option<Source> {
    let volume = project.volumes.get(key, item, |field| {
        let members = optional_section(project, Some(field), &keys::VOLUME);
        let members = members.as_ref();
        let (is_external, name) = members.map(|m| project.external_and_name(m)).unwrap_or_default();
        if is_external {
            let source = ManifestValue::text(field, name.as_deref().unwrap_or(key));
            let settings = vec![("external", Some(ManifestValue::literal(field, true)))];
            return Some(Volume { source, settings });
        }
        let name = name.unwrap_or_else(|| format!("{}_{key}", project.name));
        let driver = |field: &Field| text(field).filter(|_| !values::is_word(field, "local"));
        let settings = vec![
            ("engineName", Some(ManifestValue::text(field, name))),
            ("driver", members.and_then(|members| read(members, "driver", driver))),
            ("driverOptions", members.and_then(|m| read(m, "driver_opts", values::string_map))),
        ];
        // A volume name in a bargee manifest must begin with a letter or digit.
        let prefix = if key.starts_with(['_', '.', '-']) { "volume" } else { "" };
        Some(Volume { source: ManifestValue::text(field, format!("{prefix}{key}")), settings })
    });
    volume.cloned().map(Source::Volume)
}

/// Converts an item of `tmpfs`, whose options Docker passes to the kernel.
fn tmpfs(project: &Project, item: &Field) -> Option<(String, ManifestValue)> {
    let text = item.text("a tmpfs mount such as /run or /run:size=64m")?;
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let convert = |option: &str| match option.split_once('=') {
        Some(("size", size)) => match values::parse_bytes(size, 1024) {
            Some(bytes) => Some(format!("size={}", format_size(bytes))),
            None => item.reject(format_args!("size {}", must_be("a size such as 64m", size))),
        },
        // `relatime` is the kernel's default.
        None if matches!(option, "" | "defaults" | "relatime") => None,
        None if option.ends_with("atime") => {
            let message = "is ignored, because it only affects access times";
            project.warn(item, format_args!("the tmpfs option {} {message}", quoted(option)));
            None
        }
        _ => Some(option.to_owned()),
    };
    let mut options: Vec<String> = options.split(',').filter_map(convert).collect();
    // A later option overrides an earlier one with the same name or the opposite meaning, such as
    // `exec` and `noexec`.
    keep_last(&mut options, |option| match option.split('=').next().unwrap_or_default() {
        "ro" => "rw".to_owned(),
        name => name.trim_start_matches("no").to_owned(),
    });
    options.retain(|option| !matches!(option.as_str(), "rw" | "noexec" | "nosuid" | "nodev"));
    Some(tmpfs_item(item, target, &options))
}

fn tmpfs_item(item: &Field, target: &str, options: &[String]) -> (String, ManifestValue) {
    let target = clean_path(target);
    let separator = if options.is_empty() { "" } else { ":" };
    let value = ManifestValue::text(item, format!("{target}{separator}{}", options.join(",")));
    (target, value)
}

/// Removes repeated and trailing slashes and `.` components from an absolute path.
pub fn clean_path(path: &str) -> String {
    let Some(rest) = path.strip_prefix('/') else { return path.to_owned() };
    let parts: Vec<&str> = rest.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    format!("/{}", parts.join("/"))
}

/// Returns a service's own volumes and bind mounts, followed by those inherited through
/// `volumes_from`. An inherited mount is skipped if its path in the container is already in use.
pub fn with_inherited<'a>(
    project: &Project,
    services: &'a Services<'a>,
    service: &'a Service<'a>,
) -> Vec<UsedMount<'a>> {
    if let Some(field) = service.members.get("volumes_from") {
        for source in &service.mounts.sources {
            let find = if source.is_container { Services::find_container } else { Services::find };
            if let Some(owner) = find(services, &source.name, &field) {
                let message = format_args!(
                    "only the mounts that the Compose file lists for {} are shared, not the \
                     VOLUME paths of its image",
                    quoted(owner.name)
                );
                project.warn(&field, message);
            }
        }
    }
    let others = service.mounts.tmpfs.iter().chain(&service.mounts.configs);
    let reserved: BTreeSet<&str> = others.map(|(target, _)| target.as_str()).collect();
    let (mut used, mut targets) = (Vec::new(), BTreeSet::new());
    let (mut queue, mut visited) = (VecDeque::from([(service, false)]), BTreeSet::new());
    while let Some((owner, read_only)) = queue.pop_front() {
        if !visited.insert(owner.name) {
            continue;
        }
        let is_inherited = owner.name != service.name;
        for mount in &owner.mounts.volumes {
            let target = mount.target.as_str();
            if !(is_inherited && reserved.contains(target)) && targets.insert(target) {
                let read_only = mount.options.read_only || read_only;
                used.push(UsedMount { owner, is_inherited, mount, read_only });
            }
        }
        for source in &owner.mounts.sources {
            queue.extend(source.service(services).zip(Some(read_only || source.read_only)));
        }
    }
    used
}

/// Builds the manifest's `spec.volumes` for one replica of a service. `replica` counts from 0.
pub fn volumes(field: &Field, mounts: &[UsedMount], replica: usize) -> Option<ManifestValue> {
    ManifestValue::list(field, mounts.iter().filter_map(|mount| mount.manifest_value(replica)))
}

/// Builds the manifest's `spec.compose.anonymousVolumes` for one replica of a service.
pub fn anonymous_volumes(
    field: &Field,
    mounts: &[UsedMount],
    replica: usize,
) -> Option<ManifestValue> {
    let owners = mounts.iter().map(|used| {
        let names = used.owner_names(replica).map(|name| ManifestValue::text(field, name));
        (used.mount.target.as_str(), ManifestValue::list(field, names))
    });
    ManifestValue::mapping(field, owners)
}

/// Builds the manifest's `spec.tmpfs` and `spec.configs` for a service.
pub fn other_fields(service: &Service) -> Vec<Pair> {
    let list = |items: &[(String, ManifestValue)]| {
        ManifestValue::list(service.field, items.iter().map(|(_, item)| item.clone()))
    };
    vec![("tmpfs", list(&service.mounts.tmpfs)), ("configs", list(&service.mounts.configs))]
}

impl UsedMount<'_> {
    /// Returns the names of the workload that owns this mount of a replica, if the mount is an
    /// anonymous volume. An inherited one belongs to the other service's first replica.
    fn owner_names(&self, replica: usize) -> impl Iterator<Item = &DnsLabel> {
        let names = self.owner.names_of(if self.is_inherited { 0 } else { replica });
        names.filter(|_| matches!(self.mount.source, Source::Anonymous))
    }

    /// Converts the mount to a `spec.volumes` item, using the `source:target` form if possible.
    fn manifest_value(&self, replica: usize) -> Option<ManifestValue> {
        let Mount { origin, target, source, options } = self.mount;
        let is_bind = matches!(source, Source::HostPath(_) | Source::File(_));
        let propagation = options.propagation.as_deref().filter(|_| is_bind);
        let (create, no_copy) = (options.create && is_bind, options.no_copy && !is_bind);
        let long = |source: ManifestValue, settings: &[Pair]| {
            let flag = |is_set: bool| is_set.then(|| origin.with_literal(true));
            let pairs = [
                ("source", Some(source)),
                ("target", Some(origin.clone())),
                ("readOnly", flag(self.read_only)),
                ("create", flag(create)),
                ("noCopy", flag(no_copy)),
                ("subpath", options.subpath.clone()),
                ("selinux", options.selinux.as_ref().map(|label| origin.with_text(label))),
                ("propagation", propagation.map(|mode| origin.with_text(mode))),
            ];
            Some(origin.with_mapping(pairs.into_iter().chain(settings.iter().cloned())))
        };
        let source = match source {
            Source::File(path) => return long(path.clone(), &[]),
            Source::Volume(volume) => return long(volume.source.clone(), &volume.settings),
            Source::HostPath(path) => path.clone(),
            Source::Anonymous => compose_name(self.owner_names(replica).next()?.as_str(), target),
        };
        if source.contains(':') || target.contains(':') {
            return long(origin.with_text(source), &[]);
        }
        let flags = [
            self.read_only.then_some("ro"),
            options.selinux.as_deref(),
            propagation,
            no_copy.then_some("nocopy"),
            create.then_some("create"),
        ];
        let flags = flags.into_iter().flatten().collect::<Vec<_>>().join(",");
        let separator = if flags.is_empty() { "" } else { ":" };
        Some(origin.with_text(format!("{source}:{target}{separator}{flags}")))
    }
}
