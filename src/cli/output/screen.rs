//! Shows output that a command keeps up to date, such as that of `bargee ps --watch`.

use crate::cli::error::Result;
use crate::cli::io::Io;

/// Moves the cursor to the top left corner and erases everything below it.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Remembers the text last shown by a command such as `bargee ps --watch`. Unchanged text is not
/// redrawn, because the user may be on a slow connection.
#[derive(Default)]
pub(crate) struct Screen {
    shown: String,
}

impl Screen {
    /// Replaces the terminal's content with `text`. In a pipe or on a dumb terminal, appends `text`
    /// after an empty line instead.
    pub(crate) fn show(&mut self, io: &mut Io, text: String) -> Result {
        if text == self.shown {
            return Ok(());
        }
        let separator = match io.stdout_width.is_some() && io.has_ansi_terminal() {
            true => CLEAR,
            false if self.shown.is_empty() => "",
            false => "\n",
        };
        self.shown = text;
        io.print(&format!("{separator}{}", self.shown))
    }
}
