//! Tests that the agent keeps restarting containers and answering API reads while a disk sync
//! hangs.

use std::thread;

use crate::support::converged::{ExpectedState, ExpectedWorkload, until_converged};
use crate::support::device::{Device, service};
use crate::support::strace::{SYNCS, Strace};
use crate::support::until;

const READS: [&str; 5] =
    ["/health/live", "/health/ready", "/v1/ms", "/v1/system/status", "/v1/journal"];

#[test]
#[ignore = "test.sh crash"]
fn keeps_restarting_containers_while_a_commit_hangs() {
    let device = Device::running(&["a", "b"]);
    // strace delays each disk sync by this many microseconds, longer than any test, so the sync
    // ends only when strace detaches.
    let strace_args = ["-e", &format!("inject={SYNCS}:delay_enter=1000000000")];
    thread::scope(|scope| {
        let strace = Strace::attach(device.pid(), &strace_args, &device.path("strace"));
        let deploy = scope.spawn(|| device.apply(&service("c")));
        until("the sync to hang", || (strace.count(SYNCS) == 1).then_some(()));
        for crashes in 1..=2 {
            let before = ["a", "b"].map(|name| device.container(name));
            for container in &before {
                device.engine.exit(&container.name, 3);
            }
            for container in &before {
                let name = container.label("bargee.name");
                assert_eq!(device.until_started_again(name, container).id, container.id);
                device.until(name, |workload| workload.restart_count == crashes);
            }
            for path in READS {
                let (status, body) = device.get(path).unwrap();
                assert_eq!(status, 200, "{path}: {body}");
            }
        }
        assert_eq!(strace.count(SYNCS), 1, "the first sync should still hang");
        drop(strace);
        let (status, body) = deploy.join().unwrap();
        // The deploy request may have timed out while the disk sync hung; the workload is stored in
        // either case.
        assert!(matches!(status, 200 | 504), "{status}: {body}");
    });
    let expected = ["default/a", "default/b", "default/c"];
    let expected = expected.map(|key| ExpectedWorkload::exactly(key, ExpectedState::Running(1)));
    until_converged(&expected, || device.system_state());
}
