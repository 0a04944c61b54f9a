//! Repeats a failed container create once, while no other create is running.
//!
//! The first pod sandboxes after a boot race to create the firewall chains that the CNI plugins
//! share, and the loser fails. Reporting that failure would roll back an update for no good reason.

use std::time::Duration;

use parking_lot::RwLock;

use crate::domain::runtime::{EngineErrorKind, EngineResult};

/// Lets the first attempts of container creates run concurrently, and second attempts run alone.
#[derive(Debug, Default)]
pub(super) struct CreateGate(RwLock<()>);

impl CreateGate {
    /// Calls `create`. If that fails with a `Transient` error, calls `clean_up` to remove what the
    /// attempt left behind, and then `create` again. The second attempt waits at most `max_wait`
    /// for other creates to finish. If `clean_up` fails, returns the first attempt's error.
    pub fn run<T>(
        &self,
        max_wait: Duration,
        create: impl Fn() -> EngineResult<T>,
        clean_up: impl FnOnce() -> EngineResult<()>,
    ) -> EngineResult<T> {
        let shared = self.0.read();
        let error = match create() {
            Err(error) if error.kind == EngineErrorKind::Transient => error,
            result => return result,
        };
        drop(shared);
        if clean_up().is_err() {
            return Err(error);
        }
        log::info!("retrying a failed container create: {error}");
        let _exclusive = self.0.try_write_for(max_wait);
        create()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::domain::runtime::EngineError;
    use crate::domain::runtime::EngineErrorKind::{Conflict, InvalidSpec, Timeout, Transient};

    type Outcome = Result<(), EngineErrorKind>;

    /// Runs a create whose attempts have the given outcomes. Returns the result and the steps
    /// taken.
    fn run(attempts: &[Outcome], cleanup: Outcome) -> (Outcome, Vec<&'static str>) {
        let gate = CreateGate::default();
        let (attempts, steps) = (RefCell::new(attempts.iter()), RefCell::new(Vec::new()));
        let step = |name, outcome: Outcome| {
            steps.borrow_mut().push(name);
            outcome.map_err(|kind| EngineError::new(kind, "create container", "web", "failed"))
        };
        let create = || {
            let name = if gate.0.is_locked_exclusive() { "create alone" } else { "create" };
            step(name, *attempts.borrow_mut().next().unwrap())
        };
        let result = gate.run(Duration::from_secs(60), create, || step("clean up", cleanup));
        (result.map_err(|error| error.kind), steps.into_inner())
    }

    #[test]
    fn transient_failure_is_retried_once_and_alone() {
        let steps = vec!["create", "clean up", "create alone"];
        for second in [Ok(()), Err(Transient)] {
            assert_eq!(run(&[Err(Transient), second], Ok(())), (second, steps.clone()));
        }
    }

    #[test]
    fn create_is_not_retried_if_rejected_or_if_a_sandbox_may_exist() {
        for first in [Ok(()), Err(InvalidSpec), Err(Timeout)] {
            assert_eq!(run(&[first], Ok(())), (first, vec!["create"]));
        }
        let steps = vec!["create", "clean up"];
        assert_eq!(run(&[Err(Transient)], Err(Conflict)), (Err(Transient), steps));
    }
}
