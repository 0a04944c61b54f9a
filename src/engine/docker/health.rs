//! Converts health checks to Docker's request format, and parses the health status that Docker
//! reports. Performs no I/O.

use serde_json::{Value, json};

use super::wire;
use crate::domain::message::Message;
use crate::domain::runtime::{Health, HealthResult, health};
use crate::domain::spec::{Check, HealthCheck};
use crate::domain::time::Millis;

/// Returns the `Healthcheck` field of Docker's container create request.
pub(super) fn request_field(check: &HealthCheck) -> Value {
    let HealthCheck::On(check) = check else { return json!({"Test": ["NONE"]}) };
    // The agent, not the engine, acts on an unhealthy container.
    let Check { test, interval, timeout, start_period, start_interval, retries, on_unhealthy: _ } =
        check;
    json!({
        "Test": test.to_list(),
        "Interval": nanoseconds(*interval),
        "Timeout": nanoseconds(*timeout),
        "StartPeriod": nanoseconds(*start_period),
        "StartInterval": start_interval.map(nanoseconds),
        "Retries": retries,
    })
}

fn nanoseconds(span: Millis) -> u64 {
    span.0 * 1_000_000
}

/// Extracts the health status and the last failed probe from Docker's inspect response. Returns
/// `None` if the container has no health check or the status is unknown.
pub(super) fn health_result(reported: &wire::Health) -> Option<HealthResult> {
    let health = Health::parse(&reported.status)?;
    let failed = || reported.log.iter().rev().find(|probe| probe.exit_code != 0);
    let message = match health {
        Health::Starting | Health::Healthy => Message::default(),
        Health::Unhealthy => {
            // For a probe that timed out, Docker reports exit code -1 and its own message as the
            // output.
            let describe =
                |probe: &wire::Probe| health::failure_message(probe.exit_code, &probe.output);
            failed().map_or_else(|| "health check failed".into(), describe)
        }
    };
    Some(HealthResult { health, last_failure: message })
}

/// Extracts the health status from the human-readable status in Docker's container list, such as
/// `Up 5 minutes (unhealthy)`.
pub(super) fn from_status_text(status: &str) -> Option<Health> {
    let (_, suffix) = status.strip_suffix(')')?.rsplit_once('(')?;
    Health::parse(suffix.strip_prefix("health: ").unwrap_or(suffix))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::domain::spec::Test;
    use crate::engine::docker::tests::request_body;
    use crate::limits::MAX_HEALTH_MESSAGE_BYTES;

    fn parse(json: &str) -> Option<HealthResult> {
        health_result(&serde_json::from_str(json).unwrap())
    }

    fn to_json(check: &HealthCheck) -> Value {
        request_body(&request_field(check))
    }

    #[test]
    fn serializes_durations_in_nanoseconds() {
        let command = ["/bin/probe", "--quick"].map(str::to_owned).to_vec();
        let mut check = Check::new(Test::Exec(command));
        (check.interval, check.start_period) = (Millis(1_500), Millis::seconds(5));
        assert_eq!(
            to_json(&HealthCheck::On(check)),
            json!({
                "Test": ["CMD", "/bin/probe", "--quick"],
                "Interval": 1_500_000_000_u64,
                "Timeout": 30_000_000_000_u64,
                "StartPeriod": 5_000_000_000_u64,
                "Retries": 3,
            })
        );
        let shell = Check::new(Test::Shell("exit 0".to_owned()));
        assert_eq!(to_json(&HealthCheck::On(shell))["Test"], json!(["CMD-SHELL", "exit 0"]));
        assert_eq!(to_json(&HealthCheck::Off), json!({"Test": ["NONE"]}));
    }

    #[test]
    fn result_includes_output_of_last_failed_probe() {
        let json = r#"{"Status":"unhealthy","FailingStreak":3,"Log":[
            {"Start":"x","ExitCode":2,"Output":"older"},
            {"ExitCode":1,"Output":" bad\tthing\u001b[0m\n"}, {"ExitCode":0,"Output":"fine"}]}"#;
        let unhealthy = parse(json).unwrap();
        assert_eq!(unhealthy.health, Health::Unhealthy);
        assert_eq!(unhealthy.last_failure, "exitCode=1 output=bad thing [0m");
        let hung = r#"{"Status":"unhealthy","Log":[{"ExitCode":-1,
            "Output":"Health check exceeded timeout (1s)"}]}"#;
        let message = "exitCode=-1 output=Health check exceeded timeout (1s)";
        assert_eq!(parse(hung).unwrap().last_failure, message);
        for (json, message) in [
            (r#"{"Status":"unhealthy","Log":[{"ExitCode":7,"Output":"\n"}]}"#, "exitCode=7"),
            (r#"{"Status":"unhealthy","Log":null}"#, "health check failed"),
            (r#"{"Status":"starting","Log":[{"ExitCode":1,"Output":"a"}]}"#, ""),
            (r#"{"Status":"healthy","Log":[{"ExitCode":1,"Output":"a"}]}"#, ""),
        ] {
            assert_eq!(parse(json).unwrap().last_failure, message, "{json}");
        }
        for none in [r#"{"Status":"none"}"#, r#"{"Status":""}"#, r#"{"Status":7}"#, "{}"] {
            assert_eq!(parse(none), None, "{none}");
        }
    }

    #[test]
    fn truncates_long_probe_output() {
        let long = "\u{20ac}".repeat(4_096);
        let json =
            format!(r#"{{"Status":"unhealthy","Log":[{{"ExitCode":1,"Output":"{long}"}}]}}"#);
        let message = parse(&json).unwrap().last_failure;
        assert!(
            message.len() <= MAX_HEALTH_MESSAGE_BYTES + "exitCode=1 output=".len(),
            "{}",
            message.len()
        );
    }

    #[test]
    fn parses_health_from_list_status() {
        for (status, health) in [
            ("Up 3 seconds (unhealthy)", Some(Health::Unhealthy)),
            ("Up 2 hours (healthy)", Some(Health::Healthy)),
            ("Up Less than a second (health: starting)", Some(Health::Starting)),
            ("Up Less than a second (Paused)", None),
            ("Exited (0) Less than a second ago", None),
            ("Exited (137)", None),
            ("Up 5 minutes", None),
            ("", None),
        ] {
            assert_eq!(from_status_text(status), health, "{status}");
        }
    }
}
