//! Decides from the restart policy whether a workload is restarted after an exit.

use crate::domain::record::Exit;
use crate::domain::spec::RestartPolicy;

/// Returns true if a workload with the restart policy `policy` is restarted after `exit`.
///
/// A workload that was interrupted, for example by a reboot, is restarted under every policy. A
/// container that vanished did not exit cleanly, so it is recreated unless the policy is `never`.
pub fn should_restart(policy: RestartPolicy, exit: &Exit) -> bool {
    if exit.forces_restart() {
        return true;
    }
    match policy {
        RestartPolicy::Always => true,
        // A container that was stopped for being unhealthy has failed, even if it then exited with
        // code 0.
        RestartPolicy::OnFailure => !exit.succeeded(),
        RestartPolicy::Never => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::ids::ContainerId;
    use crate::domain::record::ExitReason;

    fn exit(code: Option<i32>, interrupted: bool) -> Exit {
        let exited = |code| ExitReason::Exited { code, error: String::new() };
        let reason = code.map_or(ExitReason::Vanished, exited);
        Exit {
            interrupted,
            ..Exit::new(Some(ContainerId::new("c")), std::num::NonZeroU64::new(1), reason)
        }
    }

    #[test]
    fn restart_depends_on_policy_and_exit_code() {
        use RestartPolicy::{Always, Never, OnFailure};
        let table = [
            (Always, Some(0), true),
            (Always, Some(1), true),
            (Always, None, true),
            (OnFailure, Some(0), false),
            (OnFailure, Some(1), true),
            (OnFailure, Some(137), true),
            (OnFailure, None, true),
            (Never, Some(0), false),
            (Never, Some(1), false),
            (Never, None, false),
        ];
        for (policy, code, expected) in table {
            assert_eq!(should_restart(policy, &exit(code, false)), expected, "{policy:?} {code:?}");
            assert!(should_restart(policy, &exit(code, true)), "interrupted {policy:?} {code:?}");
        }
    }

    #[test]
    fn unhealthy_exit_is_a_failure_regardless_of_code() {
        let unhealthy = Exit { unhealthy: true, ..exit(Some(0), false) };
        for (policy, expected) in [
            (RestartPolicy::Always, true),
            (RestartPolicy::OnFailure, true),
            (RestartPolicy::Never, false),
        ] {
            assert_eq!(should_restart(policy, &unhealthy), expected, "{policy:?}");
        }
    }

    #[test]
    fn clean_exit_has_no_crash_message() {
        assert_eq!(exit(Some(0), false).failure_message(), None);
        assert_eq!(exit(Some(3), false).failure_message().unwrap(), "exitCode=3 oomKilled=false");
    }
}
