//! Why a workload is in its state. The reconciler publishes a [`StatusReason`], which becomes text
//! only when a client reads it or a transition is recorded.

use std::fmt;

use jiff::ZonedDateTime;

use crate::domain::message::Message;
use crate::domain::record::Exit;
use crate::domain::runtime::{PullErrorReason, StaleMount};
use crate::domain::spec::SecretKey;
use crate::domain::status::blocker::{Blocker, BlockingDependents, after_dependents};
use crate::domain::time::Millis;
use crate::limits;

/// Explains a workload's state. `docs/states.md` shows the message of each reason.
#[derive(Clone, PartialEq, Debug)]
pub enum StatusReason {
    /// The workload is new, and nothing has been done for it yet.
    Accepted,
    /// The container has not been inspected since the agent started.
    NotInspected,
    /// The workload is not running, and cannot start until the blocker has cleared.
    Blocked(Blocker),
    /// The container and its named `volumes` are on an engine that no longer responds.
    EngineLost {
        /// The workload's named volumes, whose data is on the engine that was replaced.
        volumes: Vec<String>,
    },
    /// The image is being pulled.
    Pulling(Pull),
    /// The agent is about to start the container, either for the first time or after an
    /// interruption such as a reboot.
    AboutToStart {
        /// True if the container ran before and was interrupted, for example by a reboot or a
        /// requested stop.
        interrupted: bool,
    },
    /// The engine is creating the container.
    Creating,
    /// The engine is starting the container.
    Starting,
    /// The container has started, and its `postStart` hooks have not ended.
    PostStartHooks,
    /// A `postStart` hook failed with this error, so the container is being stopped.
    PostStartFailed(Message),
    /// The container's `preStop` hooks are running, and the stop signal follows them.
    PreStopHooks,
    /// A pull, create or start failed, and is retried after a delay.
    StartBackOff {
        /// Why the last attempt to pull the image, or to create or start the container, failed.
        error: Message,
        /// The number of the upcoming attempt to start the workload, counting from 1.
        next_attempt: u32,
    },
    /// The engine rejected the container spec as invalid so many times that the agent gave up.
    Rejected {
        /// The error with which the engine last rejected the container spec.
        error: Message,
        /// The number of consecutive times that the engine rejected the container spec.
        rejections: u32,
        /// True for a scheduled job, which is tried again at its next time.
        is_scheduled: bool,
    },
    /// The container is running.
    Running {
        /// The health check failure, if the container is unhealthy.
        unhealthy: Option<Message>,
        /// True if the container was in a crash loop and has not yet run long enough to clear that
        /// state.
        crash_looping: bool,
    },
    /// The container is running, but one of its host paths has changed since it started.
    StaleMount(StaleMount),
    /// The container is running with the last value of this secret, which was removed.
    SecretRemoved(SecretKey),
    /// The update to this generation is preparing the workload's new container.
    Updating(u64, UpdateStep),
    /// The new container must run, or be healthy, for `period` to complete the rollout.
    Verifying {
        /// The generation that is being verified.
        generation: u64,
        /// True if the new container must be healthy, not just running, to complete the rollout.
        needs_health: bool,
        /// How long the new container must stay running, or healthy, to complete the rollout.
        period: Millis,
    },
    /// The new container is not healthy yet, and is left alone until its progress deadline.
    AwaitingHealth {
        /// The health check failure, if the container is unhealthy.
        unhealthy: Option<Message>,
    },
    /// The update failed, and its new version is running because it was not rolled back.
    UpdateKept {
        /// Why the update failed.
        error: Message,
    },
    /// The update to manifest generation `generation` failed, and the agent rolled the workload
    /// back to its previous manifest.
    RolledBack {
        /// The generation of the manifest that could not be rolled out.
        generation: u64,
        /// Why the update failed.
        error: Message,
        /// The number of the next attempt at the failed update, or `None` if the update is not
        /// retried.
        next_attempt: Option<u32>,
        /// The health check failure, if the container that was restored by the rollback is
        /// unhealthy.
        unhealthy: Option<Message>,
    },
    /// The container exited and will be restarted.
    Restarting {
        /// The container's last exit, which caused the upcoming restart.
        exit: Exit,
        /// The workload's restart count once the upcoming restart has happened.
        restart: u64,
    },
    /// The container is in a crash loop: it has exited and been restarted many times in a short
    /// period.
    CrashLoop {
        /// The last exit of the container that is in a crash loop.
        exit: Exit,
        /// The workload's restart count once the upcoming restart has happened, or `None` if the
        /// agent gave up on the crash loop.
        restart: Option<u64>,
    },
    /// The container exited with code 0 and is not restarted.
    Completed,
    /// A job's update failed. The job's previous generation had succeeded and is not run again.
    JobUpdateFailed {
        /// The generation of the manifest that could not be rolled out.
        generation: u64,
        /// Why the update failed.
        error: Message,
        /// The number of the next attempt at the update, or `None` if it is not retried.
        next_attempt: Option<u32>,
    },
    /// A scheduled job waits for its next run.
    Scheduled {
        /// How the last run ended, if one has.
        last_run: Option<Exit>,
        /// The time of the next run, or `None` if the clock is not set.
        next_run: Option<ZonedDateTime>,
    },
    /// The container failed or vanished and is not restarted.
    Failed(Exit),
    /// The workload's stop or removal waits for the workloads that depend on it.
    WaitingForDependents {
        /// True if the workload is being removed, false if it is only being stopped.
        removal: bool,
        /// The dependent workloads that must stop before this workload can be stopped or removed.
        dependents: BlockingDependents,
    },
    /// A stop of the workload was requested, and the stop signal has not been sent yet.
    StopRequested,
    /// The stop signal was sent, and the container has not exited yet.
    Stopping {
        /// Why the agent is stopping the container.
        cause: StopCause,
        /// True once the container has been sent SIGKILL in addition to its stop signal.
        killed: bool,
    },
    /// The workload was stopped on request.
    Stopped,
    /// The workload's containers are being removed.
    Removing,
    /// The engine failed to remove a container, with this error.
    RemovalFailed(String),
    /// An engine call that the workload needs keeps failing with this error, and is retried.
    EngineCallFailing(String),
    /// The engine reports the container as stopping.
    EngineStopping,
    /// The engine restarts the container on its own.
    EngineRestarting,
    /// The container was paused outside the agent.
    Paused,
    /// The engine reports a container state that the agent does not recognize. The string is the
    /// state's name.
    UnknownState(String),
}

/// Why the agent stops a container.
#[derive(Clone, PartialEq, Debug)]
pub enum StopCause {
    /// The user stopped the workload.
    Request,
    /// The user removed the workload.
    Removal,
    /// The container's health check failed. The agent restarts the container, or rolls back its
    /// update if `rollback` is true.
    Unhealthy {
        /// The health check failure, which may include probe output.
        error: Message,
        /// True if the failed health check makes the agent roll back an update, false if the agent
        /// only restarts the container.
        rollback: bool,
    },
    /// A job started by `bargee run` exceeded its timeout.
    Timeout,
    /// The agent is shutting down.
    Shutdown,
    /// The workload's `stopAfterDisconnect` has run out.
    Disconnect,
    /// The container is being stopped for a restart, or to be replaced by an update.
    RestartOrUpdate,
}

/// The step that an update or rebuild is at.
#[derive(Clone, PartialEq, Debug)]
pub enum UpdateStep {
    /// The new container's image is being pulled.
    Pulling(Pull),
    /// The update cannot go on until the blocker has cleared.
    Blocked(Blocker),
    /// The update's preconditions, such as free host ports, are being checked before the old
    /// container is stopped.
    Preflight,
    /// The engine is creating the new container.
    Creating,
    /// The old container is being stopped, so that the new one can start.
    StoppingOld,
    /// The engine is starting the new container.
    Starting,
    /// The update is between two steps, with no engine operation in flight.
    BetweenSteps,
}

/// The state of the pull that a workload is waiting for.
#[derive(Clone, PartialEq, Debug)]
pub struct Pull {
    /// The reference of the image that is being pulled.
    pub image: String,
    /// How far the image pull has come.
    pub stage: PullStage,
}

/// How far an image pull has come.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum PullStage {
    /// The image pull waits because the limit on concurrent pulls is reached.
    Queued,
    /// The agent is cleaning up after an earlier pull that was interrupted.
    Repairing,
    /// The image is being downloaded.
    Downloading {
        /// The number of this attempt to pull the image, counting from 1.
        attempt: u32,
        /// Why the previous pull attempt failed, if there was one and the reason is known.
        last_failure: Option<PullErrorReason>,
    },
    /// The layers are being prepared and unpacked.
    Unpacking,
    /// The downloaded layers are being synced to disk.
    Syncing,
}

impl StatusReason {
    /// Returns true if the workload waits for an update window, its own or that of another workload.
    pub fn awaits_window(&self) -> bool {
        matches!(
            self,
            Self::Blocked(Blocker::UpdateWindow(wait))
                | Self::Updating(_, UpdateStep::Blocked(Blocker::UpdateWindow(wait)))
                if !matches!(wait, super::WindowWait::Release(_))
        )
    }

    /// Describes in one line why the workload is in its state. The line is empty if the state needs
    /// no explanation. `wait` is the time until the workload's next attempt or deadline, if the
    /// message should count down.
    pub fn message(&self, wait: Option<Millis>) -> Message {
        let when = wait.map_or_else(String::new, |wait| format!(" in {}s", wait.0.div_ceil(1_000)));
        self.describe(&when)
    }

    /// Returns a [`Self::message`] that stays true until the reason changes, for a status that is
    /// not refreshed each second. Unlike `message(None)`, it says that an attempt is yet to come.
    pub fn message_without_countdown(&self) -> Message {
        self.describe(match self {
            Self::StartBackOff { .. } | Self::RolledBack { .. } | Self::JobUpdateFailed { .. } => {
                " follows after a delay"
            }
            _ => "",
        })
    }

    /// Returns the message of the event that reports `exit`, after which the workload has this
    /// reason. The event has the exit code, so the message says only what happens next, unless
    /// there is more to say about the exit.
    pub fn message_after(&self, exit: &Exit) -> Message {
        let is_plain = exit.code().is_some() && !exit.oom_killed && exit.error().is_empty();
        let cause = if is_plain { String::new() } else { exit.description() };
        Message::from(cause).and(match self {
            Self::Restarting { restart, .. } => format!("restart {restart} follows").into(),
            Self::CrashLoop { restart, .. } => crash_loop(*restart, " follows").into(),
            Self::Failed(_) => "not restarting".into(),
            other => other.message(None),
        })
    }

    fn describe(&self, when: &str) -> Message {
        match self {
            // A message would only repeat the workload's status.
            Self::Accepted
            | Self::AboutToStart { interrupted: false }
            | Self::Creating
            | Self::Starting
            | Self::Completed
            | Self::StopRequested
            | Self::Stopped
            | Self::Removing => Message::default(),
            Self::NotInspected => "not inspected yet".into(),
            Self::Blocked(blocker) => blocker.to_string().into(),
            Self::EngineLost { volumes } => engine_lost(volumes, when),
            Self::Pulling(pull) => pull.to_string().into(),
            Self::AboutToStart { interrupted: true } => {
                format!("interrupted; about to start again{when}").into()
            }
            Self::PostStartHooks | Self::PreStopHooks if when.is_empty() => Message::default(),
            Self::PostStartHooks => format!("the hooks time out{when}").into(),
            Self::PostStartFailed(error) => error.clone().and("stopping the container"),
            Self::PreStopHooks => format!("the stop signal follows{when} at the latest").into(),
            Self::StartBackOff { error, next_attempt } => {
                error.clone().and(format!("attempt {next_attempt}{when}"))
            }
            Self::Rejected { error, rejections, is_scheduled } => {
                rejected(*rejections, *is_scheduled).then(error)
            }
            Self::Running { unhealthy, crash_looping } => {
                let crash_loop = crash_looping.then(still_crash_looping).unwrap_or_default();
                unhealthy.clone().unwrap_or_default().and(crash_loop)
            }
            Self::SecretRemoved(key) => format!(
                "secret {key} was removed; the workload keeps its value, but an update has to wait \
                 for `bargee secret set`"
            )
            .into(),
            Self::StaleMount(stale) => stale.to_string().into(),
            Self::Updating(generation, step) => {
                format!("update to generation {generation}: {step}").into()
            }
            Self::Verifying { generation, needs_health, period } => {
                verifying(*generation, *needs_health, *period).into()
            }
            Self::AwaitingHealth { unhealthy } => awaiting_health(unhealthy.as_ref(), when),
            Self::UpdateKept { error } => kept_update(error),
            Self::RolledBack { generation, error, next_attempt, unhealthy } => {
                let failure = rolled_back(*generation, error, *next_attempt, when);
                unhealthy.clone().unwrap_or_default().and(failure)
            }
            Self::JobUpdateFailed { generation, error, next_attempt } => {
                let next = next_attempt
                    .map_or_else(|| "not retrying".to_owned(), |it| format!("attempt {it}{when}"));
                let summary = format!("update to generation {generation} failed: ");
                Message::from(summary).then(error).and(next)
            }
            Self::Restarting { exit, restart } => {
                format!("{}; restart {restart}{when}", exit.description()).into()
            }
            Self::CrashLoop { exit, restart } => {
                format!("{}, and {}", exit.description(), crash_loop(*restart, when)).into()
            }
            Self::Scheduled { last_run, next_run } => {
                scheduled(last_run.as_ref(), next_run.as_ref())
            }
            Self::Failed(exit) => exit.description().into(),
            Self::WaitingForDependents { removal, dependents } => {
                after_dependents(if *removal { "removed" } else { "stopped" }, dependents).into()
            }
            Self::Stopping { cause, killed } => stopping(cause, *killed).then(when),
            Self::RemovalFailed(error) => {
                format!("failed to remove the container: {error}; retrying{when}").into()
            }
            Self::EngineCallFailing(error) => format!("{error}; retrying{when}").into(),
            Self::EngineStopping => "the engine is stopping the container".into(),
            Self::EngineRestarting => Message::from(
                "the engine is restarting the container on its own, which bargee did not request",
            ),
            Self::Paused => {
                "the container was paused outside bargee; unpause it or run `bargee restart`".into()
            }
            Self::UnknownState(name) => {
                format!("the engine reports a state that bargee does not manage: {name}").into()
            }
        }
    }
}

/// Formats a workload's status reason without a retry countdown and without health probe output.
impl fmt::Display for StatusReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message(None).redacted())
    }
}

impl fmt::Display for UpdateStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pulling(pull) => pull.fmt(f),
            Self::Blocked(blocker) => blocker.fmt(f),
            Self::Preflight => f.write_str("checking preconditions"),
            Self::Creating => f.write_str("creating the new container"),
            Self::StoppingOld => f.write_str("stopping the old container"),
            Self::Starting => f.write_str("starting the new container"),
            Self::BetweenSteps => f.write_str("in progress"),
        }
    }
}

impl fmt::Display for Pull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let image = &self.image;
        match self.stage {
            PullStage::Queued => {
                write!(f, "waiting for other pulls to finish before pulling {image}")
            }
            PullStage::Repairing => {
                write!(f, "cleaning up after an interrupted pull before pulling {image}")
            }
            PullStage::Downloading { attempt: 1, .. } => write!(f, "pulling {image}"),
            PullStage::Downloading { attempt, last_failure } => {
                write!(f, "pulling {image}, attempt {attempt}")?;
                let last_failure = last_failure.map(PullErrorReason::as_str);
                last_failure.map_or(Ok(()), |reason| write!(f, " (last failure: {reason})"))
            }
            PullStage::Unpacking => write!(f, "unpacking {image}"),
            PullStage::Syncing => write!(f, "syncing the layers of {image} to disk"),
        }
    }
}

fn engine_lost(volumes: &[String], when: &str) -> Message {
    if !volumes.is_empty() {
        return Message::from(format!(
            "the container and its volumes are on a different engine ({}); run `bargee confirm` \
             to recreate it with empty volumes",
            volumes.join(", ")
        ));
    }
    let next = if when.is_empty() { String::new() } else { format!("recreating it{when}") };
    Message::from("the container is on a different engine, which may come back").and(next)
}

fn verifying(generation: u64, needs_health: bool, period: Millis) -> String {
    let goal = if needs_health { "be healthy" } else { "run" };
    format!(
        "verifying the rollout: generation {generation} must {goal} for {period} before the \
         previous container is removed"
    )
}

fn scheduled(last_run: Option<&Exit>, next_run: Option<&ZonedDateTime>) -> Message {
    let last = last_run.map(|exit| match exit.succeeded() {
        true => "last run succeeded".to_owned(),
        false => format!("last run failed: {}", exit.description()),
    });
    let next = next_run.map_or_else(
        || "no run until the device's clock is set".to_owned(),
        |at| at.strftime("next run at %F %T %Z").to_string(),
    );
    Message::from(last.unwrap_or_default()).and(next)
}

fn awaiting_health(unhealthy: Option<&Message>, when: &str) -> Message {
    let deadline = if when.is_empty() { String::new() } else { format!(" (deadline{when})") };
    let wait = format!("waiting for the new container to become healthy{deadline}");
    Message::from(wait).and(unhealthy.cloned().unwrap_or_default())
}

/// Describes an update that failed with `error` and whose new version stays.
pub(crate) fn kept_update(error: &Message) -> Message {
    Message::from("the update failed and was not rolled back: ").then(error)
}

fn rolled_back(generation: u64, error: &Message, next_attempt: Option<u32>, when: &str) -> Message {
    let next = match next_attempt {
        Some(attempt) => format!("attempt {attempt}{when}"),
        None => "not retrying until the manifest changes or a rebuild is requested".to_owned(),
    };
    let failure = Message::from(format!("update to generation {generation} failed (")).then(error);
    failure.then("); the previous generation is running").and(next)
}

fn stopping(cause: &StopCause, killed: bool) -> Message {
    let prefix = match cause {
        StopCause::Request => Message::default(),
        StopCause::Removal => "removal: ".into(),
        StopCause::Unhealthy { error, rollback } => {
            let goal = if *rollback { "rollback" } else { "restart" };
            error.clone().and(format!("stopping for a {goal}: "))
        }
        StopCause::Timeout => "timed out: ".into(),
        StopCause::Shutdown => "the agent is shutting down: ".into(),
        StopCause::Disconnect => "stopAfterDisconnect has run out: ".into(),
        StopCause::RestartOrUpdate => "stopping for a restart or update: ".into(),
    };
    // A process that is blocked on a missing disk or network server survives even SIGKILL.
    prefix.then(match killed {
        true => "SIGKILL sent, waiting for the exit",
        false => "stop signal sent, SIGKILL follows",
    })
}

fn crash_loop(restart: Option<u64>, when: &str) -> String {
    let next = match restart {
        Some(restart) => &format!("restart {restart}{when}"),
        None => {
            "not restarting until the manifest changes or a start, restart or rebuild is requested"
        }
    };
    format!("{}; {next}", crash_loop_description())
}

fn rejected(rejections: u32, is_scheduled: bool) -> Message {
    let until = match is_scheduled {
        true => "the next scheduled run",
        false => "the manifest changes or a restart or rebuild is requested",
    };
    format!("rejected by the engine {rejections} times; not retrying until {until}: ").into()
}

fn still_crash_looping() -> String {
    let (description, minutes) = (crash_loop_description(), limits::CRASH_LOOP_WINDOW_MS / 60_000);
    format!("{description}; still counts as a crash loop until it has run for {minutes} minutes")
}

/// Describes the crash-loop threshold for status messages and logs.
pub(crate) fn crash_loop_description() -> String {
    let minutes = limits::CRASH_LOOP_WINDOW_MS / 60_000;
    format!("restarted {} times in {minutes} minutes", limits::CRASH_LOOP_RESTARTS)
}
