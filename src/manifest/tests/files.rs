//! Tests for applying several manifest documents and files together, and for files that are not
//! manifests.

use super::*;

fn named(name: &str, spec: &str) -> String {
    workload(spec).replace("name: web", &format!("name: {name}"))
}

#[test]
fn apply_accepts_multiple_documents_and_files() {
    let both = format!("{}---\n# nothing\n---\n{}", named("a", ""), named("b", ""));
    let json = "{\"apiVersion\":\"bargee/v1\",\"kind\":\"Workload\",\"metadata\":{\"name\":\"c\"},\
                \"spec\":{\"image\":\"x\",\"env\":{\"A\":1,\"B\":true,\"C\":\"\\u00e4\\/\\n\"}}}";
    let workloads = parse_files(&[("a.yaml", &both), ("b.json", json)]).unwrap();
    let keys: Vec<String> = workloads.iter().map(|workload| workload.key.to_string()).collect();
    assert_eq!(keys, ["default/a", "default/b", "default/c"]);
    let env = &workloads[2].spec.env;
    assert_eq!(
        (&*env[&"A".to_owned()], &*env[&"B".to_owned()], &*env[&"C".to_owned()]),
        ("1", "true", "ä/\n")
    );
}

#[test]
fn duplicate_workload_name_is_rejected() {
    let first = named("a", "");
    let second = format!("{}---\n{}", named("b", ""), named("a", ""));
    assert_eq!(
        parse_files(&[("1.yaml", &first), ("2.yaml", &second)]).unwrap_err(),
        ["2.yaml:11: metadata.name: default/a is already defined in 1.yaml:4"]
    );
    let other = named("a", "").replace("name: a", "name: a\n  application: other");
    assert_eq!(parse_files(&[("1.yaml", &first), ("2.yaml", &other)]).unwrap().len(), 2);
}

#[test]
fn duplicate_host_port_across_files_is_rejected() {
    let first = named("a", "  ports: [80:80]\n");
    let second = named("b", "  ports: [81:80, 80:80]\n");
    assert_eq!(
        parse_files(&[("1.yaml", &first), ("2.yaml", &second)]).unwrap_err(),
        ["2.yaml:7: spec.ports[1]: host port 80/tcp is already published by default/a in 1.yaml:7"]
    );
}

#[test]
fn apply_without_workloads_is_rejected() {
    for text in ["", "# nothing\n", "---\n---\n", "\u{feff}"] {
        assert_rejected(text, &["f.yaml: no workload is defined in this file"]);
    }
    assert_eq!(parse_files(&[]).unwrap_err(), [": no workload is defined in this file"]);
    assert_eq!(
        parse_files(&[("1.yaml", ""), ("2.yaml", "")]).unwrap_err(),
        ["1.yaml: no workload is defined in this file or the following files"]
    );
    // An empty manifest file is not an error if another file applied with it defines a workload.
    assert_eq!(parse_files(&[("1.yaml", ""), ("2.yaml", &workload(""))]).unwrap().len(), 1);
}

#[test]
fn reports_all_errors_in_all_files() {
    let first = workload("  pull: x\n  user: \"\"\n  pid: own\n  stop: {signal: x}\n");
    let first = first.replace("name: web", "name: Web");
    let second = format!("{}---\nkind: [\n", workload("  network: \"-\"\n"));
    assert_eq!(
        parse_files(&[("1.yaml", &first), ("2.yaml", &second)]).unwrap_err(),
        [
            "1.yaml:4: metadata.name: may only contain lowercase letters, digits and '-', found \
             \"Web\"",
            "1.yaml:7: spec.pull: must be missing, always or never, found \"x\"",
            "1.yaml:8: spec.user: must be a user or user:group, by name or numeric UID and \
             GID, found \"\"",
            "1.yaml:9: spec.pid: must be host, or \"\" for a private namespace, found \"own\"",
            "1.yaml:10: spec.stop.signal: must be a signal such as SIGTERM or a number from 1 to \
             64, found \"x\"",
            "2.yaml:7: spec.network: must be bridge, host, none, workload:NAME or the name of a \
             network, found \"-\"",
            "2.yaml:10: the file is not valid YAML: while parsing a node, did not find \
             expected node content",
        ]
    );
}

#[test]
fn errors_beyond_the_limit_are_only_counted() {
    let many = |n: usize| {
        let env = (0..n).map(|i| format!("    A{i}: ~\n")).collect::<String>();
        workload(&format!("  env:\n{env}"))
    };
    let errors = parse_files(&[("1.yaml", &many(15)), ("2.yaml", &many(30))]).unwrap_err();
    assert_eq!(errors.len(), MANIFEST_ERRORS + 1);
    assert!(errors[15].starts_with("2.yaml:4: metadata.name: default/web is already defined"));
    assert_eq!(errors[20], "2.yaml: and 26 more");
}

#[test]
fn malformed_files_are_rejected() {
    assert_rejected(&"a".repeat(10 << 20), &["f.yaml: the file has more than 1048576 bytes"]);
    assert_rejected(
        "\0\u{1}\u{2}",
        &["f.yaml:1: the file has a NUL character; this is not a text file"],
    );
    assert_rejected(
        "a:\n\tb: 1\n",
        &["f.yaml:2: the line is indented with a tab; YAML requires spaces"],
    );
    assert_rejected(
        &workload("  image: b\n"),
        &["f.yaml:7: spec.image: this key is already defined on line 6"],
    );
    let error = text("f.bin", b"a\n\xff\xfe".to_vec()).unwrap_err();
    assert_eq!(error.to_string(), "f.bin:2: is not UTF-8 text");
    assert_eq!(text("f", b"a: 1".to_vec()).unwrap(), "a: 1");
}

#[test]
fn accepts_crlf_and_byte_order_mark() {
    let text = format!("\u{feff}{}", workload("  pull: never\n").replace('\n', "\r\n"));
    accepted(&text);
    accepted(
        &workload("  env: &e {A: 1}\n").replace("  name: web", "  name: web\n  labels: {a: b}"),
    );
}

#[test]
fn huge_values_are_handled_efficiently() {
    // Test two extreme manifests: one with a value that fills almost the whole file, and one with
    // as many bindings of the same port number as fit in a file.
    let long = workload(&format!("  user: \"{}\"\n", "x ".repeat(500_000)));
    let error = parse_files(&[("f.yaml", &long)]).unwrap_err().remove(0);
    assert!(error.len() < 300, "{error}");
    let ports: String =
        (0..40_000).map(|i| format!("    - 10.0.{}.{}:80:80\n", i / 256, i % 256)).collect();
    assert_eq!(accepted(&workload(&format!("  ports:\n{ports}"))).spec.ports.len(), 40_000);
}

#[test]
fn compose_file_is_rejected_with_the_command_that_translates_it() {
    let errors = parse_files(&[("f.yaml", "services:\n  web: {image: a}")]).unwrap_err();
    assert!(matches!(&errors[..], [only] if only.contains("`bargee convert`")), "{errors:?}");
}
