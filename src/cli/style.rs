//! Colors for terminal output. [`Io`](super::Io) knows which [`Style`] each output stream has.

use super::text::sanitize;

/// A text color. `Plain` leaves the terminal's default color.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Color {
    Plain,
    Red,
    Green,
    Yellow,
}

/// Whether an output stream shows colors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Style {
    /// The output contains no escape sequences.
    Plain,
    /// The output may contain ANSI color sequences.
    Colored,
}

impl Style {
    /// Returns `text` as one line with its control characters replaced, and in `color` if the
    /// stream shows colors. Print the result with `Io::print`, because `Io::println` would replace
    /// the color sequences too.
    pub(crate) fn paint(self, color: Color, text: &str) -> String {
        let text = sanitize(text);
        let code = match (self, color) {
            (Self::Plain, _) | (_, Color::Plain) => return text,
            (_, Color::Red) => 31,
            (_, Color::Green) => 32,
            (_, Color::Yellow) => 33,
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}
