//! Tests that containers are created with the settings in their manifests: environment, ports,
//! networks, volumes and limits.

use bargee::api::wire;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::{free_port, until};

/// Waits until a job has succeeded and returns its complete log.
fn job_log(agent: &Agent, name: &str) -> String {
    agent.until_state(name, "Succeeded(Ok)");
    agent.ok(&["logs", name])
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn applies_environment_user_working_dir_and_entrypoint() {
    let agent = Agent::on(shared());
    let line = "env | sort; pwd; id -u; id -g; echo \"$0 $*\"";
    let job = Manifest::new("job", &["one", "two words"])
        .application("made")
        .restart("never")
        .with("entrypoint", json!(["sh", "-c", line, "program"]))
        .with("env", json!({"QUOTED": "a 'b' \"c\" $d", "NUMBER": 8, "NO": false}))
        .with("workingDir", "/var")
        .with("user", "app:nogroup");
    agent.deploy(&[job]);
    let log = job_log(&agent, "job");
    let uid = agent.workload("job").uid;
    let node = agent.node();
    let expected = [
        "BARGEE_APPLICATION=made",
        &format!("BARGEE_ENGINE={}", Kind::from_env().name()),
        "BARGEE_NAME=job",
        &format!("BARGEE_NODE={node}"),
        "BARGEE_SOURCE=local",
        &format!("BARGEE_UID={uid}"),
        "NO=false",
        "NUMBER=8",
        "QUOTED=a 'b' \"c\" $d",
    ];
    for line in expected {
        assert!(log.lines().any(|logged| logged == line), "{line} is not in:\n{log}");
    }
    assert!(log.ends_with("/var\n1000\n65534\nprogram one two words\n"), "{log}");
}

#[test]
#[ignore = "test.sh smoke"]
fn published_port_accepts_connections() {
    let agent = Agent::on(shared());
    let port = free_port();
    let line = "while :; do echo served | nc -l -p 8080; done";
    let ports = json!([format!("127.0.0.1:{port}:8080"), "9000/udp"]);
    agent.deploy(&[Manifest::shell("web", line).bridged().with("ports", ports)]);
    let web = agent.until_state("web", "Running(Ok)");
    assert!(web.ports.contains(&format!("127.0.0.1:{port}->8080/tcp")), "{:?}", web.ports);
    assert!(web.ports.iter().any(|mapping| mapping.ends_with("->9000/udp")), "{:?}", web.ports);
    assert!(agent.ok(&["ps"]).contains(&format!("127.0.0.1:{port}->8080/tcp")));
    until("the published port to respond", || {
        let mut text = String::new();
        TcpStream::connect(("127.0.0.1", port)).ok()?.read_to_string(&mut text).ok()?;
        (text == "served\n").then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn names_resolve_within_an_application() {
    let agent = Agent::on(shared());
    let server =
        Manifest::shell("server", "echo hello >/tmp/index.html; exec httpd -f -p 80 -h /tmp");
    let fetch_command = |host: &str| format!("until wget -qO- http://{host}/; do sleep 0.1; done");
    let client =
        |name: &str, host: &str| Manifest::shell(name, &fetch_command(host)).restart("never");
    let all = [server, client("short", "server"), client("long", "server.names")];
    agent.deploy(
        &all.map(|manifest| manifest.bridged().application("names").with("stop.grace", "1s")),
    );
    for name in ["short", "long"] {
        // The log can also have the errors of failed attempts, before or after the response.
        assert!(job_log(&agent, name).contains("hello\n"), "{name}");
    }
    assert_ne!(agent.workload("server").ip_address, "");
    if Kind::from_env() != Kind::Containerd {
        assert_eq!(agent.docker().networks(agent.node()).len(), 1);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn host_network_reaches_host_loopback() {
    let agent = Agent::on(shared());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let line = format!("echo hello | nc 127.0.0.1 {port}");
    agent.deploy(&[Manifest::shell("job", &line).restart("never")]);
    let mut text = String::new();
    listener.accept().unwrap().0.read_to_string(&mut text).unwrap();
    assert_eq!(text, "hello\n");
    agent.until_state("job", "Succeeded(Ok)");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b29_named_volumes_persist_and_missing_host_path_delays_start() {
    let agent = Agent::on(shared());
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("disk");
    let mounts = json!(["data:/data", format!("{}:/disk:ro", disk.display())]);
    let line = "cat /disk/file; echo again >>/data/file; cat /data/file; \
                touch /disk/x 2>/dev/null || echo no";
    let job = Manifest::shell("job", line).application("mounts").restart("never");
    let job = job.with("volumes", mounts);
    agent.deploy(std::slice::from_ref(&job));
    let waiting = agent.until_state("job", "Pending(WaitingToStart)");
    assert_eq!(waiting.reason, wire::Reason::HostPathUnavailable);
    assert!(waiting.state_info.contains(disk.to_str().unwrap()), "{}", waiting.state_info);
    // A missing host path does not count as a workload failure, and the agent must not create the
    // path.
    assert_eq!((waiting.failure_count, waiting.error_message.as_str()), (0, ""));
    assert!(!disk.exists());

    let other = dir.path().join("other");
    fs::create_dir(&other).unwrap();
    write_file(&other.join("file"), b"from the host\n");
    fs::rename(other, disk).unwrap();
    assert_eq!(job_log(&agent, "job"), "from the host\nagain\nno\n");

    agent.ok(&["rm", "job"]);
    assert!(agent.ok(&["volume", "ls"]).contains("mounts"));
    agent.deploy(&[job]);
    assert!(
        job_log(&agent, "job").contains("again\nagain\n"),
        "the named volume must keep its data"
    );
    agent.ok(&["rm", "job"]);
    agent.ok(&["volume", "rm", "mounts/data"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn waits_for_external_volume_and_provides_config_and_env_files() {
    let agent = Agent::on(shared());
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["a.env", "b.env"].map(|name| dir.path().join(name));
    write_file(&first, b"A=first\nB=first\nC=first\nBARGEE_NAME=first\n");
    write_file(&second, b"B='second'\n");
    let line = "echo $A $B $C $BARGEE_NAME; cat /etc/app/conf; \
                stat -c '%a %u %g' /etc/app/conf; touch /etc/app/conf 2>/dev/null || echo no";
    let config =
        json!({"target": "/etc/app/conf", "content": "text\n", "mode": "0640", "uid": 7, "gid": 8});
    let reader = Manifest::shell("reader", line)
        .restart("never")
        .with("envFile", json!([first, second]))
        .with("env", json!({"C": "inline"}))
        .with("configs", json!([config]))
        .with("volumes", json!(["e2e_data:/data:external"]));
    agent.deploy(&[reader]);
    let waiting = agent.until_state("reader", "Pending(WaitingToStart)");
    assert_eq!(waiting.reason, wire::Reason::VolumeNotFound);

    let volume = json!({"source": "data", "target": "/data", "engineName": "e2e_data"});
    let writer = Manifest::shell("writer", "true").restart("never");
    agent.deploy(&[writer.with("volumes", json!([volume]))]);
    assert_eq!(job_log(&agent, "reader"), "first second inline reader\ntext\n640 7 8\nno\n");
    agent.ok(&["rm", "reader", "writer"]);
    assert!(agent.ok(&["volume", "ls"]).contains("\ne2e_data "));
    agent.ok(&["volume", "rm", "e2e_data"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn volume_with_mounted_option_waits_for_mount_point() {
    let agent = Agent::on(shared());
    let with = |name: &str, mount: &str| Manifest::service(name).with("volumes", json!([mount]));
    // `/dev/shm` is a mount point on every host, and `/etc` is not.
    let all = [with("mounted", "/dev/shm:/disk:mounted"), with("bare", "/etc:/disk:ro,mounted")];
    agent.deploy(&all);
    agent.until_running(&["mounted"]);
    let bare = agent.until_state("bare", "Pending(WaitingToStart)");
    assert!(
        bare.state_info.contains("nothing is mounted at the volume's host path"),
        "{}",
        bare.state_info
    );
    assert_eq!(agent.containers().len(), 1);
}

/// Reads a cgroup file of process `pid`, given the file's cgroup v2 name and its cgroup v1
/// controller and name.
pub fn cgroup_file(pid: u32, v2_file: &str, controller: &str, v1_file: &str) -> String {
    let file = cgroup_path(pid, v2_file, controller, v1_file);
    fs::read_to_string(&file).unwrap_or_else(|error| panic!("{file}: {error}")).trim().to_owned()
}

/// Writes `text` to a cgroup file of process `pid`, to simulate a limit being changed outside
/// bargee.
pub fn cgroup_write(pid: u32, v2_file: &str, controller: &str, v1_file: &str, text: &str) {
    let path = cgroup_path(pid, v2_file, controller, v1_file);
    fs::File::options().write(true).open(path).unwrap().write_all(text.as_bytes()).unwrap();
}

fn cgroup_path(pid: u32, v2_file: &str, controller: &str, v1_file: &str) -> String {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let find = |prefix: &str| {
        groups.lines().find_map(|line| {
            let (_, line) = line.split_once(':')?;
            let (controllers, path) = line.split_once(':')?;
            controllers.split(',').any(|name| name == prefix).then(|| path.to_owned())
        })
    };
    match find(controller) {
        Some(path) => format!("/sys/fs/cgroup/{controller}{path}/{v1_file}"),
        None => format!("/sys/fs/cgroup{}/{v2_file}", find("").unwrap()),
    }
}

/// Returns the log limits for a test manifest. `maxFiles` is omitted for Podman, which keeps only
/// one log file.
fn log_limits() -> Value {
    match Kind::from_env() {
        Kind::Podman => json!({"maxSize": "2Mi"}),
        Kind::Docker | Kind::Containerd => json!({"maxSize": "2Mi", "maxFiles": 2}),
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn applies_resource_and_log_limits() {
    let agent = Agent::on(shared());
    let web = Manifest::service("web")
        .with("resources", json!({"cpus": 0.25, "memory": "48Mi"}))
        .with("log", log_limits());
    agent.deploy(&[web, Manifest::service("plain")]);
    let pid = agent.until_running(&["web", "plain"])[0].pid;
    let memory = cgroup_file(pid, "memory.max", "memory", "memory.limit_in_bytes");
    assert_eq!(memory, (48 << 20).to_string());
    let quota = cgroup_file(pid, "cpu.max", "cpu", "cpu.cfs_quota_us");
    let quota: u64 = quota.split(' ').next().unwrap().parse().unwrap();
    assert_eq!(quota, 25_000);

    let host = |name: &str| agent.container(name).inspect["HostConfig"].clone();
    if Kind::from_env() == Kind::Containerd {
        // On containerd, bargee rotates container logs itself, so there is no engine log
        // configuration to check.
        return;
    }
    let (web, plain) = (host("web"), host("plain"));
    assert_eq!((&web["CpuQuota"], &web["Memory"]), (&json!(25_000), &json!(48 << 20)));
    assert_eq!((&plain["CpuQuota"], &plain["Memory"]), (&json!(0), &json!(0)));
    match Kind::from_env() {
        Kind::Docker => {
            let limits = |size: &str, files: &str| {
                let config = json!({"max-size": size, "max-file": files});
                json!({"Type": "json-file", "Config": config})
            };
            assert_eq!(web["LogConfig"], limits("2097152", "2"));
            assert_eq!(plain["LogConfig"], limits("10485760", "3"));
        }
        // Podman reports the log size limit in human-readable form. It reports no file count,
        // because it keeps only one file.
        Kind::Podman => {
            for (name, size) in [("web", "2.097MB"), ("plain", "10.49MB")] {
                let id = agent.container(name).id;
                let libpod_inspect =
                    agent.docker().read(&format!("/v4.0.0/libpod/containers/{id}/json"));
                assert_eq!(libpod_inspect["HostConfig"]["LogConfig"]["Size"], size);
            }
        }
        Kind::Containerd => unreachable!("containerd does not implement the Docker API"),
    }
    assert_eq!(web["RestartPolicy"]["Name"], "no");
}

/// Returns a container's `Config` and `HostConfig` as reported by the engine, without the values
/// that are unique to each container.
fn settings(agent: &Agent, name: &str) -> Value {
    let mut inspect = agent.container(name).inspect;
    let (mut config, host) = (inspect["Config"].take(), inspect["HostConfig"].take());
    config["Hostname"].take();
    for label in ["bargee.instance", "bargee.generation", "bargee.spec-hash"] {
        config["Labels"][label].take();
    }
    // Podman adds a `HOSTNAME` variable and reports the environment in arbitrary order.
    let env = config["Env"].as_array_mut().unwrap();
    env.retain(|variable| !variable.as_str().unwrap().starts_with("HOSTNAME="));
    env.sort_by_key(|variable| variable.to_string());
    json!([config, host])
}

// Not on containerd: the test reads the container's settings from the Docker API.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b107_rebuild_uses_manifest_and_not_previous_container_settings() {
    let agent = Agent::on(shared());
    let web = Manifest::service("web")
        .bridged()
        .application("again")
        .label("tier", "front")
        .with("env", json!({"COLOUR": "blue"}))
        .with("workingDir", "/var")
        .with("user", "app:nogroup")
        .with("ports", json!([format!("127.0.0.1:{}:8080", free_port())]))
        .with("volumes", json!(["data:/data", "/etc:/host:ro"]))
        .with("resources", json!({"cpus": 0.25, "memory": "48Mi"}))
        .with("log", log_limits());
    agent.deploy(&[web]);
    let first = agent.until_state("web", "Running(Ok)");
    let before = settings(&agent, "web");
    assert_eq!(before[1]["Memory"], json!(48 << 20));
    // Change the container's limits outside bargee only on Docker, because changes made through
    // Podman's own update API do not appear in its inspect output.
    if Kind::from_env() == Kind::Docker {
        let manual_update = json!({"Memory": 64 << 20, "MemorySwap": 128 << 20, "CpuShares": 512});
        agent.docker().post(&format!("/containers/{}/update", first.container_id), &manual_update);
        assert_ne!(settings(&agent, "web"), before);
    }
    agent.ok(&["rebuild", "web"]);
    until("the old container to be removed", || (agent.containers().len() == 1).then_some(()));
    assert_ne!(agent.container("web").id, first.container_id);
    assert_eq!(settings(&agent, "web"), before);
    agent.ok(&["rm", "web"]);
    assert!(agent.docker().delete("/volumes/bargee-again.data"));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn reports_cpu_and_memory_usage_of_busy_workload() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::shell("busy", "while :; do :; done").with("stop.signal", "KILL")]);
    let busy = agent.until("busy", "reported as busy", |workload| {
        workload.cpu_usage.is_some_and(|percent| percent > 1.0) && workload.memory_usage.is_some()
    });
    assert!(busy.memory_usage.unwrap() > 0);
    assert!(agent.ok(&["ps"]).contains('%'));
    agent.ok(&["stop", "busy"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn directory_of_links_gives_the_devices_that_it_has_at_each_start() {
    let agent = Agent::on(shared());
    let links = agent.data_dir().join("by-id");
    fs::create_dir(&links).unwrap();
    let plug = |name| std::os::unix::fs::symlink("/dev/zero", links.join(name)).unwrap();
    let devices = || agent.ok(&["exec", "modem", "--", "find", "/dev/by-id", "-type", "c"]);
    let device = format!("{}:/dev/by-id", links.display());
    agent.deploy(&[Manifest::service("modem").with("devices", [device])]);
    agent.until("modem", "blocked", |modem| modem.reason == wire::Reason::HostPathUnavailable);
    plug("first");
    agent.until_running(&["modem"]);
    assert_eq!(devices(), "/dev/by-id/first\n");
    plug("second");
    fs::remove_file(links.join("first")).unwrap();
    agent.ok(&["restart", "modem"]);
    assert_eq!(devices(), "/dev/by-id/second\n");
}
