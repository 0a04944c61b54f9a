//! Conformance cases for how a container's process runs: its entrypoint, terminal and OCI runtime,
//! and the manifest fields that only newer engine versions support.

use bargee::domain::ids::{ContainerId, DnsLabel, EngineKind};
use bargee::domain::protocol::{ContainerAction, NewContainer};
use bargee::domain::record::ResourceUpdate;
use bargee::domain::runtime::container::{NamespaceOwner, label};
use bargee::domain::runtime::{EngineErrorKind, Health, LogItem};
use bargee::domain::spec::{
    Check, DeviceCgroupRule, HealthCheck, Ipc, Mount, MountSource, Resources, Test,
};
use bargee::domain::time::Millis;
use bargee::engine::LogOptions;
use bargee::os::cancel::Cancel;

use super::exec;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, read_log, run, run_to_exit, shell, with_spec,
};
use crate::e2e::lost_processes::parent_pid;
use crate::support::registry::archive_with_settings;

fn output_of(engine: &EngineUnderTest, new: &NewContainer) -> String {
    read_log(engine, &run_to_exit(engine, new).id, None)
}

/// Loads an image with the given configuration, and returns a container that runs its command.
fn with_image(engine: &EngineUnderTest, name: &str, settings: &str) -> NewContainer {
    let image = format!("archive.test/shop/{name}:1");
    engine.load_images(&mut &archive_with_settings(&image, settings)[..]).unwrap();
    with_spec(container(name, &[]), |spec| (spec.image, spec.command) = (image, None))
}

/// Returns true if the engine under test is a `kind` engine older than version `since`. In that
/// case, also asserts that creating the container fails with `InvalidSpec`.
fn is_refused(
    engine: &EngineUnderTest,
    new: &NewContainer,
    kind: EngineKind,
    since: [u32; 2],
) -> bool {
    let version = engine.ping().unwrap().version;
    let numbers = version.split('.').take(2).map(|number| number.parse::<u32>().unwrap());
    let is_too_old = engine.kind() == kind && numbers.lt(since);
    if is_too_old {
        assert_eq!(engine.create(new).unwrap_err().kind, EngineErrorKind::InvalidSpec);
    }
    is_too_old
}

pub fn empty_entrypoint_runs_the_command_of_the_image(engine: &EngineUnderTest) {
    let settings = r#""Entrypoint":["/busybox","echo"],"Cmd":["/busybox","echo","command"]"#;
    let new = with_image(engine, "entrypoint", settings);
    let new = with_spec(new, |spec| spec.entrypoint = Some(Vec::new()));
    assert_eq!(output_of(engine, &new), "command\n");
}

/// A terminal ends lines with CRLF. containerd removes the CR, and the other engines keep it.
pub fn log_of_container_with_terminal_is_readable(engine: &EngineUnderTest) {
    let new = shell("terminal", "test -t 1 && echo one && echo two >&2");
    let id = run_to_exit(engine, &with_spec(new, |spec| spec.tty = true)).id;
    assert_eq!(read_log(engine, &id, None).replace('\r', ""), "one\ntwo\n");
    for (follow, tail) in [(false, None), (true, None), (true, Some(2))] {
        let entries = engine.log_entries(&id, LogOptions { follow, tail }, &Cancel::default());
        let lines = entries.unwrap().map(|entry| match entry.unwrap() {
            LogItem::Text(1.., text) => String::from_utf8(text).unwrap().replace('\r', ""),
            other => panic!("{other:?}"),
        });
        assert_eq!(lines.collect::<Vec<_>>(), ["one\n", "two\n"], "{follow} {tail:?}");
    }
}

pub fn keeps_stdin_open_and_sets_oom_score(engine: &EngineUnderTest) {
    // The shell reports the killed `cat` on stderr, which could otherwise be logged last.
    let line = "exec 2>&1; timeout 1 cat; echo $? $(cat /proc/self/oom_score_adj)";
    let new = with_spec(shell("stdin", line), |spec| {
        spec.stdin = true;
        spec.security_context_mut().oom_score_adj = 321;
    });
    // 143 is the exit code of a process that SIGTERM ended.
    assert_eq!(output_of(engine, &new).lines().last(), Some("143 321"));
}

pub fn shares_ipc_namespace_of_another_container(engine: &EngineUnderTest) {
    let owner = with_spec(shell("ipc-owner", "echo shared >/dev/shm/a; sleep 1000"), |spec| {
        spec.security_context_mut().ipc = Ipc::Shareable;
    });
    let (container, name) = (run(engine, &owner), DnsLabel::parse("ipc-owner").unwrap());
    let line = "until test -s /dev/shm/a; do sleep 0.1; done; readlink /proc/self/ns/ipc";
    let mut new = with_spec(shell("ipc-user", line), |spec| {
        spec.security_context_mut().ipc = Ipc::Workload(name.clone());
    });
    let pid = inspect_existing(engine, &container).pid;
    let owners = NamespaceOwner::to_label(&[NamespaceOwner { name, container, started_at_ns: 7 }]);
    new.labels.insert(label::NAMESPACE_OWNERS.to_owned(), owners.unwrap());
    let namespace = std::fs::read_link(format!("/proc/{pid}/ns/ipc")).unwrap();
    assert_eq!(output_of(engine, &new), format!("{}\n", namespace.display()));
}

pub fn passes_annotations_to_the_runtime(engine: &EngineUnderTest) {
    let new = with_spec(shell("annotated", "sleep 1000"), |spec| {
        spec.security_context_mut().annotations.insert("com.example.tier".into(), "a=b".into());
    });
    if is_refused(engine, &new, EngineKind::Docker, [24, 0])
        || is_refused(engine, &new, EngineKind::Podman, [5, 1])
    {
        return;
    }
    // conmon gets the runtime's bundle with `-b`. A shim runs in the bundle, or in that of the pod.
    let details = inspect_existing(engine, &run(engine, &new));
    let parent = format!("/proc/{}", parent_pid(details.pid.try_into().unwrap()));
    let arguments = std::fs::read_to_string(format!("{parent}/cmdline")).unwrap();
    let bundle = match arguments.split('\0').skip_while(|argument| *argument != "-b").nth(1) {
        Some(path) => format!("{parent}/root{path}"),
        None => format!("{parent}/cwd/../{}", details.id.as_str()),
    };
    let config = std::fs::read(format!("{bundle}/config.json")).unwrap();
    let config: serde_json::Value = serde_json::from_slice(&config).unwrap();
    assert_eq!(config["annotations"]["com.example.tier"], "a=b");
}

pub fn mounts_subpath_but_no_link_out_of_the_volume(engine: &EngineUnderTest) {
    let with_volume = |name: &str, line: &str, subpath: Option<&str>| {
        let mut mount = Mount::new(MountSource::Volume("subpaths".into()), "/data");
        mount.options.subpath = subpath.map(str::to_owned);
        with_spec(shell(name, line), |spec| spec.mounts = vec![mount])
    };
    let inside = with_volume("subpath-inside", "ls /data", Some("a/b"));
    if is_refused(engine, &inside, EngineKind::Docker, [26, 0])
        || is_refused(engine, &inside, EngineKind::Podman, [5, 4])
    {
        return;
    }
    let line = "mkdir -p /data/a/b; touch /data/a/b/file; ln -s /etc /data/link";
    run_to_exit(engine, &with_volume("subpath-writer", line, None));
    assert_eq!(output_of(engine, &inside), "file\n");
    let outside = with_volume("subpath-outside", "ls /data", Some("link"));
    engine.create(&outside).and_then(|id| engine.start(&id)).unwrap_err();
}

pub fn selects_runtime_and_rejects_unknown_one(engine: &EngineUnderTest) {
    let on = |name: &str| with_spec(shell(name, "true"), |spec| spec.runtime = Some(name.into()));
    assert_eq!(run_to_exit(engine, &on("runc")).exit_code, 0);
    let error = engine.create(&on("nosuch")).unwrap_err();
    assert!(
        error.kind == EngineErrorKind::InvalidSpec && error.message.contains("nosuch"),
        "{error}"
    );
}

/// No test machine has a CDI device, so this only checks that the engine does not ignore one.
pub fn unknown_cdi_device_prevents_the_start(engine: &EngineUnderTest) {
    let new = with_spec(shell("gpu", "true"), |spec| {
        spec.security_context_mut().cdi_devices = vec!["vendor.test/gpu=0".into()];
    });
    let error = engine.create(&new).and_then(|id| engine.start(&id)).unwrap_err();
    assert!(error.message.to_lowercase().contains("cdi"), "{error}");
}

/// Checks that a device cgroup rule grants read access to `/dev/loop-control`, which containers may
/// not open by default.
pub fn applies_device_cgroup_rules(engine: &EngineUnderTest) {
    let line = "mknod /dev/mine c 10 237; (exec 3</dev/mine) && echo read; \
                (exec 3>/dev/mine) 2>/dev/null || echo unwritten";
    let new = with_spec(shell("rules", line), |spec| {
        let (major, minor) = (Some(10), None);
        let rule = DeviceCgroupRule { kind: 'c', major, minor, permissions: "rm".into() };
        spec.security_context_mut().device_cgroup_rules = vec![rule];
        spec.security_context_mut().cap_add = vec!["MKNOD".into()];
    });
    if !is_refused(engine, &new, EngineKind::Podman, [4, 4]) {
        assert_eq!(output_of(engine, &new), "read\nunwritten\n");
    }
}

/// Checks only that more CPU shares give a higher cgroup value, because cgroup v2 converts shares
/// to a weight on a different scale.
pub fn sets_and_updates_cpu_shares(engine: &EngineUnderTest) {
    let shares = |cpu_shares| Resources { cpu_shares, ..Resources::default() };
    let weight = |id: &ContainerId| -> u32 {
        let line = "cd /sys/fs/cgroup; cat cpu/cpu.shares 2>/dev/null || cat cpu.weight";
        exec::run_shell(engine, id, line).out.trim().parse().unwrap()
    };
    let new = container("shares", &["sleep", "1000"]);
    let id = run(engine, &with_spec(new, |spec| spec.resources = shares(Some(256))));
    let mut weights = vec![weight(&id)];
    for (from, to) in [(Some(256), Some(512)), (Some(512), None)] {
        let update = ResourceUpdate { from: shares(from), to: shares(to) };
        engine.update_resources(&id, &update).unwrap();
        weights.push(weight(&id));
    }
    assert!(weights.is_sorted_by(|a, b| a < b), "{weights:?}");
}

pub fn runs_health_check_of_image_with_other_timings(engine: &EngineUnderTest) {
    let settings = r#""Cmd":["/busybox","sleep","1000"],
        "Healthcheck":{"Test":["CMD","/busybox","true"],"Interval":3600000000000}"#;
    let new = with_image(engine, "probed", settings);
    let with_check =
        |check| with_spec(new.clone(), |spec| spec.health_check = Some(HealthCheck::On(check)));
    let (short, hour) = (Millis(100), Millis::seconds(3_600));
    let check = Check { interval: hour, start_period: hour, ..Check::new(Test::Image) };
    let mut new = with_check(Check { start_interval: Some(short), ..check.clone() });
    if is_refused(engine, &new, EngineKind::Docker, [25, 0]) {
        new = with_check(Check { interval: short, ..check });
    }
    let watcher = EventWatcher::new(engine);
    let id = run(engine, &new);
    watcher.wait_for(&id, ContainerAction::Changed);
    assert_eq!(inspect_existing(engine, &id).health.unwrap().health, Health::Healthy);
    engine.remove(id.as_str()).unwrap();
}

pub fn passes_log_options(engine: &EngineUnderTest) {
    let new = with_spec(shell("tagged", "true"), |spec| {
        spec.log.options.insert("tag".into(), "till".into());
    });
    let id = engine.create(&new).unwrap();
    let inspect = engine.api().container(id.as_str()).unwrap().inspect;
    assert_eq!(inspect["HostConfig"]["LogConfig"]["Config"]["tag"], "till");
}
