//! Tests for the manifest fields that control a container's privileges and host access.

use std::sync::Arc;

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{Device, Network, SecurityOpt, Tmpfs, Ulimit};
use crate::manifest::workload::render;

/// One non-default value for each manifest field that controls privileges, host access or
/// resources, in the order of the documentation.
const ALL: &[&str] = &[
    "platform: linux/arm64",
    "entrypoint: []",
    "tty: true",
    "stdin: true",
    "runtime: runsc",
    "groupAdd: [dialout, 20]",
    "env: {PW: {file: /etc/shop/pw}}",
    "tmpfs: [\"/tmp:size=8Mi,mode=1777\"]",
    "devices: [/dev/ttyUSB0]",
    "cdiDevices: [nvidia.com/gpu=0:1]",
    "deviceCgroupRules: ['c 189:* rmw']",
    "network: none",
    "network: lan",
    "hostname: web",
    "extraHosts: {plc1: 10.20.0.11}",
    "dns: [10.0.0.1]",
    "privileged: true",
    "readOnly: true",
    "capAdd: [NET_ADMIN]",
    "capDrop: [ALL]",
    "securityOpt: [no-new-privileges]",
    "sysctls: {net.core.somaxconn: \"1024\"}",
    "ulimits: {nofile: {soft: 1024, hard: 4096}}",
    "pid: host",
    "ipc: host",
    "ipc: shareable",
    "ipc: workload:db",
    "userns: host",
    "userns: 'keep-id:uid=1,gid=2'",
    "annotations: {com.example/tier: front}",
    "extraHosts: {plc1: [10.20.0.11, '::1']}",
    "securityOpt: [systempaths=unconfined]",
    r#"securityOpt: ['seccomp={ "defaultAction": "SCMP_ACT_LOG" }']"#,
    "volumes: ['a:/a']",
    "volumes: [{source: a, target: /a, subpath: ./b/}]",
    "shmSize: 64Mi",
    "init: true",
    "oomScoreAdj: -500",
    "resources: {cpuShares: 512}",
    "resources: {memoryReservation: 48Mi}",
    "resources: {memory: 96Mi, memorySwap: 96Mi}",
    "resources: {cpuset: \"0-1\"}",
    "resources: {pids: 64}",
    "log: {driver: journald}",
    "log: {options: {tag: web}}",
    "healthCheck: {startPeriod: 9s}",
    "healthCheck: {startPeriod: 9s, startInterval: 1s}",
];

#[test]
fn each_non_default_field_gives_a_distinct_spec_hash() {
    let hash = |line: &str| spec_hash(&accepted(&workload(line)));
    let mut hashes = std::collections::BTreeMap::new();
    // Resource limits are changed on the running container, so they do not affect the spec hash,
    // which decides whether a container must be recreated.
    let (limits, others): (Vec<_>, Vec<_>) =
        ALL.iter().partition(|line| line.starts_with("resources"));
    for line in limits {
        assert_eq!(hash(&format!("  {line}\n")), hash(""), "{line}");
    }
    for line in [&""].into_iter().chain(others) {
        let manifest = accepted(&workload(&format!("  {line}\n")));
        assert_eq!(parse_stored(&manifest.json).as_ref(), Ok(&manifest));
        let hash = spec_hash(&manifest).as_str().to_owned();
        assert_eq!(hashes.insert(hash, line), None, "{line}");
    }
    // Setting a manifest field to its default value does not change the hash of the workload's
    // spec.
    let defaults = [
        "privileged: false",
        "readOnly: false",
        "init: false",
        "pid: \"\"",
        "ipc: \"\"",
        "capAdd: []",
        "capDrop: []",
        "dns: []",
        "extraHosts: {}",
        "sysctls: {}",
        "ulimits: {}",
        "tmpfs: []",
        "devices: []",
        "groupAdd: []",
        "securityOpt: []",
    ];
    for line in defaults {
        assert_eq!(hash(&format!("  {line}\n")), hash(""), "{line}");
    }
}

/// Containers created by earlier versions carry the hash of their spec. If the hash of an unchanged
/// manifest changed, an agent upgrade would recreate them.
#[test]
fn spec_hashes_of_existing_manifests_are_unchanged() {
    let full = "  entrypoint: [/init]\n  command: [serve, -v]\n  workingDir: /srv\n  \
                user: \"1:2\"\n  \
                env: {A: \"1\", B: x}\n  ports: [\"8080:80\", \"127.0.0.1:53:53/udp\", \"99\"]\n  \
                volumes: [\"data:/data\", \"/etc/shop:/etc/shop:ro\"]\n  network: bridge\n  \
                resources: {cpus: 0.5, memory: 96Mi}\n  log: {driver: local, maxFiles: 2}\n";
    let host = "  network: host\n  healthCheck: {test: [CMD, /probe]}\n";
    for (spec, hash) in [
        ("", "2-d2fb003724d3cb0bb63476cbdf39815f"),
        (full, "2-5234bf8640e0c5d50f251f37fbfb2992"),
        (host, "2-43cc7a8d5c542be2040003f1a89c80d7"),
    ] {
        assert_eq!(spec_hash(&accepted(&workload(spec))).as_str(), hash, "{spec}");
    }
}

#[test]
fn parses_security_fields() {
    let spec = |line: &str| accepted(&workload(&format!("  {line}\n"))).spec;
    let security = |line: &str| Arc::unwrap_or_clone(spec(line).security_context);
    assert_eq!(
        security("capAdd: [cap_net_admin, Sys_Time, all]").cap_add,
        ["NET_ADMIN", "SYS_TIME", "ALL"]
    );
    assert_eq!(
        security(
            "securityOpt: [no-new-privileges, seccomp=unconfined, apparmor=a, \"label=type:b\"]"
        )
        .security_opts,
        [
            SecurityOpt::NoNewPrivileges,
            SecurityOpt::SeccompUnconfined,
            SecurityOpt::AppArmor("a".into()),
            SecurityOpt::Label("type:b".into()),
        ]
    );
    assert_eq!(
        security("devices: [/dev/a, \"/dev/b:/dev/c\", \"/dev/d:/dev/e:wr\"]").devices,
        [("/dev/a", "/dev/a", "rwm"), ("/dev/b", "/dev/c", "rwm"), ("/dev/d", "/dev/e", "rw")].map(
            |(path, target, rights)| Device {
                path: path.into(),
                target: target.into(),
                permissions: rights.into()
            }
        )
    );
    assert_eq!(
        security("tmpfs: [/run, \"/tmp:mode=755,exec,size=1Mi\"]").tmpfs,
        [
            Tmpfs { target: "/run".into(), ..Tmpfs::default() },
            Tmpfs {
                target: "/tmp".into(),
                size_bytes: Some(1 << 20),
                mode: Some(0o755),
                exec: true,
                ..Tmpfs::default()
            },
        ]
    );
    let ulimits = security("ulimits: {nofile: 10, core: {soft: 0, hard: -1}, stack: -1}").ulimits;
    assert_eq!(ulimits["nofile"], Ulimit { soft: Some(10), hard: Some(10) });
    assert_eq!(ulimits["core"], Ulimit { soft: Some(0), hard: None });
    assert_eq!(ulimits["stack"], Ulimit { soft: None, hard: None });
    assert_eq!(spec("network: lan.1").network, Network::Named("lan.1".into()));
    assert_eq!(spec("env: {A: b, C: {file: /d}}").env_files["C"].path, "/d");
    assert_eq!(spec("env: {A: b, C: {file: /d}}").env.len(), 1);
    let swap = spec("resources: {memory: 1Mi, memorySwap: 1Mi, memoryReservation: 1Mi}").resources;
    assert_eq!(swap.memory_swap_bytes, swap.memory_bytes);
}

#[test]
fn validates_privileges() {
    let capability = "must be a capability such as NET_ADMIN, or ALL, found";
    let option = "must be no-new-privileges, seccomp=unconfined, seccomp=<JSON>, \
                  systempaths=unconfined, apparmor=<profile> or label=<part>, found";
    assert_each_rejected(&[
        ("  privileged: yes\n", "7: spec.privileged: must be true or false, found \"yes\""),
        (
            "  capAdd: [NET_ADMN]\n",
            &format!("7: spec.capAdd[0]: {capability} \"NET_ADMN\"; did you mean NET_ADMIN?"),
        ),
        ("  capDrop: [CAP_]\n", &format!("7: spec.capDrop[0]: {capability} \"CAP_\"")),
        (
            "  capDrop: NET_RAW\n",
            "7: spec.capDrop: must be a list of capabilities such as [NET_ADMIN], found \
             \"NET_RAW\"",
        ),
        ("  capAdd: [KILL, CAP_KILL]\n", "7: spec.capAdd[1]: is a duplicate"),
        (
            "  capAdd: [KILL]\n  capDrop: [kill]\n",
            "8: spec.capDrop: capDrop drops KILL, which capAdd adds; remove one of them",
        ),
        (
            "  privileged: true\n  capDrop: [ALL]\n",
            "8: spec.capDrop: capDrop has no effect with privileged, which grants all \
             capabilities; remove one of them",
        ),
        ("  securityOpt: [x]\n", &format!("7: spec.securityOpt[0]: {option} \"x\"")),
        (
            "  securityOpt: [seccomp=/a.json]\n",
            "7: spec.securityOpt[0]: seccomp must be unconfined, or a profile in JSON that has \
             defaultAction; only a Compose file can name a profile's file",
        ),
        (
            "  securityOpt: [apparmor=]\n",
            &format!("7: spec.securityOpt[0]: {option} \"apparmor=\""),
        ),
        (
            "  groupAdd: [a b]\n",
            "7: spec.groupAdd[0]: must be a Unix group name or GID, found \"a b\"",
        ),
        ("  groupAdd: [a, a]\n", "7: spec.groupAdd[1]: is a duplicate"),
    ]);
}

#[test]
fn validates_sysctls_ulimits_and_namespaces() {
    let sysctl = "the key is not a namespaced sysctl; allowed: net.*, fs.mqueue.*, \
         kernel.msg*, kernel.sem and kernel.shm*";
    let limits = "core, cpu, data, fsize, locks, memlock, msgqueue, nice, nofile, nproc, rss, \
                  rtprio, rttime, sigpending, stack";
    assert_each_rejected(&[
        (
            "  sysctls: {vm.swappiness: 1}\n",
            &format!("7: spec.sysctls.\"vm.swappiness\": {sysctl}"),
        ),
        (
            "  sysctls: {net.a: \"\"}\n",
            "7: spec.sysctls.\"net.a\": must be one line of text, found \"\"",
        ),
        (
            "  network: host\n  sysctls: {net.a: 1}\n",
            "8: spec.sysctls: sysctl net.a would change the host's setting with network host; \
             remove it",
        ),
        (
            "  ipc: host\n  sysctls: {kernel.sem: 1}\n",
            "8: spec.sysctls: sysctl kernel.sem would change the host's setting with ipc host; \
             remove it",
        ),
        (
            "  ulimits: {nofiles: 1}\n",
            &format!(
                "7: spec.ulimits.nofiles: the key is not a known ulimit (allowed: {limits}); \
                 did you mean nofile?"
            ),
        ),
        (
            "  ulimits: {core: -2}\n",
            "7: spec.ulimits.core: must be a number, or -1 for no limit, found \"-2\"",
        ),
        ("  ulimits: {core: {soft: 1}}\n", "7: spec.ulimits.core.hard: is missing"),
        (
            "  ulimits: {core: {soft: 2, hard: 1}}\n",
            "7: spec.ulimits.core: ulimit soft (2) is greater than hard (1); raise hard or \
             lower soft",
        ),
        (
            "  ulimits: {core: {soft: -1, hard: 1}}\n",
            "7: spec.ulimits.core: ulimit soft (-1) is greater than hard (1); raise hard or \
             lower soft",
        ),
        (
            "  pid: private\n",
            "7: spec.pid: must be host, or \"\" for a private namespace, found \"private\"",
        ),
        (
            "  pid: host\n  init: true\n",
            "8: spec.init: init has no effect with pid host, where PID 1 is the host's init; \
             remove it",
        ),
        ("  shmSize: 0\n", "7: spec.shmSize: must be greater than zero"),
        (
            "  ipc: host\n  shmSize: 1Mi\n",
            "8: spec.shmSize: shmSize has no effect with ipc host, which uses the host's \
             /dev/shm; remove it",
        ),
    ]);
}

#[test]
fn validates_host_names_networks_and_platform() {
    let network = "must be bridge, host, none, workload:NAME or the name of a network, found";
    let long = "a".repeat(64);
    assert_each_rejected(&[
        (
            "  hostname: -a\n",
            "7: spec.hostname: must be a host name such as web or web.example, found \"-a\"",
        ),
        (
            &format!("  hostname: {long}\n"),
            &format!(
                "7: spec.hostname: the host name has more than 63 bytes, found {:?}...",
                &long[..60]
            ),
        ),
        (
            "  extraHosts: {a: b}\n",
            "7: spec.extraHosts.a: must be an IP address or host-gateway, found \"b\"",
        ),
        (
            "  extraHosts: {\"a b\": ::1}\n",
            "7: spec.extraHosts.\"a b\": the key is not a valid host name; use only letters, \
             digits, '-', '_' and '.'",
        ),
        ("  dns: [8.8.8]\n", "7: spec.dns[0]: must be an IP address, found \"8.8.8\""),
        (
            "  network: none\n  dns: [10.0.0.1]\n",
            "8: spec.dns: dns has no effect with network none; remove it",
        ),
        (
            "  network: none\n  ports: [80]\n",
            "8: spec.ports: publishing a port has no effect with network none; remove it",
        ),
        ("  network: container:a\n", &format!("7: spec.network: {network} \"container:a\"")),
        ("  network: \"\"\n", &format!("7: spec.network: {network} \"\"")),
        (
            "  network: default\n",
            &format!("7: spec.network: {network} \"default\"; use bridge instead"),
        ),
        (
            "  network: bargee-1-shop\n",
            "7: spec.network: \"bargee-1-shop\" is reserved for networks that bargee creates; \
             use bridge",
        ),
        (
            "  platform: arm64\n",
            "7: spec.platform: must be a platform such as linux/arm64 or linux/arm/v7, found \
             \"arm64\"",
        ),
    ]);
}

#[test]
fn validates_tmpfs_and_devices() {
    let device = "must be a device such as /dev/ttyUSB0 or /dev/ttyUSB1:/dev/ttyS0:rw, found";
    for (input, detail) in [
        ("ttyUSB0", "; the device path on the host must be absolute"),
        ("/dev/a:b", "; the device path in the container must be absolute"),
        (
            "/dev/a:/dev/b:x",
            "; device permissions must be a combination of r, w and m without repeats",
        ),
        (
            "/dev/a:/dev/b:rr",
            "; device permissions must be a combination of r, w and m without repeats",
        ),
        (
            "/dev/a:/dev/b:",
            "; device permissions must be a combination of r, w and m without repeats",
        ),
        ("/dev/a:/b:r:w", "; for a path with a colon, write {source: ..., target: ...}"),
    ] {
        let error = format!("7: spec.devices[0]: {device} {input:?}{detail}");
        assert_each_rejected(&[(&format!("  devices: [\"{input}\"]\n"), &error)]);
    }
    let tmpfs = "must be a tmpfs mount such as /tmp or /tmp:size=8Mi,mode=1777, found";
    for (input, detail) in [
        ("tmp", "; a tmpfs path must be absolute and must not be /"),
        ("/", "; a tmpfs path must be absolute and must not be /"),
        (
            "/tmp:exec,noexec",
            "; the option \"noexec\" is repeated or is not size, mode, uid, gid, ro, rw, [no]exec, \
             [no]suid or [no]dev",
        ),
        ("/tmp:mode=9", "; a tmpfs mode must be an octal number such as 1777"),
        ("/tmp:mode=+7", "; a tmpfs mode must be an octal number such as 1777"),
    ] {
        let error = format!("7: spec.tmpfs[0]: {tmpfs} {input:?}{detail}");
        assert_each_rejected(&[(&format!("  tmpfs: [\"{input}\"]\n"), &error)]);
    }
    assert_each_rejected(&[
        (
            "  tmpfs: [\"/tmp:size=8x\"]\n",
            "7: spec.tmpfs[0]: size must be a size such as 64Mi, 1Gi, 500k or a number of bytes, \
             found \"8x\"",
        ),
        ("  tmpfs: [/a, /a/]\n", "7: spec.tmpfs[1]: /a/ is also the target of item [0]"),
        (
            "  volumes: [a:/a]\n  tmpfs: [/a/]\n",
            "8: spec.tmpfs: /a/ is also the target of a volume",
        ),
        (
            "  devices: [\"/dev/a:/dev/c\", \"/dev/b:/dev/c\"]\n",
            "7: spec.devices[1]: /dev/c is also the target of item [0]",
        ),
    ]);
}

#[test]
fn validates_resource_and_log_limits() {
    let cpuset = "7: spec.resources.cpuset: must be a set of CPUs such as 0, 0-1 or 0,2-3, found";
    let pids = "7: spec.resources.pids: must be a number from 1 to 2147483647, found";
    let cases = [
        ("cpuset: \"\"", format!("{cpuset} \"\"")),
        ("cpuset: \"1-0\"", format!("{cpuset} \"1-0\"")),
        ("cpuset: \"0-\"", format!("{cpuset} \"0-\"")),
        ("cpuset: \"a\"", format!("{cpuset} \"a\"")),
        ("pids: 0", format!("{pids} \"0\"")),
        ("pids: -1", format!("{pids} \"-1\"")),
        (
            "memorySwap: 1Mi",
            "7: spec.resources: memorySwap is the total of memory and swap, so memory must also \
             be set"
                .to_owned(),
        ),
        (
            "memory: 2Mi, memorySwap: 1Mi",
            "7: spec.resources: memorySwap (1Mi) is the total of memory and swap, and must not \
             be less than memory (2Mi)"
                .to_owned(),
        ),
        (
            "memory: 1Mi, memoryReservation: 2Mi",
            "7: spec.resources: memoryReservation (2Mi) is greater than memory (1Mi)".to_owned(),
        ),
    ];
    for (line, error) in &cases {
        assert_each_rejected(&[(&format!("  resources: {{{line}}}\n"), error)]);
    }
    assert_each_rejected(&[
        (
            "  log: {driver: syslogd}\n",
            "7: spec.log.driver: must be a log driver, json-file, k8s-file, journald, none, local, \
             syslog, gelf, fluentd, awslogs, splunk, gcplogs, logentries or \"\" for the engine's \
             default, found \"syslogd\"",
        ),
        (
            "  log: {driver: journald, maxFiles: 1}\n",
            "7: spec.log: maxSize and maxFiles have no effect with the driver journald, which \
             writes no local files; remove them",
        ),
    ]);
}

#[test]
fn unsupported_field_error_names_the_engine() {
    let text = workload(
        "  init: true\n  groupAdd: [a]\n  ulimits: {core: 0}\n  log:\n    driver: local\n",
    );
    let files = [("f.yaml".to_owned(), text)];
    let messages = |engine| {
        let errors = parse(&files, Some(engine)).err().unwrap_or_default();
        errors.iter().map(ValidationError::to_string).collect::<Vec<_>>()
    };
    assert_eq!(messages(EngineKind::Docker), [""; 0]);
    assert_eq!(
        messages(EngineKind::Podman),
        ["f.yaml:11: spec.log.driver: a Docker-only log driver is not supported on podman"]
    );
    assert_eq!(
        messages(EngineKind::Containerd),
        [
            "f.yaml:8: spec.groupAdd: a group name is not supported on containerd",
            "f.yaml:11: spec.log.driver: a Docker-only log driver is not supported on containerd",
        ]
    );
    // A stored manifest is parsed without checking engine support, because the engine may have
    // changed since.
    let manifest = parse(&files, None).unwrap().workloads.remove(0);
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
}

#[test]
fn secret_digest_affects_spec_hash_but_is_not_rendered() {
    let mut manifest = accepted(&workload("  env: {PW: {file: /etc/shop/pw}}\n"));
    let before = spec_hash(&manifest);
    manifest.spec.env_files.get_mut("PW").unwrap().secret_digest = Some("5ea1".into());
    assert_ne!(spec_hash(&manifest), before);
    let rendered = render::manifest(&manifest.key, &manifest.labels, &manifest.spec);
    assert!(rendered.contains(r#""env":{"PW":{"file":"/etc/shop/pw"}}"#), "{rendered}");
    assert!(!rendered.contains("5ea1"));
    assert_eq!(rendered, *manifest.json);
}

#[test]
fn rejects_settings_that_leave_a_volume_or_would_be_misapplied() {
    let subpath = |path: &str| format!("volumes: [{{source: a, target: /a, subpath: {path}}}]");
    let rows: [(&str, &str); 13] = [
        (&subpath("/etc"), "volumes[0].subpath"),
        (&subpath("b/../.."), "volumes[0].subpath"),
        (&subpath("b, selinux: z"), "volumes[0]"),
        (&(subpath("b") + "\n  update: {snapshot: [/a]}"), "update.snapshot"),
        ("volumes: [{source: /a, target: /a, subpath: b}]", "volumes[0]"),
        ("securityOpt: ['seccomp={}']", "securityOpt[0]"),
        (r#"securityOpt: ['seccomp={"defaultAction":""}']"#, "securityOpt[0]"),
        ("extraHosts: {a: []}", "extraHosts.a"),
        ("userns: 'keep-id:uidmapping=0'", "userns"),
        ("userns: keep-id\n  configs: [{target: /a, content: b, uid: 1}]", "configs"),
        ("ipc: workload:db\n  shmSize: 1Mi", "shmSize"),
        ("ipc: workload:db\n  sysctls: {kernel.sem: 1}", "sysctls"),
        ("ipc: workload:db\n  dependsOn: {db: succeeded}", "dependsOn"),
    ];
    for (lines, field) in rows {
        let files = [("f.yaml".to_owned(), workload(&format!("  {lines}\n")))];
        assert_eq!(parse(&files, None).unwrap_err()[0].field, format!("spec.{field}"), "{lines}");
    }
}

/// A sample spec for each manifest field or value that some engine does not support, as `(field,
/// values, spec lines)`.
const SAMPLES: &[(&str, &str, &str)] = &[
    ("spec.platform", "", "platform: linux/arm64"),
    ("spec.runtime", "", "runtime: runsc"),
    ("spec.groupAdd", "a group name", "groupAdd: [20, dialout]"),
    ("spec.volumes", "a path with a comma, quote or line break", "volumes: ['/a,b:/c']"),
    ("spec.volumes[].propagation", "non-recursive propagation", "volumes: ['/a:/b:shared']"),
    (
        "spec.volumes[].driver",
        "a volume plugin",
        "volumes: [{source: a, target: /b, driver: rclone}]",
    ),
    (
        "spec.volumes[].driverOptions",
        "a volume driver option",
        "volumes: [{source: a, target: /b, driverOptions: {a: b}}]",
    ),
    ("spec.volumes[].subpath", "", "volumes: [{source: a, target: /b, subpath: c}]"),
    (
        "spec.volumes[].subpath",
        "a subpath with noCopy",
        "volumes: [{source: a, target: /b, subpath: c, noCopy: true}]",
    ),
    (
        "spec.securityOpt",
        "a seccomp profile with archMap, name, includes or excludes",
        r#"securityOpt: ['seccomp={"defaultAction":"A","syscalls":[{"includes":{"caps":[1]}}]}']"#,
    ),
    ("spec.ipc", "the namespace of another workload", "ipc: workload:db"),
    ("spec.userns", "keep-id", "userns: keep-id"),
    ("spec.tmpfs", "the option uid or gid", "tmpfs: ['/a:gid=1']"),
    ("spec.devices", "a target with a colon", "devices: [{source: '/dev/a:b'}]"),
    ("spec.network", "an external network", "network: lan"),
    ("spec.network", "the network of another workload", "network: workload:vpn"),
    ("spec.networks", "an external network", "networks: {a: {external: true}}"),
    ("spec.networks", "a static address", "networks: {a: {macAddress: '02:42:ac:11:00:02'}}"),
    (
        "spec.networks",
        "a driver, driver option, subnet, internal or ipv6",
        "networks: {a: {internal: true}}",
    ),
    (
        "spec.networks",
        "a second MAC address",
        "networks: {a: &mac {macAddress: '02:42:ac:11:00:02'}, b: *mac}",
    ),
    ("spec.networks", "a Docker-only driver option", "networks: {a: {driverOptions: {other: 1}}}"),
    ("spec.domainname", "", "domainname: example.com"),
    ("spec.dnsSearch", "a list without dns", "dnsSearch: [example.com]"),
    ("spec.dnsOptions", "a list without dns", "dnsOptions: [rotate]"),
    ("spec.securityOpt", "an SELinux label", "securityOpt: [label=disable]"),
    ("spec.healthCheck", "", "healthCheck: {test: [CMD, probe]}"),
    ("spec.healthCheck", "a check without test", "healthCheck: {interval: 5s}"),
    ("spec.log.driver", "json-file", "log: {driver: json-file}"),
    ("spec.log.driver", "k8s-file", "log: {driver: k8s-file}"),
    ("spec.log.driver", "journald", "log: {driver: journald}"),
    ("spec.log.driver", "a Docker-only log driver", "log: {driver: gelf}"),
    ("spec.log.maxFiles", "", "log: {maxFiles: 5}"),
    ("spec.log.options", "", "log: {options: {tag: web}}"),
    ("spec.log.options", "a Docker-only log option", "log: {options: {mode: non-blocking}}"),
];

#[test]
fn every_unsupported_field_is_rejected_on_apply() {
    use crate::domain::spec::Support;
    use crate::domain::spec::engine_support::TABLE;
    for engine in EngineKind::ALL {
        for row in TABLE.iter().filter(|row| row.is_used.is_some()) {
            let is_sample =
                |sample: &&(_, _, &str)| (sample.0, sample.1) == (row.field, row.values);
            let sample = SAMPLES.iter().find(is_sample);
            let is_unsupported = row.support_on(engine) == Support::Unsupported;
            let Some((_, _, lines)) = sample else {
                assert!(!is_unsupported, "{} {} has no sample", row.field, row.values);
                continue;
            };
            let files = [("f.yaml".to_owned(), workload(&format!("  {lines}\n")))];
            let messages: Vec<(String, String)> = match parse(&files, Some(engine)) {
                Ok(_) => Vec::new(),
                Err(errors) => errors.into_iter().map(|p| (p.field, p.message)).collect(),
            };
            let path = row.field.split("[]").next().unwrap();
            let expected = (path.to_owned(), row.unsupported_message(engine));
            // A sample can match several rows for the same field.
            let is_expected = messages.contains(&expected) == is_unsupported
                && messages.iter().all(|(field, _)| is_unsupported && field == path);
            assert!(is_expected, "{engine:?}: {lines}: {messages:?}");
        }
    }
}
