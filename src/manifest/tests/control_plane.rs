//! Tests manifests of kind `ControlPlane`.

use std::collections::BTreeSet;

use super::*;
use crate::domain::spec::{MountSource, OnUnhealthy, PullPolicy, Spec};
use crate::manifest::control_plane::{fields, render};

const CONTROLLER: &str = "controller: {image: 'registry.example/controller:3.8.3'}";
const AUTH: &str = "auth: {mode: embedded, bootstrap: {username: admin, password: Long-password}}";

/// Returns a manifest whose `spec` has one entry of `lines` per line, starting on line 5.
fn document(lines: &[&str]) -> String {
    let spec: String = lines.iter().flat_map(|line| ["  ", line, "\n"]).collect();
    format!("apiVersion: bargee/v1\nkind: ControlPlane\nmetadata: {{name: pot}}\nspec:\n{spec}")
}

#[track_caller]
fn control_plane(text: &str) -> WorkloadManifest {
    let documents = parse(&[("f.yaml".to_owned(), text.to_owned())], None).unwrap();
    assert_eq!(documents.workloads, []);
    let manifest = documents.control_plane.unwrap();
    assert_eq!(parse_stored(&manifest.json).as_ref(), Ok(&manifest));
    manifest
}

/// Returns the line and field of each error in `text`.
#[track_caller]
fn error_locations(text: &str) -> Vec<String> {
    let errors = parse(&[("f.yaml".to_owned(), text.to_owned())], None).unwrap_err();
    assert!(errors.iter().all(|error| !error.message.contains("s3cret")), "{errors:?}");
    errors.iter().map(|error| format!("{} {}", error.line, error.field)).collect()
}

fn variables(spec: &Spec) -> Vec<String> {
    spec.env.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

fn ports(spec: &Spec) -> Vec<(String, u16)> {
    spec.ports.iter().map(|port| (port.host_side(), port.container_port)).collect()
}

fn probe_url(spec: &Spec) -> String {
    spec.check().unwrap().test.command().into_iter().nth_back(1).unwrap()
}

#[test]
fn minimal_manifest_sets_only_the_required_variables() {
    let WorkloadManifest { key, spec, .. } =
        control_plane(&document(&[CONTROLLER, AUTH, "logLevel: ''"]));
    assert_eq!(key.to_string(), "default/pot");
    let expected = [
        "AUTH_MODE=embedded",
        "CONTROLLER_NAME=pot",
        "CONTROLLER_NAMESPACE=default",
        "CONTROL_PLANE=Remote",
        "OIDC_BOOTSTRAP_ADMIN_PASSWORD=Long-password",
        "OIDC_BOOTSTRAP_ADMIN_USERNAME=admin",
    ];
    assert_eq!(variables(&spec), expected);
    assert_eq!(ports(&spec), [("51121/tcp".to_owned(), 51_121), ("80/tcp".to_owned(), 8_008)]);
    assert_eq!(probe_url(&spec), "http://127.0.0.1:51121/api/v3/status");
    assert_eq!(spec.check().unwrap().on_unhealthy, OnUnhealthy::Report);
    assert_eq!(spec.pull, PullPolicy::Missing);
}

#[test]
fn ports_tls_and_database_path_configure_the_container() {
    let controller = "controller: {image: 'c:3.7.3', databasePath: /db, port: 9, hostPort: 90}";
    let console = "console: {port: 8, hostPort: '[::1]:80'}";
    let spec = control_plane(&document(&[controller, console, AUTH, "tls: {path: /certs}"])).spec;
    assert_eq!(ports(&spec), [("90/tcp".to_owned(), 9), ("[::1]:80/tcp".to_owned(), 8)]);
    assert_eq!(probe_url(&spec), "https://127.0.0.1:9/api/v3/status");
    assert_eq!(spec.mounts[0].source, MountSource::Volume("iofog-controller-db".into()));
    assert_eq!(spec.mounts[0].target, "/db");
    assert!(spec.mounts[2].read_only);
    assert_eq!(spec.env[&"TLS_PATH_KEY".to_owned()], format!("{}/tls.key", spec.mounts[2].target));
    assert_eq!(spec.env[&"SERVER_DEV_MODE".to_owned()], "false");
}

#[test]
fn edgelet_manifest_pulls_only_with_a_registry() {
    for (registry, pull) in [("", PullPolicy::Never), (", registry: 1", PullPolicy::Missing)] {
        let text = document(&[&format!("controller: {{image: 'a/c:3.8.3'{registry}}}"), AUTH]);
        let manifest = control_plane(&text.replace("bargee/v1", "edgelet.iofog.org/v1"));
        assert_eq!(manifest.spec.pull, pull);
    }
}

#[test]
fn rendered_manifest_hides_secrets_and_deploys_only_with_them_restored() {
    let original = control_plane(&document(&[
        "controller: {image: c, registry: mine, pull: always, hostPort: '127.0.0.1:90', port: 9}",
        "auth: {mode: external, issuerUrl: u, client: {id: '7', secret: czNjcmV0}}",
        "database: {ssl: false, password: {file: /run/db}}",
        "systemMicroservices: {router: {arm: r}}",
        "tls: {base64: {cert: Y2VydA==, key: czNjcmV0}}",
        "env: {VAULT_TOKEN: czNjcmV0, OTHER: {file: /run/other}}",
    ]));
    let rendered = render(&original);
    assert!(!rendered.contains("czNjcmV0"), "{rendered}");
    let masked = ["1 spec.auth.client.secret", "1 spec.tls.base64.key", "1 spec.env.VAULT_TOKEN"];
    assert_eq!(error_locations(&rendered), masked);
    assert_eq!(control_plane(&rendered.replace("***", "czNjcmV0")), original);

    let with_path = control_plane(&document(&[CONTROLLER, AUTH, "tls: {path: /certs}"]));
    assert_eq!(control_plane(&render(&with_path).replace("***", "Long-password")), with_path);
}

#[test]
fn invalid_fields_are_reported_without_their_secrets() {
    let password = |text| AUTH.replace("Long-password", text);
    let cases: &[(&[&str], &str)] = &[
        (&[AUTH], "5 spec"),
        (&[CONTROLLER, "auth: {insecureAllowHttp: true}"], "6 spec.auth"),
        (&[CONTROLLER, "auth: {mode: none}"], "6 spec.auth.mode"),
        (
            &[CONTROLLER, "auth: {mode: embedded, bootstrap: {username: a}}"],
            "6 spec.auth.bootstrap",
        ),
        (
            &[CONTROLLER, "auth: {mode: external, issuerUrl: u, client: {id: a}}"],
            "6 spec.auth.client",
        ),
        (&[CONTROLLER, &password("s3cret-A")], "6 spec.auth.bootstrap.password"),
        (&[CONTROLLER, &password("s3cret-and-long")], "6 spec.auth.bootstrap.password"),
        (&[CONTROLLER, &password("s3cretAndLong")], "6 spec.auth.bootstrap.password"),
        (&["controller: {image: 'host:5000/c:v3.7.3'}", AUTH], "5 spec.controller.image"),
        (
            &["controller: {image: c, databasePath: /var/log/iofog-controller/}", AUTH],
            "5 spec.controller.databasePath",
        ),
        (&[CONTROLLER, AUTH, "console: {hostPort: 0}"], "7 spec.console.hostPort"),
        (&[CONTROLLER, AUTH, "console: {hostPort: 51121}"], "5 spec"),
        (&[CONTROLLER, AUTH, "console: {port: 51121}"], "7 spec.console.port"),
        (&[CONTROLLER, AUTH, "tls: {path: /a, base64: {cert: YQ==}}"], "7 spec.tls"),
        (&[CONTROLLER, AUTH, "tls: {base64: {cert: YQ==}}"], "7 spec.tls.base64"),
        (&[CONTROLLER, AUTH, "tls: {base64: {cert: YQ==, key: -s3cret}}"], "7 spec.tls.base64.key"),
        (&[CONTROLLER, AUTH, "vault: {enabled: true}"], "7 spec.vault"),
        (&[CONTROLLER, AUTH, "env: {DB_PASSWORD: s3cret}"], "7 spec.env.DB_PASSWORD"),
        (&[CONTROLLER, AUTH, "env: {CONTROLLER_UUID: a}"], "7 spec.env.CONTROLLER_UUID"),
    ];
    for (lines, location) in cases {
        assert_eq!(error_locations(&document(lines)), [*location], "{lines:?}");
    }
}

#[test]
fn control_plane_is_unique_and_local() {
    let text = document(&[CONTROLLER, AUTH]);
    let second = text.replace("pot", "other");
    assert_eq!(error_locations(&format!("{text}---\n{second}")), ["9 kind"]);
    let same_name = workload("").replace("web", "pot");
    assert_eq!(error_locations(&format!("{text}---\n{same_name}")), ["11 metadata.name"]);
    let errors = parse_for_cluster(&[("f.yaml".to_owned(), text)], None).unwrap_err();
    assert_eq!(errors[0].field, "kind");
}

#[test]
fn docs_list_every_field_with_its_variable() {
    let page = include_str!("../../../docs/reference/control-plane.md");
    let rows = || page.lines().filter_map(|line| line.strip_prefix("| `"));
    let schemas = fields::MAPPINGS.iter().chain([&fields::METADATA, &fields::SPEC]);
    let mut known: BTreeSet<String> = schemas
        .flat_map(|schema| schema.keys.iter().map(move |key| format!("{}.{key}", schema.path)))
        .collect();
    known.retain(|path| fields::MAPPINGS.iter().all(|schema| schema.path != path));
    assert_eq!(known, rows().map(|row| row.split('`').next().unwrap().to_owned()).collect());
    for (path, variable, _) in fields::VARIABLES {
        assert!(rows().any(|row| row.starts_with(&format!("{path}` | `{variable}`"))), "{path}");
    }
    let guide = include_str!("../../../docs/guides/control-plane.md");
    control_plane(guide.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap());
}
