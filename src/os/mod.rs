//! Wrappers around operating system facilities: clocks, threads, signals, files and sockets. Used
//! by every top-level module except the pure `domain` module.

pub mod atomic_file;

pub mod boot;

pub mod cancel;

pub mod capacity;

pub mod cgroup;

pub mod clock;

pub mod descriptors;

pub mod directory_watch;

pub mod doing;

pub mod frames;

pub mod group;

pub mod lock_file;

pub mod log_file;

pub mod log_thread;

pub mod mount;

pub mod open;

pub mod presence;

pub mod process;

pub mod random;

pub mod raw;

pub mod repeats;

#[cfg(test)]
pub(crate) mod scripted;

pub mod session;

pub mod signal;

pub mod space;

pub mod sync;

pub mod tcp;

pub mod terminal;

pub mod thread;

pub mod unix_http;

pub mod upload;

pub mod unix_socket;
