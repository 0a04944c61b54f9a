//! The terminal that a person sits at.

use std::io;
use std::os::fd::AsFd;

use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};

use super::raw;

/// Its columns and rows; `None`: there is none, or it does not know.
pub fn size() -> Option<(u16, u16)> {
    let size = raw::terminal_size(io::stdout().as_fd());
    let size = size.or_else(|| raw::terminal_size(io::stdin().as_fd()));
    size.filter(|(columns, rows)| *columns > 0 && *rows > 0)
}

/// As long as this is held, each key is handed on as it is typed, Ctrl-C too.
#[derive(Debug)]
pub struct RawMode(Termios);

impl RawMode {
    /// Begins that; `None`: standard input is no terminal.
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
        // Fails only with a terminal that is gone.
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &self.0);
    }
}
