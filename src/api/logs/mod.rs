//! The log of a workload. Followed, it goes on over restarts of the container and of the engine,
//! and into the container that comes next; no line comes twice, and where some may be missing, a
//! line of bargee's says so.

mod place;

use std::io;
use std::time::Duration;

use self::place::{Mark, Marks};
use super::backend::{Entries, LogPart};
use super::reply::{ApiError, Code};
use super::route::LogsOf;
use super::select::select;
use super::stream::{Body, Call, Ended};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::{ContainerId, Uid};
use crate::domain::output::Logged;
use crate::domain::time::rfc3339;
use crate::domain::view::{State, View};
use crate::limits::{EXEC_TICK_MS, LOG_CHUNK_BYTES, LOG_PLACES, LOG_TRIES};

const TEXT: &str = "text/plain; charset=utf-8";
const ROTATED: &str = "lines may be missing here: the log was rotated before they were read";
const REMOVED: &str = "lines may be missing here: the container was removed before they were read";

/// Sends the log that `of` names.
///
/// # Errors
/// There is no such workload, it has no log, and the engine's.
pub(super) fn send(call: &Call, of: &LogsOf) -> Result<(), ApiError> {
    // Before the view, so that no container is between the two.
    let since = call.backend().last_transition();
    let view = select(&call.backend().workloads(), &of.name)?.clone();
    if of.follow && (view.container.is_some() || !is_over(&view)) {
        call.send(TEXT, |body| {
            let (printer, places) = (Printer::new(body, of), Vec::new());
            let failed = view.failed_update.as_ref().map(|(generation, _)| *generation);
            Follower { call, printer, tail: of.tail, places, since, failed }.follow(&view.uid)
        });
        return Ok(());
    }
    let Some(container) = &view.container else {
        let message = format!("{} has no container, so it has no log yet", view.declared.key);
        return Err(ApiError::new(Code::Conflict, message));
    };
    let part = LogPart { follow: false, tail: of.tail };
    let mut entries = call.backend().logs(container, part, &call.line.over)?;
    call.send(TEXT, |body| {
        let mut printer = Printer::new(body, of);
        let printed = entries
            .try_for_each(|entry| call.expect_wanted().and_then(|()| printer.print(&entry?)));
        printer.flush().and(printed)
    });
    Ok(())
}

/// Nothing more will be written unless somebody asks for it.
fn is_over(view: &View) -> bool {
    match view.state {
        State::SucceededOk | State::StoppedOk | State::FailedLost => true,
        State::FailedExecFailed => view.next_attempt.is_none() && view.pid == 0,
        _ => false,
    }
}

/// Turns lines into text.
struct Printer<'a> {
    body: &'a Body<'a>,
    of: &'a LogsOf,
    waiting: Vec<u8>,
    /// The last line has no end yet.
    is_open: bool,
}

impl<'a> Printer<'a> {
    fn new(body: &'a Body<'a>, of: &'a LogsOf) -> Self {
        Self { body, of, waiting: Vec::new(), is_open: false }
    }

    fn print(&mut self, entry: &Logged) -> Result<(), Ended> {
        let (at_ns, text) = match entry {
            Logged::Text(at_ns, text) => (at_ns, text),
            Logged::Gap => return self.note(ROTATED),
            Logged::Doubt => return Ok(()),
        };
        if self.of.since_ms.is_some_and(|since| *at_ns != 0 && at_ns / 1_000_000 < since) {
            return Ok(());
        }
        if self.of.timestamps && !self.is_open {
            self.waiting.extend(rfc3339::exact(*at_ns).bytes().chain([b' ']));
        }
        self.waiting.extend_from_slice(text);
        self.is_open = text.last().map_or(self.is_open, |last| *last != b'\n');
        if self.of.follow || self.waiting.len() >= LOG_CHUNK_BYTES { self.flush() } else { Ok(()) }
    }

    /// A line of bargee's own.
    fn note(&mut self, text: &str) -> Result<(), Ended> {
        let end = if std::mem::take(&mut self.is_open) { "\n" } else { "" };
        self.waiting.extend(format!("{end}[bargee: {text}]\n").bytes());
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Ended> {
        self.body.piece(&std::mem::take(&mut self.waiting))
    }
}

/// How far the log of one container was read.
struct Place {
    container: ContainerId,
    /// What was declared when it was first seen.
    generation: u64,
    /// The last line that was.
    last: Option<Mark>,
    /// The run, by its start and the restarts before it, whose end that was.
    read_to: Option<(u64, u64)>,
}

struct Follower<'a> {
    call: &'a Call<'a>,
    printer: Printer<'a>,
    /// For the first container, until it is opened.
    tail: Option<u64>,
    /// The present container last. An update that fails returns to one before it.
    places: Vec<Place>,
    /// The last transition that was looked at.
    since: u64,
    /// The last generation whose failure was looked at.
    failed: Option<u64>,
}

/// What came of one reading: it came to the end of the log, or why not.
type Reading = Result<(), Fault>;

impl Follower<'_> {
    fn follow(&mut self, uid: &Uid) -> Result<(), Ended> {
        // Readings in a row that brought nothing, those of them that failed, and ticks to the next.
        let (mut idle, mut failed, mut rest) = (0_u32, 0, 0_u32);
        let mut wait = Duration::ZERO;
        loop {
            self.call.expect_wanted()?;
            self.read_passed(
                uid,
                std::mem::replace(&mut wait, Duration::from_millis(EXEC_TICK_MS)),
            )?;
            let Some(view) = self.call.backend().workload(uid) else { return self.finish() };
            if let Some(container) = &view.container {
                self.turn_to(container, view.generation)?;
            }
            self.tell_failed(&view)?;
            let run = Some((view.started_at_ms, view.restart_count));
            let place = self.places.last().filter(|_| view.container.is_some());
            // What is said to run has more to say, whatever the end of its log meant.
            let Some(place) = place.filter(|place| place.read_to != run || view.pid != 0) else {
                if is_over(&view) {
                    return self.finish();
                }
                continue;
            };
            // Another run may be short.
            rest = if place.read_to != run && failed == 0 { 0 } else { rest };
            if rest > 0 || !self.call.backend().status().engine_up {
                rest = rest.saturating_sub(1);
                continue;
            }
            let before = place.last;
            // A followed log may be quiet for ever, while a failed update has lines to be told.
            let reading = self.read(!view.awaits_output)?;
            let Some(place) = self.places.last_mut() else { continue };
            (idle, failed) = if place.last == before { (idle + 1, failed) } else { (0, 0) };
            rest = 1 << idle.min(4);
            match reading {
                Ok(()) => (place.read_to, failed) = (run, 0),
                // Which one follows is about to be told.
                Err(fault) if fault.kind == FaultKind::NoContainer => {
                    if std::mem::replace(&mut place.read_to, run).is_none() {
                        self.printer.note(REMOVED)?;
                    }
                }
                Err(fault) if failed + 1 >= LOG_TRIES => {
                    self.printer.note(&format!("the log cannot be read: {fault}"))?;
                    return Err(io::Error::other(fault).into());
                }
                Err(_) => (place.read_to, failed) = (None, failed + 1),
            }
        }
    }

    /// Waits for transitions, and reads the containers that came and went since the last look.
    fn read_passed(&mut self, uid: &Uid, wait: Duration) -> Result<(), Ended> {
        for (seq, one) in self.call.backend().transitions(self.since, wait) {
            self.since = seq;
            let ran = one.uid == *uid && one.to == State::RunningOk;
            let is_new = |id: &&ContainerId| self.places.iter().all(|one| one.container != **id);
            if let Some(container) = one.container.as_ref().filter(|_| ran).filter(is_new) {
                self.turn_to(container, one.generation)?;
            }
        }
        Ok(())
    }

    /// An update that fails at once is never shown to run, but its last lines are kept.
    fn tell_failed(&mut self, view: &View) -> Result<(), Ended> {
        let failed = view.failed_update.as_ref().filter(|_| !view.awaits_output);
        let Some(&(generation, _)) = failed else { return Ok(()) };
        let was_read = |place: &Place| place.generation == generation && place.last.is_some();
        if self.failed.replace(generation) == Some(generation) || self.places.iter().any(was_read) {
            return Ok(());
        }
        for line in view.failed_output.lines() {
            self.printer.note(&format!("generation {generation} failed, and wrote: {line}"))?;
        }
        Ok(())
    }

    /// Makes `container` the present one.
    fn turn_to(&mut self, container: &ContainerId, generation: u64) -> Result<(), Ended> {
        if self.places.last().is_some_and(|place| place.container == *container) {
            return Ok(());
        }
        if !self.places.is_empty() {
            self.finish()?;
            self.tail = None;
            self.printer.note(&format!("from here on container {:.12}", container.as_str()))?;
        }
        let known = self.places.iter().position(|place| place.container == *container);
        let new = || Place { container: container.clone(), generation, last: None, read_to: None };
        let place = known.map_or_else(new, |at| self.places.remove(at));
        self.places.push(Place { read_to: None, ..place });
        self.places.drain(..self.places.len().saturating_sub(LOG_PLACES));
        Ok(())
    }

    /// Reads what is left of the present container. An engine that goes away may end a log as if
    /// that were all, so it is looked in any case.
    fn finish(&mut self) -> Result<(), Ended> {
        let was_read = self.places.last().is_some_and(|place| place.read_to.is_some());
        match self.read(false)? {
            Err(fault) if fault.kind != FaultKind::NoContainer => {
                self.printer.note(&format!("lines may be missing here: {}", fault.message))
            }
            Err(_) if !was_read => self.printer.note(REMOVED),
            _ => Ok(()),
        }
    }

    /// Reads on in the present container.
    fn read(&mut self, follow: bool) -> Result<Reading, Ended> {
        let Some(mut place) = self.places.pop() else { return Ok(Ok(())) };
        let (mut in_vain, mut before) = (0, place.last);
        let reading = loop {
            match self.open(&mut place, follow).map(|opened| self.print(&mut place, opened)) {
                Ok(printed) => {
                    if let Some(reading) = printed? {
                        break reading;
                    }
                }
                Err(fault) => break Err(fault),
            }
            in_vain = if std::mem::replace(&mut before, place.last) == place.last {
                in_vain + 1
            } else {
                0
            };
            if in_vain >= LOG_TRIES {
                break Err(broke_off(&place.container, &io::Error::other("it changes too fast")));
            }
        };
        self.places.push(place);
        Ok(reading)
    }

    /// Sends what is new; `None`: what that is has to be found out anew.
    fn print(&mut self, place: &mut Place, opened: Opened) -> Result<Option<Reading>, Ended> {
        let Opened { entries, mut known, has_gap } = opened;
        if has_gap {
            self.printer.note(ROTATED)?;
        }
        let (mut marks, mut is_first, begin) = (Marks::default(), true, place.last);
        for entry in entries {
            self.call.expect_wanted()?;
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => return Ok(Some(Err(broke_off(&place.container, &error)))),
            };
            let mark = mark_of(&mut marks, &entry);
            match known {
                // It was rotated between the two readings.
                Some(Known { first, .. }) if std::mem::take(&mut is_first) && mark != first => {
                    return Ok(None);
                }
                Some(Known { last, .. }) => known = known.filter(|_| mark != Some(last)),
                // If it comes at the same place again, it is in the log like that.
                None if entry == Logged::Doubt && place.last != begin => return Ok(None),
                None => {
                    place.last = mark.or(place.last);
                    self.printer.print(&entry)?;
                }
            }
        }
        Ok(Some(Ok(())))
    }

    /// Opens the log of `place`. If lines of it were sent, it is first looked whether the last one
    /// is still there: if not, all that is there came after it.
    fn open(&mut self, place: &mut Place, follow: bool) -> Result<Opened, Fault> {
        let (backend, over) = (self.call.backend(), &self.call.line.over);
        let open = |follow, tail| backend.logs(&place.container, LogPart { follow, tail }, over);
        let marked = |tail| {
            let mut marks = Marks::default();
            let mark = move |entry: io::Result<Logged>| entry.map(|one| mark_of(&mut marks, &one));
            open(false, tail).map(|entries| entries.map(mark))
        };
        let broke = |error| broke_off(&place.container, &error);
        let (mut known, mut has_gap) = (None, false);
        if self.tail == Some(0) {
            // Nothing is sent of what is there, so its last line stands for that.
            place.last = marked(Some(1))?.last().transpose().map_err(broke)?.flatten();
        } else if let Some(last) = place.last {
            let mut first = None;
            for mark in marked(None)? {
                let mark = mark.map_err(broke)?;
                let first = *first.get_or_insert(mark);
                if mark == Some(last) {
                    known = Some(Known { first, last });
                    break;
                }
            }
            has_gap = known.is_none();
        }
        let entries = open(follow, self.tail)?;
        self.tail = None;
        place.last = place.last.filter(|_| !has_gap);
        Ok(Opened { entries, known, has_gap })
    }
}

/// A log, opened.
struct Opened {
    entries: Entries,
    /// Its beginning was sent before.
    known: Option<Known>,
    /// Lines before it are gone, and were not sent.
    has_gap: bool,
}

/// Lines that were sent before.
#[derive(Clone, Copy)]
struct Known {
    /// The log began with this one when it had the last one.
    first: Option<Mark>,
    last: Mark,
}

fn mark_of(marks: &mut Marks, entry: &Logged) -> Option<Mark> {
    match entry {
        Logged::Text(at_ns, text) => Some(marks.next(*at_ns, text)),
        Logged::Gap | Logged::Doubt => None,
    }
}

fn broke_off(container: &ContainerId, error: &io::Error) -> Fault {
    let known = error.get_ref().and_then(|inner| inner.downcast_ref::<Fault>());
    let other =
        || Fault::new(FaultKind::Away, "read the log of", container.as_str(), error.to_string());
    known.cloned().unwrap_or_else(other)
}
