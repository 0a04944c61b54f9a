//! What a container, or a command in it, writes and is given, piece by piece.

/// The next thing that is known of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// It wrote this to its standard output.
    Out(Vec<u8>),
    /// It wrote this to its standard error; or it could not be begun, and this is why.
    Err(Vec<u8>),
    /// It ended with this exit code. As in shells, 127: there is no such command, 126: it cannot be
    /// run, 128 and more: a signal ended it.
    Exited(i32),
}

/// The size of a terminal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    /// Characters in a line.
    pub columns: u16,
    /// Lines.
    pub rows: u16,
}

/// What a command has beside its outputs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Attach {
    /// A standard input.
    pub has_input: bool,
    /// A terminal, through which both outputs come as one.
    pub terminal: Option<Size>,
}

/// The next thing that a command is given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// This, for its standard input.
    Bytes(Vec<u8>),
    /// The end of that.
    End,
    /// Another size of its terminal.
    Resized(Size),
}

/// The next thing in the log of a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogItem {
    /// A line, or a part of a long one, and its time in unix nanoseconds; 0: that is not known.
    Text(u64, Vec<u8>),
    /// The log was rotated faster than it was read.
    Gap,
    /// What follows may have come before.
    PossibleDuplicates,
}
