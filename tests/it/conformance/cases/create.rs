//! Conformance cases for the settings that a container is created with: command, environment,
//! mounts and volumes.

use bargee::domain::ids::ContainerId;
use bargee::domain::runtime::EngineErrorKind;
use bargee::domain::runtime::container::label;
use bargee::domain::spec::{Mount, MountSource, Port, Protocol};
use bargee::os::http::unix;

use serde_json::json;

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    DEADLINE, container, on_network, read_log, run_to_exit, shell, with_spec,
};

fn mount(source: MountSource, target: &str, read_only: bool) -> Mount {
    Mount { source, target: target.to_owned(), read_only, options: Default::default() }
}

fn host(path: &std::path::Path) -> MountSource {
    MountSource::Host { path: path.to_str().unwrap().to_owned(), mounted: false }
}

pub fn runs_with_configured_command_environment_and_user(engine: &EngineUnderTest) {
    let mut new = with_spec(shell("declared", r#"echo "$A" "$B"; pwd; id -u"#), |spec| {
        spec.entrypoint = Some(vec!["env".into(), "B=two".into()]);
        spec.working_dir = Some("/var".into());
        spec.user = Some("1000:1000".into());
        spec.stop.signal = Some("SIGINT".into());
        spec.resources.cpus_milli = Some(500);
    });
    new.env.insert("A".into(), "one = 1 'quoted'".into());
    new.labels.insert("owner".into(), "me".into());
    new.labels.insert(label::SECRETS.into(), "A".into());
    let details = run_to_exit(engine, &new);
    assert_eq!(engine.environment(&details.id).unwrap().secrets(None), ["one = 1 'quoted'"]);
    let absent = engine.environment(&ContainerId::new("0".repeat(64)));
    assert_eq!(absent.unwrap_err().kind, EngineErrorKind::ContainerNotFound);
    assert_eq!(details.exit_code, 0);
    assert_eq!(details.stop_signal.as_deref(), Some("SIGINT"));
    assert_eq!(read_log(engine, &details.id, None), "one = 1 'quoted' two\n/var\n1000\n");
}

/// Checks the container's configuration through the engine's own inspect API, without running the
/// container.
pub fn engine_stores_requested_labels_ports_and_mounts(engine: &EngineUnderTest) {
    let dir = tempfile::tempdir().unwrap();
    let new = on_network(container("kept", &["true"]), "bargee-kept", &["web", "web.shop"]);
    let mut new = with_spec(new, |spec| {
        spec.mounts = vec![
            mount(host(dir.path()), "/in", true),
            mount(MountSource::Volume("kept".into()), "/data", false),
        ];
        let (host_ip, host_port) = (Some("127.0.0.1".parse().unwrap()), Some(8123));
        let protocol = Protocol::Udp;
        spec.ports = vec![Port { host_ip, host_port, container_port: 53, protocol }];
    });
    new.labels.insert("owner".into(), "me".into());
    let id = engine.create(&new).unwrap();
    let inspect = engine.api().container(id.as_str()).unwrap().inspect;

    assert_eq!(inspect["Config"]["Labels"]["owner"], "me");
    let aliases = &inspect["NetworkSettings"]["Networks"]["bargee-kept"]["Aliases"];
    let aliases: Vec<&str> = aliases.as_array().unwrap().iter().flat_map(|a| a.as_str()).collect();
    assert!(aliases.contains(&"web") && aliases.contains(&"web.shop"), "{aliases:?}");
    let bindings = &inspect["HostConfig"]["PortBindings"]["53/udp"];
    assert_eq!(*bindings, json!([{"HostIp": "127.0.0.1", "HostPort": "8123"}]));
    assert_eq!(inspect["HostConfig"]["RestartPolicy"]["Name"], "no");
    let mount_at = |target: &str| {
        let mounts = inspect["Mounts"].as_array().unwrap();
        mounts.iter().find(|mount| mount["Destination"] == target).unwrap()
    };
    let (bind, volume) = (mount_at("/in"), mount_at("/data"));
    assert_eq!((&bind["Type"], &bind["RW"]), (&json!("bind"), &json!(false)));
    assert_eq!(bind["Source"], dir.path().to_str().unwrap());
    assert_eq!((&volume["Type"], &volume["RW"]), (&json!("volume"), &json!(true)));
    assert_eq!(volume["Name"], "bargee-conformance.kept");
}

pub fn bind_mounts_host_path_read_only(engine: &EngineUnderTest) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("greeting");
    std::io::Write::write_all(&mut std::fs::File::create(&file).unwrap(), b"hello").unwrap();
    let new =
        with_spec(shell("mounted", "cat /in/greeting; touch /in/x 2>&1 || echo no"), |spec| {
            spec.mounts = vec![mount(host(dir.path()), "/in", true)];
        });
    let details = run_to_exit(engine, &new);
    assert_eq!(details.exit_code, 0);
    let text = read_log(engine, &details.id, None);
    assert!(text.starts_with("hello"), "{text}");
    assert!(text.ends_with("no\n") && text.contains("Read-only file system"), "{text}");
}

pub fn named_volumes_outlive_their_containers(engine: &EngineUnderTest) {
    let data = || vec![mount(MountSource::Volume("data".into()), "/data", false)];
    let write = with_spec(shell("writer", "echo kept > /data/file"), |spec| spec.mounts = data());
    let writer = run_to_exit(engine, &write);
    engine.remove(writer.id.as_str()).unwrap();
    let read = with_spec(shell("reader", "cat /data/file"), |spec| spec.mounts = data());
    let reader = run_to_exit(engine, &read);
    assert_eq!(read_log(engine, &reader.id, None), "kept\n");
}

pub fn rejects_missing_host_path_without_creating_it(engine: &EngineUnderTest) {
    let dir = tempfile::tempdir().unwrap();
    let absent = dir.path().join("disk");
    let new = with_spec(container("diskless", &["true"]), |spec| {
        spec.mounts = vec![mount(host(&absent), "/in", false)];
    });
    let error = engine.create(&new).and_then(|id| engine.start(&id)).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::InvalidSpec);
    assert!(!absent.exists());
}

/// Data at a path that the image declares with `VOLUME` outlives the container, and the workload's
/// next container sees it.
pub fn anonymous_volumes_outlive_their_containers(engine: &EngineUnderTest) {
    let agent = unix::agent(engine.socket(), DEADLINE);
    let base = run_to_exit(engine, &container("layer", &["true"]));
    let commit = format!(
        "http://engine/commit?container={}&repo=localtest/volume&tag=1&changes=VOLUME%20/v",
        base.id
    );
    let commit = agent.post(commit).content_type("application/json");
    assert_eq!(commit.send("{}").unwrap().status(), 201);
    let outputs = ["volume-first", "volume-second"].map(|name| {
        let mut new = with_spec(shell(name, "echo run >>/v/runs; cat /v/runs"), |spec| {
            spec.image = "localtest/volume:1".into();
        });
        new.labels.insert(label::NAME.into(), "volume".into());
        let id = run_to_exit(engine, &new).id;
        let output = read_log(engine, &id, None);
        engine.remove(id.as_str()).unwrap();
        output
    });
    assert_eq!(outputs, ["run\n", "run\nrun\n"]);
}
