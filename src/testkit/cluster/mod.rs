//! An in-memory cluster store, a fake clock and seeded random numbers for tests and the simulator.
//! They are deterministic and start no threads.

mod hooked_store;
mod memory_store;
mod platform;

pub use hooked_store::{Call, HookedStore, Phase};
pub use memory_store::{Backup, MemoryStore};
pub use platform::FakePlatform;
