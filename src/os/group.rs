//! Resolves Unix group names to group IDs.

use std::fs;

/// Returns the ID of a group given as a number or as a name in `/etc/group`. The file is parsed
/// directly, because the C library's lookup loads shared libraries, which a static binary cannot
/// do.
pub fn id(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| {
        let groups = fs::read_to_string("/etc/group").ok()?;
        let line = groups.lines().find(|line| line.split(':').next() == Some(name))?;
        line.split(':').nth(2)?.parse().ok()
    })
}
