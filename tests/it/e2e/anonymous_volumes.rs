//! Tests that the data at an image's `VOLUME` paths outlives the workload's containers.

use bargee::api::wire::{List, Volume};

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::registry::archive_with_volumes;

const IMAGE: &str = "archive.test/shop/volumes:1";

/// Deploys a revision of the workload `db` that adds its name to `/data/seed` and keeps running.
fn deploy(agent: &Agent, revision: &str) {
    let line =
        format!("echo {revision} >>/data/seed; /busybox touch /ready; /busybox sleep 100000");
    let db = Manifest::new("db", &["/busybox", "sh", "-c", &line]).with("image", IMAGE);
    agent.deploy(&[db.with("stop.signal", "SIGKILL")]);
}

/// Waits for a container of `db` other than `old`. Returns its ID and the words in `/data/seed`.
fn next_container(agent: &Agent, old: &str) -> (String, String) {
    crate::support::until("a new container to be ready", || {
        let id = agent.workload("db").container_id;
        let read = ["exec", "db", "--", "/busybox", "cat", "/ready", "/data/seed"];
        let output = (!id.is_empty() && id != old).then(|| agent.run(&read))?;
        (output.code == 0).then(|| (id, output.out.trim().replace('\n', " ")))
    })
}

/// Returns the paths of the anonymous volumes in `application`.
fn volume_paths(agent: &Agent, application: &str) -> Vec<String> {
    let volumes: List<Volume> = agent.json(&["volume", "ls"]);
    let own = volumes.items.into_iter().filter(|volume| volume.application == application);
    own.filter_map(|volume| volume.path).collect()
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn data_outlives_containers_until_the_user_deletes_it() {
    let agent = Agent::on(shared());
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_with_volumes(IMAGE));
    agent.ok(&["image", "load", file.to_str().unwrap()]);

    deploy(&agent, "a");
    let (first, data) = next_container(&agent, "");
    assert_eq!(data, "seed a");
    deploy(&agent, "b");
    let (second, data) = next_container(&agent, &first);
    assert_eq!(data, "seed a b");

    let application = agent.workload("db").application;
    agent.ok(&["rm", "db"]);
    assert_eq!(volume_paths(&agent, &application), ["/data"], "only the empty volume should go");
    deploy(&agent, "c");
    assert_eq!(next_container(&agent, &second).1, "seed a b c");
    agent.ok(&["rm", "--volumes", "db"]);
    assert_eq!(volume_paths(&agent, &application), [""; 0]);
    agent.ok(&["image", "rm", IMAGE]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn data_follows_a_compose_service_that_is_scaled_or_declares_the_path() {
    const IMAGE: &str = "archive.test/shop/compose-volumes:1";
    let agent = Agent::on(shared());
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_with_volumes(IMAGE));
    agent.ok(&["image", "load", file.to_str().unwrap()]);
    // The data at /data starts in the image's volume, and that at /empty in a declared one.
    let steps = [
        ("db", "volumes: [/empty]"),
        ("db", "volumes: [/data, /empty]"),
        ("db-1", "volumes: [/data, /empty], scale: 2"),
        ("db-1", "scale: 2"),
        ("db", ""),
    ];
    for (step, (first, keys)) in steps.into_iter().enumerate() {
        let line = format!(
            "echo -n {step} | /busybox tee -a /data/log /empty/log; exec /busybox sleep 9999"
        );
        let project = format!(
            "name: follow\nservices: {{db: {{image: '{IMAGE}', network_mode: host, \
             stop_signal: SIGKILL, command: [/busybox, sh, -c, '{line}'], {keys}}}}}"
        );
        let args = ["deploy", "-f", "-"];
        agent.run_with_stdin(&args, &project).expect(0, &args);
        let logs = |name: &str| {
            crate::support::until(format_args!("{name} to write step {step}"), || {
                let read = ["exec", name, "--", "/busybox", "cat", "/data/log", "/empty/log"];
                let text = agent.run(&read).out;
                (text.matches(&step.to_string()).count() == 2).then_some(text)
            })
        };
        assert_eq!(logs(first), "01234"[..=step].repeat(2));
        if first == "db-1" {
            assert_eq!(logs("db-2"), "01234"[2..=step].repeat(2));
        }
    }
    agent.ok(&["rm", "--volumes", "db", "db-2"]);
    let volumes: List<Volume> = agent.json(&["volume", "ls"]);
    let kept: Vec<_> = volumes.items.iter().filter(|it| it.application == "follow").collect();
    assert!(kept.is_empty(), "{kept:?}");
    agent.ok(&["image", "rm", IMAGE]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn stale_pid_file_is_cured_by_a_new_container_with_the_same_data() {
    let image = "archive.test/shop/stale-pid:1";
    let agent = Agent::on(shared());
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_with_volumes(image));
    agent.ok(&["image", "load", file.to_str().unwrap()]);
    let line = "[ ! -e /ready ] || { echo already running; exit 1; }
        echo run >>/data/seed; /busybox touch /ready; /busybox sleep 100000";
    let db = Manifest::new("db", &["/busybox", "sh", "-c", line]).with("image", image);
    // Anonymous volumes are named after the workload, and other tests on this engine have a `db`.
    let db = db.application("stale-pid");
    agent.deploy(&[db.with("stop.signal", "SIGKILL").with("restart.delay", "200ms")]);
    let (first, _) = next_container(&agent, "");

    agent.signal(&first, "SIGKILL");
    assert_eq!(next_container(&agent, &first).1, "seed run run");
    if !Kind::from_env().recreates_on_restart() {
        crate::support::until("the old container to go", || {
            agent.find(&first).is_none().then_some(())
        });
        assert!(agent.ok(&["logs", "db", "--previous"]).contains("already running"));
    }
    agent.ok(&["rm", "--volumes", "db"]);
}
