//! Behavior that only newer engines have, or that differs between their versions.

use bargee::api::wire::{State, Status};
use serde_json::json;

use super::guest::{Guest, deploy_command};
use crate::support::engine::Kind;
use crate::support::manifest::Manifest;

/// Delays the `podman container cleanup` that follows an exit, as a busy device does. Meanwhile,
/// the first other Podman command records the exit.
const DELAY_PODMAN_CLEANUP: &str = r#"cp /usr/bin/podman /root/podman
cat >/root/slow-podman <<'END'
#!/bin/sh
case "$*" in *'container cleanup'*) /root/podman ps --sync; sleep 3; is_cleanup=1 ;; esac
/root/podman "$@" || exit
[ -z "$is_cleanup" ] || touch /root/cleaned-up
END
chmod +x /root/slow-podman
mount --bind /root/slow-podman /usr/bin/podman"#;

#[test]
#[ignore = "test.sh --full systemd sid"]
fn port_works_after_an_update_despite_a_late_cleanup() {
    let guest = Guest::with_agent();
    let deploy = |version: &str| {
        let line =
            format!("trap 'exit 0' TERM; echo {version} >/tmp/v; httpd -h /tmp; sleep 9999 & wait");
        let web = Manifest::shell("web", &line).bridged();
        guest.ok(&deploy_command(&[web.with("ports", json!(["127.0.0.1:8080:80"]))]));
    };
    let until_served = |version: &str| {
        guest.until(|| {
            let output = guest.exec("curl -sf --max-time 2 127.0.0.1:8080/v");
            if output.stdout.trim_ascii() == version.as_bytes() { Ok(()) } else { Err(output) }
        })
    };
    deploy("1");
    until_served("1");
    let is_podman = guest.engine == Kind::Podman;
    if is_podman {
        guest.ok(DELAY_PODMAN_CLEANUP);
    }

    deploy("2");
    guest.until_workload("web", |web| web.state == State::Running && web.observed_generation == 2);
    if is_podman {
        guest.until(|| guest.exec("test -e cleaned-up").status.success().then_some(()).ok_or(()));
    }
    until_served("2");
}

#[test]
#[ignore = "test.sh --full sid"]
fn disk_pressure_is_measured_on_the_disk_with_the_images() {
    let guest = Guest::with_engine();
    // Docker uses the containerd image store here. Move that store, so that it has to be looked up.
    let (units, directory) = match guest.engine {
        Kind::Docker => ("docker.socket docker containerd", "/srv/images"),
        Kind::Containerd => ("containerd", "/srv/images"),
        Kind::Podman => ("podman.socket podman", "/var/lib/containers"),
    };
    guest.ok(&format!(
        "set -e; systemctl stop {units}
        sed -i '1i root = \"/srv/images\"' /etc/containerd/config.toml
        mount --mkdir -t tmpfs -o size=100m images {directory}
        fallocate -l 90m {directory}/filler
        systemctl start {units}"
    ));
    guest.install();
    let until_pressure_is = |expected: bool| {
        guest.until(|| {
            let status: Status = guest.get("/v1/system/status").ok_or(None)?;
            let text = json!(status.conditions).to_string();
            if text.contains("\"DiskPressure\"") == expected { Ok(()) } else { Err(Some(text)) }
        })
    };
    until_pressure_is(true);
    guest.ok(&format!("rm {directory}/filler"));
    until_pressure_is(false);
}

/// Podman can change a container's restart policy since 5.1, and containerd's CRI has none.
#[test]
#[ignore = "test.sh --full systemd sid"]
fn restart_policy_of_the_engine_is_reset() {
    if Kind::from_env() == Kind::Containerd {
        return;
    }
    let guest = Guest::with_agent();
    guest.ok(&deploy_command(&[Manifest::service("web")]));
    let before = guest.until_running("web");
    let (cli, id) = (guest.engine.name(), &before.container_id);
    let update = format!("{cli} update --restart always {id}");
    for command in [&update, &format!("systemctl stop bargee; {update} && systemctl start bargee")]
    {
        guest.ok(command);
        guest.until(|| {
            let format = "{{.HostConfig.RestartPolicy.Name}}";
            let policy = guest.ok(&format!("{cli} inspect --format '{format}' {id}"));
            if policy == "no" { Ok(()) } else { Err(policy) }
        });
    }
    assert_eq!(guest.until_running("web").pid, before.pid);
}
