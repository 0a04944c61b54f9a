//! Reads the kernel's boot ID, which lets the agent detect that the host has rebooted.

use std::{fs, io};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Returns the kernel's ID for the current boot, which changes on every reboot. Fails if `/proc` is
/// not mounted.
pub fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string(BOOT_ID)?.trim().to_owned())
}
