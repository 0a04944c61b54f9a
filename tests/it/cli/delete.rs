//! Tests of `bargee delete`, and of the volumes that it and `bargee rm` leave behind.

use std::sync::Arc;

use bargee::api::backend::WithUsers;
use bargee::domain::runtime::StoredVolume;
use bargee::domain::status::WorkloadStatus;
use bargee::manifest;

use crate::cli::terminal::{CommandOutput, Terminal};
use crate::support::fake_backend::{DB, FakeBackend, TestServer, WEB, serve, view};
use crate::support::user_name;

/// A Compose file with the same service names as the workloads of [`agent`]. It cannot be deployed,
/// but `bargee delete` only needs the names.
const PROJECT: &str = "name: shop\nservices: {db: {build: .}, web: {env_file: /nonexistent}}";

/// Starts a fake agent with the workloads `shop/db` and `shop/web`, which depends on `shop/db`. The
/// volume `shop/shared` is also used by another container, and `shop/other` is unrelated to both
/// workloads.
fn agent() -> TestServer {
    let workload = |name: &str, uid: &str, spec: &str| {
        let text = format!(
            "{{apiVersion: bargee/v1, kind: Workload, \
             metadata: {{name: {name}, application: shop}}, spec: {{image: a, {spec}}}}}"
        );
        let manifest = Arc::new(manifest::parse_stored(&text).unwrap());
        WorkloadStatus { manifest, ..view("shop", name, uid) }
    };
    let volumes = "volumes: ['shared:/s', 'foreign:/f:external', \
                   {source: data, target: /d, engineName: shop_data}]";
    let workloads = [workload("db", DB, volumes), workload("web", WEB, "dependsOn: {db: running}")];
    let volume = |name: &str| WithUsers {
        item: StoredVolume { name: name.into(), path: "/v".into() },
        size_bytes: None,
        users: name.ends_with("shared").then(|| user_name("shop/backup")).into_iter().collect(),
    };
    let names =
        ["shop_data", "foreign", "bargee-shop.shared", "bargee-shop._web_tmp", "bargee-shop.other"];
    let server = serve(FakeBackend::new().with(workloads));
    server.fake.set(|state| {
        state.inventory.volumes = names.map(volume).into();
        state.removes_at_once = true;
    });
    server
}

fn removed_volumes(server: &TestServer) -> Vec<String> {
    server.fake.set(|state| state.inventory.removed.clone())
}

/// Runs `delete --volumes` for a Compose project whose top-level `volumes` define `data`.
fn delete_with_volumes(server: &TestServer, volumes: &str) -> CommandOutput {
    let services = "{db: {image: a, volumes: ['data:/d']}, web: {image: a}}";
    let stdin = format!("name: shop\nservices: {services}\nvolumes: {volumes}");
    Terminal { stdin: &stdin, ..Terminal::of(server) }.run("delete -f - --volumes")
}

#[test]
fn volume_that_the_file_omits_or_declares_as_external_is_kept() {
    for volumes in ["{data: {name: shop_data, external: true}}", "{data: {name: another}}"] {
        let server = agent();
        let output = delete_with_volumes(&server, volumes);
        assert!(output.exit == 0 && output.err.contains("kept volume shop_data"), "{output:?}");
        assert_eq!(removed_volumes(&server), ["volume shop/_web_tmp"]);
    }
}

#[test]
fn dependents_go_first_and_only_unused_volumes_of_the_workloads_are_deleted() {
    let server = agent();
    let output = delete_with_volumes(&server, "{data: }");
    let kept = "kept volume shop/shared, which is in use by shop/backup\n";
    assert_eq!((output.exit, output.err.as_str()), (0, kept));
    let actions = server.fake.set(|state| state.actions.clone());
    assert_eq!(actions.iter().map(|(uid, _)| uid.as_str()).collect::<Vec<_>>(), [WEB, DB]);
    assert_eq!(removed_volumes(&server), ["volume shop_data", "volume shop/_web_tmp"]);
}

#[test]
fn volumes_are_kept_and_named_by_default() {
    for (command, count) in [("delete -f -", 3), ("rm web", 1)] {
        let server = agent();
        let output = Terminal { stdin: PROJECT, ..Terminal::of(&server) }.run(command);
        assert_eq!((output.exit, output.err.matches("kept volume").count()), (0, count));
        assert!(output.err.contains("`bargee volume rm shop/_web_tmp`"), "{}", output.err);
        assert_eq!(removed_volumes(&server), [""; 0]);
    }
}

#[test]
fn missing_workload_is_an_error_that_does_not_stop_the_others() {
    let server = agent();
    server.fake.set(|state| drop(state.views.pop()));
    let manifests = ["db", "web"].map(|name| {
        format!(
            "{{apiVersion: bargee/v1, kind: Workload, \
             metadata: {{name: {name}, application: shop}}, spec: {{image: a}}}}"
        )
    });
    let stdin = manifests.join("\n---\n");
    let terminal = Terminal { stdin: &stdin, ..Terminal::of(&server) };
    assert_eq!(terminal.run("delete -f -").exit, 4);
    assert!(server.fake.set(|state| state.views.is_empty()));
    assert_eq!(terminal.run("delete -f - --ignore-not-found").exit, 0);
}

#[test]
fn compose_services_that_are_not_deployed_are_skipped() {
    let stdin = "name: shop\n\
                 services: {db: {image: a}, web: {image: a}, debug: {image: a, profiles: [dev]}}";
    for command in ["delete -f - --profile *", "delete -f - --profile * --volumes"] {
        let server = agent();
        let terminal = Terminal { stdin, ..Terminal::of(&server) };
        for warns in [false, true] {
            let output = terminal.run(command);
            assert_eq!((output.exit, output.err.contains("warning:")), (0, warns), "{output:?}");
            assert!(server.fake.set(|state| state.views.is_empty()));
        }
    }
}

#[test]
fn workloads_of_another_project_with_the_same_application_are_kept() {
    let text = "{apiVersion: bargee/v1, kind: Workload, metadata: {name: db, application: my-app}, \
                spec: {image: a, compose: {project: my_app}}}";
    let manifest = Arc::new(manifest::parse_stored(text).unwrap());
    let db = WorkloadStatus { manifest, ..view("my-app", "db", DB) };
    let server = serve(FakeBackend::new().with([db]));
    server.fake.set(|state| state.removes_at_once = true);
    let delete = |options: &str| {
        let terminal = Terminal { stdin: "services: {db: {image: a}}", ..Terminal::of(&server) };
        terminal.run(&format!("delete -f - {options}")).exit
    };
    assert_eq!([delete("-p my-app"), delete("-p my-app --volumes")], [5, 5]);
    assert_eq!(delete("-p my_app"), 0);
}
