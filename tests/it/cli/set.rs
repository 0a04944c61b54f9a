//! Tests of the `bargee set` command.

use std::sync::Arc;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, WEB, modified, serve, view};
use bargee::domain::protocol::{Applied, Change};
use bargee::domain::status::{RejectedResize, WorkloadStatus};

#[test]
fn changes_only_the_given_limits() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let output = Terminal::of(&server).run("set web --cpus 0.5 --memory-swap 64Mi --pids none");
    assert_eq!(output.exit, 0, "{}", output.err);
    let manifest = server.fake.set(|state| state.applied[0].0[0].text.clone());
    let resources = r#""spec":{"resources":{"cpus":0.5,"memorySwap":"64Mi"}}"#;
    assert!(manifest.contains(resources), "{manifest}");
}

#[test]
fn reports_a_rejection_only_for_its_own_generation() {
    for (generation, expected) in [(2, "failed to set limits: too small"), (1, "concurrently")] {
        // Simulate that the engine rejected the new resource limits of the workload's generation 2.
        // The agent restores the old limits as generation 3.
        let rejected_resize = Some(RejectedResize { generation, message: "too small".into() });
        let web = modified(view("shop", "web", WEB), |status| {
            status.generation = 2;
            status.rollout.rejected_resize = rejected_resize;
        });
        let (key, uid) = (web.manifest.key.clone(), web.uid.clone());
        let applied = Applied { key, uid, generation: 2, change: Change::UpdatedInPlace };
        let undone = Arc::new(WorkloadStatus { generation: 3, ..web.clone() });
        let server = serve(FakeBackend::new().with([web]));
        server.fake.set(|state| state.apply_results.push_back(Ok(vec![applied])));
        let undo = |_| server.fake.set(|state| state.views = vec![undone.clone()]);
        let output = Terminal::of(&server).on_sleep(undo).run("set web --memory 1Mi");
        assert_eq!(output.exit, 1);
        assert!(output.err.contains(expected), "{}", output.err);
    }
}
