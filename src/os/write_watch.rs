//! Waits for writes to the files in many directories, using inotify. Each watch reports only the
//! first write and must then be added again, so a fast writer cannot flood the event queue.

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsFd;
use std::path::Path;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::clock;

pub use nix::sys::inotify::WatchDescriptor;

/// A set of one-shot watches for writes. One thread can wait while others add watches.
#[derive(Debug)]
pub struct WriteWatch {
    inotify: Inotify,
    stop: PipeReader,
}

impl WriteWatch {
    /// Creates an empty set of inotify watches and a stop handle. Dropping the handle makes every
    /// call to `wait` return.
    pub fn new() -> io::Result<(Self, PipeWriter)> {
        let (stop, stopper) = io::pipe()?;
        let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        Ok((Self { inotify, stop }, stopper))
    }

    /// Adds a watch that fires once, when a file in `dir` is written or `dir` is deleted.
    pub fn add(&self, dir: &Path) -> io::Result<WatchDescriptor> {
        Ok(self.inotify.add_watch(dir, AddWatchFlags::IN_MODIFY | AddWatchFlags::IN_ONESHOT)?)
    }

    /// Waits until a watch has fired and the boot clock has reached `not_before_ms`, and returns
    /// the watches that have fired. Returns `None` once the stop handle is dropped.
    pub fn wait(&self, not_before_ms: u64) -> io::Result<Option<Vec<WatchDescriptor>>> {
        let mut fds =
            [self.stop.as_fd(), self.inotify.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        poll_uninterrupted(&mut fds, PollTimeout::NONE)?;
        let remaining_ms = not_before_ms.saturating_sub(clock::boot_ms());
        let timeout = PollTimeout::try_from(remaining_ms).unwrap_or(PollTimeout::MAX);
        if poll_uninterrupted(&mut fds[..1], timeout)? > 0 {
            return Ok(None);
        }
        let mut fired = Vec::new();
        loop {
            match self.inotify.read_events() {
                Err(Errno::EAGAIN) => return Ok(Some(fired)),
                events => fired.extend(events?.iter().map(|event| event.wd)),
            }
        }
    }
}

fn poll_uninterrupted(fds: &mut [PollFd<'_>], timeout: PollTimeout) -> nix::Result<i32> {
    loop {
        match poll(fds, timeout) {
            Err(Errno::EINTR) => {}
            result => return result,
        }
    }
}
