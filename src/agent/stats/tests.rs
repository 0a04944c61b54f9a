//! Tests `PidChecker` against a fake `/proc` directory.

use std::fs;

use tempfile::TempDir;

use crate::domain::engine::pid_check::PidChecker;
use crate::domain::ids::ContainerId;
use crate::limits;
use crate::os::cgroup::is_alive_in_container;

struct FakeProc {
    dir: TempDir,
    checker: PidChecker,
    running: Vec<(ContainerId, u32)>,
}

impl FakeProc {
    fn new(running: &[(&str, u32)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let checker = PidChecker::default();
        let running = running.iter().map(|(id, pid)| (ContainerId::new(*id), *pid)).collect();
        Self { dir, checker, running }
    }

    /// Creates the `/proc` entry of process `pid` in the cgroup of container `id`, with the given
    /// state letter and number of threads.
    fn add_process(&self, pid: u32, id: &str, state: char, threads: u32) {
        let process_dir = self.dir.path().join(pid.to_string());
        let _ = fs::remove_dir_all(&process_dir);
        for thread in 0..threads {
            fs::create_dir_all(process_dir.join(format!("task/{}", pid + thread))).unwrap();
        }
        let write = |name: &str, text: String| {
            let file = &mut fs::File::create(process_dir.join(name)).unwrap();
            std::io::Write::write_all(file, text.as_bytes()).unwrap();
        };
        write("cgroup", format!("0::/docker/{id}\n"));
        write("stat", format!("{pid} (a (b) c) {state} 1 2 3\n"));
    }

    fn remove_process(&self, pid: u32) {
        fs::remove_dir_all(self.dir.path().join(pid.to_string())).unwrap();
    }

    fn check(&mut self) -> Vec<u32> {
        let running = self.running.iter().map(|(id, pid)| (id, *pid));
        let is_alive =
            |id: &ContainerId, pid| is_alive_in_container(self.dir.path(), pid, id.as_str());
        self.checker.check(running, is_alive).into_iter().map(|(_, pid)| pid).collect()
    }

    /// Runs two minutes' worth of checks that container processes still exist. Returns the number
    /// of the first round that reports vanished processes, and their PIDs.
    fn check_until_lost(&mut self) -> Option<(u64, Vec<u32>)> {
        (1..=2 * limits::SAMPLES_PER_PID_CHECK).find_map(|sample| {
            let gone = self.check();
            (!gone.is_empty()).then_some((sample, gone))
        })
    }
}

#[test]
fn detects_lost_process_within_a_minute_and_one_round() {
    let mut device = FakeProc::new(&[("c1", 10), ("c2", 20), ("c3", 30), ("c4", 40)]);
    for (pid, id) in [(10, "c1"), (20, "c2"), (30, "c3"), (40, "c4")] {
        device.add_process(pid, id, 'S', 1);
    }
    assert_eq!(device.check_until_lost(), None);
    device.remove_process(20);
    device.add_process(30, "c3", 'Z', 1);
    // PID 40, which belonged to container `c4`, is reused by a process of another container.
    device.add_process(40, "c9", 'R', 1);
    let (sample, gone) = device.check_until_lost().unwrap();
    assert_eq!(gone, [20, 30, 40]);
    assert!(sample <= limits::SAMPLES_PER_PID_CHECK + 1, "{sample}");
}

#[test]
fn process_is_alive_when_only_its_main_thread_has_exited() {
    let mut device = FakeProc::new(&[("c1", 10), ("c2", 20)]);
    device.add_process(10, "c1", 'S', 1);
    device.add_process(20, "c2", 'Z', 3);
    assert_eq!(device.check_until_lost(), None);
}

#[test]
fn process_missing_in_one_round_is_not_reported() {
    let mut device = FakeProc::new(&[("c1", 10), ("c2", 20)]);
    device.add_process(10, "c1", 'S', 1);
    assert!(device.check().is_empty());
    // The container process that was missing from `/proc` reappears before the next check.
    device.add_process(20, "c2", 'S', 1);
    assert!(device.check().is_empty());
    assert_eq!(device.check_until_lost(), None);
}

#[test]
fn reports_nothing_until_some_container_process_is_visible() {
    let mut device = FakeProc::new(&[("c1", 10), ("c2", 20)]);
    assert_eq!(device.check_until_lost(), None);
    // An unrelated process in another PID namespace has the same PID as the container's process.
    device.add_process(10, "c9", 'S', 1);
    assert_eq!(device.check_until_lost(), None);
    device.add_process(10, "c1", 'S', 1);
    assert_eq!(device.check_until_lost().unwrap().1, [20]);
}
