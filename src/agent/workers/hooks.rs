//! Runs `postStart` and `preStop` hooks. Each run has its own short-lived thread, because a hook
//! can take minutes and must not occupy a worker. A workload has at most one run.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::failure_output::{self, READ_BYTES};
use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::ids::{OperationId, Source};
use crate::domain::message::Message;
use crate::domain::protocol::{Event, HookOutcome, HookRun};
use crate::domain::runtime::health::failure_message;
use crate::domain::runtime::{Attach, EngineErrorKind, EngineResult, ExecCommand, Output};
use crate::domain::spec::Hook;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::util::text::tail;

/// The exit code of a process that SIGKILL ended, as happens when its container exits.
const SIGKILL_CODE: i32 = 137;

/// The threads that are running hooks.
#[derive(Debug, Default)]
pub struct HookThreads(HashMap<OperationId, Arc<Cancel>>);

impl HookThreads {
    /// Starts `run` without blocking. If no thread can be started, the run times out.
    pub fn start(&mut self, context: &AgentContext, run: HookRun) {
        let (id, cancel) = (run.id, Arc::<Cancel>::default());
        let token = Arc::clone(&cancel);
        let started = context.spawn("hooks", move |context| {
            let outcome = run_all(&context, &run, &token);
            context.send(Event::HooksDone(run.uid, run.id, outcome));
        });
        match started {
            Ok(_) => drop(self.0.insert(id, cancel)),
            Err(error) => log::error!("failed to start a thread for hooks: {error}"),
        }
    }

    /// Kills the running hook of the run `id`.
    pub fn cancel(&self, id: OperationId) {
        if let Some(cancel) = self.0.get(&id) {
            cancel.cancel();
        }
    }

    /// Kills all running hooks, which would otherwise overlap with those of the next agent.
    pub fn cancel_all(&self) {
        self.0.values().for_each(|cancel| cancel.cancel());
    }

    /// Records that the thread of the run `id` has ended.
    pub fn finish(&mut self, id: OperationId) {
        self.0.remove(&id);
    }

    /// Returns the number of threads that have not ended.
    pub fn in_flight(&self) -> usize {
        self.0.len()
    }
}

fn run_all(context: &AgentContext, run: &HookRun, cancel: &Cancel) -> HookOutcome {
    let phase = run.phase.as_str();
    // The container may be older than the policy.
    let source = context.status_cache.workload(&run.uid).map_or(Source::Local, |it| it.source);
    if let Err(violation) = context.policy.admit(&run.manifest, source) {
        return HookOutcome::Failed(format!("{phase} hooks were not run: {violation}").into());
    }
    for (index, hook) in run.manifest.spec.hooks_of(run.phase).iter().enumerate() {
        let failed = Message::from(format!("{phase} hook {} failed: ", index + 1));
        return match catch_panic("run a hook", || run_one(context, run, hook, cancel)) {
            Ok(Some((0, _))) => continue,
            Ok(Some((code, output))) => {
                let error = failed.then(describe_exit(context, run, code, &output));
                match code {
                    SIGKILL_CODE => HookOutcome::Interrupted(error),
                    _ => HookOutcome::Failed(error),
                }
            }
            Ok(None) => HookOutcome::Interrupted(failed.then("canceled")),
            Err(error) if error.kind.is_result_unknown() || is_not_running(error.kind) => {
                HookOutcome::Interrupted(failed.then(error.to_string()))
            }
            Err(error) => HookOutcome::Failed(failed.then(error.to_string())),
        };
    }
    HookOutcome::Succeeded
}

fn is_not_running(kind: EngineErrorKind) -> bool {
    matches!(kind, EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict)
}

/// Returns the hook's exit code and the end of its output, or `None` if it was canceled.
fn run_one(
    context: &AgentContext,
    run: &HookRun,
    hook: &Hook,
    cancel: &Cancel,
) -> EngineResult<Option<(i32, Vec<u8>)>> {
    if cancel.is_cancelled() {
        return Ok(None);
    }
    let Hook { command: args, user, privileged, working_dir, env } = hook.clone();
    let command = ExecCommand { args, user, env, working_dir, privileged };
    let mut exec = context.engine.get()?.exec_with(&run.container, &command, Attach::default())?;
    let mut output = Vec::new();
    while !cancel.is_cancelled() {
        match exec.next(Duration::from_millis(limits::EXEC_POLL_INTERVAL_MS))? {
            Some(Output::Out(bytes) | Output::Err(bytes)) => {
                output.extend(bytes);
                output.drain(..output.len().saturating_sub(READ_BYTES));
            }
            Some(Output::Exited(code)) => return Ok(Some((code, output))),
            None => exec.wait_until_ready(cancel, Duration::MAX),
        }
    }
    // Dropping `exec` kills the hook.
    Ok(None)
}

/// Describes a hook's exit. Leaves out the output if its secrets cannot be redacted.
fn describe_exit(context: &AgentContext, run: &HookRun, code: i32, output: &[u8]) -> Message {
    let redacted = catch_panic("read the container's secrets", || {
        let environment = context.engine.get()?.environment(&run.container)?;
        failure_output::redact(context, &environment, &run.manifest, output)
    });
    let text = redacted.unwrap_or_default();
    failure_message(code.into(), tail(&text, limits::MAX_HEALTH_MESSAGE_BYTES))
}
