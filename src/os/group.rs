//! Groups of users.

use std::fs;

/// The number of a group that is given by that, or by its name in `/etc/group`. The C library would
/// load other libraries to look, which a static program cannot.
pub fn id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| {
        let groups = fs::read_to_string("/etc/group").ok()?;
        let line = groups.lines().find(|line| line.split(':').next() == Some(name))?;
        line.split(':').nth(2)?.parse().ok()
    })
}
