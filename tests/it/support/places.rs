//! A bound on what is done at the same time: most of what a test of a crash does is to wait, and
//! for the rest there are few processors.

use std::time::Duration;

use bargee::api::wire::Workload;
use parking_lot::{Condvar, Mutex};

use super::at_rest::{Scene, Wanted, until_at_rest};
use super::pause;

/// Between two looks of those who only wait, since many do at the same time.
const BETWEEN_LOOKS: Duration = Duration::from_secs(1);

/// Places for those who are at work. Who only waits gives up its place.
#[derive(Debug)]
pub struct Places {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    free: usize,
    /// Those who waited and want to go on. They come first, so that few are half done.
    coming_back: usize,
}

impl Places {
    /// So many.
    pub const fn new(places: usize) -> Self {
        let state = State { free: places, coming_back: 0 };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Waits for a place.
    pub fn take(&self) -> Place<'_> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.free == 0 || state.coming_back > 0);
        state.free -= 1;
        Place { places: self, is_held: true }
    }
}

/// It is free again when this is dropped.
#[derive(Debug)]
pub struct Place<'a> {
    places: &'a Places,
    is_held: bool,
}

impl Place<'_> {
    /// Gives it up for the time being.
    fn leave(&mut self) {
        if self.is_held {
            self.is_held = false;
            self.places.state.lock().free += 1;
            self.places.changed.notify_all();
        }
    }

    /// Gives it up if there is nothing to do at the moment: for 30 s until an update has proved
    /// itself, or for 20 s until what may still be made late was looked for once more. Who has none
    /// looks again a little later only.
    pub fn leave_if_waiting(&mut self, scene: &Scene) {
        let is_on_probation = |one: &Workload| one.state_info.contains("has to run for");
        let is_late = scene.unrest.is_empty() && !scene.journal.is_empty();
        if is_late || scene.workloads.iter().any(is_on_probation) {
            self.leave();
        }
        if !self.is_held {
            pause(BETWEEN_LOOKS);
        }
    }

    /// Waits until it has one again.
    pub fn come_back(&mut self) {
        if !self.is_held {
            let mut state = self.places.state.lock();
            state.coming_back += 1;
            self.places.changed.wait_while(&mut state, |state| state.free == 0);
            state.coming_back -= 1;
            state.free -= 1;
            self.is_held = true;
            self.places.changed.notify_all();
        }
    }

    /// Looks until everything is at rest, as [`until_at_rest`] does.
    pub fn until_at_rest(
        &mut self,
        wanted: &[Wanted],
        mut look: impl FnMut() -> Option<Scene>,
    ) -> Scene {
        until_at_rest(wanted, || {
            let scene = look()?;
            self.leave_if_waiting(&scene);
            Some(scene)
        });
        self.come_back();
        // What was seen may be old by now.
        until_at_rest(wanted, look)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}
