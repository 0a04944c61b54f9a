//! Signals as values to wait for.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crossbeam_channel::{Receiver, bounded};
pub use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM, SIGWINCH};
use signal_hook::flag;
use signal_hook::iterator::Signals;

use super::thread;

/// A channel that gets the number of each SIGTERM and SIGINT from now on. More than one that waits
/// unread is dropped.
///
/// # Errors
/// The handlers could not be set.
pub fn stop_signals() -> io::Result<Receiver<i32>> {
    let (sender, receiver) = bounded(1);
    // A second signal while the first is handled changes nothing.
    on(&[SIGTERM, SIGINT], move |signal| {
        let _ = sender.try_send(signal);
    })?;
    Ok(receiver)
}

/// The same, and another channel for SIGHUP.
///
/// # Errors
/// As for [`stop_signals`].
pub fn stop_and_reload_signals() -> io::Result<(Receiver<i32>, Receiver<i32>)> {
    let ((stop, stops), (reload, reloads)) = (bounded(1), bounded(1));
    on(&[SIGTERM, SIGINT, SIGHUP], move |signal| {
        let _ = if signal == SIGHUP { &reload } else { &stop }.try_send(signal);
    })?;
    Ok((stops, reloads))
}

/// Has `act` called with each of these signals from now on, on a thread of its own.
///
/// # Errors
/// As for [`stop_signals`].
pub fn on(signals: &[i32], handler: impl Fn(i32) + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new(signals)?;
    thread::spawn("signals", move || signals.forever().for_each(handler)).map(drop)
}

/// As [`stop_signals`], for whoever has one thing to do before it ends: a second signal ends the
/// process as if nobody caught it.
///
/// # Errors
/// As for [`stop_signals`].
pub fn first_stop_signal() -> io::Result<Receiver<i32>> {
    let caught = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        flag::register_conditional_default(signal, Arc::clone(&caught))?;
        flag::register(signal, Arc::clone(&caught))?;
    }
    stop_signals()
}
