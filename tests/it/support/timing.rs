//! Shortened intervals and timeouts for agents under test, and the real-time mode that turns the
//! shortening off.
//!
//! A test shortens only the periods that it has to wait for. If a timeout must not expire during
//! the test, the test sets it to [`NEVER`]. `scripts/test.sh --full` sets `BARGEE_TEST_REAL_TIME`,
//! which keeps the production values and also checks the promised upper bounds on wall time.

use std::env;
use std::env::consts::ARCH;
use std::path::Path;
use std::time::Duration;

use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use bargee::testkit::timing::without_shortened_periods;

/// A short value for an agent interval or timeout that a test has to wait for.
pub const SHORT: Millis = Millis(500);

/// A value for an agent interval or timeout that is too long to elapse during a test.
pub const NEVER: Millis = Millis::seconds(3_600);

/// Returns true if agents run with the production intervals and timeouts instead of shortened ones.
pub fn is_real_time() -> bool {
    env::var_os("BARGEE_TEST_REAL_TIME").is_some()
}

/// Returns the intervals and timeouts that an agent runs with when its test asks for `requested`.
pub fn effective(requested: Timing) -> Timing {
    if is_real_time() { without_shortened_periods(requested) } else { requested }
}

/// Returns the path of libfaketime, which shifts the wall clock of a process that preloads it.
pub fn faketime_library() -> String {
    let library = format!("/usr/lib/{ARCH}-linux-gnu/faketime/libfaketimeMT.so.1");
    assert!(Path::new(&library).exists(), "install the package faketime");
    library
}

/// Asserts an upper bound on wall time, but only if `BARGEE_TEST_REAL_TIME` is set: a loaded
/// machine can exceed any bound, and the default test run must pass there too.
#[track_caller]
pub fn assert_within(what: &str, took: Duration, limit: Duration) {
    assert!(took < limit || !is_real_time(), "{what} took {took:?}; the limit is {limit:?}");
}
