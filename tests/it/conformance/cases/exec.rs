//! Commands that run in a container beside its own.

use std::time::Duration;

use bargee::domain::event::ContainerAction::Died;
use bargee::domain::fault::FaultKind;
use bargee::domain::names::ContainerId;
use bargee::domain::output::Output;
use bargee::engine::exec::Exec;
use bargee::os::clock;

use crate::conformance::kit::{Watch, container, run, run_to_end, shell, with};
use crate::conformance::tested::Tested;

const TICK: Duration = Duration::from_millis(500);

/// What a command came to: both outputs, and the exit code.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Told {
    pub out: String,
    err: String,
    code: i32,
}

fn begin(engine: &Tested, id: &ContainerId, line: &str) -> Box<dyn Exec> {
    engine.exec(id, &["sh", "-c", line].map(str::to_owned)).unwrap()
}

/// Reads until `enough` says so, or to the end.
fn read(engine: &Tested, exec: &mut dyn Exec, enough: impl Fn(&Told) -> bool) -> Told {
    let (until, mut told) = (clock::boot_ms_after(engine.patience), Told::default());
    while !enough(&told) {
        assert!(clock::boot_ms() < until, "{told:?}");
        match exec.next(TICK).unwrap() {
            None => {}
            Some(Output::Out(bytes)) => told.out.push_str(&String::from_utf8(bytes).unwrap()),
            Some(Output::Err(bytes)) => told.err.push_str(&String::from_utf8(bytes).unwrap()),
            Some(Output::Ended(code)) => return Told { code, ..told },
        }
    }
    told
}

pub(super) fn to_end(engine: &Tested, id: &ContainerId, line: &str) -> Told {
    read(engine, &mut *begin(engine, id, line), |_| false)
}

fn sleeper(engine: &Tested, name: &str) -> ContainerId {
    run(engine, &container(name, &["sleep", "1000"]))
}

pub fn a_command_tells_both_outputs_and_its_exit_code(engine: &Tested) {
    let id = sleeper(engine, "commanded");
    let told = to_end(engine, &id, "echo out; echo err >&2; exit 3");
    assert_eq!(told, Told { out: "out\n".into(), err: "err\n".into(), code: 3 });
    assert_eq!(to_end(engine, &id, "true"), Told::default());
}

pub fn a_command_runs_as_the_container_does(engine: &Tested) {
    let new = with(container("likewise", &["sleep", "1000"]), |spec| {
        (spec.user, spec.working_dir) = (Some("7:8".into()), Some("/tmp".into()));
    });
    let mut new = new;
    new.env.insert("WORD".into(), "heard".into());
    let id = run(engine, &new);
    assert_eq!(to_end(engine, &id, "echo $WORD; pwd; id -u; id -g").out, "heard\n/tmp\n7\n8\n");
}

pub fn what_a_command_writes_comes_as_it_is_written(engine: &Tested) {
    let id = sleeper(engine, "written");
    let line = "echo first; until [ -e /tmp/go ]; do sleep 0.05; done; echo second; seq 20000";
    let mut exec = begin(engine, &id, line);
    let first = read(engine, &mut *exec, |told| told.out.ends_with('\n'));
    assert_eq!(first.out, "first\n");
    assert_eq!(to_end(engine, &id, "true > /tmp/go").code, 0);
    let rest = read(engine, &mut *exec, |_| false);
    assert!(rest.out.starts_with("second\n1\n2\n") && rest.out.ends_with("\n19999\n20000\n"));
}

pub fn a_command_that_cannot_be_run_ends_as_in_a_shell(engine: &Tested) {
    let id = sleeper(engine, "without");
    for (command, code) in [("nosuch", 127), ("/bin/nosuch", 127), ("/etc", 126)] {
        let mut exec = engine.exec(&id, &[command.to_owned()]).unwrap();
        let told = read(engine, &mut *exec, |_| false);
        assert_eq!((told.out.as_str(), told.code), ("", code), "{command}: {told:?}");
        assert!(told.err.contains(command), "{told:?}");
    }
}

pub fn a_command_needs_a_container_that_runs(engine: &Tested) {
    let kind = |id: &ContainerId| engine.exec(id, &["true".to_owned()]).map(drop).unwrap_err().kind;
    let none = ContainerId::new("0".repeat(64));
    assert_eq!(kind(&none), FaultKind::NoContainer);
    let ended = run_to_end(engine, &shell("over", "exit 0")).id;
    assert!(matches!(kind(&ended), FaultKind::Conflict | FaultKind::NoContainer));
}

/// Process 1 of the container waits for nobody: what were left to it would stay as a zombie.
pub fn a_command_that_is_left_ends_with_all_that_it_started(engine: &Tested) {
    let id = sleeper(engine, "left");
    let count = || to_end(engine, &id, "set -- /proc/[0-9]*; echo $#").out;
    let before = count();
    // Docker may not have taken notice yet of the end of the command itself.
    let until_as_before = |line| {
        let until = clock::boot_ms_after(engine.patience);
        while count() != before {
            assert!(clock::boot_ms() < until, "{line}: {before} before, {} now", count());
        }
    };
    for line in ["echo up; sleep 1234", "echo up; sleep 1234; true", "echo up; sleep 1234 | cat"] {
        let mut exec = begin(engine, &id, line);
        read(engine, &mut *exec, |told| told.out == "up\n");
        exec.end().unwrap();
        until_as_before(line);
        let mut exec = begin(engine, &id, line);
        read(engine, &mut *exec, |told| told.out == "up\n");
        drop(exec);
        until_as_before(line);
    }
}

pub fn a_command_is_over_when_its_process_is(engine: &Tested) {
    let id = sleeper(engine, "over-when");
    // It closed its output before.
    assert_eq!(to_end(engine, &id, "exec >&- 2>&-; sleep 0.3; exit 4").code, 4);
    // What it left behind keeps its output open.
    let told = to_end(engine, &id, "sleep 1000 & echo left");
    assert_eq!(told, Told { out: "left\n".into(), ..Told::default() });
}

pub fn a_command_ends_with_its_container(engine: &Tested) {
    let id = sleeper(engine, "ends-with");
    let mut exec = begin(engine, &id, "echo up; sleep 1234");
    read(engine, &mut *exec, |told| told.out == "up\n");
    let watch = Watch::new(engine);
    engine.signal(&id, "SIGKILL").unwrap();
    watch.until(&id, Died);
    let until = clock::boot_ms_after(engine.patience);
    // Some engines have forgotten by then what it ended with.
    while let Ok(said) = exec.next(TICK) {
        assert!(clock::boot_ms() < until);
        if let Some(Output::Ended(code)) = said {
            assert_ne!(code, 0);
            break;
        }
    }
}
