//! A clock that only the test advances, and seeded random numbers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::cluster::Platform;
use crate::domain::time::{BootInstant, Millis, Now};

/// The wall clock when the boot clock is zero.
const BOOT_WALL_MS: u64 = 1_700_000_000_000;

/// A [`Platform`] whose `sleep` advances the clock instead of blocking. Clones share the clock and
/// the sequence of random numbers.
#[derive(Clone)]
pub struct FakePlatform {
    clock: Arc<Mutex<Clock>>,
    seed: u64,
    draws: Arc<AtomicU64>,
}

#[derive(Default)]
struct Clock {
    now: BootInstant,
    /// How far the wall clock has been set forward.
    wall_jump: Millis,
    observers: Vec<Box<dyn Fn(BootInstant) + Send>>,
}

impl FakePlatform {
    /// Creates a platform whose boot clock is at zero.
    pub fn new(seed: u64) -> Self {
        Self { clock: Arc::default(), seed, draws: Arc::default() }
    }

    /// Returns a platform that shares this clock, but has a separate random sequence from `seed`.
    pub fn fork(&self, seed: u64) -> Self {
        Self { clock: Arc::clone(&self.clock), seed, draws: Arc::default() }
    }

    /// Advances the clock by `duration`.
    pub fn advance(&self, duration: Millis) {
        self.advance_to(self.now().instant + duration);
    }

    /// Advances the clock to `instant`, unless it is already later.
    pub fn advance_to(&self, instant: BootInstant) {
        let mut clock = self.clock.lock();
        clock.now = clock.now.max(instant);
        for observer in &clock.observers {
            observer(clock.now);
        }
    }

    /// Sets the wall clock forward by `jump`, and leaves the boot clock as it is.
    pub fn jump_wall_clock(&self, jump: Millis) {
        self.clock.lock().wall_jump.0 += jump.0;
    }

    /// Calls `observer` with the time, now and whenever the clock advances. The clock is locked
    /// during the call.
    pub(super) fn observe(&self, observer: impl Fn(BootInstant) + Send + 'static) {
        let mut clock = self.clock.lock();
        observer(clock.now);
        clock.observers.push(Box::new(observer));
    }
}

impl Platform for FakePlatform {
    fn now(&self) -> Now {
        let Clock { now: instant, wall_jump, .. } = *self.clock.lock();
        Now { instant, wall_ms: (BOOT_WALL_MS + wall_jump.0).saturating_add(instant.0) }
    }

    fn random(&self) -> [u8; 16] {
        let draw = self.draws.fetch_add(1, Ordering::Relaxed);
        let digest = Sha256::digest([self.seed.to_be_bytes(), draw.to_be_bytes()].concat());
        std::array::from_fn(|index| digest[index])
    }

    fn sleep(&self, duration: Millis) {
        self.advance(duration);
    }
}
