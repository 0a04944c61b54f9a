//! What each field of a manifest gives a container, as that or the kernel sees it.

use std::fs;
use std::io::Read;
use std::process::Command;

use bargee::domain::declared::{Network, Resources, Spec};
use bargee::domain::effect::{AppNetwork, NewContainer};
use bargee::domain::event::ContainerAction;
use bargee::domain::fault::FaultKind;
use bargee::domain::given::Relimit;
use bargee::domain::isolation::{Device, Isolation, SecurityOpt, Tmpfs, Ulimit};
use bargee::domain::names::ContainerId;
use bargee::domain::observed::Phase;

use super::exec;
use crate::conformance::kit::{
    Watch, container, log, on_network, read, run, run_to_end, shell, with,
};
use crate::conformance::tested::Tested;

/// A container that runs a line of shell, with this of the device.
fn isolated(name: &str, line: &str, change: impl FnOnce(&mut Isolation)) -> NewContainer {
    with(shell(name, line), |spec| change(&mut spec.isolation))
}

/// What the container said until it ended, which is to be good.
fn says(engine: &Tested, new: &NewContainer) -> String {
    let reading = run_to_end(engine, new);
    let said = log(engine, &reading.id, None);
    assert_eq!(reading.exit_code, 0, "{said}");
    said
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

/// One line of `/proc/self/status`, as it is for a shell in the container.
fn status(engine: &Tested, name: &str, field: &str, change: impl FnOnce(&mut Isolation)) -> String {
    let new = isolated(name, &format!("grep ^{field}: /proc/self/status"), change);
    says(engine, &new).split_whitespace().nth(1).unwrap().to_owned()
}

fn capabilities(engine: &Tested, name: &str, change: impl FnOnce(&mut Isolation)) -> u64 {
    u64::from_str_radix(&status(engine, name, "CapEff", change), 16).unwrap()
}

const NET_ADMIN: u64 = 1 << 12;
const NET_RAW: u64 = 1 << 13;

pub fn supplementary_groups_are_those_of_the_process(engine: &Tested) {
    let new = isolated("groups", "id -G", |isolation| isolation.groups = texts(&["20", "21"]));
    let new = with(new, |spec| spec.user = Some("nobody:app".into()));
    assert_eq!(says(engine, &new), "1000 20 21\n");
}

/// The image has their numbers.
pub fn groups_may_be_named(engine: &Tested) {
    let new = isolated("namedgroups", "id -G", |isolation| isolation.groups = texts(&["nogroup"]));
    assert!(says(engine, &new).split_whitespace().any(|id| id == "65534"));
}

pub fn capabilities_are_given_and_taken(engine: &Tested) {
    let usual = capabilities(engine, "usual", |_| {});
    assert_eq!((usual & NET_ADMIN, usual & NET_RAW), (0, NET_RAW));
    let added = capabilities(engine, "given", |isolation| {
        isolation.cap_add = texts(&["NET_ADMIN"]);
    });
    assert_eq!(added, usual | NET_ADMIN);
    let dropped = capabilities(engine, "dropped", |isolation| {
        isolation.cap_drop = texts(&["NET_RAW"]);
    });
    assert_eq!(dropped, usual & !NET_RAW);
    let only = capabilities(engine, "only", |isolation| {
        isolation.cap_drop = texts(&["ALL"]);
        isolation.cap_add = texts(&["NET_ADMIN"]);
    });
    assert_eq!(only, NET_ADMIN);
}

/// A machine that has not all capabilities itself cannot give them: there an engine gives what
/// there is, or its try is seen.
pub fn a_privileged_container_has_all_rights(engine: &Tested) {
    let new = isolated("privileged", "grep CapEff /proc/self/status; ls /dev/kmsg", |isolation| {
        isolation.privileged = true;
    });
    let last: u32 =
        fs::read_to_string("/proc/sys/kernel/cap_last_cap").unwrap().trim().parse().unwrap();
    let all = (1_u64 << (last + 1)) - 1;
    let own = fs::read_to_string("/proc/1/status").unwrap();
    let own = own.lines().find_map(|line| line.strip_prefix("CapBnd:")).unwrap().trim();
    let own = u64::from_str_radix(own, 16).unwrap();
    if own == all || engine.runs_once {
        assert_eq!(says(engine, &new), format!("CapEff:\t{own:016x}\n/dev/kmsg\n"));
    } else {
        let id = engine.create(&new).unwrap();
        assert!(engine.start(&id).unwrap_err().message.contains("caps"));
        let kept = engine.api().container(id.as_str()).unwrap().inspect;
        assert_eq!(kept["HostConfig"]["Privileged"], true);
    }
}

/// Those that tell of the device or harm it.
pub fn files_of_the_kernel_are_hidden(engine: &Tested) {
    let line = "wc -c </proc/keys; grep -c ' /proc/sys proc ro,' /proc/mounts";
    assert_eq!(says(engine, &shell("hidden", line)), "0\n1\n");
}

pub fn a_root_file_system_may_be_read_only(engine: &Tested) {
    let line = "touch /x 2>&1 && exit 1; awk '$2 == \"/\" {print substr($4, 1, 3)}' /proc/mounts";
    let new = isolated("readonly", line, |isolation| isolation.read_only = true);
    let said = says(engine, &new);
    assert!(said.contains("Read-only file system") && said.ends_with("ro,\n"), "{said}");
}

pub fn security_options_reach_the_process(engine: &Tested) {
    let of = |name: &str, field: &str, opts: &[SecurityOpt]| {
        status(engine, name, field, |isolation| isolation.security_opts = opts.to_vec())
    };
    assert_eq!(of("usualrights", "NoNewPrivs", &[]), "0");
    assert_eq!(of("nonewrights", "NoNewPrivs", &[SecurityOpt::NoNewPrivileges]), "1");
    assert_eq!(of("unfiltered", "Seccomp", &[SecurityOpt::SeccompUnconfined]), "0");
}

pub fn kernel_parameters_are_set(engine: &Tested) {
    let line = "cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax";
    let new = isolated("sysctls", line, |isolation| {
        isolation.sysctls.insert("net.core.somaxconn".into(), "321".into());
        isolation.sysctls.insert("kernel.msgmax".into(), "4321".into());
    });
    let new = on_network(new, "bargee-sysctls", &["sysctls"]);
    assert_eq!(says(engine, &new), "321\n4321\n");
}

pub fn limits_of_the_process_are_set(engine: &Tested) {
    let line = "ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Hc";
    let new = isolated("ulimits", line, |isolation| {
        let one = |soft, hard| Ulimit { soft: Some(soft), hard: Some(hard) };
        isolation.ulimits.insert("nofile".into(), one(123, 456));
        isolation.ulimits.insert("core".into(), one(0, 0));
    });
    assert_eq!(says(engine, &new), "123\n456\n0\n0\n");
}

/// Namespaces have numbers, which are the same in all of them.
pub fn namespaces_may_be_those_of_the_host(engine: &Tested) {
    let hosts = |kind: &str| {
        let link = fs::read_link(format!("/proc/self/ns/{kind}")).unwrap();
        format!("{}\n", link.display())
    };
    let line = |kind: &str| format!("readlink /proc/self/ns/{kind}");
    let pid = isolated("hostpid", &line("pid"), |isolation| isolation.host_pid = true);
    assert_eq!(says(engine, &pid), hosts("pid"));
    let ipc = isolated("hostipc", &line("ipc"), |isolation| isolation.host_ipc = true);
    assert_eq!(says(engine, &ipc), hosts("ipc"));
    for kind in ["pid", "ipc"] {
        let own = shell(&format!("own{kind}"), &line(kind));
        assert_ne!(says(engine, &own), hosts(kind));
    }
}

pub fn shared_memory_has_its_size(engine: &Tested) {
    let new = isolated("shm", "df -k /dev/shm | awk 'END {print $2}'", |isolation| {
        isolation.shm_bytes = Some(3 << 20);
    });
    assert_eq!(says(engine, &new), "3072\n");
}

pub fn an_init_is_process_1(engine: &Tested) {
    let line = "cat /proc/1/comm";
    let init = says(engine, &isolated("init", line, |isolation| isolation.init = true));
    let own = says(engine, &shell("noinit", line));
    assert_ne!(init, own);
}

pub fn a_file_system_in_memory_is_mounted(engine: &Tested) {
    let line = "grep ' /scratch ' /proc/mounts; stat -c %a /scratch; \
                grep ' /run ' /proc/mounts | grep -c noexec; grep ' /run ' /proc/mounts";
    let new = isolated("tmpfs", line, |isolation| {
        isolation.tmpfs = vec![
            Tmpfs {
                target: "/scratch".into(),
                size_bytes: Some(8 << 20),
                mode: Some(0o1750),
                exec: true,
            },
            Tmpfs { target: "/run".into(), size_bytes: None, mode: None, exec: false },
        ];
    });
    let said = says(engine, &new);
    let lines: Vec<&str> = said.lines().collect();
    let [scratch, mode, noexec, run] = lines[..] else { panic!("{said}") };
    assert!(scratch.starts_with("tmpfs /scratch tmpfs rw,"), "{said}");
    assert!(scratch.contains("size=8192k") && !scratch.contains("noexec"), "{said}");
    assert_eq!((mode, noexec), ("1750", "1"), "{said}");
    assert!(run.starts_with("tmpfs /run tmpfs rw,"), "{said}");
}

/// A device that containers have not by default, under another name and without one of its rights.
pub fn a_device_is_there_with_its_rights(engine: &Tested) {
    let line = "ls -l /dev/mine | awk '{print $1, $5, $6}'; \
                (exec 3</dev/mine) 2>/dev/null && echo read; \
                (exec 3>/dev/mine) 2>/dev/null || echo unwritten";
    let device = |rights: &str| Device {
        path: "/dev/loop-control".into(),
        target: "/dev/mine".into(),
        rights: rights.into(),
    };
    let new = isolated("device", line, |isolation| isolation.devices = vec![device("r")]);
    let said = says(engine, &new);
    assert!(said.starts_with('c') && said.contains(" 10, 237\n"), "{said}");
    assert!(said.ends_with("read\nunwritten\n"), "{said}");
    let line = "(exec 3<>/dev/mine) && echo both";
    let new = isolated("writable", line, |isolation| isolation.devices = vec![device("rwm")]);
    assert_eq!(says(engine, &new), "both\n");
}

pub fn a_container_may_have_no_network(engine: &Tested) {
    let line = "awk 'NR > 2 {print $1}' /proc/net/dev | grep -v '^tunl\\|^sit\\|^ip6'; \
                hostname -i 2>/dev/null";
    let new = with(shell("alone", line), |spec| spec.network = Network::None);
    let reading = run_to_end(engine, &new);
    assert!(log(engine, &reading.id, None).starts_with("lo:"));
    assert_eq!((reading.ip, reading.ports), (None, Vec::new()));
}

/// It is used, waited for, and joined again, and never made.
pub fn a_network_of_somebody_else_is_used(engine: &Tested) {
    let api = engine.api();
    let named = |name: &str| {
        let aliases = texts(&[name]);
        let network = AppNetwork { name: "lan-1".into(), labels: None, aliases };
        let new = NewContainer { network: Some(network), ..shell(name, "sleep 1000") };
        with(new, |spec| spec.network = Network::Named("lan-1".into()))
    };
    let fault = engine.create(&named("early")).and_then(|id| engine.start(&id)).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Trouble, "{fault}");
    let make = || api.post("/networks/create", &serde_json::json!({"Name": "lan-1"}));
    make();
    let id = run(engine, &named("joined"));
    assert!(read(engine, &id).ip.is_some());
    engine.signal(&id, "SIGKILL").unwrap();
    while read(engine, &id).phase == Phase::Running {}
    assert!(api.delete("/networks/lan-1"));

    let fault = engine.start(&id).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Trouble, "{fault}");
    make();
    engine.start(&id).unwrap();
    assert!(read(engine, &id).ip.is_some());
    engine.remove(id.as_str()).unwrap();
    assert!(api.get("/networks/lan-1").is_some_and(|(status, _)| status == 200));
}

pub fn a_host_name_is_its_own(engine: &Tested) {
    let named = |name: &str| {
        isolated(name, "hostname; cat /proc/sys/kernel/hostname", |isolation| {
            isolation.hostname = Some("till-3".into());
        })
    };
    let new = on_network(named("hostname"), "bargee-hostname", &["till"]);
    assert_eq!(says(engine, &new), "till-3\ntill-3\n");
}

/// That its network is the host's does not make its name the host's.
pub fn a_host_name_on_the_network_of_the_host(engine: &Tested) {
    let new = isolated("hosthostname", "hostname", |isolation| {
        isolation.hostname = Some("till-4".into());
    });
    assert_eq!(says(engine, &new), "till-4\n");
}

pub fn further_hosts_are_known(engine: &Tested) {
    let line = "grep -w 'plc1\\|plc2' /etc/hosts | tr -s '\\t ' ' ' | sort";
    let hosts = |name: &str| {
        isolated(name, line, |isolation| {
            isolation.extra_hosts.insert("plc1".into(), "10.20.0.11".parse().unwrap());
            isolation.extra_hosts.insert("plc2".into(), "fd00::2".parse().unwrap());
        })
    };
    let both = "10.20.0.11 plc1\nfd00::2 plc2\n";
    assert_eq!(says(engine, &hosts("hosts")), both);
    let new = on_network(hosts("bridgedhosts"), "bargee-hosts", &["hosts"]);
    assert_eq!(says(engine, &new), both);
    let new = with(hosts("alonehosts"), |spec| spec.network = Network::None);
    assert_eq!(says(engine, &new), both);
}

pub fn name_servers_are_asked(engine: &Tested) {
    let new = isolated("dns", "grep ^nameserver /etc/resolv.conf", |isolation| {
        isolation.dns = vec!["10.0.0.1".parse().unwrap(), "10.0.0.2".parse().unwrap()];
    });
    assert_eq!(says(engine, &new), "nameserver 10.0.0.1\nnameserver 10.0.0.2\n");
}

/// The first of the files that is there, of version 1 and version 2 of control groups.
fn cgroup(engine: &Tested, name: &str, files: [&str; 2], change: impl FnOnce(&mut Spec)) -> String {
    let [one, two] = files.map(|file| format!("/sys/fs/cgroup/{file}"));
    let new = with(shell(name, &format!("cat {one} 2>/dev/null || cat {two}")), change);
    says(engine, &new).trim_end().to_owned()
}

pub fn a_share_of_the_processors_is_kept_to(engine: &Tested) {
    let files = ["cpu/cpu.cfs_quota_us", "cpu.max"];
    let said = cgroup(engine, "cpus", files, |spec| spec.resources.cpus_milli = Some(250));
    assert!(["25000", "25000 100000"].contains(&&*said), "{said}");
}

pub fn a_set_of_processors_is_kept_to(engine: &Tested) {
    let line = "grep ^Cpus_allowed_list: /proc/self/status | tr -s '\\t ' ' '";
    let new = with(shell("cpuset", line), |spec| spec.resources.cpuset = Some("0".into()));
    assert_eq!(says(engine, &new), "Cpus_allowed_list: 0\n");
    // Which there are, only the engine knows.
    let new = with(shell("nocpus", line), |spec| spec.resources.cpuset = Some("60000".into()));
    let fault = engine.create(&new).and_then(|id| engine.start(&id)).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Refused, "{fault}");
}

/// Whether the kernel keeps a reservation. Linux 7.3 takes one of version 1, and forgets it.
#[expect(clippy::disallowed_methods, reason = "a file of the kernel cannot be replaced")]
fn kernel_keeps_reservations() -> bool {
    let Ok(group) = tempfile::tempdir_in("/sys/fs/cgroup/memory") else { return true };
    let (group, bytes) = (group.keep(), (32 << 20).to_string());
    let file = group.join("memory.soft_limit_in_bytes");
    let kept = fs::write(&file, &bytes).and_then(|()| fs::read_to_string(&file));
    fs::remove_dir(group).unwrap();
    kept.is_ok_and(|kept| kept.trim_end() == bytes)
}

/// What the engine has told runc of a container that runs.
fn runtime_spec(engine: &Tested, id: &ContainerId) -> serde_json::Value {
    let mut find = Command::new("find");
    find.arg(engine.socket().parent().unwrap()).args(["/run/bargee-engines", "-name", "rootfs"]);
    find.args(["-prune", "-o", "-path", &format!("*/{id}/*"), "-name", "config.json", "-print"]);
    let files = String::from_utf8(find.output().unwrap().stdout).unwrap();
    serde_json::from_slice(&fs::read(files.lines().next().unwrap()).unwrap()).unwrap()
}

pub fn memory_is_reserved_and_swap_is_limited(engine: &Tested) {
    let reserve = |spec: &mut Spec| {
        spec.resources.memory_bytes = Some(64 << 20);
        spec.resources.memory_reservation_bytes = Some(32 << 20);
    };
    let id = run(engine, &with(shell("reserving", "sleep 100000"), reserve));
    assert_eq!(runtime_spec(engine, &id)["linux"]["resources"]["memory"]["reservation"], 32 << 20);
    if kernel_keeps_reservations() {
        let files = ["memory/memory.soft_limit_in_bytes", "memory.low"];
        assert_eq!(cgroup(engine, "reservation", files, reserve), (32 << 20).to_string());
    }
    // Version 2 counts swap without memory.
    let files = ["memory/memory.memsw.limit_in_bytes", "memory.swap.max"];
    let both = cgroup(engine, "swap", files, |spec| {
        spec.resources.memory_bytes = Some(64 << 20);
        spec.resources.memory_swap_bytes = Some(96 << 20);
    });
    assert!([96 << 20, 32 << 20].map(|n: u64| n.to_string()).contains(&both), "{both}");
}

pub fn the_number_of_processes_is_limited(engine: &Tested) {
    let said = cgroup(engine, "pids", ["pids/pids.max", "pids.max"], |spec| {
        spec.resources.pids = Some(37);
    });
    assert_eq!(said, "37");
}

pub fn a_log_keeps_to_its_limits(engine: &Tested) {
    for driver in ["", "json-file", "local"] {
        let name = format!("log{driver}");
        let line = "seq 1000000 1200000; echo the end";
        let new = with(shell(&name, line), |spec| {
            (spec.log.max_size_bytes, spec.log.max_files) = (256 << 10, 2);
            driver.clone_into(&mut spec.log.driver);
        });
        let said = says(engine, &new);
        assert!(said.ends_with("the end\n"), "{driver}: {:?}", said.lines().last());
        // Of 1.6 MB; drivers count what they put around the lines as well.
        assert!(said.len() <= 512 << 10, "{driver}: {}", said.len());
    }
}

pub fn a_log_may_be_kept_nowhere(engine: &Tested) {
    let new = with(shell("nolog", "echo nothing"), |spec| spec.log.driver = "none".into());
    let reading = run_to_end(engine, &new);
    let kept = engine.logs(&reading.id, bargee::engine::LogOptions::default());
    let text = kept.and_then(|mut log| {
        let mut text = String::new();
        log.read_to_string(&mut text).map_or(Ok(String::new()), |_| Ok(text))
    });
    assert!(text.is_err() || text.is_ok_and(|text| text.is_empty()));
}

/// Of an image that is there for one platform, no container is made for another.
pub fn an_image_is_of_its_platform(engine: &Tested) {
    let (own, other) = match std::env::consts::ARCH {
        "x86_64" => ("linux/amd64", "linux/arm64"),
        "aarch64" => ("linux/arm64", "linux/amd64"),
        arch => panic!("no words for {arch}"),
    };
    let on = |name: &str, platform: &str| {
        with(shell(name, "true"), |spec| spec.platform = Some(platform.into()))
    };
    assert_eq!(run_to_end(engine, &on("ownplatform", own)).exit_code, 0);
    let fault = engine.create(&on("otherplatform", other)).unwrap_err();
    assert_eq!(fault.kind, FaultKind::NoImage, "{fault}");
}

/// Memory, processor time in 100 ms, and processors, as the control group of what runs has them.
fn limits_of(engine: &Tested, id: &ContainerId) -> [String; 3] {
    let files = [
        ["memory/memory.limit_in_bytes", "memory.max"],
        ["cpu/cpu.cfs_quota_us", "cpu.max"],
        ["cpuset/cpuset.cpus", "cpuset.cpus.effective"],
    ];
    files.map(|[one, two]| {
        let line = format!("cd /sys/fs/cgroup; cat {one} 2>/dev/null || cat {two}");
        let said = exec::to_end(engine, id, &line).out;
        said.split_whitespace().next().unwrap_or_default().to_owned()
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

fn said(mib: u64, quota: &str) -> [String; 3] {
    [(mib << 20).to_string(), quota.to_owned(), "0".to_owned()]
}

pub fn limits_are_changed_on_what_runs(engine: &Tested) {
    let id = run(engine, &container("relimited", &["sleep", "1000"]));
    let first = limits_of(engine, &id);
    // Down, up, down and away: no order of memory and swap is in the way.
    for (mib, cpus_milli, quota) in [(64, 500, "50000"), (128, 250, "25000"), (32, 750, "75000")] {
        let to = limits(mib, cpus_milli);
        engine.limit(&id, &Relimit { from: Resources::default(), to }).unwrap();
        assert_eq!(limits_of(engine, &id), said(mib, quota));
    }
    let lifted = Relimit { from: limits(32, 750), to: Resources::default() };
    engine.limit(&id, &lifted).unwrap();
    let [memory, quota, cpus] = limits_of(engine, &id);
    // Without a limit there is a number, which is beyond all memory.
    assert!(memory.parse().is_ok_and(|bytes: u64| bytes >= 1 << 62), "{memory}");
    assert_eq!([quota, cpus], [first[1].clone(), first[2].clone()]);
    assert_eq!(read(engine, &id).phase, Phase::Running);
    let gone = engine.limit(&ContainerId::new("0".repeat(64)), &lifted).unwrap_err();
    assert_eq!(gone.kind, FaultKind::NoContainer, "{gone}");
}

pub fn limits_are_there_when_the_next_run_begins(engine: &Tested) {
    let line = "cat /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null || \
                cat /sys/fs/cgroup/memory.max";
    let new = with(shell("next-limits", line), |spec| spec.resources = limits(64, 500));
    let watch = Watch::new(engine);
    let id = run(engine, &new);
    watch.until(&id, ContainerAction::Died);
    for mib in [32_u64, 128] {
        let limits = Relimit { from: limits(64, 500), to: limits(mib, 250) };
        engine.limit_next_run(&id, &limits).unwrap();
        engine.start(&id).unwrap();
        watch.until(&id, ContainerAction::Died);
        let all = log(engine, &id, None);
        assert_eq!(all.lines().last(), Some(&*(mib << 20).to_string()));
    }
}
