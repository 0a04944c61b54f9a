//! Recognizes the failed container starts that the host caused. Engines have no codes for these.

/// Parts of the messages of Docker, Podman and their runtimes, in lowercase.
const HOST_FAULTS: &[&str] = &[
    "address already in use",
    "port is already allocated",
    "cannot assign requested address",
    "programming external connectivity",
    "cannot listen on the",
    "privileged port",
    "failed to bind port",
    "iptables",
    "custom device",
    "device driver",
    "cdi device",
    "stat /dev/",
];

/// Returns true if `message` is about an unavailable port, address or device of the host.
pub(super) fn is_host_fault(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    HOST_FAULTS.iter().any(|part| message.contains(part))
}

/// Returns advice to append to an engine's `message` about a failed start, or an empty string.
pub(super) fn advice(message: &str) -> &'static str {
    if message.contains("select device driver \"cdi\"") {
        return "; CDI is disabled in Docker: set features.cdi to true in /etc/docker/daemon.json";
    }
    if ["cgroup controller", ".max` for writing"].iter().any(|part| message.contains(part)) {
        return "; a resource limit needs a cgroup controller that is missing: run `bargee doctor`";
    }
    ""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tells_host_faults_from_damaged_files() {
        for (message, expected) in [
            ("listen tcp4 10.0.0.7:80: bind: cannot assign requested address", true),
            ("Bind for 0.0.0.0:80 failed: port is already allocated", true),
            ("error gathering device information while adding custom device \"/dev/x\"", true),
            ("rootlessport cannot expose privileged port 80, you can add", true),
            ("error creating overlay mount to /var/lib/docker/overlay2/a/merged", false),
            ("unable to find user app: no matching entries in passwd file", false),
        ] {
            assert_eq!(is_host_fault(message), expected, "{message}");
        }
    }
}
