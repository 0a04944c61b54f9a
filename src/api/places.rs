//! How much may be under way at a time, and for whom: nobody can take the places of somebody who
//! may do more.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::access::{Caller, Rights, Side};
use super::reply::{ApiError, Code};
use super::route::Action;
use crate::limits;

/// Places of one kind.
#[derive(Debug)]
struct Places {
    taken: Arc<AtomicUsize>,
    most: usize,
    /// What takes them, and what to do when all are taken.
    words: (&'static str, &'static str),
}

/// One place, given back when it is dropped.
#[derive(Debug)]
pub struct Place(Arc<AtomicUsize>);

impl Places {
    fn new(most: usize, words: (&'static str, &'static str)) -> Self {
        Self { taken: Arc::default(), most, words }
    }

    fn take(&self) -> Result<Place, ApiError> {
        let count = |open| (open < self.most).then_some(open + 1);
        match self.taken.fetch_update(Ordering::AcqRel, Ordering::Acquire, count) {
            Ok(_) => Ok(Place(Arc::clone(&self.taken))),
            Err(open) => {
                let (what, remedy) = self.words;
                let text = format!("{open} {what}, which is the most; {remedy}");
                Err(ApiError::new(Code::Unavailable, text))
            }
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// All places there are. Each stands for a thread.
#[derive(Debug)]
pub struct AllPlaces {
    local: Places,
    full: Places,
    readers: Places,
    public: Places,
    streams: Places,
    reader_streams: Places,
    waits: Places,
}

impl Default for AllPlaces {
    fn default() -> Self {
        let requests = |most| Places::new(most, ("requests are under way", "try again"));
        let streams = |most, what| Places::new(most, (what, "end one"));
        Self {
            local: requests(limits::LOCAL_REQUESTS),
            full: requests(limits::FULL_REQUESTS),
            readers: requests(limits::READER_REQUESTS),
            public: requests(limits::PUBLIC_REQUESTS),
            streams: streams(limits::STREAMS, "logs, event streams and commands are open"),
            reader_streams: streams(limits::READER_STREAMS, "streams of read-only tokens are open"),
            waits: streams(limits::WAITS, "wait for the end of a workload"),
        }
    }
}

impl AllPlaces {
    /// Takes what `caller` needs for `action`.
    ///
    /// # Errors
    /// All are taken.
    pub fn take(&self, caller: &Caller, action: Option<&Action>) -> Result<Vec<Place>, ApiError> {
        let kinds: &[&Places] = match (action, caller.rights) {
            (Some(Action::Output(..)), _) => &[&self.waits],
            (Some(action), Rights::Full) if action.is_stream() => &[&self.streams],
            (Some(action), _) if action.is_stream() => &[&self.reader_streams, &self.streams],
            (_, Rights::Full) if caller.side == Side::Local => &[&self.local],
            (_, Rights::Full) => &[&self.full],
            (_, Rights::Read) => &[&self.readers],
            (_, Rights::None) => &[&self.public],
        };
        kinds.iter().map(|kind| kind.take()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::route::EventsSince;

    #[test]
    fn who_may_only_read_leaves_places_for_who_may_do_all() {
        let places = AllPlaces::default();
        let events = Action::Events(EventsSince { since: 0, follow: true });
        let all = |rights, side, action| {
            let caller = Caller { rights, side, token: None };
            std::iter::from_fn(|| places.take(&caller, action).ok()).collect::<Vec<_>>()
        };
        let mut held = vec![
            all(Rights::None, Side::Network, None),
            all(Rights::Read, Side::Network, None),
            all(Rights::Full, Side::Network, None),
            all(Rights::Full, Side::Local, None),
            all(Rights::Read, Side::Network, Some(&events)),
            all(Rights::Full, Side::Local, Some(&events)),
        ];
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [4, 8, 16, 64, 4, 12]);
        held.clear();
        assert_eq!(all(Rights::Full, Side::Local, Some(&events)).len(), limits::STREAMS);
    }
}
