//! Pauses the fake engine at a chosen request, so that a test can kill the agent exactly there.

/// Whether the fake engine pauses before or after executing the request that the test chose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The fake engine pauses without executing the chosen request.
    Before,
    /// The fake engine executes the chosen request, and then pauses without sending a response.
    After,
}

/// Counts the fake engine's requests down to one that the test chose, and then pauses all
/// connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Breakpoint {
    /// The fake engine is not set to pause at any request.
    #[default]
    None,
    /// The number of requests that the fake engine still serves before it pauses.
    Set(usize, Side),
    /// The fake engine has paused at the chosen request, and no requests or events get through.
    Hit,
}

impl Breakpoint {
    /// Counts down to the request at which the test asked the fake engine to pause, and returns how
    /// to handle the incoming request.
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

/// How the fake engine handles a request, depending on whether the test asked it to pause there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disposition {
    /// The fake engine executes the request and responds.
    Normal,
    /// The fake engine executes the request and then pauses without responding.
    ExecuteThenPause,
    /// The fake engine pauses without executing the request or responding.
    Pause,
}
