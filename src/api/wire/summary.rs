//! Summarizes a workload's status for people, as in the STATUS column of `bargee ps`. The summary
//! is derived from typed fields only, so every client can show the same words.

use super::enums::{Health, Reason, State, TransitionReason};
use super::event::Transition;
use super::workload::{Cron, PullProgress, Workload};
use crate::domain::record::{Exit, ExitReason};
use crate::domain::status::{self, RuntimeState};
use crate::util::human;

/// How a workload is doing, which decides the color of its status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// The workload is running as desired, or waits for its next scheduled run.
    Ok,
    /// The workload was stopped on request, or has completed.
    Inactive,
    /// The workload is on its way to its desired state, and nothing has failed.
    Progressing,
    /// The workload has failed, is unhealthy, was rolled back, or cannot start without help.
    Failing,
}

impl Severity {
    /// All severities, with those that need attention first.
    pub const ALL: [Self; 4] = [Self::Failing, Self::Progressing, Self::Ok, Self::Inactive];

    /// Returns the severity's name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Inactive => "inactive",
            Self::Progressing => "progressing",
            Self::Failing => "failing",
        }
    }
}

/// A workload's status in the words of `kubectl get pods`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StatusSummary {
    /// The status, such as `Running (healthy)`, `CrashLoopBackOff` or `Error (1)`.
    pub text: String,
    /// Whether the status needs the user's attention.
    pub severity: Severity,
}

impl Workload {
    /// Summarizes the workload's status. `docs/states.md` lists the possible texts.
    pub fn summary(&self) -> StatusSummary {
        StatusSummary { text: self.status_text(), severity: self.severity() }
    }

    /// Returns the workload's status, such as `Running (healthy)`, `CrashLoopBackOff` or
    /// `Error (1)`.
    pub fn status_text(&self) -> String {
        if self.is_status_unknown() { "Unknown".to_owned() } else { self.last_known_status() }
    }

    /// Returns true if the workload's container was running when its engine or node became
    /// unreachable, and may have exited since.
    pub fn is_status_unknown(&self) -> bool {
        let is_reconnecting = self.cluster.as_ref().is_some_and(|it| it.node_reconnecting);
        self.engine_unreachable && matches!(self.state, State::Running | State::Stopping)
            || is_reconnecting && self.state == State::Running
    }

    /// Returns `state_info`, followed by the last known status if the current one is unknown.
    pub fn status_message(&self) -> String {
        match self.is_status_unknown() {
            true => format!("{}; last known status: {}", self.state_info, self.last_known_status()),
            false => self.beyond_status(&self.state_info).to_owned(),
        }
    }

    /// Returns `message`, or nothing if it only repeats the status `Error (CODE)`.
    pub fn beyond_status<'a>(&self, message: &'a str) -> &'a str {
        let exit = |code| Exit::new(None, None, ExitReason::Exited { code, error: String::new() });
        let code = self.exit_code.filter(|_| self.reason == Reason::Error);
        if code.is_some_and(|code| exit(code).description() == message) { "" } else { message }
    }

    /// Says what the agent does next with the workload, or what the user has to do. Empty if the
    /// workload is running as desired or the status message already says what it waits for.
    /// `scope_flag`, such as ` --cluster`, follows the name of a suggested command.
    pub fn next_step(&self, now_ms: u64, scope_flag: &str) -> String {
        let command = |name: &str| format!("`bargee {name}{scope_flag} {}`", self.key());
        let when = match self.next_attempt_at {
            0 => "after a delay".to_owned(),
            at => format!("in {}", human::duration(at.saturating_sub(now_ms))),
        };
        let will_retry = self.failed_update.as_ref().is_some_and(|update| update.will_retry);
        let has_ended = matches!(self.state, State::Stopped | State::Succeeded)
            || self.state == State::Failed && self.runtime_state == RuntimeState::Failed;
        let next_run_at = self.cron.as_ref().map_or(0, |cron| cron.next_run_at);
        match self.reason {
            _ if self.quiesced => "nothing until reconciliation resumes".to_owned(),
            Reason::RolledBack if will_retry => format!("the update is tried again {when}"),
            Reason::RolledBack | Reason::SpecRejected => {
                format!("nothing until you deploy a change or run {}", command("rebuild"))
            }
            Reason::WaitingForUpdateWindow => {
                format!("the update follows in its window, or now with {}", command("rebuild"))
            }
            Reason::WaitingForClock => {
                format!("nothing until the clock is set or you run {}", command("start"))
            }
            reason if (has_ended || reason == Reason::Scheduled) && next_run_at > 0 => {
                let wait = human::duration(next_run_at.saturating_sub(now_ms));
                format!("the job runs in {wait}, or now with {}", command("start"))
            }
            reason if has_ended || reason == Reason::BackoffLimitExceeded => {
                format!("nothing until you run {}", command("start"))
            }
            Reason::ImagePullBackOff => format!("the image is pulled again {when}"),
            Reason::ImageNotTrusted => format!("the image is checked again {when}"),
            Reason::StartBackOff => format!("the start is tried again {when}"),
            Reason::CrashLoopBackOff
            | Reason::OomKilled
            | Reason::ContainerLost
            | Reason::PostStartHookError
            | Reason::Unhealthy
                if self.pid == 0 =>
            {
                format!("the container is restarted {when}")
            }
            Reason::VerifyingRollout => {
                "the update completes unless the container fails".to_owned()
            }
            _ => String::new(),
        }
    }

    fn last_known_status(&self) -> String {
        let reason = self.known_reason();
        let is_running = self.state == State::Running;
        let text = match reason {
            Reason::Unknown | Reason::Running | Reason::VerifyingRollout | Reason::Unhealthy
                if is_running =>
            {
                return self
                    .health
                    .map_or("Running".into(), |health| format!("Running ({health})"));
            }
            Reason::Unknown => return self.state.to_string(),
            Reason::Error => {
                return self.exit_code.map_or("Error".into(), |code| format!("Error ({code})"));
            }
            _ if is_failure(reason) => return reason.to_string(),
            _ if self.is_blocked() => "Waiting (blocked)",
            Reason::WaitingForUpdateWindow
            | Reason::WaitingForOtherUpdate
            | Reason::WaitingForRelease
                if is_running =>
            {
                "Running (update pending)"
            }
            Reason::WaitingForUpdateWindow if self.cron.is_some() => "Scheduled (update pending)",
            Reason::WaitingForUpdateWindow => "Completed (update pending)",
            _ if is_running && self.runtime_state == RuntimeState::Updating => "Updating",
            Reason::NotInspected => "Unknown",
            Reason::Queued => "Pending",
            Reason::WaitingForDependency
            | Reason::WaitingForDependents
            | Reason::WaitingForRemoval
            | Reason::WaitingForHostPort
            | Reason::WaitingForGpu
            | Reason::WaitingForOtherUpdate
            | Reason::WaitingForRelease
            | Reason::WaitingForCatalogItem
            | Reason::WaitingForCluster
            | Reason::WaitingForNode
            | Reason::ImagePullQueued => "Waiting",
            _ => return reason.to_string(),
        };
        text.to_owned()
    }

    fn severity(&self) -> Severity {
        let reason = self.known_reason();
        let is_unhealthy = self.health == Some(Health::Unhealthy);
        if is_failure(reason) || is_unhealthy || self.is_blocked() {
            return Severity::Failing;
        }
        // Keep reporting `Failing` while the agent retries, so that the severity does not flap.
        let is_retrying = !self.error_message.is_empty() && reason != Reason::NotInspected;
        match self.state {
            _ if self.is_status_unknown() => Severity::Progressing,
            State::Failed => Severity::Failing,
            _ if reason == Reason::Scheduled => Severity::Ok,
            _ if reason == Reason::WaitingForClock => Severity::Progressing,
            State::Pending if is_retrying => Severity::Failing,
            State::Stopped | State::Succeeded => Severity::Inactive,
            State::Running if reason == Reason::Running => match self.health {
                Some(Health::Starting) => Severity::Progressing,
                _ => Severity::Ok,
            },
            _ => Severity::Progressing,
        }
    }

    /// Returns the reason for the workload's state, or `Unknown` if the two contradict each other.
    /// That can happen in a cluster, where they come from different parts of a node's report.
    fn known_reason(&self) -> Reason {
        match self.reason {
            Reason::Running if self.state != State::Running => Reason::Unknown,
            reason => reason,
        }
    }

    /// Returns true if the workload waits for a dependency that needs the user's intervention.
    fn is_blocked(&self) -> bool {
        self.dependencies.iter().any(|dependency| !dependency.blocked_reason.is_empty())
    }

    /// Returns `last_error`, but in plain words if that error is the container's last exit, which
    /// the API reports as `exitCode=1 oomKilled=false`.
    pub fn last_error_text(&self) -> &str {
        let exit = self.last_exit.as_ref().filter(|exit| exit.is_last_error);
        exit.map_or(&self.last_error, |exit| &exit.message)
    }

    /// Returns `error_message` in plain words, like [`Self::last_error_text`].
    pub fn error_text(&self) -> &str {
        if self.error_message == self.last_error {
            self.last_error_text()
        } else {
            &self.error_message
        }
    }
}

impl Cron {
    /// Describes the schedule, such as `30 2 * * * (Europe/Oslo)`.
    pub fn describe(&self) -> String {
        format!("{} ({})", self.schedule, self.time_zone)
    }

    /// Returns the result of the last run in one word, or an empty string if there was none.
    pub fn last_result(&self) -> &'static str {
        self.last_run_succeeded
            .map_or("", |succeeded| if succeeded { "succeeded" } else { "failed" })
    }
}

impl PullProgress {
    /// Describes an image pull, such as `1.5 MiB of 4.0 MiB pulled, 64.0 KiB/s, 40s left`.
    pub fn describe(self) -> String {
        let done = human::bytes(self.done_bytes);
        let amount = match (self.done_bytes, self.total_bytes) {
            (0, 0) => "no data received yet".to_owned(),
            (_, 0) => format!("{done} pulled"),
            (_, total) => format!("{done} of {} pulled", human::bytes(total)),
        };
        let rate = human::bytes(self.bytes_per_second);
        match self {
            Self { stalled_ms: ms @ 1.., .. } => {
                format!("{amount}, stalled for {}", human::duration(ms))
            }
            Self { bytes_per_second: 0, .. } => amount,
            Self { remaining_ms: 0, .. } => format!("{amount}, {rate}/s"),
            Self { remaining_ms: ms, .. } => {
                format!("{amount}, {rate}/s, {} left", human::duration(ms))
            }
        }
    }
}

impl Transition {
    /// Says what the workload became, such as `Running (healthy)`. An exit reads `Exited (1)`,
    /// although a workload that awaits its restart has the state `Pending(Starting)`.
    pub fn status_text(&self) -> String {
        let is_exit = self.reason == TransitionReason::Exit;
        match (status::State::parse(&self.to), self.exit_code) {
            (Some(status::State::SucceededOk), _) => plain_state(&self.to, None),
            (_, Some(code)) => format!("Exited ({code})"),
            (Some(status::State::PendingStarting), None) if is_exit => "Exited".to_owned(),
            _ => plain_state(&self.to, self.health),
        }
    }
}

/// Converts the `State(Substate)` of an event or a dependency to a status like those of
/// `bargee ps`, such as `Running (healthy)`. Other text, such as `AgentDisconnected`, is kept.
pub fn plain_state(state: &str, health: Option<Health>) -> String {
    let word = status::State::parse(state).map_or(state, |state| state.plain_name());
    health.map_or_else(|| word.to_owned(), |health| format!("{word} ({health})"))
}

fn is_failure(reason: Reason) -> bool {
    use Reason::*;
    match reason {
        HostPathUnavailable
        | StaleMount
        | VolumeNotFound
        | SecretMissing
        | DataInUse
        | PolicyViolation
        | ForeignContainer
        | EngineReplaced
        | CatalogItemFailed
        | SnapshotRestoreFailed
        | ImagePullBackOff
        | ImageNotTrusted
        | StartBackOff
        | SpecRejected
        | PostStartHookError
        | Unhealthy
        | RolledBack
        | UpdateFailed
        | CrashLoopBackOff
        | BackoffLimitExceeded
        | OomKilled
        | Error
        | ContainerLost
        | Paused
        | ContainerStatusUnknown
        | RemovalFailed
        | EngineError
        | AgentDisconnected
        | NotScheduled
        | Unassigned
        | RejectedByNode => true,
        NotInspected
        | Queued
        | WaitingForDependency
        | WaitingForDependents
        | WaitingForRemoval
        | WaitingForHostPort
        | WaitingForGpu
        | WaitingForCatalogItem
        | WaitingForUpdateWindow
        | WaitingForOtherUpdate
        | WaitingForRelease
        | WaitingForCluster
        | WaitingForNode
        | ImagePullQueued
        | PullingImage
        | TakingSnapshot
        | RestoringSnapshot
        | ContainerCreating
        | ContainerStarting
        | RunningPostStartHook
        | RunningPreStopHook
        | Running
        | Updating
        | VerifyingRollout
        | Restarting
        | Completed
        | Scheduled
        | WaitingForClock
        | Terminating
        | Stopped
        | Unknown => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::Severity::{Failing, Inactive, Ok, Progressing};
    use super::*;

    #[test]
    fn summary_follows_the_typed_fields() {
        let health = |health: &str| json!({"health": health});
        let blocked = json!({"dependencies": [{"blockedReason": "deploy it"}]});
        let (updating, error) = (json!({"runtimeState": "UPDATING"}), json!({"errorMessage": "x"}));
        for (state, reason, mut fields, text, severity) in [
            ("Running", "Running", Value::Null, "Running", Ok),
            ("Running", "Running", health("healthy"), "Running (healthy)", Ok),
            ("Running", "Running", health("starting"), "Running (starting)", Progressing),
            ("Running", "Unhealthy", health("unhealthy"), "Running (unhealthy)", Failing),
            ("Pending", "Unhealthy", Value::Null, "Unhealthy", Failing),
            ("Running", "VerifyingRollout", Value::Null, "Running", Progressing),
            ("Running", "PullingImage", updating.clone(), "Updating", Progressing),
            ("Running", "CatalogItemFailed", updating, "CatalogItemFailed", Failing),
            ("Running", "RolledBack", health("healthy"), "RolledBack", Failing),
            ("Pending", "PullingImage", Value::Null, "PullingImage", Progressing),
            ("Pending", "PullingImage", error.clone(), "PullingImage", Failing),
            ("Pending", "NotInspected", error.clone(), "Unknown", Progressing),
            ("Pending", "WaitingForDependency", Value::Null, "Waiting", Progressing),
            ("Pending", "WaitingForDependency", blocked, "Waiting (blocked)", Failing),
            ("Pending", "OOMKilled", Value::Null, "OOMKilled", Failing),
            ("Failed", "Error", json!({"exitCode": 7}), "Error (7)", Failing),
            ("Succeeded", "Completed", Value::Null, "Completed", Inactive),
            ("Stopped", "Stopped", error, "Stopped", Inactive),
            ("Failed", "FromANewerAgent", Value::Null, "Failed", Failing),
        ] {
            (fields["state"], fields["reason"]) = (state.into(), reason.into());
            let workload: Workload = serde_json::from_str(&fields.to_string()).unwrap();
            assert_eq!(workload.summary(), StatusSummary { text: text.into(), severity });
        }
    }
}
