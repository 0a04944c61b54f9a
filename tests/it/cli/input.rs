//! Tests of Compose files as input to the CLI, and of `bargee validate` and `bargee convert`.

use std::fs::File;
use std::io::Write;
use std::process::Command;

use bargee::api::backend::{BackendError, WithUsers};
use bargee::domain::ids::EngineKind;
use bargee::domain::runtime::StoredVolume;
use bargee::manifest;
use insta::assert_snapshot;
use tempfile::TempDir;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{ADMIN_TOKEN, DB, FakeBackend, JOB, WEB, modified, serve, view};
use crate::support::user_name;

const REGISTRY: &str = "{apiVersion: bargee/v1, kind: Registry, metadata: {name: hub}, \
                        spec: {url: hub.example}}";

fn directory_with(files: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        File::create(directory.path().join(name)).unwrap().write_all(text.as_bytes()).unwrap();
    }
    directory
}

#[test]
fn compose_files_are_merged_and_sent_with_native_manifests() {
    let directory = directory_with(&[
        ("compose.yaml", "services: {web: {image: 'a:$TAG'}, db: {image: b, profiles: [all]}}"),
        ("compose.override.yaml", "services: {web: {user: $WHO}}"),
        ("prometheus.yml", "scrape_configs: []"),
        ("prod.env", "WHO=app"),
    ]);
    let (server, path) = (serve(FakeBackend::new()), directory.path().display());
    let env = vec![("TAG".to_owned(), "2".to_owned())];
    let terminal = Terminal { stdin: REGISTRY, env, ..Terminal::of(&server) };
    let command = format!("deploy -f {path} -f - -p shop --profile all --env-file {path}/prod.env");
    let output = terminal.run(&command);
    assert_eq!((output.exit, output.err.as_str()), (0, ""));

    let files = server.fake.set(|state| state.applied[0].0.clone());
    let files: Vec<_> = files.into_iter().map(|file| (file.name, file.text)).collect();
    let all = manifest::parse(&files, None).unwrap();
    assert_eq!((all.workloads.len(), all.registries.len()), (2, 1));
    let web = &all.workloads.iter().find(|it| it.key.to_string() == "shop/web").unwrap().spec;
    assert_eq!((web.image.as_str(), web.user.as_deref()), ("a:2", Some("app")));
}

#[test]
fn current_directory_and_process_environment_are_the_defaults() {
    let directory = directory_with(&[("compose.yaml", "services: {web: {image: 'a:$TAG'}}")]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_bargee"));
    command.args(["convert", "-p", "shop"]).env("TAG", "2").current_dir(directory.path());
    let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
    let all = manifest::parse(&[(String::new(), text)], None).unwrap();
    assert_eq!(all.workloads[0].spec.image, "a:2");
}

#[test]
fn standard_input_cannot_be_both_the_compose_file_and_the_env_file() {
    let terminal = Terminal { stdin: "services: {web: {image: a}}", ..Terminal::without_agent() };
    assert_eq!(terminal.run("convert -p shop -f - --env-file /dev/stdin").exit, 2);
}

#[test]
fn errors_of_the_agent_and_of_validate_show_the_compose_line() {
    let stdin = "name: shop\nservices:\n  web:\n    image: a\n    domainname: a\n";
    let server = serve(FakeBackend::new());
    let terminal = Terminal { stdin, ..Terminal::of(&server) };
    terminal.run("deploy -f -");
    server.fake.set(|state| {
        let file = state.applied[0].0[0].clone();
        let parsed = manifest::parse(&[(file.name, file.text)], Some(EngineKind::Containerd));
        state.apply_results.push_back(Err(BackendError::Invalid(parsed.unwrap_err())));
    });
    let commands = ["deploy -f -", "validate -f - --engine containerd", "validate -f -"];
    assert_snapshot!(terminal.transcript(&commands));
}

#[test]
fn error_that_several_services_inherit_is_printed_once() {
    let stdin =
        "name: shop\nx-bargee: {rollout: {soak: x}}\nservices: {a: {image: a}, b: {image: a}}";
    let server = serve(FakeBackend::new());
    let output = Terminal { stdin, ..Terminal::of(&server) }.run("validate --cluster -f -");
    assert_eq!(output.err.matches("x-bargee.rollout.soak").count(), 1, "{output:?}");
}

#[test]
fn conflict_that_the_agent_reports_names_both_compose_lines() {
    let stdin = "name: shop\nservices:\n  a: {image: a, ports: ['80:80']}\n  \
                 b: {image: a, ports: ['80:80']}\n";
    let server = serve(FakeBackend::new());
    let terminal = Terminal { stdin, ..Terminal::of(&server) };
    terminal.run("deploy -f -");
    server.fake.set(|state| {
        let file = state.applied[0].0[0].clone();
        let parsed = manifest::parse(&[(file.name, file.text)], None);
        state.apply_results.push_back(Err(BackendError::Invalid(parsed.unwrap_err())));
    });
    let error = terminal.run("deploy -f -").err;
    assert!(error.contains("standard input:4: services.b.ports"), "{error}");
    assert!(error.contains("already published by shop/a in standard input:3"), "{error}");
}

#[test]
fn compose_line_that_may_contain_a_secret_is_not_shown() {
    for service in ["PASSWORD: hunter2", "environment: {BARGEE_UID: hunter2}"] {
        let stdin = format!("name: shop\nservices:\n  web:\n    image: a\n    {service}\n");
        let output = Terminal { stdin: &stdin, ..Terminal::without_agent() }.run("convert -f -");
        assert_eq!((output.exit, output.out.as_str()), (1, ""));
        assert!(output.err.contains("input:5") && !output.err.contains("hunter2"), "{output:?}");
    }
}

#[test]
fn validate_finds_cycles_and_knows_the_cluster_rules() {
    let document = |spec: &str| {
        format!("{{apiVersion: bargee/v1, kind: Workload, metadata: {{name: a}}, spec: {spec}}}")
    };
    let placed = document("{image: a, placement: {node: n}}");
    let cycle = document("{image: a, dependsOn: {b: running}}")
        + "\n---\n"
        + &document("{image: a, dependsOn: {a: running}}").replace("name: a", "name: b");
    for (stdin, options, exit) in [(&placed, "", 1), (&placed, "--cluster", 0), (&cycle, "", 1)] {
        let terminal = Terminal { stdin, ..Terminal::without_agent() };
        assert_eq!(terminal.run(&format!("validate -f - {options}")).exit, exit, "{stdin}");
    }
}

#[test]
fn relative_paths_cause_a_warning_only_for_a_remote_agent() {
    let server = serve(FakeBackend::new());
    let stdin = "name: shop\nservices: {web: {image: a, volumes: ['./html:/html']}}";
    let env = vec![("BARGEE_TOKEN".to_owned(), ADMIN_TOKEN.to_owned())];
    let terminal = Terminal { stdin, env, ..Terminal::of(&server) };
    assert_eq!(terminal.run("deploy -f -").err, "");
    let output = terminal.run(&format!("--host {} deploy -f -", server.address));
    assert!(output.err.starts_with("warning: relative paths"), "{output:?}");
}

#[test]
fn host_port_of_two_services_fails_validate_but_not_convert() {
    let stdin = "name: shop\nservices:\n  a: &a {image: a, ports: ['80:80']}\n  b: *a\n";
    let server = serve(FakeBackend::new());
    let terminal = Terminal { stdin, ..Terminal::of(&server) };
    let converted = terminal.run("convert -f -");
    assert_eq!((converted.exit, converted.err.lines().count()), (0, 1));
    assert_eq!(terminal.run("validate -f -").exit, 1);
}

#[test]
fn new_workload_is_refused_while_another_container_uses_its_volume() {
    for (deployed, user, volume, exit) in [
        ("web", "compose-db-1", "{}", 5),
        ("db", "compose-db-1", "{}", 0),
        ("web", "compose/web", "{}", 0),
        ("web", "compose-db-1", "{name: compose_data, external: true}", 0),
    ] {
        let server = serve(FakeBackend::new().with([view("compose", deployed, DB)]));
        let item = StoredVolume { name: "compose_data".into(), path: "/v".into() };
        let used = WithUsers { item, size_bytes: None, users: [user_name(user)].into() };
        server.fake.set(|state| state.inventory.volumes.push(used));
        let services = "{db: {image: a, volumes: ['data:/d']}}";
        let stdin = format!("name: compose\nservices: {services}\nvolumes: {{data: {volume}}}");
        let output = Terminal { stdin: &stdin, ..Terminal::of(&server) }.run("deploy -f -");
        let is_applied = server.fake.set(|state| !state.applied.is_empty());
        assert_eq!((output.exit, is_applied), (exit, exit == 0), "{output:?}");
    }
}

#[test]
fn workloads_that_prune_would_remove_cause_a_warning() {
    let job = modified(view("shop", "job", JOB), |job| job.is_one_off = true);
    let workloads = [view("shop", "db", DB), view("blog", "web", WEB), job];
    let server = serve(FakeBackend::new().with(workloads));
    let stdin = "name: shop\nservices: {db: {image: a, scale: 2}}";
    let terminal = Terminal { stdin, ..Terminal::of(&server) };
    let warning = terminal.run("deploy -f -").err;
    assert!(warning.contains(": shop/db; add --prune"), "{warning}");
    assert_eq!(terminal.run("deploy -f - --prune").err, "");
}

#[test]
fn variable_that_is_not_utf8_is_rejected_if_the_project_uses_it() {
    let convert = |name: &str| {
        let stdin = format!("services: {{web: {{image: a, environment: [{name}]}}}}");
        let env = vec![("PW".to_owned(), String::from_utf8_lossy(b"p\xe4ss").into_owned())];
        Terminal { stdin: &stdin, env, ..Terminal::without_agent() }.run("convert -f - -p a").exit
    };
    assert_eq!([convert("PW"), convert("A=b")], [1, 0]);
}
