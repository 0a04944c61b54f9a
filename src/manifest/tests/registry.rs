//! Tests for manifest documents of kind `Registry`.

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{CaCertificate, Login, Password, RegistryKind, Secret};

fn registry(spec: &str) -> String {
    format!("apiVersion: bargee/v1\nkind: Registry\nmetadata: {{name: corp}}\nspec:\n{spec}")
}

fn read(text: &str, engine: Option<EngineKind>) -> Result<Documents, Vec<String>> {
    let errors = |all: Vec<ValidationError>| all.iter().map(ValidationError::to_string).collect();
    parse(&[("f.yaml".to_owned(), text.to_owned())], engine).map_err(errors)
}

fn parse_registry(spec: &str) -> Registry {
    read(&registry(spec), None).unwrap().registries.remove(0)
}

#[test]
fn registry_and_workload_can_share_a_file() {
    let text =
        registry("  url: https://registry.example:5000/\n  username: me\n  password: hunter2\n");
    let all = read(&format!("{text}---\n{}", workload("")), None).unwrap();
    assert_eq!((all.workloads.len(), all.registries.len()), (1, 1));
    let registry = &all.registries[0];
    assert_eq!((registry.name.as_str(), &*registry.host), ("corp", "registry.example:5000"));
    let password = Password::Text(Secret::new("hunter2"));
    assert_eq!(registry.login, Some(Login { username: "me".to_owned(), password }));
}

#[test]
fn password_is_optional_and_may_be_a_file() {
    let login = parse_registry("  url: r:5000\n  username: me\n  password: {file: /etc/pw}\n")
        .login
        .unwrap();
    assert_eq!(login.password, Password::File("/etc/pw".to_owned()));
    assert_eq!(parse_registry("  url: r:5000\n").login, None);
}

#[test]
fn url_is_normalized_to_image_reference_host() {
    for (url, host) in [
        ("registry.example", "registry.example"),
        ("localhost", "localhost"),
        ("'[::1]:5000'", "[::1]:5000"),
        ("docker.io", "docker.io"),
        ("https://index.docker.io/v1/", "docker.io"),
    ] {
        assert_eq!(parse_registry(&format!("  url: {url}\n")).host, host);
    }
}

#[test]
fn errors_never_include_the_password() {
    for (spec, error) in [
        (
            "url: http://r:80",
            "url: the registry URL uses plain HTTP; remove http:// and set insecure: true instead",
        ),
        (
            "url: 'https://me:hunter2@r:80'",
            "url: the registry URL must not contain credentials; use the username and password \
             fields",
        ),
        (
            "url: r",
            "url: \"r\" has neither a dot nor a port, so image references cannot use it as a \
             host; add a port, such as r:443",
        ),
        ("username: me, url: 'r:80'", "password: is missing"),
        ("password: hunter2, url: 'r:80'", "username: is missing"),
        (
            "password: [hunter2], username: me, url: 'r:80'",
            "password: must be a string, or {file: /path}, found a list",
        ),
        ("password: {path: hunter2}, username: me, url: 'r:80'", "password.path: is unknown"),
        ("type: hf, username: me, url: 'r:80'", "username: has no effect with type: hf"),
        ("ca: '-----BEGIN KEY hunter2', url: 'r:80'", "ca: the CA certificate lacks the line"),
        ("url: 'r:80/path'", "url: must be a registry such as"),
        ("url: 'r:80', application: a", "application: is unknown"),
    ] {
        let text = registry("").replace("spec:\n", &format!("spec: {{{spec}}}\n"));
        let found = read(&text, None).unwrap_err();
        assert!(found[0].starts_with(&format!("f.yaml:4: spec.{error}")), "{found:?}");
        assert!(!found.concat().contains("hunter2"), "{found:?}");
    }
    let twice = registry("  url: r:80\n") + "---\n" + &registry("  url: q:80\n");
    let error = "f.yaml:9: metadata.name: registry corp is already defined in f.yaml:3";
    assert_eq!(read(&twice, None).unwrap_err(), [error]);
}

#[test]
fn registry_accepts_either_ca_or_insecure() {
    let parse_trust = |spec: &str, engine| {
        let text = registry(&format!("  url: r:80\n  {spec}\n"));
        read(&text, Some(engine)).map(|mut all| {
            let parsed = all.registries.remove(0);
            (parsed.ca, parsed.insecure)
        })
    };
    for engine in EngineKind::ALL {
        assert_eq!(
            parse_trust("ca: /ca.pem", engine),
            Ok((Some(CaCertificate::File("/ca.pem".to_owned())), false))
        );
        assert_eq!(parse_trust("insecure: false", engine), Ok((None, false)));
        assert_eq!(parse_trust("insecure: true", engine), Ok((None, true)));
    }
    let both = parse_trust("ca: /ca.pem\n  insecure: true", EngineKind::Podman).unwrap_err();
    assert!(both[0].starts_with("f.yaml:6: spec.ca: a CA file has no effect with"), "{both:?}");
}

#[test]
fn hugging_face_mirror_may_have_a_path_a_token_and_an_inline_ca() {
    let pem = "-----BEGIN CERTIFICATE-----";
    let spec = format!("  {{type: hf, url: 'https://mirror/api/hf/', password: t, ca: '{pem}'}}");
    let parsed = parse_registry(&spec);
    assert_eq!((parsed.kind, &*parsed.host), (RegistryKind::HuggingFace, "mirror/api/hf"));
    assert_eq!(parsed.login.unwrap().password, Password::Text(Secret::new("t")));
    assert_eq!(parsed.ca, Some(CaCertificate::Pem(pem.to_owned())));
    let errors = parse_for_cluster(&[("f.yaml".to_owned(), registry(&spec))], None).unwrap_err();
    assert!(errors.iter().any(|error| error.field == "spec.type"), "{errors:?}");
}

#[test]
fn workload_registry_is_stored_only_if_set_and_is_not_hashed() {
    let text = |spec: &str| {
        format!(
            "{{apiVersion: bargee/v1, kind: Workload, metadata: {{name: a}}, spec: {{{spec}}}}}"
        )
    };
    let (plain, named) = (accepted(&text("image: a")), accepted(&text("image: a, registry: corp")));
    assert!(!plain.json.contains("registry"));
    assert_eq!(accepted(&named.json).spec.image_ref().registry.unwrap().as_str(), "corp");
    assert_eq!(spec_hash(&plain), spec_hash(&named));
    let files = [("f.yaml".to_owned(), text("image: a, registry: corp, placement: {node: n}"))];
    assert_eq!(parse_for_cluster(&files, None).unwrap_err()[0].field, "spec.registry");
}
