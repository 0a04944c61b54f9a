//! A request at which the engine stands still, so that a test can end the agent right there.

/// Which side of the engine's work on the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The request never reaches the engine.
    Before,
    /// It is carried out, and nobody reads the answer.
    After,
}

/// Waits for a request, and then holds all connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Breakpoint {
    /// There is none.
    #[default]
    None,
    /// It springs at the request after so many others.
    Set(usize, Side),
    /// It sprang: nothing goes in or out.
    Hit,
}

impl Breakpoint {
    /// A request came. Whether it goes in, and what becomes of it then.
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

/// What becomes of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disposition {
    /// It is carried out and answered.
    Normal,
    /// It is carried out and not answered.
    ExecuteThenPause,
    /// Neither.
    Pause,
}
