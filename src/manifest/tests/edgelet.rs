//! Tests of edgelet's `Microservice` and `Registry` manifests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::domain::ids::{DnsLabel, Source};
use crate::domain::spec::{PullPolicy, RegistryKind};

const HEADER: &str = "apiVersion: edgelet.iofog.org/v1\n";

/// Returns a `Microservice` document. The lines of `spec` start on line 5.
fn microservice(spec: &str) -> String {
    format!("{HEADER}kind: Microservice\nmetadata: {{name: web}}\nspec:\n{spec}\n---\n")
}

/// Returns a `Registry` document, whose `spec` is on line 3.
fn registry(spec: &str) -> String {
    format!("{HEADER}kind: Registry\nspec: {{{spec}}}\n---\n")
}

/// Parses `text` on a node that has the registry `registry-4` at `old.example`.
fn read(text: &str, engine: Option<EngineKind>) -> Result<Documents, Vec<String>> {
    let configured = RegistryStatus {
        secret: None,
        name: DnsLabel::parse("registry-4").unwrap(),
        kind: RegistryKind::Oci,
        host: "old.example".to_owned(),
        source: Source::Local,
        last: None,
    };
    parse_with_registries(&[("f.yaml".to_owned(), text.to_owned())], engine, &[configured])
        .map_err(|errors| errors.iter().map(ValidationError::to_string).collect())
}

#[track_caller]
fn assert_one_error(text: &str, start: &str) {
    let errors = read(text, Some(EngineKind::Podman)).unwrap_err();
    assert!(errors.len() == 1 && errors[0].starts_with(start), "{start}: {errors:?}");
    assert!(!errors[0].contains("hunter2"), "{errors:?}");
}

#[test]
fn microservice_equals_the_native_workload() {
    let edgelet = include_str!("../../../tests/fuzz/corpus/manifest/edgelet");
    let native = r#"
apiVersion: bargee/v1
kind: Workload
metadata: {name: meter, application: edgelet, labels: {site: oslo, tier: field}}
spec:
  image: registry.example/energy/meter:1.8
  registry: registry-7
  schedule: 20
  models: {bindPath: /models, items: [{name: forecast}]}
  knowledge: {bindPath: /docs, permissions: rw, items: [{name: manuals}]}
  user: "1000:20"
  readOnly: true
  platform: linux/arm64
  pid: host
  entrypoint: [/bin/meter]
  command: [--serve]
  workingDir: /srv
  capAdd: [NET_RAW]
  capDrop: [ALL]
  sysctls: {net.core.somaxconn: 512}
  ulimits: {nofile: {soft: 1024, hard: -1}}
  resources: {cpus: 0.5, cpuset: 0-1, memory: 96Mi, memoryReservation: 32Mi, memorySwap: 128Mi}
  shmSize: 16Mi
  env: {PERIOD_MS: 500, EMPTY: ""}
  ports: ["19100:9100", "5353:53/udp"]
  devices: ["/dev/ttyUSB0:/dev/ttyS0:rw"]
  tmpfs: ["/tmp:size=8Mi,mode=1777", /run]
  volumes: ["meter.state:/var/lib/meter", "shared_spool:/spool", "/etc/meter.csv:/etc/meter.csv:ro"]
  extraHosts: {inverter: 192.0.2.7}
  healthCheck: {test: [CMD, /bin/probe], interval: 20s, timeout: 3s, retries: 4, onUnhealthy: none}
"#;
    assert_eq!(accepted(edgelet), accepted(native));
}

#[test]
fn empty_and_zero_values_mean_not_set() {
    let container = "  image: a\n  container: {runtime: '', cdiDevices: [], commands: [], cpus: 0, \
        memoryLimit: 0, memorySwap: -1, runAsUser: null, healthCheck: {test: [], interval: 0}}";
    assert_eq!(accepted(&microservice(container)), accepted(&microservice("  image: a")));
}

#[test]
fn errors_name_the_line_and_field_of_the_edgelet_manifest() {
    for (line, error) in [
        ("restart: always", "restart: is unknown"),
        ("runtime: runsc", "runtime: is not supported"),
        ("cdiDevices: [gpu0]", "cdiDevices[0]: must be a CDI device"),
        ("platform: linux/arm64", "platform: is not supported on"),
        ("pidMode: 'container:a'", "pidMode: must be host"),
        ("runAsGroup: '20'", "runAsGroup: requires runAsUser"),
        ("cpus: many", "cpus: must be a number of CPUs"),
        ("memorySwap: 64", "memorySwap: memorySwap is the total"),
        ("ulimits: {nofile: {soft: 1}}", "ulimits.nofile.hard: is missing"),
        ("env: [PW=hunter2]", "env[0]: must be a mapping"),
        ("env: [{key: A, value: {file: /etc/shadow}}]", "env[0].value: must be a string"),
        ("ports: [{internal: 80, extrenal: 80}]", "ports[0].extrenal: is unknown"),
        ("ports: [{internal: 80, external: 70000}]", "ports[0].external: must be"),
        ("tmpfs: [{containerPath: '/a:exec'}]", "tmpfs[0].containerPath: must be"),
        ("extraHosts: ['a:10.0.0.1', 'a:10.0.0.1', 'a:::1']", "extraHosts[2]: the host \"a\""),
        ("healthCheck: {interval: 5}", "healthCheck: a check without test"),
        (
            "volumes: [{hostDestination: data, containerDestination: /a}]",
            "volumes[0].hostDestination: must be an absolute path",
        ),
        (
            "volumes: [{hostDestination: /a, containerDestination: a}]",
            "volumes[0].containerDestination: must be an absolute path",
        ),
        (
            "volumes: [{hostDestination: a, containerDestination: /a, type: VOLUME_MOUNT}]",
            "volumes[0].hostDestination: only the ioFog Controller",
        ),
    ] {
        let text = microservice(&format!("  image: a\n  container:\n    {line}"));
        assert_one_error(&text, &format!("f.yaml:7: spec.container.{error}"));
    }
    let twice = microservice("  image: a").repeat(2);
    assert_one_error(&twice, "f.yaml:9: metadata.name: edgelet/web is already defined in f.yaml:3");
}

#[test]
fn registry_id_selects_host_credentials_and_pull_policy() {
    let image = |spec: &str| {
        let text = microservice(spec) + &registry("id: 5, url: new.example, private: false");
        let spec = read(&text, None).unwrap().workloads.remove(0).spec;
        (spec.image, spec.pull, spec.registry.map(|name| name.to_string()))
    };
    for (spec, expected, pull, name) in [
        ("image: a/b", "a/b", PullPolicy::Never, None),
        ("image: a/b, registry: 2", "a/b", PullPolicy::Never, None),
        ("image: a/b, registry: 1", "a/b", PullPolicy::Missing, None),
        ("image: a/b, registry: 4", "old.example/a/b", PullPolicy::Missing, Some("registry-4")),
        ("image: a/b, registry: 5", "new.example/a/b", PullPolicy::Missing, Some("registry-5")),
        ("image: x.example/b, registry: 5", "x.example/b", PullPolicy::Missing, None),
        ("image: x.example/b, registry: 9", "x.example/b", PullPolicy::Missing, Some("registry-9")),
    ] {
        let expected = (expected.to_owned(), pull, name.map(str::to_owned));
        assert_eq!(image(&format!("  {{{spec}}}")), expected, "{spec}");
    }
    for (id, error) in [(3, "registry 3 has the type hf"), (9, "no registry has the ID 9")] {
        let text = microservice(&format!("  image: a\n  registry: {id}"));
        assert_one_error(&text, &format!("f.yaml:6: spec.registry: {error}"));
    }
}

#[test]
fn registry_without_id_keeps_its_id_or_gets_the_next_free_one() {
    let specs = ["url: a.example", "url: 'https://old.example/'", "id: 5, url: b.example"];
    let specs = specs.into_iter().chain(["type: hf, url: old.example"]);
    let text: String = specs.map(|spec| registry(&format!("{spec}, private: false"))).collect();
    let registries = read(&text, None).unwrap().registries;
    let names: Vec<&str> = registries.iter().map(|registry| registry.name.as_str()).collect();
    assert_eq!(names, ["registry-6", "registry-4", "registry-5", "registry-7"]);
}

#[test]
fn registry_equals_the_native_registry() {
    let ca = STANDARD.encode("-----BEGIN CERTIFICATE-----");
    for (edgelet, native) in [
        (
            format!("private: true, username: me, password: pw, email: a@b, url: 'r:80', ca: {ca}"),
            "username: me, password: pw, url: 'r:80', ca: '-----BEGIN CERTIFICATE-----'",
        ),
        ("private: false, url: 'http://r:80/v2/'".to_owned(), "url: 'r:80', insecure: true"),
        (
            "private: true, username: me, password: pw, type: hf, url: hf.example/hub".to_owned(),
            "password: pw, type: hf, url: hf.example/hub",
        ),
    ] {
        let native = format!(
            "apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: registry-5}}\n\
             spec: {{{native}}}"
        );
        assert_eq!(read(&registry(&edgelet), None).unwrap(), read(&native, None).unwrap());
    }
}

#[test]
fn invalid_registry_is_rejected() {
    for (spec, error) in [
        ("url: 'r:80'", "private: is missing"),
        ("url: 'r:80', private: false, id: 3", "id: the IDs 1 to 3 are built in"),
        ("url: 'r:80', private: false, password: hunter2", "password: has no effect"),
        ("url: 'r:80', private: true, password: hunter2", "username: is missing"),
        ("url: 'r:80', private: false, ca: hunter2", "ca: must be a base64-encoded"),
        ("url: 'me:hunter2/x@r:80', private: false", "url: the registry URL must not"),
    ] {
        assert_one_error(&registry(spec), &format!("f.yaml:3: spec.{error}"));
    }
    let twice = registry("id: 5, url: 'r:80', private: false").repeat(2);
    assert_one_error(&twice, "f.yaml:7: spec.id: registry registry-5 is already defined");
}

#[test]
fn catalog_item_selects_its_registry_by_id() {
    let model = |id: u32| {
        format!("{HEADER}kind: Model\nmetadata: {{name: m}}\nspec: {{repo: a/b, registry: {id}}}")
    };
    for (id, name) in [(1, "docker-hub"), (3, "huggingface"), (4, "registry-4")] {
        assert_eq!(read(&model(id), None).unwrap().items[0].spec.registry.as_str(), name);
    }
    assert_one_error(&model(2), "f.yaml:4: spec.registry: registry 2 (from_cache)");
    let by_name = model(3).replace("registry: 3", "registry: huggingface");
    assert_one_error(&by_name, "f.yaml:4: spec.registry: must be a registry's numeric ID (built");
}

#[test]
fn kind_of_the_other_api_version_names_that_version() {
    let text = microservice("  image: a");
    let error = "f.yaml:2: kind: Microservice requires apiVersion: edgelet.iofog.org/v1";
    assert_one_error(&text.replace("edgelet.iofog.org", "bargee"), error);
    let error = "f.yaml:2: kind: Workload requires apiVersion: bargee/v1";
    assert_one_error(&text.replace("Microservice", "Workload"), error);
}

#[test]
fn edgelet_manifest_is_rejected_in_a_cluster() {
    let files = [("f.yaml".to_owned(), microservice("  image: a"))];
    assert_eq!(parse_for_cluster(&files, None).unwrap_err()[0].field, "apiVersion");
}
