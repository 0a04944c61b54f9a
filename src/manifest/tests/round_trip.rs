//! Property tests that check that rendering a manifest and parsing it again gives the same
//! workload.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::domain::ids::{DnsLabel, WorkloadKey};
use crate::domain::spec::{
    Check, Condition, CrashLoopPolicy, Dependency, Device, EnvFile, HealthCheck, LogSpec, Mount,
    MountSource, Network, OnUnhealthy, OnUpdate, Port, Protocol, PullPolicy, Rerun, Reservations,
    Resources, RestartPolicy, RestartSpec, SecurityContext, SecurityOpt, Spec, StopSpec, Test,
    Tmpfs, Ulimit,
};
use crate::domain::time::Millis;
use crate::manifest::workload::render;

fn label() -> impl Strategy<Value = DnsLabel> {
    "[a-z0-9]([a-z0-9-]{0,10}[a-z0-9])?".prop_map(|text| DnsLabel::parse(&text).unwrap())
}

/// Generates any text without NUL, biased toward characters that are special in YAML.
fn value() -> impl Strategy<Value = String> {
    let special = "([ \t\n\r:#'\"\\\\{}\\[\\],&*!|>%@`-]|---|null|~|a\
               |\u{85}|\u{2028}|\u{feff}|\u{fffe}|\u{7f}|\u{1}){0,8}";
    prop_oneof![
        special,
        any::<String>().prop_map(|text| text.replace('\0', "")),
        "[a-z0-9./]{0,12}"
    ]
}

fn name() -> impl Strategy<Value = String> {
    "[^= \\p{Cc}][^=\\p{Cc}]{0,19}".prop_filter("names", |name| {
        !name.starts_with("BARGEE_") && !name.starts_with("bargee.") && name.len() <= 128
    })
}

fn arguments() -> impl Strategy<Value = Option<Vec<String>>> {
    proptest::option::of((("[a-z/]{1,9}"), proptest::collection::vec(value(), 0..4)).prop_map(
        |(first, mut rest)| {
            rest.insert(0, first);
            rest
        },
    ))
}

fn ports() -> impl Strategy<Value = Vec<Port>> {
    let port = (any::<Option<std::net::IpAddr>>(), any::<bool>(), 1_u16.., any::<bool>());
    proptest::collection::vec(port, 0..4).prop_map(|ports| {
        let port = |(index, (host_ip, fixed, container_port, udp))| Port {
            host_ip,
            // Give each port a distinct host port, so that none conflict.
            host_port: if fixed { u16::try_from(index + 1).ok() } else { None },
            container_port,
            protocol: if udp { Protocol::Udp } else { Protocol::Tcp },
        };
        ports.into_iter().enumerate().map(port).collect()
    })
}

fn mounts() -> impl Strategy<Value = Vec<Mount>> {
    let host = ("/:?[^\\x00]{0,9}", any::<bool>())
        .prop_map(|(path, mounted)| MountSource::Host { path, mounted });
    let volume = "[a-zA-Z0-9][a-zA-Z0-9_.-]{0,9}".prop_map(MountSource::Volume);
    let mount = (prop_oneof![host, volume], ":?[^\\x00]{0,9}", any::<bool>());
    proptest::collection::vec(mount, 0..4).prop_map(|mounts| {
        let mount = |(index, (source, end, read_only))| Mount {
            source,
            target: format!("/{index}{end}"),
            read_only,
            options: Default::default(),
        };
        mounts.into_iter().enumerate().map(mount).collect()
    })
}

fn resources() -> impl Strategy<Value = Resources> {
    let size = || prop_oneof![1..=u64::MAX >> 2, (1_u64..4_096).prop_map(|n| n << 20)];
    let memory = (size(), size(), any::<bool>());
    let cpuset = proptest::sample::select(vec!["0", "0-1", "0,2-3,7"]);
    let others = (proptest::option::of(cpuset), proptest::option::of(1..=i32::MAX.unsigned_abs()));
    (proptest::option::of(10_u32..), proptest::option::of(memory), others).prop_map(
        |(cpus_milli, memory, (cpuset, pids))| {
            let swaps = memory.is_some_and(|(_, _, swaps)| swaps);
            Resources {
                cpus_milli,
                cpu_shares: pids.map(|pids| pids % 1_000 + 2),
                memory_bytes: memory.map(|(limit, _, _)| limit),
                memory_reservation_bytes: memory.map(|(limit, other, _)| limit.min(other)),
                memory_swap_bytes: memory
                    .filter(|_| swaps)
                    .map(|(limit, other, _)| limit.max(other)),
                cpuset: cpuset.map(str::to_owned),
                cpu_bind: cpuset.is_none() && cpus_milli.is_some_and(|milli| milli % 2 == 1),
                pids,
            }
        },
    )
}

fn targets() -> impl Strategy<Value = Vec<String>> {
    let ends = proptest::collection::vec("[^:\\x00]{0,9}", 0..3);
    ends.prop_map(|ends| ends.iter().enumerate().map(|(n, end)| format!("/t{n}{end}")).collect())
}

fn files() -> impl Strategy<Value = (Vec<Tmpfs>, Vec<Device>)> {
    let size = proptest::option::of(1..=u64::MAX >> 1);
    let tmpfs = (targets(), size, proptest::option::of(0..=0o7777_u32), any::<bool>());
    let rights = proptest::sample::select(vec!["r", "rw", "rwm", "m"]);
    (tmpfs, targets(), rights).prop_map(|(tmpfs, devices, rights)| {
        let (targets, size_bytes, mode, exec) = tmpfs;
        let tmpfs = targets.into_iter().map(|target| Tmpfs {
            target,
            size_bytes,
            mode,
            exec,
            ..Tmpfs::default()
        });
        let device = |target: String| Device {
            path: format!("/dev{target}{}", if exec { ":0" } else { "" }),
            target,
            permissions: rights.to_owned(),
        };
        (tmpfs.collect(), devices.into_iter().map(device).collect())
    })
}

fn privileges() -> impl Strategy<Value = SecurityContext> {
    let word = || "[a-z0-9_-]{1,9}".prop_map(String::from);
    let groups = proptest::collection::btree_set(word(), 0..3);
    let capabilities = proptest::sample::select(vec!["ALL", "NET_ADMIN", "SYS_TIME"]);
    let opts = vec![
        SecurityOpt::NoNewPrivileges,
        SecurityOpt::SeccompUnconfined,
        SecurityOpt::AppArmor("shop".to_owned()),
        SecurityOpt::Label("type:a_t".to_owned()),
    ];
    let security_opts = proptest::sample::subsequence(opts, 0..=4);
    let flags = (any::<bool>(), any::<bool>(), any::<bool>());
    (groups, proptest::option::of(capabilities), security_opts, flags).prop_map(
        |(groups, capability, security_opts, (privileged, read_only, adds))| {
            let capabilities: Vec<String> = capability.into_iter().map(str::to_owned).collect();
            let (cap_add, cap_drop) =
                if adds { (capabilities, Vec::new()) } else { (Vec::new(), capabilities) };
            SecurityContext {
                groups: groups.into_iter().collect(),
                privileged: privileged && cap_drop.is_empty(),
                read_only,
                cap_add,
                cap_drop,
                security_opts,
                ..SecurityContext::default()
            }
        },
    )
}

fn security_context() -> impl Strategy<Value = SecurityContext> {
    let host = || "[a-z0-9]{1,9}(\\.[a-z0-9_]{1,9})?".prop_map(String::from);
    let limit = || proptest::option::of(0..=u64::MAX >> 1);
    let ulimit = (proptest::sample::select(vec!["nofile", "core"]), limit(), limit());
    let ulimits = proptest::collection::vec(ulimit, 0..3);
    let sysctl = proptest::sample::select(vec!["fs.mqueue.msg_max", "kernel.sem"]);
    let sysctls =
        proptest::collection::btree_map(sysctl.prop_map(str::to_owned), "[0-9a-z ]{1,9}", 0..3);
    let address = any::<std::net::IpAddr>().prop_map(crate::domain::spec::HostAddress::Ip);
    let hosts = proptest::collection::btree_map(host(), address.prop_map(|one| vec![one]), 0..3);
    let dns = proptest::collection::btree_set(any::<std::net::IpAddr>(), 0..3);
    let names = (proptest::option::of(host()), hosts, dns);
    let namespaces = (any::<bool>(), proptest::option::of(1..=u64::MAX >> 1), any::<bool>());
    (privileges(), files(), ulimits, sysctls, names, namespaces).prop_map(
        |(rights, (tmpfs, devices), ulimits, sysctls, names, (host_pid, shm_bytes, init))| {
            let (hostname, extra_hosts, dns) = names;
            let ulimit = |(name, a, b): (&str, Option<u64>, Option<u64>)| {
                let (soft, hard) = match (a, b) {
                    (Some(a), Some(b)) => (Some(a.min(b)), Some(a.max(b))),
                    (capabilities, None) | (None, capabilities) => (capabilities, None),
                };
                (name.to_owned(), Ulimit { soft, hard })
            };
            SecurityContext {
                ulimits: ulimits.into_iter().map(ulimit).collect(),
                sysctls,
                hostname,
                extra_hosts,
                dns: dns.into_iter().collect(),
                host_pid,
                shm_bytes,
                init: init && !host_pid,
                tmpfs,
                devices,
                ..rights
            }
        },
    )
}

fn lifecycle() -> impl Strategy<Value = ((RestartSpec, Rerun), StopSpec, LogSpec, u32)> {
    let policy = proptest::sample::select(vec![
        RestartPolicy::Always,
        RestartPolicy::OnFailure,
        RestartPolicy::Never,
    ]);
    let signal = proptest::sample::select(vec![None, Some("SIGTERM"), Some("SIGRTMIN+3")]);
    let driver = proptest::sample::select(vec!["", "json-file", "k8s-file", "local"]);
    let day = 86_400_000_u64;
    let stuck = proptest::sample::select(vec![CrashLoopPolicy::Retry, CrashLoopPolicy::GiveUp]);
    let restart = (policy, stuck, any::<bool>(), any::<Option<bool>>());
    let numbers = (100..=day, 0..=day, 0..=day, 1..1_u64 << 62, 1..=100_u32);
    let all = (restart, signal, driver, numbers, 0..=1_000_000_u32);
    all.prop_map(|(restart, signal, driver, numbers, schedule)| {
        let (policy, stuck, boot, recreate) = restart;
        let is_job = policy != RestartPolicy::Always;
        let rerun = if boot && is_job { Rerun::Boot } else { Rerun::Never };
        let (delay, more, grace, max_size_bytes, max_files) = numbers;
        let max_delay = Millis((delay + more).min(86_400_000));
        let max_retries = (boot && policy == RestartPolicy::OnFailure).then_some(max_files);
        let signal = signal.map(str::to_owned);
        (
            (
                RestartSpec {
                    policy,
                    max_retries,
                    delay: Millis(delay),
                    max_delay,
                    crash_loop_policy: stuck,
                    recreate,
                },
                rerun,
            ),
            StopSpec { signal, grace: Millis(grace) },
            LogSpec {
                driver: driver.to_owned(),
                max_size_bytes,
                max_files,
                options: BTreeMap::new(),
            },
            schedule,
        )
    })
}

/// Generates health checks that are valid for a workload whose restart policy allows restarts.
fn health_check() -> impl Strategy<Value = Option<HealthCheck>> {
    let day = 86_400_000_u64;
    let exec = arguments().prop_map(|args| Test::Exec(args.unwrap_or(vec!["/probe".to_owned()])));
    let shell = value().prop_map(|line| Test::Shell(format!("{line}x")));
    let numbers = (100..=day, 100..=day, 0..=day, 1..=100_u32, any::<bool>());
    let on = (prop_oneof![exec, shell], numbers).prop_map(|(test, numbers)| {
        let (interval, timeout, start_period, retries, restart) = numbers;
        HealthCheck::On(Check {
            test,
            interval: Millis(interval),
            timeout: Millis(timeout),
            start_period: Millis(start_period),
            start_interval: (start_period > interval).then_some(Millis(timeout)),
            retries,
            on_unhealthy: if restart { OnUnhealthy::Restart } else { OnUnhealthy::Report },
        })
    });
    proptest::option::of(prop_oneof![Just(HealthCheck::Off), on])
}

fn env() -> impl Strategy<Value = (BTreeMap<String, String>, BTreeMap<String, EnvFile>)> {
    let file = "/[^\\x00]{0,9}".prop_map(|path| EnvFile { path, secret_digest: None });
    let files = proptest::collection::btree_map(name(), file, 0..3);
    (proptest::collection::btree_map(name(), value(), 0..5), files).prop_map(|(env, mut files)| {
        files.retain(|name, _| !env.contains_key(name));
        (env, files)
    })
}

/// Generates dependencies, some of them in the same application as the generated workload.
fn depends_on() -> impl Strategy<Value = BTreeMap<WorkloadKey, Dependency>> {
    let conditions: Vec<Condition> = Condition::NAMES.iter().map(|(_, value)| *value).collect();
    let updates = vec![OnUpdate::Restart, OnUpdate::Wait, OnUpdate::Ignore];
    let dependency =
        (proptest::sample::select(conditions), proptest::sample::select(updates), any::<bool>())
            .prop_map(|(condition, on_update, required)| Dependency {
                condition,
                on_update,
                required,
            });
    let key =
        (application(), label()).prop_map(|(application, name)| WorkloadKey { application, name });
    proptest::collection::btree_map(key, dependency, 0..4)
}

fn application() -> impl Strategy<Value = DnsLabel> {
    prop_oneof![label(), Just(DnsLabel::parse("shop").unwrap())]
}

fn network() -> impl Strategy<Value = Network> {
    proptest::sample::select(vec![
        Network::Bridge,
        Network::Host,
        Network::None,
        Network::Named("lan_1.x".to_owned()),
    ])
}

fn spec() -> impl Strategy<Value = Spec> {
    let texts = (
        arguments(),
        arguments(),
        proptest::option::of("/[^\\x00]{0,9}"),
        proptest::option::of("[a-z0-9]{1,5}(:[a-z0-9]{1,5})?"),
        env(),
        proptest::option::of("linux/arm(64|/v7)"),
    );
    let pull =
        proptest::sample::select(vec![PullPolicy::Missing, PullPolicy::Always, PullPolicy::Never]);
    let lifecycle = (lifecycle(), health_check(), depends_on());
    let environment = (network(), ports(), security_context());
    (texts, pull, mounts(), environment, resources(), lifecycle).prop_map(
        |(
            texts,
            pull,
            mounts,
            environment,
            resources,
            (lifecycle, mut health_check, depends_on),
        )| {
            let (restart, stop, log, schedule) = lifecycle;
            if let (Some(HealthCheck::On(check)), RestartPolicy::Never) =
                (&mut health_check, restart.0.policy)
            {
                check.on_unhealthy = OnUnhealthy::Report;
            }
            let (entrypoint, command, working_dir, user, (env, env_files), platform) = texts;
            let (restart, rerun) = restart;
            let (network, mut ports, mut isolation) = environment;
            if matches!(network, Network::Host | Network::None) {
                ports.clear();
                isolation.dns.clear();
            }
            Spec {
                pull,
                platform,
                entrypoint,
                command,
                working_dir,
                user,
                env: env.into_iter().collect(),
                env_files,
                ports,
                expose: Default::default(),
                mounts,
                network,
                restart,
                rerun,
                stop,
                health_check,
                reservations: Reservations {
                    gpus: resources.pids.unwrap_or(0) % 4,
                    storage_bytes: resources.memory_bytes.unwrap_or(0),
                },
                resources,
                security_context: isolation.into(),
                depends_on,
                schedule,
                log,
                ..Spec::new("example.org/a:1")
            }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn stored_manifests_round_trip(
        application in application(),
        name in label(),
        labels in proptest::collection::btree_map(name(), value(), 0..4),
        spec in spec(),
    ) {
        let key = WorkloadKey { application, name };
        let labels = labels.into_iter().collect();
        let text = render::manifest(&key, &labels, &spec);
        let declared = WorkloadManifest { key, labels, spec, json: text.as_str().into() };
        prop_assert_eq!(parse_stored(&text), Ok(declared.clone()));
        let files = [("f.json".to_owned(), text)];
        prop_assert_eq!(parse(&files, None).map(|all| all.workloads), Ok(vec![declared]));
    }

    #[test]
    fn arbitrary_manifests_never_panic(
        lines in proptest::collection::vec(
            ("  {0,2}", "[a-zA-Z]{1,12}|image|ports|env|restart|stop|log|resources|volumes",
                value(),
            ),
            0..8,
        )
    ) {
        let spec: String =
            lines.iter().map(|(indent, key, value)| format!("{indent}{key}: {value}\n")).collect();
        let _ = parse(&[("f.yaml".to_owned(), workload(&spec))], None);
        let _ = parse_stored(&spec);
    }
}

#[test]
fn largest_manifest_can_be_stored() {
    // JSON escaping turns each control character into six bytes, so this input produces the largest
    // possible stored manifest.
    let text = workload(&format!("  env: {{A: \"{}\"}}\n", "\u{1}".repeat(1_000_000)));
    let manifest = accepted(&text);
    assert!(manifest.json.len() > 6_000_000);
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
}

#[test]
fn invalid_stored_manifest_is_rejected() {
    assert_eq!(
        parse_stored(""),
        Err("the stored manifest does not contain exactly one workload".to_owned())
    );
    assert_eq!(
        parse_stored("{apiVersion: bargee/v1, kind: Pod}"),
        Err("stored manifest:1: kind: is not valid in this version of bargee".to_owned())
    );
}
