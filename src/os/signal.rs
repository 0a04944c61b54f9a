//! Delivers Unix signals through channels and callbacks, so that ordinary threads can wait for
//! them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crossbeam_channel::{Receiver, bounded};
pub use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH};
use signal_hook::flag;
use signal_hook::iterator::Signals;

use super::thread;

/// Installs signal handlers and returns two channels: one for `stop_signals`, and one for SIGHUP.
/// Each holds at most one unread signal.
pub fn stop_and_reload_signals(stop_signals: &[i32]) -> io::Result<(Receiver<i32>, Receiver<i32>)> {
    let ((stop, stops), (reload, reloads)) = (bounded(1), bounded(1));
    on(&[stop_signals, &[SIGHUP]].concat(), move |signal| {
        let _ = if signal == SIGHUP { &reload } else { &stop }.try_send(signal);
    })?;
    Ok((stops, reloads))
}

/// Calls `handler` on a dedicated thread whenever the process receives one of `signals`. Fails if
/// the signal handlers or the thread cannot be set up.
pub fn on(signals: &[i32], handler: impl Fn(i32) + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new(signals)?;
    thread::spawn("signals", move || signals.forever().for_each(handler)).map(drop)
}

/// Ends the process as `signal` would without a handler.
pub fn terminate_by(signal: i32) {
    let _ = signal_hook::low_level::emulate_default_handler(signal);
}

/// Returns a channel that receives the first SIGTERM or SIGINT, for a program that has to clean up
/// before it exits. A second signal terminates the process as if no handler were installed.
pub fn first_stop_signal() -> io::Result<Receiver<i32>> {
    let caught = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        flag::register_conditional_default(signal, Arc::clone(&caught))?;
        flag::register(signal, Arc::clone(&caught))?;
    }
    let (sender, receiver) = bounded(1);
    on(&[SIGTERM, SIGINT], move |signal| {
        let _ = sender.try_send(signal);
    })?;
    Ok(receiver)
}
