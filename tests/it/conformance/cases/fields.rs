//! Conformance cases that check the effect of each manifest field, as observed from inside the
//! container or from the kernel.

use std::fs;
use std::io::Read;
use std::process::Command;

use bargee::domain::ids::{ContainerId, EngineKind};
use bargee::domain::protocol::{AppNetwork, ContainerAction, NewContainer};
use bargee::domain::record::ResourceUpdate;
use bargee::domain::runtime::{ContainerState, EngineErrorKind};
use bargee::domain::spec::{
    Device, Ipc, Mount, MountSource, Network, Resources, SeccompProfile, SecurityContext,
    SecurityOpt, Spec, Tmpfs, Ulimit, UserNamespace,
};

use super::exec;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, on_network, read_log, run, run_to_exit, shell,
    with_spec,
};
use crate::support::until;

/// Returns a container that runs a shell command, with its security context modified by `change`.
fn shell_with_security(
    name: &str,
    line: &str,
    change: impl FnOnce(&mut SecurityContext),
) -> NewContainer {
    with_spec(shell(name, line), |spec| change(spec.security_context_mut()))
}

/// Runs a container to completion, asserts that it exits with code 0, and returns its output.
fn output_of(engine: &EngineUnderTest, new: &NewContainer) -> String {
    let details = run_to_exit(engine, new);
    let output = read_log(engine, &details.id, None);
    assert_eq!(details.exit_code, 0, "{output}");
    output
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// Returns the value of one field of `/proc/self/status`, as read by a shell in a new container.
fn proc_status(
    engine: &EngineUnderTest,
    name: &str,
    field: &str,
    change: impl FnOnce(&mut SecurityContext),
) -> String {
    let new = shell_with_security(name, &format!("grep ^{field}: /proc/self/status"), change);
    output_of(engine, &new).split_whitespace().nth(1).unwrap().to_owned()
}

fn capabilities(
    engine: &EngineUnderTest,
    name: &str,
    change: impl FnOnce(&mut SecurityContext),
) -> u64 {
    u64::from_str_radix(&proc_status(engine, name, "CapEff", change), 16).unwrap()
}

const NET_ADMIN: u64 = 1 << 12;
const SETUID: u64 = 1 << 7;

pub fn sets_supplementary_groups(engine: &EngineUnderTest) {
    let new = shell_with_security("groups", "id -G", |isolation| {
        isolation.groups = strings(&["20", "21"])
    });
    let new = with_spec(new, |spec| spec.user = Some("nobody:app".into()));
    assert_eq!(output_of(engine, &new), "1000 20 21\n");
}

/// Group names are resolved to IDs from the container's image.
pub fn resolves_supplementary_group_names(engine: &EngineUnderTest) {
    let new = shell_with_security("namedgroups", "id -G", |isolation| {
        isolation.groups = strings(&["nogroup"])
    });
    assert!(output_of(engine, &new).split_whitespace().any(|id| id == "65534"));
}

pub fn adds_and_drops_capabilities(engine: &EngineUnderTest) {
    let defaults = capabilities(engine, "usual", |_| {});
    assert_eq!((defaults & NET_ADMIN, defaults & SETUID), (0, SETUID));
    let added = capabilities(engine, "given", |isolation| {
        isolation.cap_add = strings(&["NET_ADMIN"]);
    });
    assert_eq!(added, defaults | NET_ADMIN);
    let dropped = capabilities(engine, "dropped", |isolation| {
        isolation.cap_drop = strings(&["SETUID"]);
    });
    assert_eq!(dropped, defaults & !SETUID);
    let only = capabilities(engine, "only", |isolation| {
        isolation.cap_drop = strings(&["ALL"]);
        isolation.cap_add = strings(&["NET_ADMIN"]);
    });
    assert_eq!(only, NET_ADMIN);
}

/// A privileged container must get all Linux capabilities. If the test host itself lacks some, the
/// engine may grant only the available ones, or fail with an error that shows that it requested
/// them all.
pub fn privileged_container_has_all_capabilities(engine: &EngineUnderTest) {
    let new = shell_with_security(
        "privileged",
        "grep CapEff /proc/self/status; ls /dev/kmsg",
        |isolation| {
            isolation.privileged = true;
        },
    );
    let last: u32 =
        fs::read_to_string("/proc/sys/kernel/cap_last_cap").unwrap().trim().parse().unwrap();
    let all = (1_u64 << (last + 1)) - 1;
    let available = fs::read_to_string("/proc/1/status").unwrap();
    let available = available.lines().find_map(|line| line.strip_prefix("CapBnd:")).unwrap().trim();
    let available = u64::from_str_radix(available, 16).unwrap();
    let watcher = EventWatcher::new(engine);
    let id = engine.create(&new).unwrap();
    if let Err(error) = engine.start(&id) {
        assert!(available != all && error.message.contains("caps"), "{error}");
        let inspect = engine.api().container(id.as_str()).unwrap().inspect;
        assert_eq!(inspect["HostConfig"]["Privileged"], true);
        return;
    }
    watcher.wait_for(&id, ContainerAction::Died);
    assert_eq!(read_log(engine, &id, None), format!("CapEff:\t{available:016x}\n/dev/kmsg\n"));
}

/// Kernel paths that expose information about the host or can damage it are masked or read-only.
pub fn masks_sensitive_kernel_paths(engine: &EngineUnderTest) {
    let line = "wc -c </proc/keys; grep -c ' /proc/sys proc ro,' /proc/mounts";
    assert_eq!(output_of(engine, &shell("hidden", line)), "0\n1\n");
}

pub fn mounts_root_file_system_read_only(engine: &EngineUnderTest) {
    let line = "touch /x 2>&1 && exit 1; awk '$2 == \"/\" {print substr($4, 1, 3)}' /proc/mounts";
    let new = shell_with_security("readonly", line, |isolation| isolation.read_only = true);
    let output = output_of(engine, &new);
    assert!(output.contains("Read-only file system") && output.ends_with("ro,\n"), "{output}");
}

pub fn applies_security_options(engine: &EngineUnderTest) {
    let status_with = |name: &str, field: &str, opts: &[SecurityOpt]| {
        proc_status(engine, name, field, |isolation| isolation.security_opts = opts.to_vec())
    };
    assert_eq!(status_with("usualrights", "NoNewPrivs", &[]), "0");
    assert_eq!(status_with("nonewrights", "NoNewPrivs", &[SecurityOpt::NoNewPrivileges]), "1");
    assert_eq!(status_with("unfiltered", "Seccomp", &[SecurityOpt::SeccompUnconfined]), "0");
}

pub fn applies_seccomp_profile_and_unmasks_system_paths(engine: &EngineUnderTest) {
    let profile = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]}"#;
    let profile = SecurityOpt::SeccompProfile(SeccompProfile::parse(profile).unwrap());
    let line = "touch /a && ! mkdir /b 2>/dev/null && ! grep -E ' /proc/(sys|keys) ' /proc/mounts";
    let new = shell_with_security("seccomp-profile", line, |isolation| {
        isolation.security_opts = vec![profile, SecurityOpt::SystemPathsUnconfined];
    });
    assert_eq!(output_of(engine, &new), "");
}

pub fn shares_host_user_namespace(engine: &EngineUnderTest) {
    let new = shell_with_security("hostusers", "cat /proc/self/uid_map", |isolation| {
        isolation.userns = Some(UserNamespace::Host);
    });
    assert_eq!(output_of(engine, &new), fs::read_to_string("/proc/self/uid_map").unwrap());
}

pub fn sets_sysctls(engine: &EngineUnderTest) {
    let line = "cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax";
    let new = shell_with_security("sysctls", line, |isolation| {
        isolation.sysctls.insert("net.core.somaxconn".into(), "321".into());
        isolation.sysctls.insert("kernel.msgmax".into(), "4321".into());
    });
    let new = on_network(new, "bargee-sysctls", &["sysctls"]);
    assert_eq!(output_of(engine, &new), "321\n4321\n");
}

pub fn sets_ulimits(engine: &EngineUnderTest) {
    let line = "ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Hc";
    let new = shell_with_security("ulimits", line, |isolation| {
        let ulimit = |soft, hard| Ulimit { soft: Some(soft), hard: Some(hard) };
        isolation.ulimits.insert("nofile".into(), ulimit(123, 456));
        isolation.ulimits.insert("core".into(), ulimit(0, 0));
    });
    assert_eq!(output_of(engine, &new), "123\n456\n0\n0\n");
}

/// Compares namespace inode numbers, which are the same whether they are read on the host or in a
/// container.
pub fn shares_host_pid_and_ipc_namespaces(engine: &EngineUnderTest) {
    let host_namespace = |kind: &str| {
        let link = fs::read_link(format!("/proc/self/ns/{kind}")).unwrap();
        format!("{}\n", link.display())
    };
    let line = |kind: &str| format!("readlink /proc/self/ns/{kind}");
    let pid = shell_with_security("hostpid", &line("pid"), |isolation| isolation.host_pid = true);
    assert_eq!(output_of(engine, &pid), host_namespace("pid"));
    let ipc = shell_with_security("hostipc", &line("ipc"), |isolation| isolation.ipc = Ipc::Host);
    assert_eq!(output_of(engine, &ipc), host_namespace("ipc"));
    for kind in ["pid", "ipc"] {
        let own = shell(&format!("own{kind}"), &line(kind));
        assert_ne!(output_of(engine, &own), host_namespace(kind));
    }
}

pub fn sets_shm_size(engine: &EngineUnderTest) {
    let new = shell_with_security("shm", "df -k /dev/shm | awk 'END {print $2}'", |isolation| {
        isolation.shm_bytes = Some(3 << 20);
    });
    assert_eq!(output_of(engine, &new), "3072\n");
}

pub fn runs_init_as_pid_1(engine: &EngineUnderTest) {
    // The shell waits until an orphan has been reaped, and then for the signal it sends to PID 1.
    let line = "test $$ != 1 || exit 1; orphan=$(sleep 0.1 >/dev/null & echo $!); \
                while test -e /proc/$orphan; do sleep 0.1; done; \
                trap 'exit 7' TERM; kill 1; while :; do sleep 0.1; done";
    let new = shell_with_security("init", line, |isolation| isolation.init = true);
    let details = run_to_exit(engine, &with_spec(new, |spec| spec.user = Some("app".into())));
    assert_eq!(details.exit_code, 7, "{}", read_log(engine, &details.id, None));
}

pub fn mounts_tmpfs_with_options(engine: &EngineUnderTest) {
    let line = "grep ' /scratch ' /proc/mounts; stat -c %a /scratch; \
                grep ' /run ' /proc/mounts | grep -c noexec; grep ' /run ' /proc/mounts";
    let new = shell_with_security("tmpfs", line, |isolation| {
        isolation.tmpfs = vec![
            Tmpfs {
                target: "/scratch".into(),
                size_bytes: Some(8 << 20),
                mode: Some(0o1750),
                exec: true,
                ..Tmpfs::default()
            },
            Tmpfs { target: "/run".into(), ..Tmpfs::default() },
        ];
    });
    let output = output_of(engine, &new);
    let lines: Vec<&str> = output.lines().collect();
    let [scratch, mode, noexec, run] = lines[..] else { panic!("{output}") };
    assert!(scratch.starts_with("tmpfs /scratch tmpfs rw,"), "{output}");
    assert!(scratch.contains("size=8192k") && !scratch.contains("noexec"), "{output}");
    assert_eq!((mode, noexec), ("1750", "1"), "{output}");
    assert!(run.starts_with("tmpfs /run tmpfs rw,"), "{output}");
}

/// Exposes a device that containers lack by default, under another path, first read-only and then
/// writable.
pub fn exposes_device_with_permissions(engine: &EngineUnderTest) {
    let line = "ls -l /dev/mine | awk '{print $1, $5, $6}'; \
                (exec 3</dev/mine) 2>/dev/null && echo read; \
                (exec 3>/dev/mine) 2>/dev/null || echo unwritten";
    let device = |permissions: &str| Device {
        path: "/dev/loop-control".into(),
        target: "/dev/mine".into(),
        permissions: permissions.into(),
    };
    let new =
        shell_with_security("device", line, |isolation| isolation.devices = vec![device("r")]);
    let output = output_of(engine, &new);
    assert!(output.starts_with('c') && output.contains(" 10, 237\n"), "{output}");
    assert!(output.ends_with("read\nunwritten\n"), "{output}");
    let line = "(exec 3<>/dev/mine) && echo both";
    let new =
        shell_with_security("writable", line, |isolation| isolation.devices = vec![device("rwm")]);
    assert_eq!(output_of(engine, &new), "both\n");
}

/// Checks that special characters in a manifest reach the container unchanged, using every one that
/// the engine supports.
pub fn special_characters_arrive_unchanged(engine: &EngineUnderTest) {
    let is_podman = engine.kind() == EngineKind::Podman;
    let (name, device) = if is_podman { ("a:b=c d", "a,b") } else { ("a:b=c d,\"e", "a,b:c") };
    let dir = tempfile::tempdir().unwrap();
    let (source, link) = (dir.path().join(name), dir.path().join("usb-0:8:1.0,a"));
    fs::create_dir(&source).unwrap();
    fs::File::create(source.join("file")).unwrap();
    std::os::unix::fs::symlink("/dev/zero", &link).unwrap();
    let line = format!(
        "ls '/{name}' && test -c '/dev/{device}' && grep -c ' /t,u ' /proc/mounts && echo \"$V\""
    );
    let mut new = with_spec(shell("special", &line), |spec| {
        let source = MountSource::Host { path: source.display().to_string(), mounted: false };
        spec.mounts = vec![Mount {
            source,
            target: format!("/{name}"),
            read_only: true,
            options: Default::default(),
        }];
        let (path, target) = (link.display().to_string(), format!("/dev/{device}"));
        spec.security_context_mut().devices =
            vec![Device { path, target, permissions: "r".into() }];
        spec.security_context_mut().tmpfs =
            vec![Tmpfs { target: "/t,u".into(), ..Tmpfs::default() }];
    });
    new.env.insert("V".into(), " a:b,c=\"$d\"".into());
    assert_eq!(output_of(engine, &new), "file\n1\n a:b,c=\"$d\"\n");
}

pub fn network_none_has_only_loopback(engine: &EngineUnderTest) {
    let line = "awk 'NR > 2 {print $1}' /proc/net/dev | grep -v '^tunl\\|^sit\\|^ip6'; \
                hostname -i 2>/dev/null";
    let new = with_spec(shell("alone", line), |spec| spec.network = Network::None);
    let details = run_to_exit(engine, &new);
    assert!(read_log(engine, &details.id, None).starts_with("lo:"));
    assert_eq!((details.ip, details.ports), (None, Vec::new()));
}

/// bargee's engine client never creates an external network. Starting a container fails while the
/// network is missing, and succeeds once it exists again.
pub fn uses_external_network_without_creating_it(engine: &EngineUnderTest) {
    let api = engine.api();
    let named = |name: &str| {
        let aliases = strings(&[name]);
        let network = AppNetwork { name: "lan-1".into(), aliases, ..AppNetwork::default() };
        let new = NewContainer { networks: vec![network], ..shell(name, "sleep 1000") };
        with_spec(new, |spec| spec.network = Network::Named("lan-1".into()))
    };
    let error = engine.create(&named("early")).and_then(|id| engine.start(&id)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Transient, "{error}");
    let create_network = || api.post("/networks/create", &serde_json::json!({"Name": "lan-1"}));
    create_network();
    let id = run(engine, &named("joined"));
    assert!(inspect_existing(engine, &id).ip.is_some());
    engine.signal(&id, "SIGKILL").unwrap();
    until("the container to exit", || {
        (inspect_existing(engine, &id).state != ContainerState::Running).then_some(())
    });
    assert!(api.delete("/networks/lan-1"));

    let error = engine.start(&id).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Transient, "{error}");
    create_network();
    engine.start(&id).unwrap();
    assert!(inspect_existing(engine, &id).ip.is_some());
    engine.remove(id.as_str()).unwrap();
    assert!(api.get("/networks/lan-1").is_some_and(|(status, _)| status == 200));
}

pub fn sets_hostname(engine: &EngineUnderTest) {
    let named = |name: &str| {
        shell_with_security(name, "hostname; cat /proc/sys/kernel/hostname", |isolation| {
            isolation.hostname = Some("till-3".into());
        })
    };
    let new = on_network(named("hostname"), "bargee-hostname", &["till"]);
    assert_eq!(output_of(engine, &new), "till-3\ntill-3\n");
}

/// A container on the host network can still have its own hostname.
pub fn sets_hostname_on_host_network(engine: &EngineUnderTest) {
    let new = shell_with_security("hosthostname", "hostname", |isolation| {
        isolation.hostname = Some("till-4".into());
    });
    assert_eq!(output_of(engine, &new), "till-4\n");
}

pub fn adds_extra_hosts(engine: &EngineUnderTest) {
    let line = "grep -w 'plc1\\|plc2' /etc/hosts | awk '{print $1, $2}' | sort";
    let hosts = |name: &str| {
        shell_with_security(name, line, |isolation| {
            let [v4, v6] = ["10.20.0.11", "fd00::2"].map(|text| text.parse().unwrap());
            isolation.extra_hosts =
                [("plc1".into(), vec![v4, v6]), ("plc2".into(), vec![v6])].into();
        })
    };
    let both = "10.20.0.11 plc1\nfd00::2 plc1\nfd00::2 plc2\n";
    assert_eq!(output_of(engine, &hosts("hosts")), both);
    let new = on_network(hosts("bridgedhosts"), "bargee-hosts", &["hosts"]);
    assert_eq!(output_of(engine, &new), both);
    let new = with_spec(hosts("alonehosts"), |spec| spec.network = Network::None);
    assert_eq!(output_of(engine, &new), both);
}

pub fn sets_dns_servers(engine: &EngineUnderTest) {
    let new = shell_with_security("dns", "grep ^nameserver /etc/resolv.conf", |isolation| {
        isolation.dns = vec!["10.0.0.1".parse().unwrap(), "10.0.0.2".parse().unwrap()];
    });
    assert_eq!(output_of(engine, &new), "nameserver 10.0.0.1\nnameserver 10.0.0.2\n");
}

/// Runs a container and returns the contents of one of its cgroup files. `files` holds the cgroup
/// v1 name and the cgroup v2 name, and the first that exists is read.
fn read_cgroup_file(
    engine: &EngineUnderTest,
    name: &str,
    files: [&str; 2],
    change: impl FnOnce(&mut Spec),
) -> String {
    let [v1, v2] = files.map(|file| format!("/sys/fs/cgroup/{file}"));
    let new = with_spec(shell(name, &format!("cat {v1} 2>/dev/null || cat {v2}")), change);
    output_of(engine, &new).trim_end().to_owned()
}

pub fn sets_cpu_quota(engine: &EngineUnderTest) {
    let files = ["cpu/cpu.cfs_quota_us", "cpu.max"];
    let output =
        read_cgroup_file(engine, "cpus", files, |spec| spec.resources.cpus_milli = Some(250));
    assert!(["25000", "25000 100000"].contains(&&*output), "{output}");
}

pub fn sets_cpuset_and_rejects_unknown_cpus(engine: &EngineUnderTest) {
    let line = "grep ^Cpus_allowed_list: /proc/self/status | tr -s '\\t ' ' '";
    let new = with_spec(shell("cpuset", line), |spec| spec.resources.cpuset = Some("0".into()));
    assert_eq!(output_of(engine, &new), "Cpus_allowed_list: 0\n");
    // Only the engine knows which CPUs exist, so the engine must reject a cpuset that names a
    // nonexistent CPU.
    let new = with_spec(shell("nocpus", line), |spec| spec.resources.cpuset = Some("60000".into()));
    let error = engine.create(&new).and_then(|id| engine.start(&id)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::InvalidSpec, "{error}");
}

/// Returns true if the kernel stores memory reservations. Linux 7.3 accepts a cgroup v1 soft limit
/// but discards it.
#[expect(clippy::disallowed_methods, reason = "cgroup files cannot be replaced atomically")]
fn kernel_keeps_reservations() -> bool {
    let Ok(group) = tempfile::tempdir_in("/sys/fs/cgroup/memory") else { return true };
    let (group, bytes) = (group.keep(), (32 << 20).to_string());
    let file = group.join("memory.soft_limit_in_bytes");
    let kept = fs::write(&file, &bytes).and_then(|()| fs::read_to_string(&file));
    fs::remove_dir(group).unwrap();
    kept.is_ok_and(|kept| kept.trim_end() == bytes)
}

/// Returns the OCI spec that the engine passed to runc for a running container.
fn runtime_spec(engine: &EngineUnderTest, id: &ContainerId) -> serde_json::Value {
    let mut find = Command::new("find");
    find.arg(engine.socket().parent().unwrap());
    find.args(["/run/bargee-engines", "/var/lib/containers", "-name", "rootfs"]);
    find.args(["-prune", "-o", "-path", &format!("*/{id}/*"), "-name", "config.json", "-print"]);
    let files = String::from_utf8(find.output().unwrap().stdout).unwrap();
    serde_json::from_slice(&fs::read(files.lines().next().unwrap()).unwrap()).unwrap()
}

pub fn sets_memory_reservation_and_swap_limit(engine: &EngineUnderTest) {
    let reserve = |spec: &mut Spec| {
        spec.resources.memory_bytes = Some(64 << 20);
        spec.resources.memory_reservation_bytes = Some(32 << 20);
    };
    let id = run(engine, &with_spec(shell("reserving", "sleep 100000"), reserve));
    assert_eq!(runtime_spec(engine, &id)["linux"]["resources"]["memory"]["reservation"], 32 << 20);
    if kernel_keeps_reservations() {
        let files = ["memory/memory.soft_limit_in_bytes", "memory.low"];
        assert_eq!(read_cgroup_file(engine, "reservation", files, reserve), (32 << 20).to_string());
    }
    // cgroup v1 limits memory plus swap, whereas cgroup v2 limits swap alone.
    let files = ["memory/memory.memsw.limit_in_bytes", "memory.swap.max"];
    let limit = read_cgroup_file(engine, "swap", files, |spec| {
        spec.resources.memory_bytes = Some(64 << 20);
        spec.resources.memory_swap_bytes = Some(96 << 20);
    });
    assert!([96 << 20, 32 << 20].map(|n: u64| n.to_string()).contains(&limit), "{limit}");
}

pub fn sets_pids_limit(engine: &EngineUnderTest) {
    let output = read_cgroup_file(engine, "pids", ["pids/pids.max", "pids.max"], |spec| {
        spec.resources.pids = Some(37);
    });
    assert_eq!(output, "37");
}

pub fn limits_log_size(engine: &EngineUnderTest) {
    for driver in ["", "json-file", "local"] {
        let name = format!("log{driver}");
        // Write a few long lines rather than many short ones. Docker's logging time grows with the
        // number of lines, and it drops output that is not logged within a few seconds of the
        // container's exit.
        let line = "yes $(printf %0999d 0) | head -n 1600; echo the end";
        let new = with_spec(shell(&name, line), |spec| {
            (spec.log.max_size_bytes, spec.log.max_files) = (256 << 10, 2);
            driver.clone_into(&mut spec.log.driver);
        });
        let output = output_of(engine, &new);
        assert!(output.ends_with("the end\n"), "{driver}: {:?}", output.lines().last());
        // The container wrote 1.6 MB of output, and the engine must keep at most the 512 KiB log
        // limit. The engine may keep less, because per-line metadata counts toward the limit.
        assert!(output.len() <= 512 << 10, "{driver}: {}", output.len());
    }
}

pub fn log_driver_none_stores_nothing(engine: &EngineUnderTest) {
    let new = with_spec(shell("nolog", "echo nothing"), |spec| spec.log.driver = "none".into());
    let details = run_to_exit(engine, &new);
    let logs = engine.logs(&details.id, bargee::engine::LogOptions::default());
    let text = logs.and_then(|mut log| {
        let mut text = String::new();
        log.read_to_string(&mut text).map_or(Ok(String::new()), |_| Ok(text))
    });
    assert!(text.is_err() || text.is_ok_and(|text| text.is_empty()));
}

/// An image that is present only for one platform cannot be used to create a container for another.
pub fn create_requires_image_for_requested_platform(engine: &EngineUnderTest) {
    let (native, other) = match std::env::consts::ARCH {
        "x86_64" => ("linux/amd64", "linux/arm64"),
        "aarch64" => ("linux/arm64", "linux/amd64"),
        arch => panic!("no platform name is known for {arch}"),
    };
    let on = |name: &str, platform: &str| {
        with_spec(shell(name, "true"), |spec| spec.platform = Some(platform.into()))
    };
    assert_eq!(run_to_exit(engine, &on("ownplatform", native)).exit_code, 0);
    let error = engine.create(&on("otherplatform", other)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::ImageNotFound, "{error}");
}

/// Reads the memory limit, the CPU quota per 100 ms, and the cpuset from a running container's
/// cgroup.
fn cgroup_limits(engine: &EngineUnderTest, id: &ContainerId) -> [String; 3] {
    let files = [
        ["memory/memory.limit_in_bytes", "memory.max"],
        ["cpu/cpu.cfs_quota_us", "cpu.max"],
        ["cpuset/cpuset.cpus", "cpuset.cpus.effective"],
    ];
    files.map(|[v1, v2]| {
        let line = format!("cd /sys/fs/cgroup; cat {v1} 2>/dev/null || cat {v2}");
        let output = exec::run_shell(engine, id, &line).out;
        output.split_whitespace().next().unwrap_or_default().to_owned()
    })
}

fn limits(mib: u64, cpus_milli: u32) -> Resources {
    Resources {
        memory_bytes: Some(mib << 20),
        cpus_milli: Some(cpus_milli),
        cpuset: Some("0".into()),
        ..Resources::default()
    }
}

fn expected_limits(mib: u64, quota: &str) -> [String; 3] {
    [(mib << 20).to_string(), quota.to_owned(), "0".to_owned()]
}

pub fn updates_limits_of_running_container(engine: &EngineUnderTest) {
    let id = run(engine, &container("relimited", &["sleep", "1000"]));
    let first = cgroup_limits(engine, &id);
    // Lower, raise, lower and finally remove the limits, to check that the memory and swap limits
    // never conflict in either direction.
    for (mib, cpus_milli, quota) in [(64, 500, "50000"), (128, 250, "25000"), (32, 750, "75000")] {
        let to = limits(mib, cpus_milli);
        engine.update_resources(&id, &ResourceUpdate { from: Resources::default(), to }).unwrap();
        assert_eq!(cgroup_limits(engine, &id), expected_limits(mib, quota));
    }
    let remove_limits = ResourceUpdate { from: limits(32, 750), to: Resources::default() };
    engine.update_resources(&id, &remove_limits).unwrap();
    let [memory, quota, cpus] = cgroup_limits(engine, &id);
    // Without a memory limit, the container's cgroup reports a number that is larger than any real
    // memory size.
    assert!(memory.parse().is_ok_and(|bytes: u64| bytes >= 1 << 62), "{memory}");
    assert_eq!([quota, cpus], [first[1].clone(), first[2].clone()]);
    assert_eq!(inspect_existing(engine, &id).state, ContainerState::Running);
    let error =
        engine.update_resources(&ContainerId::new("0".repeat(64)), &remove_limits).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::ContainerNotFound, "{error}");
}

pub fn updated_limits_apply_from_next_start(engine: &EngineUnderTest) {
    let line = "cat /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null || \
                cat /sys/fs/cgroup/memory.max";
    let new = with_spec(shell("next-limits", line), |spec| spec.resources = limits(64, 500));
    let watcher = EventWatcher::new(engine);
    let id = run(engine, &new);
    watcher.wait_for(&id, ContainerAction::Died);
    for mib in [32_u64, 128] {
        let limits = ResourceUpdate { from: limits(64, 500), to: limits(mib, 250) };
        engine.update_resources_for_next_start(&id, &limits).unwrap();
        engine.start(&id).unwrap();
        watcher.wait_for(&id, ContainerAction::Died);
        let all = read_log(engine, &id, None);
        assert_eq!(all.lines().last(), Some(&*(mib << 20).to_string()));
    }
}
