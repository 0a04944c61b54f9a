//! Finds the capabilities of a privileged exec command. The OCI spec has no keyword for all of
//! them, and the runtime fails if it is asked for one that it lacks itself.

use std::fs;

/// The Linux capabilities, in the order of their numbers.
const NAMES: &str = "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP \
    LINUX_IMMUTABLE NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE \
    SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME \
    SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG \
    WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE";

/// Returns the capabilities of the shim of the container whose main process is `pid`.
pub(super) fn available(pid: u32) -> Option<Vec<String>> {
    let shim = status_field(pid, "PPid:")?.parse().ok()?;
    let mask = u64::from_str_radix(&status_field(shim, "CapEff:")?, 16).ok()?;
    let held = NAMES.split_whitespace().enumerate().filter(|(bit, _)| mask & (1 << bit) != 0);
    Some(held.map(|(_, name)| format!("CAP_{name}")).collect())
}

fn status_field(pid: u32, label: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix(label))?.trim().to_owned())
}
