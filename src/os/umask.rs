//! Restricts the permissions of the files, directories and sockets that this process creates.

use nix::sys::stat::{Mode, umask};

/// Adds 022 to the inherited umask, so that nothing is writable by other users unless its mode is
/// set explicitly. A stricter umask is kept.
pub fn deny_write_by_others() {
    let mask = Mode::S_IWGRP | Mode::S_IWOTH;
    let inherited = umask(mask);
    umask(inherited | mask);
}
