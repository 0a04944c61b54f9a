//! Quiesce: a temporary pause of reconciliation while an operator works on the device or the engine
//! is being changed.

use crate::domain::ids::BootId;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;

/// The start and end of a pause of reconciliation. It is persisted, but ends when the device
/// reboots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Quiesce {
    /// The ID of the device boot in which reconciliation was paused. The pause's start and end
    /// times are only valid within that boot.
    pub boot: BootId,
    /// When reconciliation was paused.
    pub since: BootInstant,
    /// When the pause of reconciliation expires.
    pub until: BootInstant,
}

impl Quiesce {
    /// Returns a pause of reconciliation that lasts for `duration` from now. If a pause is already
    /// active, its start time is kept.
    pub fn begin(before: Option<&Self>, duration: Millis, context: Context) -> Self {
        let now = context.now.instant;
        let since = before.map_or(now, |before| before.since);
        Self { boot: context.boot.clone(), since, until: now + duration }
    }

    /// Returns true if the pause of reconciliation has expired or the device has rebooted since it
    /// began.
    pub fn is_expired(&self, context: Context) -> bool {
        self.boot != *context.boot || self.until <= context.now.instant
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::time::Now;

    #[test]
    fn expires_at_its_deadline_or_on_reboot() {
        let (boot, other) = (BootId::new("a"), BootId::new("b"));
        let timing = &crate::domain::timing::Timing::DEFAULT;
        let at = |boot, ms| Context {
            now: Now { instant: BootInstant(ms), wall_ms: 0 },
            boot,
            timing,
            engine: Default::default(),
        };
        let first = Quiesce::begin(None, Millis(500), at(&boot, 1_000));
        assert!(!first.is_expired(at(&boot, 1_499)) && first.is_expired(at(&boot, 1_500)));
        assert!(first.is_expired(at(&other, 1_000)));
        let second = Quiesce::begin(Some(&first), Millis(100), at(&boot, 1_200));
        assert_eq!((second.since, second.until), (BootInstant(1_000), BootInstant(1_300)));
    }
}
