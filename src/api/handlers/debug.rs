//! Handlers for the agent's thread stacks, CPU profile and memory usage. Addresses are offsets in
//! the executable, and can be resolved to names with the unstripped build.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::api::context::RequestContext;
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::response::Reply;
use crate::api::wire::{AgentMemory, StackSample, ThreadSamples};
use crate::limits::{PROFILE_STACKS, PROFILE_STEP_MS};
use crate::os::process::{self, Thread};
use crate::os::{clock, ffi};

/// Returns the current stack of each of the agent's threads. Fails unless `debug` is enabled in the
/// configuration.
pub fn threads(context: &RequestContext) -> ApiResult<Reply> {
    require_debug_enabled(context)?;
    let stack = |thread: Thread| StackSample {
        frames: frames(&thread).unwrap_or_default(),
        thread: thread.name,
        state: thread.state.to_string(),
        cpu_ms: thread.cpu_ms,
        samples: 1,
    };
    let items = process::other_threads().into_iter().map(stack).collect();
    Ok(Reply::ok(&ThreadSamples { rounds: 1, items }))
}

/// Samples the stacks of the agent's running threads for `seconds` and returns how often each stack
/// was seen. Fails unless `debug` is enabled in the configuration.
pub fn profile(context: &RequestContext, seconds: u64) -> ApiResult<Reply> {
    require_debug_enabled(context)?;
    let (until_ms, mut rounds) = (clock::boot_ms() + seconds * 1_000, 0);
    let mut counts: BTreeMap<(String, Vec<u64>), u64> = BTreeMap::new();
    while clock::boot_ms() < until_ms && !context.is_canceled() {
        rounds += 1;
        for thread in process::other_threads().into_iter().filter(|thread| thread.state == 'R') {
            let Some(frames) = frames(&thread) else { continue };
            let mut key = (thread.name, frames);
            if counts.len() >= PROFILE_STACKS && !counts.contains_key(&key) {
                // The CPU profile has reached its limit on distinct stacks, so count this sample
                // for its thread without stack frames.
                key.1.clear();
            }
            *counts.entry(key).or_default() += 1;
        }
        std::thread::park_timeout(Duration::from_millis(PROFILE_STEP_MS));
    }
    let stack =
        |((thread, frames), samples)| StackSample { thread, frames, samples, ..Default::default() };
    Ok(Reply::ok(&ThreadSamples { rounds, items: counts.into_iter().map(stack).collect() }))
}

/// Returns the allocator's statistics. Fails unless `debug` is enabled in the configuration.
pub fn memory(context: &RequestContext) -> ApiResult<Reply> {
    require_debug_enabled(context)?;
    let (heap_bytes, peak_heap_bytes) = ffi::heap_bytes();
    let anonymous_bytes = process::anonymous_bytes();
    Ok(Reply::ok(&AgentMemory { heap_bytes, peak_heap_bytes, anonymous_bytes }))
}

fn require_debug_enabled(context: &RequestContext) -> ApiResult<()> {
    let text =
        "debug endpoints are disabled; set `debug: true` in the config and restart the agent";
    if context.state.debug { Ok(()) } else { Err(ApiError::new(Code::Forbidden, text)) }
}

fn frames(thread: &Thread) -> Option<Vec<u64>> {
    let bias = ffi::load_bias();
    Some(ffi::stack_of(thread.id)?.into_iter().map(|at| at.saturating_sub(bias) as u64).collect())
}
