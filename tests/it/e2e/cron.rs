//! End-to-end test of scheduled jobs.

use bargee::api::wire::{Reason, Workload};
use serde_json::json;

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;

/// Returns a job that exits with `code`. With `is_rare`, its schedule does not come up in a test.
pub fn scheduled_job(code: i32, is_rare: bool) -> Manifest {
    let schedule = if is_rare { "17 3 29 2 *" } else { "*/2 * * * * *" };
    let cron = json!({"schedule": schedule, "timeZone": "Europe/Oslo"});
    Manifest::shell("backup", &format!("exit {code}")).with("cron", cron)
}

/// Returns whether the job's last run succeeded, if one has ended.
pub fn last_result(job: &Workload) -> Option<bool> {
    job.cron.as_ref()?.last_run_succeeded
}

#[test]
#[ignore = "test.sh smoke"]
fn job_runs_on_request_and_on_its_schedule_but_not_when_it_is_deployed() {
    let mut agent = Agent::on(shared());
    agent.deploy_with(&["--wait"], &[scheduled_job(3, true)]).expect(0, &["deploy"]);
    agent.restart();
    let job = agent.until("backup", "scheduled", |job| job.reason == Reason::Scheduled);
    assert_eq!((job.started_at, last_result(&job)), (0, None));

    // The command's own exit code depends on whether it sees the job running.
    agent.run(&["start", "backup"]);
    let failed = agent.until("backup", "failed", |job| job.reason == Reason::Error);
    assert_eq!((failed.exit_code, last_result(&failed)), (Some(3), Some(false)));

    agent.deploy_with(&["--wait"], &[scheduled_job(0, true)]).expect(0, &["deploy"]);
    let updated = agent.workload("backup");
    assert_eq!((updated.started_at, &updated.cron), (0, &failed.cron));

    agent.deploy(&[scheduled_job(0, false)]);
    let first = agent.until("backup", "successful", |job| last_result(job) == Some(true));
    let last_run_at = |job: &Workload| job.cron.as_ref().map(|cron| cron.last_run_at);
    agent.until("backup", "run again", |job| last_run_at(job) > last_run_at(&first));
}
