//! Keeps a bug in one operation from ending the thread that runs it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};

/// Runs `call` and converts a panic into an `EngineError`. `description` completes the phrase
/// "while trying to".
pub fn catch_panic<T>(
    description: &'static str,
    call: impl FnOnce() -> EngineResult<T>,
) -> EngineResult<T> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        log::error!("bug: panic while trying to {description}: {text}");
        Err(EngineError::new(EngineErrorKind::Panicked, description, "", format!("bug: {text}")))
    })
}
