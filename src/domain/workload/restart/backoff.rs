//! Exponential backoff delays for container restarts, failed removals and failed updates.

use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

use crate::domain::ids::Uid;
use crate::domain::spec::RestartSpec;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Returns the delay before a restart: `restart.delay` doubled `exponent` times, capped at
/// `restart.max_delay`. `exponent` counts consecutive failures from 0. The defaults give 10, 20,
/// 40, 80, 160, then 300 s.
pub fn restart_delay(restart: RestartSpec, exponent: u32) -> Millis {
    // Clamp the backoff exponent so that the shift cannot overflow, however many failures there
    // were.
    let factor = 1_u64 << exponent.min(32);
    Millis(restart.delay.0.saturating_mul(factor).min(restart.max_delay.0))
}

/// Returns the delay before container removals are retried, after `rounds` rounds in which every
/// pending removal failed: 10, 20, 40, 80, 160, then 300 s.
pub fn removal_delay(rounds: usize) -> Millis {
    let factor = 1_u64 << rounds.saturating_sub(1).min(32);
    Millis((limits::KILL_RETRY_MS * factor).min(limits::RESTART_MAX_DELAY_MS))
}

/// Returns the delay before the next attempt after `attempts` failed updates: 5, 10, 20, 40, then
/// 60 minutes. Engine migration uses the same delays, because each attempt also stops running
/// containers.
pub fn update_delay(attempts: u32) -> Millis {
    let waits = limits::UPDATE_RETRY_DELAYS_MS;
    let n = usize::try_from(attempts.saturating_sub(1)).unwrap_or(usize::MAX);
    Millis(waits[n.min(waits.len() - 1)])
}

/// Moves a retry earlier by a pseudo-random part of its delay, so that devices whose pulls failed
/// together do not return to the registry together. The workload's UID is random and differs
/// between devices, so it serves as the seed.
pub fn with_jitter(retry_at: BootInstant, now: BootInstant, uid: &Uid) -> BootInstant {
    let range_ms = retry_at.since(now).0 / 100 * limits::PULL_JITTER_PERCENT;
    retry_at - Millis(FxBuildHasher.hash_one((uid.as_str(), now.0)) % (range_ms + 1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::spec::RestartPolicy;

    #[test]
    fn restart_delay_doubles_until_it_reaches_the_cap() {
        let restart = RestartSpec {
            policy: RestartPolicy::Always,
            delay: Millis(limits::RESTART_DELAY_MS),
            ..RestartSpec::default()
        };
        let seconds: Vec<u64> = (0..8).map(|n| restart_delay(restart, n).0 / 1_000).collect();
        assert_eq!(seconds, [10, 20, 40, 80, 160, 300, 300, 300]);
        assert_eq!(restart_delay(restart, u32::MAX), Millis(300_000));
    }
}
