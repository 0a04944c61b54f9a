//! The agent and its engine on a device whose root file system is read-only.

use bargee::api::wire::{DeployReason, Health, List, Reason, State};
use serde_json::{Value, json};

use super::guest::{Guest, deploy_command};
use crate::support::certificates::Certificates;
use crate::support::engine::{IMAGE, Kind};
use crate::support::manifest::Manifest;

/// Makes the root read-only early in each boot, after the commands in `/root/mounts`. The data
/// directories of the agent and the engines are mounts of their own.
const MAKE_READ_ONLY: &str = "set -e
cat >/etc/systemd/system/read-only.service <<END
[Unit]
DefaultDependencies=no
After=systemd-remount-fs.service
Before=local-fs-pre.target systemd-journal-flush.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -ec '. /root/mounts; mount -o remount,bind,ro /'
[Install]
WantedBy=sysinit.target
END
mkdir -p /etc/systemd/journald.conf.d
printf '[Journal]\\nStorage=volatile\\n' >/etc/systemd/journald.conf.d/volatile.conf
rm -rf /etc/containers/networks /var/log/journal
touch /root/mounts
systemctl enable --quiet read-only";

/// The settings that `docs/guides/install.md` asks for, and the one that containerd needs for `ca`.
const FOLLOW_THE_GUIDE: &str = r#"set -e
mount -o remount,bind,rw /
cat >>/etc/containers/containers.conf <<END
[engine]
image_copy_tmp_dir = "storage"
[network]
network_config_dir = "/var/lib/containers/networks"
END
cat >>/etc/containerd/config.toml <<END
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = "/etc/containerd/certs.d"
END
mkdir -p /var/lib/cni
echo 'mount -t tmpfs cni /var/lib/cni' >/root/mounts"#;

const START_TLS_REGISTRY: &str = "systemd-run -E REGISTRY_HTTP_ADDR=127.0.0.1:5443 \
    -E REGISTRY_HTTP_TLS_CERTIFICATE=/root/tls/server.crt \
    -E REGISTRY_HTTP_TLS_KEY=/root/tls/server.key \
    docker-registry serve /etc/docker/registry/config.yml
    curl -sk --retry 100 --retry-delay 1 --retry-all-errors https://127.0.0.1:5443/v2/";

/// Returns a web server that serves `text`.
fn web(text: &str) -> Manifest {
    let line = format!(
        "trap 'exit 0' TERM; echo {text} >/data/text; echo up; httpd -h /data; sleep 9999 & wait"
    );
    Manifest::shell("web", &line)
        .bridged()
        .with("ports", json!(["127.0.0.1:8080:80"]))
        .with("volumes", json!(["data:/data"]))
        .with("healthCheck", json!({"test": ["CMD", "true"], "interval": "1s", "timeout": "30s"}))
}

/// Waits until `web` serves `text` on its host port, and under its name to another workload.
fn until_serving(guest: &Guest, text: &str) {
    for command in
        ["curl -sf -m 10 127.0.0.1:8080/text", "bargee exec client -- wget -qO- web/text"]
    {
        guest.until(|| {
            let output = guest.exec(command);
            if output.stdout.trim_ascii() == text.as_bytes() { Ok(()) } else { Err(output) }
        });
    }
}

/// Returns the results of the read-only checks of `bargee doctor`, once the agent knows its engine.
fn doctor_results(guest: &Guest) -> Vec<Value> {
    guest.until(|| {
        let output = guest.exec("bargee doctor -o json").stdout;
        let checks = serde_json::from_slice::<List<Value>>(&output).unwrap().items;
        let results = |name: &str| -> Vec<Value> {
            let named = checks.iter().filter(|check| check["name"] == name);
            named.map(|check| check["result"].clone()).collect()
        };
        let is_up = results("agent") == ["ok"] && results("engine") == ["ok"];
        if is_up { Ok(results("read-only")) } else { Err(checks.clone()) }
    })
}

#[test]
#[ignore = "test.sh --full systemd"]
fn life_cycle_works_once_the_advice_of_doctor_is_followed() {
    let (guest, certificates) = (Guest::with_agent(), Certificates::new());
    guest.copy(certificates.ca.parent().unwrap(), "/root/tls");
    guest.ok(MAKE_READ_ONLY);
    guest.reboot();
    let expected: &[&str] = match guest.engine {
        Kind::Docker => &["ok"],
        Kind::Podman => &["error", "error"],
        Kind::Containerd => &["error"],
    };
    assert_eq!(doctor_results(&guest), expected);
    guest.ok(&deploy_command(&[web("one"), Manifest::service("client").bridged()]));
    if guest.engine == Kind::Podman {
        // Podman itself reports no error.
        guest.until_workload("web", |web| web.reason == Reason::StartBackOff);
        assert!(!guest.ok("podman --remote network ls").contains("bargee"));
    }

    guest.ok(FOLLOW_THE_GUIDE);
    guest.reboot();
    assert_eq!(doctor_results(&guest), ["ok"]);
    guest.until_workload("web", |web| web.health == Some(Health::Healthy));
    until_serving(&guest, "one");
    assert_eq!(guest.ok("bargee logs --tail 1 web"), "up");
    assert_eq!(guest.ok(&format!("bargee run --rm {IMAGE} -- echo hello")), "hello");

    guest.ok(&format!("systemctl restart {}", guest.engine.name()));
    guest.until(|| guest.exec("bargee restart web").status.success().then_some(()).ok_or(()));
    until_serving(&guest, "one");
    let before = guest.until_running("web");
    guest.ok(&format!("kill -KILL {}", before.pid));
    guest.until_workload("web", |web| {
        web.state == State::Running && web.restart_count > before.restart_count
    });

    guest.ok(&deploy_command(&[web("two")]));
    guest.until_workload("web", |web| web.result.reason == DeployReason::Ready);
    guest.ok(&deploy_command(&[Manifest::shell("web", "exit 1")]));
    guest.until_workload("web", |web| web.result.reason == DeployReason::RolledBack);
    guest.reboot();
    until_serving(&guest, "two");

    // The engine's directory for certificates is read-only, so the agent has to download.
    guest.ok(START_TLS_REGISTRY);
    let spec = json!({"url": "127.0.0.1:5443", "ca": "/root/tls/ca.crt"});
    let registry = json!({
        "apiVersion": "bargee/v1", "kind": "Registry", "metadata": {"name": "own"}, "spec": spec,
    });
    guest.ok(&format!("echo '{registry}' | bargee deploy -f -"));
    guest.ok("bargee image pull 127.0.0.1:5443/layered:1");

    guest.ok("bargee rm web client && ! touch /etc/file");
    guest.until(|| guest.workloads().filter(Vec::is_empty).ok_or(()));
}
