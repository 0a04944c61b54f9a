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
pub mod disk;
pub mod ffi;
pub mod group;
pub mod http;
pub mod liveness;
pub mod lock_file;
pub mod log_context;
pub mod mount;
pub mod open;
pub mod process;
pub mod process_tree;
pub mod random;
pub mod signal;
pub mod sync;
pub mod tcp;
pub mod terminal;
pub mod thread;
pub mod unix_socket;
