//! Spawns named threads, so that tools such as `top` and debuggers show what each thread is for.

use std::io;
use std::thread::{Builder, JoinHandle, Scope};
use std::time::Duration;

use crossbeam_channel::never;

use super::clock;
use crate::limits::THREAD_STACK_BYTES;

/// Spawns a named thread. Panics are not caught: they end the thread and are reported through its
/// join handle. The kernel shows only the first 15 bytes of `name`.
pub fn spawn<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Builder::new().name(name.to_owned()).stack_size(THREAD_STACK_BYTES).spawn(run)
}

/// Like [`spawn`], for a thread that borrows from its caller and is joined at the end of `scope`.
pub fn spawn_scoped<'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: &str,
    run: impl FnOnce() + Send + 'scope,
) -> io::Result<()> {
    let builder = Builder::new().name(name.to_owned()).stack_size(THREAD_STACK_BYTES);
    builder.spawn_scoped(scope, run).map(drop)
}

/// Joins `thread`, waiting at most until `deadline_ms` on the boot clock. Returns the handle as the
/// error if the thread is still running by then.
pub fn join_until<T>(thread: JoinHandle<T>, deadline_ms: u64) -> Result<(), JoinHandle<T>> {
    // The standard library cannot join a thread with a timeout. Polling is acceptable because
    // threads are only joined this way at shutdown.
    while !thread.is_finished() {
        if clock::boot_ms() >= deadline_ms {
            return Err(thread);
        }
        let _ = never::<()>().recv_timeout(Duration::from_millis(5));
    }
    if thread.join().is_err() {
        log::error!("bug: a thread panicked");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spawned_thread_has_given_name() {
        let thread = spawn("api-1", || std::thread::current().name().map(str::to_owned)).unwrap();
        assert_eq!(thread.join().unwrap().as_deref(), Some("api-1"));
    }
}
