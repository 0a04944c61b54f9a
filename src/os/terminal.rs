//! Queries the size of the user's terminal and switches its mode.

use std::io;
use std::os::fd::AsFd;

use nix::sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};

use super::ffi;

/// Returns the terminal's size as columns and rows, or `None` if there is no terminal or its size
/// is unknown.
pub fn size() -> Option<(u16, u16)> {
    let size = ffi::terminal_size(io::stdout().as_fd());
    let size = size.or_else(|| ffi::terminal_size(io::stdin().as_fd()));
    size.filter(|(columns, rows)| *columns > 0 && *rows > 0)
}

/// A guard that keeps the terminal in another mode. Dropping it restores the previous settings. The
/// constructors return `None` if standard input is not a terminal.
#[derive(Debug)]
pub struct TerminalMode(Termios);

impl TerminalMode {
    /// Switches to raw mode, in which every key, including Ctrl-C, is passed on as it is typed.
    pub fn raw() -> Option<Self> {
        Self::change(cfmakeraw)
    }

    /// Hides what the user types.
    pub fn without_echo() -> Option<Self> {
        Self::change(|settings| settings.local_flags.remove(LocalFlags::ECHO))
    }

    fn change(edit: impl FnOnce(&mut Termios)) -> Option<Self> {
        let original = tcgetattr(io::stdin()).ok()?;
        let mut changed = original.clone();
        edit(&mut changed);
        tcsetattr(io::stdin(), SetArg::TCSADRAIN, &changed).ok()?;
        Some(Self(original))
    }
}

impl Drop for TerminalMode {
    fn drop(&mut self) {
        // Restoring the terminal settings fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &self.0);
    }
}
