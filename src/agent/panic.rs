//! Keeps a bug in one operation from ending the thread that runs it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult};

/// Runs `call` and converts a panic into an `EngineError`. `description` completes the phrase
/// "while trying to". The error leaves out the panic's message, which can quote a secret and would
/// reach the status and alerts. The panic hook has already written it.
pub fn catch_panic<T>(
    description: &'static str,
    call: impl FnOnce() -> EngineResult<T>,
) -> EngineResult<T> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|_| {
        log::error!("bug: panic while trying to {description}");
        let text = "bug: panic; see the agent's log";
        Err(EngineError::new(EngineErrorKind::Panicked, description, "", text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_does_not_quote_the_panic() {
        let secret = String::from("hunter2");
        let error = catch_panic("slice", || Ok(secret[..99].len())).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::Panicked);
        assert!(!error.to_string().contains(&secret), "{error}");
    }
}
