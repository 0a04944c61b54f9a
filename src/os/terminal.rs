//! Queries the size of the user's terminal and switches it to raw mode.

use std::io;
use std::os::fd::AsFd;

use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};

use super::ffi;

/// Returns the terminal's size as columns and rows, or `None` if there is no terminal or its size
/// is unknown.
pub fn size() -> Option<(u16, u16)> {
    let size = ffi::terminal_size(io::stdout().as_fd());
    let size = size.or_else(|| ffi::terminal_size(io::stdin().as_fd()));
    size.filter(|(columns, rows)| *columns > 0 && *rows > 0)
}

/// A guard that keeps the terminal in raw mode, in which every key, including Ctrl-C, is passed on
/// as it is typed. Dropping the guard restores the previous settings.
#[derive(Debug)]
pub struct RawMode(Termios);

impl RawMode {
    /// Switches the terminal to raw mode. Returns `None` if standard input is not a terminal.
    pub fn enable() -> Option<Self> {
        let original = tcgetattr(io::stdin()).ok()?;
        let mut raw = original.clone();
        cfmakeraw(&mut raw);
        tcsetattr(io::stdin(), SetArg::TCSADRAIN, &raw).ok()?;
        Some(Self(original))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Restoring the terminal settings fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &self.0);
    }
}
