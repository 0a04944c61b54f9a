//! What is so with the CRI alone. Each case has a counterpart among the others, or stands in for
//! one that no CRI can pass.

use std::fs;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use bargee::domain::declared::{Log, Mount, MountSource, Port, Protocol};
use bargee::domain::effect::NewContainer;
use bargee::domain::event::ContainerAction;
use bargee::domain::fault::FaultKind;
use bargee::domain::observed::{Listed, Phase};
use bargee::domain::output::Output;
use bargee::engine::containerd::Containerd;
use bargee::engine::{Engine, LogOptions};
use bargee::os::cancel::Cancel;
use bargee::os::clock;

use crate::conformance::deaf::Deaf;
use crate::conformance::kit::{
    Watch, container, ends, log, on_network, read, run, run_to_end, shell, with,
};
use crate::conformance::tested::Tested;
use crate::support::free_port;
use crate::support::registry::Registry;
use crate::support::until;

/// All of an instance that the engine has.
fn listed(engine: &Tested, new: &NewContainer) -> Vec<Listed> {
    let all = engine.list().unwrap().into_iter();
    all.filter(|line| line.tags.instance == new.name).collect()
}

fn log_folder(engine: &Tested, new: &NewContainer) -> PathBuf {
    engine.folder().join("logs").join(new.name.as_str())
}

/// As a crashed workload: it is made anew, under another name and with another id.
pub fn a_container_runs_once(engine: &Tested) {
    let first = run_to_end(engine, &shell("once", "exit 1"));
    let fault = engine.start(&first.id).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Conflict);
    assert_eq!(read(engine, &first.id), first);
    let mut second = shell("once", "exit 2");
    second.name = bargee::domain::names::InstanceName::new("bargee-once-00000002");
    assert_eq!(run_to_end(engine, &second).exit_code, 2);
    assert_eq!(read(engine, &first.id), first);
}

pub fn a_start_that_failed_has_to_be_made_anew(engine: &Tested) {
    let new = container("unstartable", &["/no/such/command"]);
    let id = engine.create(&new).unwrap();
    assert_eq!(engine.start(&id).unwrap_err().kind, FaultKind::Refused);
    let reading = read(engine, &id);
    assert_eq!((reading.phase, reading.started_at_ns), (Phase::Dead, 0));
    assert!(reading.error.contains("/no/such/command"), "{}", reading.error);
    assert_eq!(engine.start(&id).unwrap_err().kind, FaultKind::Conflict);
    engine.remove(id.as_str()).unwrap();
    assert_eq!(listed(engine, &new), []);
}

/// As after an agent that was killed between sandbox and container. It never hears that there is a
/// sandbox: who does has asked for the container already, which may be made whatever becomes of it.
pub fn half_made_ones_are_listed_and_removed(engine: &Tested) {
    let new = container("half", &["true"]);
    let deaf = Deaf::after(new.name.as_str(), engine.socket());
    let half = Containerd::new(&deaf.url(), engine.folder()).unwrap();
    let half = Engine::Containerd(half);
    thread::scope(|scope| {
        let making = scope.spawn(|| half.create(&new));
        until("a sandbox", || (!listed(engine, &new).is_empty()).then_some(()));
        half.shutdown();
        assert!(making.join().unwrap().unwrap_err().kind.is_unknown());
    });
    let [Listed { id, phase: Phase::Dead, .. }] = &listed(engine, &new)[..] else {
        panic!("{:?}", listed(engine, &new));
    };
    let reading = engine.inspect(new.name.as_str()).unwrap().unwrap();
    assert!(reading.is_half_made() && reading.id == *id, "{reading:?}");
    assert_eq!(reading.tags.as_ref().unwrap().instance, new.name);
    assert_eq!(engine.inspect(id.as_str()).unwrap(), Some(reading));
    // The name is taken until it is removed, here by the id that was told.
    assert_eq!(engine.create(&new).unwrap_err().kind, FaultKind::NameTaken);
    engine.remove(id.as_str()).unwrap();
    assert_eq!(listed(engine, &new), []);
    engine.create(&new).unwrap();
}

pub fn a_removal_leaves_nothing_behind(engine: &Tested) {
    let new = with(on_network(shell("leaver", "echo x; sleep 1000"), "n", &["a"]), |spec| {
        let source = MountSource::Volume("stays".into());
        spec.mounts = vec![Mount { source, target: "/data".into(), read_only: false }];
    });
    let id = run(engine, &new);
    let reading = read(engine, &id);
    assert!(reading.ip.is_some());
    assert!(log_folder(engine, &new).join("log").exists());
    engine.remove(new.name.as_str()).unwrap();
    assert_eq!(listed(engine, &new), []);
    assert!(!log_folder(engine, &new).exists());
    assert!(engine.folder().join("volumes/bargee-conformance.stays").is_dir());
    let process = format!("/proc/{}", reading.pid);
    assert!(!PathBuf::from(process).exists());
}

/// Rules of the firewall would let both have it, and only the first would be reached.
pub fn who_starts_first_has_the_port(engine: &Tested) {
    let number = free_port();
    let one = |name: &str| {
        let new = on_network(shell(name, "sleep 1000"), "bargee-ports", &[name]);
        let new = with(new, |spec| {
            let host_ip = Some("127.0.0.1".parse().unwrap());
            let (host_port, protocol) = (Some(number), Protocol::Tcp);
            spec.ports = vec![Port { host_ip, host_port, container_port: 80, protocol }];
        });
        engine.create(&new).unwrap()
    };
    let watch = Watch::new(engine);
    let (first, second) = (one("port-first"), one("port-second"));
    engine.start(&second).unwrap();
    assert_eq!(read(engine, &first).phase, Phase::Dead, "its network went to the other");
    let first = {
        engine.remove(first.as_str()).unwrap();
        one("port-first")
    };
    let fault = engine.start(&first).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Trouble);
    assert!(fault.message.contains("bargee-port-second-00000001"), "{fault}");
    engine.signal(&second, "SIGKILL").unwrap();
    watch.until(&second, ContainerAction::Died);
    engine.start(&first).unwrap();
}

pub fn a_full_log_is_rotated_and_followed(engine: &Tested) {
    let line = "n=0; while [ $n -lt 300 ]; do echo line $n; n=$((n+1)); sleep 0.01; done";
    let new = with(shell("talker", line), |spec| {
        spec.log = Log { driver: String::new(), max_size_bytes: 4_000, max_files: 3 };
    });
    let id = run(engine, &new);
    let mut followed = engine.logs(&id, LogOptions { follow: true, tail: None }).unwrap();
    let followed = ends(move || {
        let mut text = String::new();
        followed.read_to_string(&mut text).map(|_| text)
    });
    let folder = log_folder(engine, &new);
    // As often as the agent does in hours.
    let (_never, period) = channel::<()>();
    while read(engine, &id).phase == Phase::Running {
        engine.list().unwrap();
        let _ = period.recv_timeout(Duration::from_millis(100));
    }
    let all: String = (0..300).map(|number| format!("line {number}\n")).collect();
    assert_eq!(followed.get().unwrap(), all);
    let files = fs::read_dir(&folder).unwrap().count();
    assert_eq!(files, 3, "{}", folder.display());
    let kept = log(engine, &id, None);
    assert!(kept.len() < all.len() && all.ends_with(&kept), "{kept}");
    assert_eq!(log(engine, &id, Some(2)), "line 298\nline 299\n");
}

pub fn a_pull_that_takes_long_tells_how_far_it_is_and_can_be_cancelled(engine: &Tested) {
    let registry = Registry::start();
    let image = registry.image("1");
    registry.trickle();
    let (sender, told) = channel();
    let cancel = Arc::new(Cancel::default());
    let cancelled = thread::scope(|scope| {
        let pull = scope.spawn(|| {
            engine.pull(image.as_str(), &cancel, &mut |progress| {
                let _ = sender.send(progress);
            })
        });
        let progress = told.recv_timeout(crate::conformance::kit::DEADLINE).unwrap();
        assert!(progress.total_bytes > 0, "{progress:?}");
        cancel.cancel();
        pull.join().unwrap()
    });
    assert_eq!(cancelled.unwrap_err().kind, FaultKind::Away);
    assert!(!engine.has_image(&image).unwrap());
    // containerd has left, too.
    until("the registry to be left", || (registry.left() > 0).then_some(()));
    registry.go_on();
    assert!(engine.pull(image.as_str(), &Cancel::default(), &mut |_| {}).unwrap());
}

/// They come through another process, which may be later than the news of the end.
pub fn the_last_words_of_a_command_are_not_lost(engine: &Tested) {
    let id = run(engine, &container("last-words", &["sleep", "1000"]));
    for _ in 0..20 {
        let mut exec = engine.exec(&id, &["echo", "last"].map(str::to_owned)).unwrap();
        let (until, mut told) = (clock::boot_ms_after(engine.patience), Vec::new());
        let code = loop {
            assert!(clock::boot_ms() < until, "{told:?}");
            match exec.next(Duration::ZERO).unwrap() {
                Some(Output::Out(bytes) | Output::Err(bytes)) => told.extend(bytes),
                Some(Output::Ended(code)) => break code,
                None => {}
            }
        };
        assert_eq!((code, &told[..]), (0, &b"last\n"[..]));
    }
}
