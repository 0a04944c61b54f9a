//! Tests the log lines that are written for failed updates.

use super::*;

fn web_log_lines(world: &World) -> Vec<&str> {
    let lines = world.logs.iter().map(String::as_str);
    lines.filter(|line| line.starts_with("default/web: ")).collect()
}

#[test]
fn failed_update_is_logged_once_with_cause_and_retry_time() {
    let mut world = stable_world(3_000, 1);
    world.logs.clear();
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    let failed = "default/web: update to generation 2 failed and was rolled back: exited with \
             code 1; attempt 2 in 5m";
    assert_eq!(web_log_lines(&world), [failed]);
    world.advance(MINUTE);
    assert_eq!(web_log_lines(&world), [failed], "the failure should be logged only once");
    let mut world = world.restart_agent(BOOT);
    world.advance(MINUTE);
    assert_eq!(web_log_lines(&world), [""; 0], "the next agent should not log the failure again");
}
