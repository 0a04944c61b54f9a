//! Builds the CRI pod sandbox and container configurations for a workload. Performs no I/O.

use std::collections::BTreeMap;

use super::annotations::{self, Annotations};
use super::convert::{CgroupDriver, Image};
use super::hosts_file::Names;
use super::networks::PodAddress;
use super::wire::cri::{
    CdiDevice, ContainerConfig, ContainerMetadata, ImageSpec, KeyValue, LinuxContainerConfig,
    LinuxPodSandboxConfig, Mount, PodSandboxConfig, PodSandboxMetadata, PortMapping,
};
use super::{resources, runtime_spec, security};
use crate::domain::protocol::NewContainer;
use crate::domain::spec::{
    HostAddress, MountOptions, MountSource, Network, Port, Propagation, Protocol, Spec, workload,
};

/// The name of the current log file in a container's log directory.
pub(super) const LOG_FILE: &str = "log";
/// The Kubernetes namespace of all of bargee's pod sandboxes. It is only used as a part of their
/// names.
const NAMESPACE: &str = "bargee";
/// The systemd slice that holds containers under the systemd cgroup driver. Docker uses it too.
const SYSTEMD_SLICE: &str = "system.slice";
/// The annotation that lists a container's CDI devices. containerd before 1.7.2 reads only
/// annotations with this prefix, and not the CRI's field for CDI devices.
const CDI_ANNOTATION: &str = "cdi.k8s.io/bargee_devices";

/// Values besides the manifest that are needed to build a container's CRI configuration.
#[derive(Debug)]
pub(super) struct CreateInputs<'a> {
    pub image: &'a Image,
    /// The manifest's ports, each with a host port assigned.
    pub ports: Vec<Port>,
    /// The directory in which containerd writes the container's log.
    pub log_directory: String,
    /// The host path of each named volume, keyed by its path in the container.
    pub volumes: BTreeMap<String, String>,
    /// Whether the kernel supports seccomp. If it does not, containerd rejects any seccomp profile.
    pub has_seccomp: bool,
    pub cgroup_driver: CgroupDriver,
}

/// Builds the CRI configurations of the pod sandbox and of the container inside it.
pub(super) fn build_configs(
    request: &NewContainer,
    inputs: CreateInputs<'_>,
) -> (PodSandboxConfig, ContainerConfig) {
    let spec = &request.manifest.spec;
    let metadata = Annotations {
        ports: inputs.ports.clone(),
        image_id: Some(inputs.image.id.clone()),
        stop_signal: spec.stop.signal.clone().or_else(|| inputs.image.stop_signal.clone()),
        log_limits: annotations::log_limits(&spec.log),
        oci_patch: runtime_spec::build_patch(spec, hostname(request)),
        names: Some(names(request)),
    };
    let annotations = metadata.encode();
    let container = container_config(request, &inputs, annotations.clone());
    (sandbox_config(request, inputs, annotations), container)
}

/// Returns the hostname for a container that does not share the host's: the one in the manifest, or
/// else the workload's name.
fn hostname(request: &NewContainer) -> &str {
    let manifest = &request.manifest;
    manifest.spec.security_context.hostname.as_deref().unwrap_or(manifest.key.name.as_str())
}

fn names(request: &NewContainer) -> Names {
    let networks = request.networks.iter();
    let hosts = request.manifest.spec.security_context.extra_hosts.iter();
    let join =
        |all: &[HostAddress]| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    Names {
        hostname: Some(hostname(request).to_owned()),
        networks: networks.map(|network| (network.name.clone(), network.aliases.clone())).collect(),
        extra_hosts: hosts.map(|(name, addresses)| (name.clone(), join(addresses))).collect(),
    }
}

/// Asks CNI to give the pod sandbox this address. The sandbox's creation fails if it is taken.
///
/// The CRI has no field for this. containerd copies the pod's UID verbatim into `CNI_ARGS`, a list
/// separated by semicolons, from which the `host-local` plugin reads `IP` and `bridge` reads `MAC`.
pub(super) fn request_address(sandbox: &mut PodSandboxConfig, address: &PodAddress) {
    let uid = &mut sandbox.metadata.get_or_insert_default().uid;
    uid.push_str(&format!(";IP={}", address.ip));
    // With another MAC address, peers cannot connect until their ARP entry expires.
    uid.extend(address.mac.iter().map(|mac| format!(";MAC={mac}")));
}

fn sandbox_config(
    request: &NewContainer,
    inputs: CreateInputs<'_>,
    annotations: BTreeMap<String, String>,
) -> PodSandboxConfig {
    let name = request.name.to_string();
    let spec = &request.manifest.spec;
    let has_own_hostname = !matches!(spec.network, Network::Host | Network::None);
    PodSandboxConfig {
        metadata: Some(PodSandboxMetadata { uid: name.clone(), name, namespace: NAMESPACE.into() }),
        // A sandbox on the host network uses the host's hostname.
        hostname: if has_own_hostname { hostname(request).to_owned() } else { String::new() },
        log_directory: inputs.log_directory,
        dns_config: security::dns(&spec.security_context),
        port_mappings: inputs.ports.iter().map(port_mapping).collect(),
        labels: request.labels.clone(),
        annotations,
        linux: Some(LinuxPodSandboxConfig {
            // containerd builds a cgroup path in systemd's format only if the parent is a slice.
            cgroup_parent: match inputs.cgroup_driver {
                CgroupDriver::Systemd => SYSTEMD_SLICE.into(),
                CgroupDriver::Cgroupfs => String::new(),
            },
            security_context: Some(security::sandbox_security_context(spec, inputs.has_seccomp)),
        }),
    }
}

fn container_config(
    request: &NewContainer,
    inputs: &CreateInputs<'_>,
    mut annotations: BTreeMap<String, String>,
) -> ContainerConfig {
    let spec = &request.manifest.spec;
    #[rustfmt::skip]
    let Spec {
        entrypoint, command, working_dir, tty, stdin, mounts, resources, security_context, log,
        // The pod sandbox, the annotations and the security context take these.
        user: _, ports: _, network: _, stop: _,
        // The caller resolves these.
        image: _, runtime: _,
        // The agent has resolved these into `request.env` and the mounts.
        env: _, env_files: _, dotenv_files: _, configs: _, catalog: _, compose: _,
        env_secrets: _, dotenv_secrets: _,
        node_env: _,
        // The agent has added the GPUs to the CDI devices.
        reservations: _,
        // The agent implements these itself.
        hooks: _,
        registry: _, pull: _, platform: _, restart: _, rerun: _, update: _, depends_on: _,
        cron: _,
        schedule: _, health_check: _,
        // The CRI has no list of exposed ports.
        expose: _,
    } = spec;
    let cdi_devices = &security_context.cdi_devices;
    if !cdi_devices.is_empty() {
        annotations.insert(CDI_ANNOTATION.to_owned(), cdi_devices.join(","));
    }
    let mut resources = resources::for_create(resources);
    resources.oom_score_adj = security_context.oom_score_adj.into();
    let (command, args) = command_and_args(entrypoint.as_deref(), command.as_deref(), inputs.image);
    let env = request.env.iter();
    ContainerConfig {
        metadata: Some(ContainerMetadata { name: request.name.to_string() }),
        // Refer to the image by ID, because the tag could move to another image and the image ID in
        // the annotations must stay correct.
        image: Some(ImageSpec { image: inputs.image.id.clone() }),
        command,
        args,
        stdin: *stdin,
        tty: *tty,
        working_dir: working_dir.clone().unwrap_or_default(),
        envs: env.map(|(key, value)| KeyValue { key: key.clone(), value: value.clone() }).collect(),
        mounts: mounts.iter().map(|mount| cri_mount(mount, inputs)).collect(),
        devices: security::devices(security_context),
        cdi_devices: cdi_devices.iter().map(|name| CdiDevice { name: name.clone() }).collect(),
        labels: request.labels.clone(),
        annotations,
        log_path: if log.driver == "none" { String::new() } else { LOG_FILE.into() },
        linux: Some(LinuxContainerConfig {
            resources: Some(resources),
            security_context: Some(security::container_security_context(spec, inputs.has_seccomp)),
        }),
    }
}

/// Returns the CRI's `command` and `args`, which replace the image's entrypoint and command.
fn command_and_args(
    entrypoint: Option<&[String]>,
    command: Option<&[String]>,
    image: &Image,
) -> (Vec<String>, Vec<String>) {
    // The CRI cannot tell an empty entrypoint from an unset one, so clear the entrypoint by passing
    // the container's command as the entrypoint.
    if entrypoint.is_some_and(<[String]>::is_empty) {
        return (command.unwrap_or(&image.command).to_vec(), Vec::new());
    }
    (entrypoint.unwrap_or_default().to_vec(), command.unwrap_or_default().to_vec())
}

fn cri_mount(mount: &workload::Mount, inputs: &CreateInputs<'_>) -> Mount {
    let workload::Mount { source, target, read_only, options } = mount;
    #[rustfmt::skip]
    let MountOptions {
        selinux, propagation,
        // The agent prepares host paths and volumes itself.
        create: _, naming: _, no_copy: _,
        // Rejected on containerd.
        driver: _, driver_options: _, subpath: _,
    } = options;
    Mount {
        container_path: target.clone(),
        host_path: match source {
            MountSource::Host { path, mounted: _ } => path.clone(),
            MountSource::Volume(_) => inputs.volumes.get(target).cloned().unwrap_or_default(),
        },
        readonly: *read_only,
        selinux_relabel: selinux.is_some(),
        propagation: match propagation {
            None | Some(Propagation::Private | Propagation::Rprivate) => 0,
            Some(Propagation::Slave | Propagation::Rslave) => 1,
            Some(Propagation::Shared | Propagation::Rshared) => 2,
        },
    }
}

fn port_mapping(&Port { host_ip, host_port, container_port, protocol }: &Port) -> PortMapping {
    PortMapping {
        protocol: match protocol {
            Protocol::Tcp => 0,
            Protocol::Udp => 1,
        },
        container_port: container_port.into(),
        host_port: host_port.unwrap_or_default().into(),
        host_ip: host_ip.map(|ip| ip.to_string()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::wire::cri::namespace;
    use super::*;
    use crate::domain::ids::{ContainerName, DnsLabel, WorkloadKey};
    use crate::domain::protocol::AppNetwork;
    use crate::domain::spec::WorkloadManifest;

    fn new_container(spec: Spec, network: bool) -> NewContainer {
        let label = |text| DnsLabel::parse(text).unwrap();
        let key = WorkloadKey { application: label("shop"), name: label("web") };
        let declared =
            WorkloadManifest { key, labels: Default::default(), spec, json: "{}".into() };
        NewContainer {
            name: ContainerName::new("bargee-web-1"),
            manifest: Arc::new(declared),
            image_id: None,
            attach: None,
            former_tag: None,
            labels: BTreeMap::from([("owner".to_owned(), "me".to_owned())]),
            env: BTreeMap::from([("A".to_owned(), "1".to_owned())]),
            networks: network.then(AppNetwork::default).into_iter().collect(),
            volume_prefix: "bargee-shop.".into(),
            ports_to_check: Vec::new(),
        }
    }

    fn build(spec: Spec, network: bool) -> (PodSandboxConfig, ContainerConfig) {
        build_for_driver(spec, network, CgroupDriver::Cgroupfs)
    }

    fn build_for_driver(
        spec: Spec,
        network: bool,
        cgroup_driver: CgroupDriver,
    ) -> (PodSandboxConfig, ContainerConfig) {
        let image = Image {
            id: "sha256:1".into(),
            stop_signal: Some("SIGQUIT".into()),
            ..Image::default()
        };
        let ports = spec.ports.clone();
        let inputs = CreateInputs {
            image: &image,
            ports,
            log_directory: "/d/logs/bargee-web-1".into(),
            volumes: BTreeMap::from([("/data".to_owned(), "/d/volumes/x".to_owned())]),
            has_seccomp: true,
            cgroup_driver,
        };
        build_configs(&new_container(spec, network), inputs)
    }

    #[test]
    fn maps_manifest_fields_to_cri_config() {
        let mut spec = Spec::new("nginx:1");
        spec.entrypoint = Some(vec!["/entry".into()]);
        spec.command = Some(vec!["-g".into(), "off".into()]);
        spec.working_dir = Some("/srv".into());
        spec.user = Some("app:1000".into());
        spec.resources.cpus_milli = Some(250);
        spec.resources.memory_bytes = Some(64 << 20);
        let volume = MountSource::Volume("data".into());
        let host = MountSource::Host { path: "/etc/x".into(), mounted: false };
        spec.mounts = vec![
            workload::Mount::new(volume, "/data"),
            workload::Mount {
                source: host,
                target: "/x".into(),
                read_only: true,
                options: Default::default(),
            },
        ];
        let (sandbox, container) = build(spec, true);
        assert_eq!(container.command, ["/entry"]);
        assert_eq!(container.args, ["-g", "off"]);
        assert_eq!(container.working_dir, "/srv");
        assert_eq!(container.image.unwrap().image, "sha256:1");
        assert_eq!(container.envs, [KeyValue { key: "A".into(), value: "1".into() }]);
        let mounts: Vec<_> = container
            .mounts
            .iter()
            .map(|mount| (mount.host_path.as_str(), mount.container_path.as_str(), mount.readonly))
            .collect();
        assert_eq!(mounts, [("/d/volumes/x", "/data", false), ("/etc/x", "/x", true)]);
        let linux = container.linux.unwrap();
        let resources = linux.resources.unwrap();
        assert_eq!((resources.cpu_quota, resources.cpu_period), (25_000, 100_000));
        assert_eq!(resources.memory_limit_in_bytes, 64 << 20);
        assert_eq!(linux.security_context.unwrap().run_as_username, "app:1000");
        assert_eq!(container.annotations["bargee.stop-signal"], "SIGQUIT");
        assert_eq!(container.annotations["bargee.log"], "10485760 3");
        assert_eq!(container.labels["owner"], "me");
        assert_eq!((sandbox.hostname.as_str(), &sandbox.labels), ("web", &container.labels));
        assert_eq!(sandbox.annotations, container.annotations);
    }

    #[test]
    fn cdi_devices_are_sent_as_a_field_and_as_an_annotation() {
        let mut spec = Spec::new("nginx");
        spec.security_context_mut().cdi_devices = vec!["a/b=0".into(), "a/b=1".into()];
        let (_, container) = build(spec, true);
        assert_eq!(container.cdi_devices[1], CdiDevice { name: "a/b=1".into() });
        assert_eq!(container.annotations["cdi.k8s.io/bargee_devices"], "a/b=0,a/b=1");
    }

    #[test]
    fn unset_fields_keep_image_and_engine_defaults() {
        let on_host = Spec { network: Network::Host, ..Spec::new("nginx") };
        let (sandbox, container) = build(on_host, false);
        assert!(container.command.is_empty() && container.args.is_empty());
        let linux = container.linux.unwrap();
        assert_eq!(linux.resources, Some(Default::default()));
        assert_eq!(linux.security_context.unwrap().run_as_username, "");
        // The sandbox uses the host network, so it has no hostname of its own.
        let security = sandbox.linux.unwrap().security_context.unwrap();
        assert_eq!(security.namespace_options.unwrap().network, namespace::NODE);
        assert_eq!((sandbox.hostname.as_str(), sandbox.port_mappings.len()), ("", 0));
    }

    #[test]
    fn maps_ports_and_stop_signal_from_manifest() {
        let mut spec = Spec::new("nginx");
        spec.stop.signal = Some("SIGINT".into());
        let host_ip = Some("127.0.0.1".parse().unwrap());
        let (host_port, protocol) = (Some(5353), Protocol::Udp);
        spec.ports = vec![Port { host_ip, host_port, container_port: 53, protocol }];
        let (sandbox, container) = build(spec, true);
        let [mapping] = &sandbox.port_mappings[..] else { panic!("{sandbox:?}") };
        assert_eq!((mapping.protocol, mapping.container_port, mapping.host_port), (1, 53, 5353));
        assert_eq!(mapping.host_ip, "127.0.0.1");
        assert_eq!(container.annotations["bargee.ports"], "127.0.0.1:5353->53/udp");
        assert_eq!(container.annotations["bargee.stop-signal"], "SIGINT");
        let security = sandbox.linux.unwrap().security_context.unwrap();
        assert_eq!(security.namespace_options.unwrap().network, namespace::POD);
    }

    #[test]
    fn cgroup_parent_is_a_slice_only_for_the_systemd_driver() {
        let parent = |driver| {
            build_for_driver(Spec::new("nginx"), true, driver).0.linux.unwrap().cgroup_parent
        };
        assert_eq!(parent(CgroupDriver::Systemd), "system.slice");
        assert_eq!(parent(CgroupDriver::Cgroupfs), "");
    }
}
