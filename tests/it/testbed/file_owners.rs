//! The owners of the files that the agent creates for containers whose IDs the engine maps.

use std::path::Path;

use bargee::api::wire::DeployReason;
use serde_json::json;

use super::guest::{Guest, deploy_command};
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::Kind;
use crate::support::manifest::Manifest;
use crate::support::model_registry::{Layer, model_manifests};

#[test]
#[ignore = "test.sh --full rootless"]
fn files_get_the_owners_of_a_rootless_engine() {
    let guest = Guest::with_rootless_engine();
    guest.install();
    check_configs(&guest);
    check_created_directory_and_snapshot(&guest, "/home/alice");
    check_writable_model(&guest, "~/.local/share/bargee");
}

#[test]
#[ignore = "test.sh --full rootless"]
fn files_get_the_owners_of_userns_remap() {
    if Kind::from_env() != Kind::Docker {
        return;
    }
    let guest = Guest::with_engine();
    guest.ok(r#"useradd remap && echo '{"userns-remap": "remap"}' >/etc/docker/daemon.json"#);
    guest.ok("systemctl restart docker && docker load --input busybox.tar");
    guest.install();
    check_configs(&guest);
    check_created_directory_and_snapshot(&guest, "/srv");
    check_writable_model(&guest, "/var/lib/bargee");
}

/// Returns a service on its own network, because a remapped container cannot use the host's.
fn service(name: &str) -> Manifest {
    Manifest::service(name).bridged()
}

fn shell(guest: &Guest, workload: &str, line: &str) -> String {
    guest.ok(&format!("bargee exec {workload} -- sh -ec '{line}'"))
}

fn until_output(guest: &Guest, command: &str, expected: &str) {
    guest.until(|| {
        let output = guest.exec(command);
        if output.stdout.trim_ascii() == expected.as_bytes() { Ok(()) } else { Err(output) }
    });
}

fn check_configs(guest: &Guest) {
    guest.ok("echo private | bargee secret set default/key");
    let configs = json!([
        {"target": "/key", "secret": "key", "mode": "0400", "uid": 1000, "gid": 70},
        {"target": "/plain", "content": "text"},
    ]);
    let app = |name: &str| service(name).with("user", "1000").with("configs", configs.clone());
    guest.ok(&deploy_command(&[app("mapped"), app("host").with("userns", "host")]));
    for name in ["mapped", "host"] {
        guest.until_running(name);
    }
    for name in ["mapped", "host"] {
        let show = "cat /key; stat -c %u:%g:%a /key /plain";
        assert_eq!(shell(guest, name, show), "private\n1000:70:400\n0:0:444", "{name}");
    }
}

fn check_created_directory_and_snapshot(guest: &Guest, parent: &str) {
    let version = |manifest: Manifest| {
        let manifest = manifest
            .bridged()
            .with("volumes", json!([format!("{parent}/new/db:/db:create"), "wal:/wal"]))
            .with("update.snapshot", json!(["/db", "/wal"]));
        deploy_command(&[manifest])
    };
    guest.ok(&version(Manifest::service("db")));
    guest.until_running("db");
    assert_eq!(shell(guest, "db", "stat -c %u:%g /db"), "0:0");
    let fill = "mkdir /db/t /wal/t; echo rows >/db/t/a; chown -R 70:71 /db /wal; \
                chmod -R go= /db /wal";
    shell(guest, "db", fill);
    let show = "cat /db/t/a; find /db /wal | xargs stat -c %n:%u:%g:%a";
    let before = shell(guest, "db", show);

    guest.ok(&version(Manifest::shell("db", "rm -r /db/t; touch /wal/t/converted; exit 1")));
    guest.until_workload("db", |db| db.result.reason == DeployReason::RolledBack && db.pid != 0);
    assert_eq!(shell(guest, "db", show), before);
    let volumes = guest.ok("bargee volume ls");
    let is_failed_data = |word: &&str| word.contains("_db.failed-") && word.ends_with("_wal");
    let name = volumes.split_whitespace().find(is_failed_data).unwrap();
    guest.ok(&format!("bargee volume rm {name}"));
}

fn check_writable_model(guest: &Guest, data_dir: &str) {
    // The guest cannot reach the host's loopback address, so it runs a copy of the registry.
    let registry = DockerRegistry::start();
    for tag in ["1", "2"] {
        registry.push("acme/m", tag, &[Layer::file("weights", tag)]);
    }
    let directory = registry.directory().to_str().unwrap();
    guest.copy(registry.directory(), directory);
    guest.copy(Path::new("/usr/bin/docker-registry"), "/opt/registry");
    guest.ok_as_root(&format!("systemd-run /opt/registry serve {directory}/config.yml"));
    until_output(guest, &format!("curl -s {}/v2/", registry.host), "{}");

    let mount = json!({"bindPath": "/models", "permissions": "rw", "items": [{"name": "m"}]});
    let workload = Manifest::to_yaml(&[service("ai").with("models", mount)]);
    for tag in ["1", "2"] {
        let model = model_manifests(&registry.host, "m", tag);
        guest.ok(&format!("bargee deploy -f - <<'END'\n{model}{workload}END"));
        until_output(guest, "bargee exec ai -- cat /models/m/weights", tag);
        // An image's entry point may give the files to another user. That must hinder neither an
        // update nor the removal.
        shell(guest, "ai", "cd /models; touch a m/weights; chown -h 70 . ..data; chown -R 70 m/");
    }
    guest.ok("bargee rm ai");
    let leftovers = format!("cd {data_dir}/catalog && find mounts trash | xargs");
    until_output(guest, &leftovers, "mounts trash");
}
