//! Tests of Compose files as input to the CLI, and of `bargee validate` and `bargee convert`.

use std::fs::File;
use std::io::Write;
use std::process::Command;

use bargee::api::backend::BackendError;
use bargee::domain::ids::EngineKind;
use bargee::manifest;
use insta::assert_snapshot;
use tempfile::TempDir;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{ADMIN_TOKEN, FakeBackend, serve};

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
fn errors_of_the_agent_and_of_validate_show_the_compose_line() {
    let stdin = "name: shop\nservices:\n  web:\n    image: a\n    init: true\n";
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
