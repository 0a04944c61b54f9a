//! A Compose project with secrets, a private registry and a per-node value, and a search for its
//! secrets everywhere they must not be.

use std::fs;
use std::path::Path;

use bargee::api::wire::{Applied, Change, ClusterRollout, ClusterRolloutPhase};
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::harness::{RUNNING, STEADY, TestCluster, cut_power, until};
use crate::support::agent::{Agent, write_file};
use crate::support::registry::Registry;

/// The start of every secret value in the tests.
pub const MARKER: &str = "s3cr3t-m4rk3r";

/// Returns true if `bytes` contain `text`, as it is or in Base64 at any alignment.
fn contains(bytes: &[u8], text: &str) -> bool {
    let groups = |skip: usize| &text[skip..skip + (text.len() - skip) / 3 * 3];
    let forms = (0..3).map(|skip| STANDARD.encode(groups(skip))).chain([text.to_owned()]);
    let haystack = String::from_utf8_lossy(bytes);
    forms.into_iter().any(|form| haystack.contains(&form))
}

/// Returns true if a file below `path` contains `text`.
pub fn is_on_disk(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_on_disk(&entry.path(), text)),
        Err(_) => path.is_file() && fs::read(path).is_ok_and(|bytes| contains(&bytes, text)),
    }
}

/// Asserts that neither an agent's log nor the answer of any of its GET routes has a secret.
pub fn assert_reveals_nothing(agent: &Agent, node: &Agent) {
    let openapi = include_str!("../../../../docs/openapi.yaml");
    let paths = openapi.lines().filter_map(|line| line.strip_prefix("  /")?.strip_suffix(':'));
    let mut found = 0;
    // These routes answer only after a long time.
    for path in paths.filter(|path| !path.ends_with("/output") && !path.ends_with("/profile")) {
        let path = format!("/{path}").replace("{node}", node.node());
        let path = path.replace("{id}", "web").replace("{ids}", "web");
        let (status, body) = agent.get(&path).unwrap_or_else(|| panic!("no answer from {path}"));
        assert!(!contains(body.as_bytes(), MARKER), "{path}: {body}");
        found += usize::from(status == 200);
    }
    assert!(found >= 15, "only {found} routes answered");
    assert!(!contains(agent.flushed_log().as_bytes(), MARKER));
}

/// Writes the Compose project `shop` and its Registry to `directory`.
fn write_project(directory: &Path, registry: &Registry, token: &str) {
    let compose = format!(
        "name: shop\n\
         services:\n  web:\n    image: {}\n    command: [/busybox, sleep, '100000']\n    \
         network_mode: host\n    stop_grace_period: 1s\n    env_file: web.env\n    \
         secrets: [tls_key, db]\n    x-bargee: {{env: {{STORE: {{nodeEnv: STORE_ID}}}}}}\n\
         secrets: {{tls_key: {{file: key}}, db: {{external: true}}}}\n",
        registry.image("1")
    );
    let login = registry.manifest("private", "{secret: shop/login}") + "  insecure: true\n";
    let (env, key) = (format!("TOKEN={MARKER}-{token}\n"), format!("{MARKER}-key"));
    for (name, text) in
        [("compose.yaml", compose), ("registry.yaml", login), ("web.env", env), ("key", key)]
    {
        write_file(&directory.join(name), text.as_bytes());
    }
}

/// Waits until the container on `node` has the given values.
fn until_values(node: &Agent, store: &str, token: &str) {
    let script = "echo $STORE $TOKEN; /busybox cat /run/secrets/tls_key /run/secrets/db";
    let expected = format!("{store} {MARKER}-{token}\n{MARKER}-key{MARKER}-db");
    until(format_args!("the container to have {expected}"), || {
        let output = node.run(&["exec", "web", "--", "/busybox", "sh", "-c", script]);
        (output.out == expected).then_some(())
    });
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn secrets_reach_only_the_node_that_uses_them() {
    let (registry, directory) = (Registry::start(), tempfile::tempdir().unwrap());
    registry.require_login(&format!("me:{MARKER}-login"));
    let cluster = TestCluster::start(STEADY);
    let mut coordinator = cluster.coordinator();
    let (mut node, other, second) =
        (cluster.agent("node"), cluster.node(&coordinator), Millis::seconds(1));
    node.force_timing(Timing { stable: second, full_compare: second, ..Timing::DEFAULT });
    let mut node = cluster.start_node(&coordinator, node);
    // Returns the output of a command that must succeed and print no secret.
    let run = |coordinator: &Agent, args: &[&str], input: &str| {
        let output = coordinator.run_with_stdin(args, input);
        assert!(!contains(format!("{}{}", output.out, output.err).as_bytes(), MARKER), "{args:?}");
        output.expect(0, args)
    };
    for name in ["login", "db"] {
        let args = ["secret", "set", "--cluster", &format!("shop/{name}")];
        run(&coordinator, &args, &format!("{MARKER}-{name}"));
    }
    let paths = ["compose.yaml", "registry.yaml", "backup"].map(|name| directory.path().join(name));
    let [compose, login, backup] = paths.each_ref().map(|path| path.to_str().unwrap());
    let name = node.node().to_owned();
    let deploy = ["deploy", "--cluster", "-f", compose, "-f", login, "--node", &name, "-o", "json"];
    write_project(directory.path(), &registry, "one");
    let applied: Applied = serde_json::from_str(&run(&coordinator, &deploy, "")).unwrap();
    assert_eq!(applied.warnings, [""; 0]);
    coordinator.assert_reaches(&other, "bystander");
    coordinator.until_instance("web", "NotScheduled");
    coordinator.ok(&["node", "env", &name, "STORE_ID=17"]);
    until_values(&node, "17", "one");

    let dry_run = |coordinator: &Agent| {
        let output = run(coordinator, &[&deploy[..], &["--dry-run"]].concat(), "");
        serde_json::from_str::<Applied>(&output).unwrap().items[0].change
    };
    assert_eq!(dry_run(&coordinator), Change::Unchanged);
    write_project(directory.path(), &registry, "two");
    assert_eq!(dry_run(&coordinator), Change::Replaced);
    run(&coordinator, &deploy, "");
    until_values(&node, "17", "two");
    until("the rollout to complete", || {
        let rollout: ClusterRollout = coordinator.json(&["rollout", "status", "web"]);
        (rollout.phase == ClusterRolloutPhase::Complete).then_some(())
    });
    coordinator.ok(&["node", "env", &name, "STORE_ID=18"]);
    until_values(&node, "18", "two");
    coordinator.until_instance("web", RUNNING);

    for agent in [&coordinator, &node, &other] {
        assert_reveals_nothing(agent, &node);
    }
    assert!(is_on_disk(&node.data_dir(), MARKER) && !is_on_disk(&other.data_dir(), MARKER));
    coordinator.ok(&["cluster", "backup", backup]);
    // A backup has the store's values in Base64, and the store has secrets in Base64 too.
    assert!(is_on_disk(Path::new(backup), &STANDARD.encode(&MARKER[..12])));

    until("the previous container to be removed", || (node.containers().len() == 1).then_some(()));
    coordinator.kill9();
    cut_power(&mut node);
    node.start();
    until_values(&node, "18", "two");

    coordinator.start();
    until("the coordinator to serve", || coordinator.cluster_info());
    coordinator.ok(&["rm", "--cluster", "web"]);
    coordinator.until_no_instance("web");
    for name in ["login", "db", "tls-key", "web-env-file"] {
        coordinator.ok(&["secret", "rm", "--cluster", "--force", &format!("shop/{name}")]);
    }
    until("the secrets to be erased", || {
        [&node, &coordinator].iter().all(|it| !is_on_disk(&it.data_dir(), MARKER)).then_some(())
    });
}
