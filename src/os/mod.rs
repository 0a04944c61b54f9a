//! Wrappers around operating system facilities: clocks, threads, signals, files and sockets. Used
//! by every top-level module except the pure `domain` module.

pub(crate) mod atomic_file;
pub(crate) mod boot;
pub mod cancel;
pub(crate) mod capacity;
pub(crate) mod cgroup;
pub mod clock;
pub(crate) mod command;
pub(crate) mod conntrack;
pub mod descriptors;
pub(crate) mod directory_watch;
pub(crate) mod disk;
pub mod ffi;
pub(crate) mod group;
pub mod http;
pub(crate) mod liveness;
pub(crate) mod lock_file;
pub mod log_context;
pub(crate) mod mount;
pub(crate) mod open;
pub(crate) mod process;
pub(crate) mod process_tree;
pub(crate) mod projected_dir;
pub(crate) mod random;
pub mod service_manager;
pub(crate) mod signal;
pub(crate) mod sockets;
pub(crate) mod sync;
pub(crate) mod tcp;
pub mod terminal;
pub mod thread;
pub mod tls;
pub(crate) mod umask;
pub(crate) mod unix_socket;
pub(crate) mod write_watch;
