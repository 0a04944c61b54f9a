//! The agent as a user service next to rootless Docker or Podman, without any settings.

use bargee::api::wire::{DeployReason, Health, List, State};
use serde_json::{Value, json};

use super::guest::{Guest, deploy_command};
use crate::support::engine::IMAGE;
use crate::support::manifest::Manifest;

const WAIT_FOR_SIGTERM: &str = "trap 'exit 0' TERM; sleep 100000 & wait";

/// Returns a web server that serves `text`.
fn web(text: &str) -> Manifest {
    let line = format!("echo {text} >/data/text; echo up; httpd -h /data; {WAIT_FOR_SIGTERM}");
    Manifest::shell("web", &line)
        .bridged()
        .with("ports", json!(["127.0.0.1:8080:80"]))
        .with("volumes", json!(["data:/data"]))
        .with("healthCheck", json!({"test": ["CMD", "true"], "interval": "1s", "timeout": "30s"}))
}

fn until_serving(guest: &Guest, text: &str) {
    guest.until(|| {
        let body = guest.exec("curl -sf -m 10 127.0.0.1:8080/text").stdout;
        if body.trim_ascii() == text.as_bytes() { Ok(()) } else { Err(body) }
    });
}

/// Returns the result of the check `name` of `bargee doctor`.
fn doctor_result(guest: &Guest, name: &str) -> Value {
    let output = guest.exec("bargee doctor -o json").stdout;
    let checks: List<Value> = serde_json::from_slice(&output).unwrap();
    checks.items.iter().find(|check| check["name"] == name).unwrap()["result"].clone()
}

#[test]
#[ignore = "test.sh --full rootless"]
fn life_cycle_needs_no_settings() {
    let guest = Guest::with_rootless_engine();
    guest.install();
    guest.ok(&deploy_command(&[web("one")]));
    let first = guest.until_workload("web", |web| web.health == Some(Health::Healthy));
    until_serving(&guest, "one");
    assert_eq!(guest.ok("bargee logs web"), "up");
    assert_eq!(guest.ok("bargee exec web -- id -u"), "0");
    assert_eq!(guest.ok(&format!("bargee run --rm {IMAGE} -- echo hello")), "hello");
    guest.ok("test -d ~/.local/share/bargee");

    // An upgrade restarts no container, even with a configuration that drains.
    guest.ok("echo 'shutdown: {policy: drain}' >~/.config/bargee/config.yaml");
    guest.install();
    guest.ok("bargee config show | grep -q drain && rm ~/.config/bargee/config.yaml");
    guest.install();
    assert_eq!(guest.until_running("web").pid, first.pid);

    guest.ok(&format!("kill -KILL {}", first.pid));
    guest.until_workload("web", |web| web.state == State::Running && web.restart_count == 1);

    guest.ok(&deploy_command(&[web("two")]));
    guest.until_workload("web", |web| web.result.reason == DeployReason::Ready);
    until_serving(&guest, "two");
    guest.ok(&deploy_command(&[Manifest::shell("web", "exit 1")]));
    guest.until_workload("web", |web| web.result.reason == DeployReason::RolledBack);
    until_serving(&guest, "two");

    let directory = "~/.config/bargee/manifests.d";
    let manifest = Manifest::to_yaml(&[Manifest::service("from-file")]);
    guest.ok(&format!("mkdir -p {directory}; cat >{directory}/a.yaml <<'END'\n{manifest}END"));
    guest.until_running("from-file");

    // The agent must start without a login, so wait for it as root.
    guest.reboot();
    guest.ok_as_root("curl -sf --retry 200 --retry-delay 1 --retry-all-errors 127.0.0.1:8080/text");
    guest.until_running("from-file");

    guest.ok(&format!("bargee rm web && rm {directory}/a.yaml"));
    let list = format!("{} ps -aq", guest.engine.name());
    guest.until(|| Some(guest.ok(&list)).filter(|ids| !ids.is_empty()).map_or(Ok(()), Err));

    // This comes last, because without lingering the services may stop between two commands.
    assert_eq!(doctor_result(&guest, "subuid"), "ok");
    assert_eq!(doctor_result(&guest, "linger"), "ok");
    guest.ok_as_root("rm /var/lib/systemd/linger/alice");
    assert_eq!(doctor_result(&guest, "linger"), "warning");

    guest.ok("/opt/scripts/install.sh --user --uninstall --purge");
    assert_eq!(
        guest.ok("find ~/.config ~/.local -maxdepth 4 -name 'bargee*' -not -path \
                         '*/docker/*' -not -path '*/containers/*'"),
        ""
    );
}
