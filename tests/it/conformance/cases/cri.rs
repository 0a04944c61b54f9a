//! Conformance cases that apply only to CRI engines. Each one complements a general case, or
//! replaces one that a CRI engine cannot pass.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;
use std::{fs, thread};

use bargee::domain::ids::EngineKind;
use bargee::domain::protocol::{ContainerAction, NewContainer};
use bargee::domain::runtime::{ContainerState, ContainerSummary, EngineErrorKind, Output};
use bargee::domain::spec::{LogSpec, Mount, MountSource, Port, Protocol};
use bargee::engine::{Engine, LogOptions, Timeouts};
use bargee::os::cancel::Cancel;
use bargee::os::clock;
use scopeguard::defer;

use crate::conformance::dropping_proxy::DroppingProxy;
use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, on_network, read_log, run, run_to_exit, shell,
    spawn_blocking, with_spec,
};
use crate::support::registry::Registry;
use crate::support::{free_port, until};

/// Returns the engine's containers that have the same name as the container definition `new`.
fn list_by_name(engine: &EngineUnderTest, new: &NewContainer) -> Vec<ContainerSummary> {
    let all = engine.list().unwrap().into_iter();
    all.filter(|summary| summary.labels.container_name == new.name).collect()
}

fn log_dir(engine: &EngineUnderTest, new: &NewContainer) -> PathBuf {
    engine.data_dir().join("logs").join(new.name.as_str())
}

/// An exited CRI container cannot be restarted, so a crashed workload is recreated with a new name
/// and ID.
pub fn exited_container_cannot_be_restarted(engine: &EngineUnderTest) {
    let first = run_to_exit(engine, &shell("once", "exit 1"));
    let error = engine.start(&first.id).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Conflict);
    assert_eq!(inspect_existing(engine, &first.id), first);
    let mut second = shell("once", "exit 2");
    second.name = bargee::domain::ids::ContainerName::new("bargee-once-00000002");
    assert_eq!(run_to_exit(engine, &second).exit_code, 2);
    assert_eq!(inspect_existing(engine, &first.id), first);
}

pub fn container_is_dead_after_failed_start(engine: &EngineUnderTest) {
    let new = container("unstartable", &["/no/such/command"]);
    let id = engine.create(&new).unwrap();
    assert_eq!(engine.start(&id).unwrap_err().kind, EngineErrorKind::InvalidSpec);
    let details = inspect_existing(engine, &id);
    assert_eq!((details.state, details.started_at_ns), (ContainerState::Dead, 0));
    assert!(details.error.contains("/no/such/command"), "{}", details.error);
    assert_eq!(engine.start(&id).unwrap_err().kind, EngineErrorKind::Conflict);
    engine.remove(id.as_str()).unwrap();
    assert_eq!(list_by_name(engine, &new), []);
}

/// Simulates an agent that was killed after creating a pod sandbox but before creating its
/// container. A proxy drops the engine's response to the sandbox request, so that the client never
/// goes on to create the container.
pub fn partially_created_container_is_listed_and_removable(engine: &EngineUnderTest) {
    let new = container("half", &["true"]);
    let proxy = DroppingProxy::after(new.name.as_str(), engine.socket());
    let url = proxy.url();
    let socket = url.strip_prefix("unix://").unwrap().as_ref();
    let interrupted =
        Engine::new(EngineKind::Containerd, socket, engine.data_dir(), Timeouts::default())
            .unwrap();
    thread::scope(|scope| {
        defer!(interrupted.shutdown());
        let creating = scope.spawn(|| interrupted.create(&new));
        until("the sandbox to be created", || {
            (!list_by_name(engine, &new).is_empty()).then_some(())
        });
        interrupted.shutdown();
        assert!(creating.join().unwrap().unwrap_err().kind.is_result_unknown());
    });
    let [ContainerSummary { id, state: ContainerState::Dead, .. }] =
        &list_by_name(engine, &new)[..]
    else {
        panic!("{:?}", list_by_name(engine, &new));
    };
    let details = engine.inspect(new.name.as_str()).unwrap().unwrap();
    assert!(details.is_partially_created() && details.id == *id, "{details:?}");
    assert_eq!(details.labels.as_ref().unwrap().container_name, new.name);
    assert_eq!(engine.inspect(id.as_str()).unwrap(), Some(details));
    // The leftover pod sandbox keeps the container name in use. Removing the sandbox, by the ID
    // shown in the container list, frees the name.
    assert_eq!(engine.create(&new).unwrap_err().kind, EngineErrorKind::NameConflict);
    engine.remove(id.as_str()).unwrap();
    assert_eq!(list_by_name(engine, &new), []);
    engine.create(&new).unwrap();
}

pub fn removal_deletes_sandbox_and_logs_but_keeps_volumes(engine: &EngineUnderTest) {
    let new = with_spec(on_network(shell("leaver", "echo x; sleep 1000"), "n", &["a"]), |spec| {
        let source = MountSource::Volume("stays".into());
        spec.mounts = vec![Mount::new(source, "/data")];
    });
    let id = run(engine, &new);
    let details = inspect_existing(engine, &id);
    assert!(details.ip.is_some());
    assert!(log_dir(engine, &new).join("log").exists());
    engine.remove(new.name.as_str()).unwrap();
    assert_eq!(list_by_name(engine, &new), []);
    assert!(!log_dir(engine, &new).exists());
    assert!(engine.data_dir().join("volumes/bargee-conformance.stays").is_dir());
    let process = format!("/proc/{}", details.pid);
    assert!(!PathBuf::from(process).exists());
}

/// CNI's firewall rules would let two containers publish the same host port, and only the first
/// would receive traffic.
pub fn first_container_to_start_gets_the_port(engine: &EngineUnderTest) {
    let number = free_port();
    let create = |name: &str| {
        let new = on_network(shell(name, "sleep 1000"), "bargee-ports", &[name]);
        let new = with_spec(new, |spec| {
            let host_ip = Some("127.0.0.1".parse().unwrap());
            let (host_port, protocol) = (Some(number), Protocol::Tcp);
            spec.ports = vec![Port { host_ip, host_port, container_port: 80, protocol }];
        });
        engine.create(&new).unwrap()
    };
    let watcher = EventWatcher::new(engine);
    let (first, second) = (create("port-first"), create("port-second"));
    engine.start(&second).unwrap();
    assert_eq!(
        inspect_existing(engine, &first).state,
        ContainerState::Dead,
        "its sandbox must be stopped to release the port"
    );
    let first = {
        engine.remove(first.as_str()).unwrap();
        create("port-first")
    };
    let error = engine.start(&first).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::Transient);
    assert!(error.message.contains("bargee-port-second-00000001"), "{error}");
    engine.signal(&second, "SIGKILL").unwrap();
    watcher.wait_for(&second, ContainerAction::Died);
    engine.start(&first).unwrap();
}

pub fn followed_log_is_complete_across_rotations(engine: &EngineUnderTest) {
    // The test starts and stops the output, so that the result does not depend on how quickly the
    // log is opened or rotated.
    let line = "trap 'echo end; exit' TERM; until [ -e /tmp/go ]; do sleep 0.1; done; \
                n=0; while :; do echo line $n; n=$((n+1)); sleep 0.02; done";
    let new = with_spec(shell("talker", line), |spec| {
        spec.log = LogSpec { max_size_bytes: 4_000, max_files: 3, ..LogSpec::default() };
    });
    let id = run(engine, &new);
    let mut followed = engine.logs(&id, LogOptions { follow: true, tail: None }).unwrap();
    let followed = spawn_blocking(move || {
        let mut text = String::new();
        followed.read_to_string(&mut text).map(|_| text)
    });
    super::exec::run_shell(engine, &id, "touch /tmp/go");
    until("the oldest log file to be deleted", || {
        read_log(engine, &id, None).lines().next().filter(|first| *first != "line 0").map(drop)
    });
    engine.signal(&id, "SIGTERM").unwrap();
    let followed = followed.join().unwrap();
    let last = followed.lines().count() - 2;
    let all = (0..=last).map(|number| format!("line {number}\n")).collect::<String>() + "end\n";
    assert_eq!(followed, all);
    // Read the log first, which waits for any rotation to end. A rotation briefly adds a file.
    let kept = read_log(engine, &id, None);
    // On a busy machine the files overshoot `maxSize`, and then only two of them are kept.
    let dir = log_dir(engine, &new);
    assert!((2..=3).contains(&fs::read_dir(&dir).unwrap().count()), "{}", dir.display());
    assert!(kept.len() < all.len() && all.ends_with(&kept), "{kept}");
    assert_eq!(read_log(engine, &id, Some(2)), format!("line {last}\nend\n"));
}

pub fn slow_pull_reports_progress_and_can_be_canceled(engine: &EngineUnderTest) {
    let registry = Registry::start_with_unique_repository();
    let image = registry.image("1");
    registry.trickle();
    let (sender, reports) = channel();
    let cancel = Arc::new(Cancel::default());
    let cancelled = thread::scope(|scope| {
        defer!(cancel.cancel());
        let pull = scope.spawn(|| {
            engine.pull(image.as_str(), &cancel, &mut |progress| {
                let _ = sender.send(progress);
            })
        });
        until("the pull to report a size", || reports.try_iter().find(|it| it.total_bytes > 0));
        registry.wait_for_download();
        cancel.cancel();
        pull.join().unwrap()
    });
    assert_eq!(cancelled.unwrap_err().kind, EngineErrorKind::Unreachable);
    assert!(!engine.has_image(&image).unwrap());
    // Canceling the pull also makes containerd disconnect from the registry.
    until("containerd to disconnect from the registry", || {
        (registry.aborted_downloads() > 0).then_some(())
    });
    registry.resume();
    assert!(engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap());
}

/// An exec command's output passes through containerd's shim, and can arrive after the exit code.
pub fn exec_does_not_lose_final_output(engine: &EngineUnderTest) {
    let id = run(engine, &container("last-words", &["sleep", "1000"]));
    for _ in 0..20 {
        let mut exec = engine.exec(&id, &["echo", "last"].map(str::to_owned)).unwrap();
        let (deadline_ms, mut output) = (clock::boot_ms_after(engine.timeout), Vec::new());
        let code = loop {
            assert!(clock::boot_ms() < deadline_ms, "{output:?}");
            match exec.next(Duration::ZERO).unwrap() {
                Some(Output::Out(bytes) | Output::Err(bytes)) => output.extend(bytes),
                Some(Output::Exited(code)) => break code,
                None => {}
            }
        };
        assert_eq!((code, &output[..]), (0, &b"last\n"[..]));
    }
}

pub fn hosts_file_follows_the_containers_on_the_same_network(engine: &EngineUnderTest) {
    let pod = |name: &str, network| on_network(shell(name, "sleep 600"), network, &[name]);
    let client = run(engine, &pod("follower", "bargee-peers"));
    let hosts = format!("/proc/{}/root/etc/hosts", inspect_existing(engine, &client).pid);
    let resolve = |name: &str| {
        let text = fs::read_to_string(&hosts).unwrap();
        let lines = text.lines().filter(|line| line.split(' ').nth(1) == Some(name));
        lines.map(|line| line.split(' ').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let address = |id| inspect_existing(engine, id).ip.unwrap();
    let outsider = run(engine, &pod("outsider", "bargee-others"));
    let mut peer = pod("neighbor", "bargee-peers");
    let first = run(engine, &peer);
    let first_address = address(&first);
    assert_eq!(resolve("neighbor"), [first_address.as_str()]);
    assert_eq!(resolve("outsider"), [""; 0]);
    assert_eq!(engine.create(&peer).unwrap_err().kind, EngineErrorKind::NameConflict);

    // The first container still holds the address that the second one asks for.
    peer.name = bargee::domain::ids::ContainerName::new("bargee-neighbor-00000002");
    let second = run(engine, &peer);
    let second_address = address(&second);
    engine.remove(first.as_str()).unwrap();
    assert_eq!(resolve("neighbor"), [second_address.as_str()]);
    engine.remove(second.as_str()).unwrap();
    assert_eq!(resolve("neighbor"), [""; 0]);
    for id in [client, outsider] {
        engine.remove(id.as_str()).unwrap();
    }
}
