//! Pauses the fake engine at a chosen request, so that a test can kill the agent exactly there.

/// Whether the fake engine pauses before or after executing the request at the breakpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The request is never executed.
    Before,
    /// The request is executed, but no response is sent.
    After,
}

/// Counts requests down to a chosen one, and then pauses all connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Breakpoint {
    /// No breakpoint is set.
    #[default]
    None,
    /// The breakpoint triggers after this many more requests have passed.
    Set(usize, Side),
    /// The breakpoint has triggered, and no requests or events get through.
    Hit,
}

impl Breakpoint {
    /// Counts an incoming request and returns how to handle it.
    pub fn on_request(&mut self) -> Disposition {
        match *self {
            Self::None => Disposition::Normal,
            Self::Hit => Disposition::Pause,
            Self::Set(0, side) => {
                *self = Self::Hit;
                match side {
                    Side::Before => Disposition::Pause,
                    Side::After => Disposition::ExecuteThenPause,
                }
            }
            Self::Set(remaining, side) => {
                *self = Self::Set(remaining - 1, side);
                Disposition::Normal
            }
        }
    }
}

/// How the fake engine handles a request, as decided by the breakpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disposition {
    /// The request is executed and gets a response.
    Normal,
    /// The request is executed but gets no response.
    ExecuteThenPause,
    /// The request is not executed and gets no response.
    Pause,
}
