//! The number of short runs and failed starts in a row gives a delay.

use super::declared::RestartSpec;
use super::time::Millis;
use crate::limits;

/// The delay after the `streak`-th failure in a row, counted from 0: `delay` doubled each time, at
/// most `max_delay`. With the defaults 10, 20, 40, 80, 160, then 300 s.
pub fn restart_delay(restart: RestartSpec, exponent: u32) -> Millis {
    // The exponent is clamped before the power is taken, so that no streak can overflow.
    let factor = 1_u64 << exponent.min(32);
    Millis(restart.delay.0.saturating_mul(factor).min(restart.max_delay.0))
}

/// The delay after all that are to go were tried, and failed to go, `rounds` times: 10, 20, 40, 80,
/// 160, then 300 s.
pub fn removal_delay(rounds: usize) -> Millis {
    let factor = 1_u64 << rounds.saturating_sub(1).min(32);
    Millis((limits::KILL_RETRY_MS * factor).min(limits::RESTART_MAX_DELAY_MS))
}

/// The delay after the `tries`-th failure of an update, or of a change of the engine, for which all
/// is stopped as well: 5, 10, 20, 40, then 60 minutes.
pub fn update_delay(attempts: u32) -> Millis {
    let waits = limits::UPDATE_RETRY_DELAYS_MS;
    let n = usize::try_from(attempts.saturating_sub(1)).unwrap_or(usize::MAX);
    Millis(waits[n.min(waits.len() - 1)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::declared::RestartPolicy;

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
