//! Converts Docker and Podman responses to the engine-independent domain types. Performs no I/O.

use std::collections::BTreeSet;

use serde_json::value::RawValue;

use super::{anonymous_volumes, health, podman, wire};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::container::label;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, OwnerLabels, PublishedPort,
};
use crate::domain::spec::Protocol;
use crate::domain::time::Millis;
use crate::util::rfc3339;

/// Converts Docker's container list, skipping entries that are malformed or lack bargee's labels. A
/// response that is not a list has already failed to parse, so it is never mistaken for an empty
/// list.
pub(super) fn list(body: Option<Vec<&RawValue>>) -> Vec<ContainerSummary> {
    body.unwrap_or_default().into_iter().filter_map(summary).collect()
}

fn summary(entry: &RawValue) -> Option<ContainerSummary> {
    let entry: wire::ListedContainer = serde_json::from_str(entry.get()).ok()?;
    let labels = OwnerLabels::read(|name| entry.labels.get(name).map(String::as_str))?;
    let is_expected_name =
        |name: &String| name.trim_start_matches('/') == labels.container_name.as_str();
    Some(ContainerSummary {
        // A partially removed container may have no name.
        misnamed: !entry.names.is_empty() && !entry.names.iter().any(is_expected_name),
        labels,
        id: ContainerId::new(entry.id),
        state: parse_state(&entry.state),
        health: health::from_status_text(&entry.status),
        max_uptime: max_uptime(&entry.status),
    })
}

/// Returns an upper bound on a container's uptime from Docker's status text, such as
/// `Up 5 minutes (healthy)`, which is rounded down. Returns `None` for an hour or more.
fn max_uptime(status: &str) -> Option<Millis> {
    let words: Vec<&str> = status.strip_prefix("Up ")?.split(' ').collect();
    let (number, unit_seconds) = match words[..] {
        ["Less", "than", "a", "second", ..] => ("0", 1),
        [number, "second" | "seconds", ..] => (number, 1),
        ["About", "a", "minute", ..] => ("1", 60),
        [number, "minutes", ..] => (number, 60),
        _ => return None,
    };
    Some(Millis::seconds((u64::from(number.parse::<u8>().ok()?) + 1) * unit_seconds))
}

pub(super) fn parse_state(state: &str) -> ContainerState {
    match state {
        "created" => ContainerState::Created,
        "running" => ContainerState::Running,
        "restarting" => ContainerState::Restarting,
        "paused" => ContainerState::Paused,
        "stopping" => ContainerState::Stopping,
        "removing" => ContainerState::Removing,
        "exited" => ContainerState::Exited,
        "dead" => ContainerState::Dead,
        other => {
            podman::parse_state(other).unwrap_or_else(|| ContainerState::Unknown(other.to_owned()))
        }
    }
}

/// Converts Docker's inspect response. Fails if a field that the reconciler depends on is invalid.
pub(super) fn container_details(container: wire::Container) -> Result<ContainerDetails, String> {
    let state = container.state;
    let config = container.config.unwrap_or_default();
    let container_state = parse_state(&state.status);
    // While a restarted container is running, Docker's `FinishedAt` is still the time of the
    // container's previous exit.
    let ended_at = Some(&state.finished_at).filter(|_| !container_state.is_live());
    let stop_signal = config.stop_signal.filter(|signal| !signal.is_empty());
    // Podman reports the ports of the container whose network namespace this one shares.
    let shares_network = container.host_config.network_mode.starts_with("container:");
    Ok(ContainerDetails {
        labels: OwnerLabels::read(|name| config.labels.get(name).map(String::as_str)).map(Box::new),
        id: ContainerId::new(container.id),
        state: container_state,
        started_at_ns: parse_time(&state.started_at)?,
        ended_at_ns: ended_at.and_then(|text| rfc3339::unix_ns(text)).unwrap_or(0),
        exit_code: i32::try_from(state.exit_code).unwrap_or(i32::MAX),
        oom_killed: state.oom_killed,
        exit_code_unreliable: false,
        has_restart_policy: container.host_config.restart_policy.restarts(),
        error: wire::normalize_message(&state.error),
        pid: state.pid,
        ip: address(&container.network_settings),
        ports: if shares_network { Vec::new() } else { ports(&container.network_settings) },
        image_id: container.image,
        stop_signal: stop_signal.map(podman::signal_name),
        health: state.health.as_ref().and_then(health::health_result),
        anonymous_volumes: anonymous_volumes::paths(&container.mounts),
        has_linked_devices: config.labels.contains_key(label::LINKED_DEVICES),
    })
}

fn parse_time(text: &str) -> Result<u64, String> {
    rfc3339::unix_ns(text).ok_or_else(|| format!("invalid timestamp {text:?} from the engine"))
}

/// Returns the container's IP address on the first network that has one, preferring IPv4.
fn address(settings: &wire::NetworkSettings) -> Option<String> {
    let mut addresses =
        settings.networks.values().flat_map(|net| [&net.ip_address, &net.ipv6_address]);
    addresses.find(|address| !address.is_empty()).cloned()
}

/// Returns the published ports, sorted by container port and then by host address.
fn ports(settings: &wire::NetworkSettings) -> Vec<PublishedPort> {
    let mut ports = BTreeSet::new();
    for (port, hosts) in &settings.ports {
        ports.extend(hosts.iter().flatten().filter_map(|host| published_port(port, host)));
    }
    ports.into_iter().collect()
}

/// Converts one binding of a container port such as `80/tcp`.
fn published_port(port: &str, host: &wire::HostPort) -> Option<PublishedPort> {
    let (number, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
    Some(PublishedPort {
        container_port: number.parse().ok()?,
        protocol: Protocol::parse(protocol)?,
        host_ip: host.host_ip.parse().ok(),
        host_port: host.host_port.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &str) -> Result<Vec<ContainerSummary>, serde_json::Error> {
        serde_json::from_str(body).map(list)
    }

    fn inspect(body: &str) -> ContainerDetails {
        container_details(serde_json::from_str(body).unwrap()).unwrap()
    }

    #[test]
    fn parses_container_list_from_docker_20_10() {
        let listed = parse(include_str!("fixtures/list.json")).unwrap();
        assert_eq!(listed.len(), 1, "the second container has no labels");
        assert_eq!(listed[0].state, ContainerState::Running);
        assert_eq!(listed[0].labels.key.to_string(), "shop/web");
        assert_eq!(listed[0].labels.generation, 3);
        assert!(listed[0].id.as_str().starts_with("ce9e3fda6528"));
    }

    #[test]
    fn b16_parses_known_states_and_preserves_unknown_ones() {
        let known = [
            ("created", ContainerState::Created),
            ("running", ContainerState::Running),
            ("restarting", ContainerState::Restarting),
            ("paused", ContainerState::Paused),
            ("stopping", ContainerState::Stopping),
            ("removing", ContainerState::Removing),
            ("exited", ContainerState::Exited),
            ("dead", ContainerState::Dead),
            // `configured`, `initialized` and `stopped` are container states that exist only in
            // Podman.
            ("configured", ContainerState::Created),
            ("initialized", ContainerState::Created),
            ("stopped", ContainerState::Exited),
        ];
        for (text, expected) in known {
            assert_eq!(parse_state(text), expected);
        }
        for text in ["", "Running", "up", "flurb"] {
            assert_eq!(parse_state(text), ContainerState::Unknown(text.to_owned()));
        }
    }

    #[test]
    fn status_text_bounds_the_uptime() {
        for (status, seconds) in [
            ("Up Less than a second", Some(1)),
            ("Up 1 second (health: starting)", Some(2)),
            ("Up 59 seconds ago", Some(60)),
            ("Up About a minute", Some(120)),
            ("Up 4 minutes (healthy)", Some(300)),
            ("Up About an hour", None),
            ("Exited (0) 5 seconds ago", None),
        ] {
            assert_eq!(max_uptime(status), seconds.map(Millis::seconds), "{status}");
        }
    }

    #[test]
    fn skips_malformed_list_entries() {
        let good = include_str!("fixtures/list.json").trim();
        let (first, _) = good.split_once("\n },").unwrap();
        let body = format!("{first}}}, 7, null, {{}}, {{\"Id\":5}}, [\"x\"]]");
        assert_eq!(parse(&body).unwrap().len(), 1);
        assert_eq!(parse("null").unwrap().len(), 0);
        assert_eq!(parse("[]").unwrap().len(), 0);
    }

    #[test]
    fn truncated_list_is_an_error() {
        let good = include_str!("fixtures/list.json").trim();
        for bad in ["", "{}", "7", "[{}", &good[..good.len() / 2], &good[..good.len() - 1]] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn converts_running_container() {
        let details = inspect(include_str!("fixtures/running.json"));
        assert_eq!(details.state, ContainerState::Running);
        assert_eq!((details.started_at_ns, details.ended_at_ns), (1_796_040_982_037_599_756, 0));
        assert!(details.pid > 0);
        assert_eq!(details.ip.as_deref(), Some("10.239.0.2"));
        assert_eq!(
            details.ports,
            ["0.0.0.0:18080->80/tcp", "[::]:18080->80/tcp", "[::]:18081->80/tcp"]
        );
        assert_eq!(details.stop_signal.as_deref(), Some("SIGINT"));
        assert!(details.image_id.starts_with("sha256:"));
        assert_eq!(details.labels.unwrap().container_name.as_str(), "bargee-web-1a2b3c4d");
    }

    #[test]
    fn converts_killed_container() {
        let details = inspect(include_str!("fixtures/exited.json"));
        assert_eq!(
            (details.state, details.exit_code, details.pid),
            (ContainerState::Exited, 137, 0)
        );
        assert_eq!(details.ip, None);
        assert!(details.ports.is_empty());
    }

    #[test]
    fn ignores_previous_finish_time_while_running() {
        let inspect_with = |status: &str, finished_at: &str| {
            let times = format!(r#""StartedAt":"1970-01-01T00:00:09Z","FinishedAt":{finished_at}"#);
            inspect(&format!(
                r#"{{"Id":"c1","State":{{"Status":"{status}","ExitCode":0,{times}}}}}"#
            ))
        };
        let finished_at = r#""1970-01-01T00:00:07Z""#;
        assert_eq!(inspect_with("exited", finished_at).ended_at_ns, 7_000_000_000);
        assert_eq!(inspect_with("running", finished_at).ended_at_ns, 0);
        for invalid in [r#""0001-01-01T00:00:00Z""#, r#""""#, r#""late""#, "7", "null"] {
            assert_eq!(inspect_with("exited", invalid).ended_at_ns, 0, "{invalid}");
        }
    }

    #[test]
    fn tolerates_invalid_optional_fields() {
        let details = inspect(
            r#"{"Id":"c1","State":{"Status":"melting","ExitCode":0,"StartedAt":
            "0001-01-01T00:00:00Z","FinishedAt":"0001-01-01T00:00:00Z","Pid":"x"},"Image":null,
            "NetworkSettings":{"Ports":null,"Networks":{"host":{"IPAddress":""}}},"HostConfig":3}"#,
        );
        assert_eq!(details.state, ContainerState::Unknown("melting".into()));
        assert_eq!((details.pid, details.ip, details.labels), (0, None, None));
    }

    #[test]
    fn rejects_missing_or_invalid_required_fields() {
        for bad in [
            r#"{"Id":"c1"}"#,
            r#"{"Id":"c1","State":{"Status":"exited","StartedAt":"","FinishedAt":""}}"#,
            r#"{"State":{"Status":"exited","ExitCode":0,"StartedAt":"","FinishedAt":""}}"#,
        ] {
            assert!(serde_json::from_str::<wire::Container>(bad).is_err(), "{bad}");
        }
        let bad_time = r#"{"Id":"c1","State":{"Status":"running","ExitCode":0,
            "StartedAt":"yesterday","FinishedAt":"0001-01-01T00:00:00Z"}}"#;
        assert!(container_details(serde_json::from_str(bad_time).unwrap()).is_err());
    }

    #[test]
    fn ports_are_ordered_by_number() {
        let settings = serde_json::from_str(
            r#"{"Ports":{"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8080"},
            {"HostIp":"0.0.0.0","HostPort":"8080"}],"9/udp":[{"HostIp":"127.0.0.1","HostPort":"9"}],
            "443/tcp":null}}"#,
        )
        .unwrap();
        assert_eq!(ports(&settings), ["127.0.0.1:9->9/udp", "0.0.0.0:8080->80/tcp"]);
    }
}
