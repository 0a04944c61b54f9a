//! Tests of `kind: Secret` and of references to secrets.

use super::*;
use crate::domain::ids::Token;
use crate::domain::spec::hash::spec_hash;

const REFERENCES: [&str; 3] = [
    "  env: {A: x, PW: {secret: pw}}\n",
    "  envFile: [/a.env, {secret: pw}]\n",
    "  configs: [{target: /a, content: x}, {target: /pw, secret: pw, mode: 0400}]\n",
];

fn secret(spec: &str) -> Result<Documents, Vec<ValidationError>> {
    let text = format!("apiVersion: bargee/v1\nkind: Secret\nmetadata: {{name: pw}}\nspec: {spec}");
    parse(&[("f.yaml".to_owned(), text)], None)
}

#[test]
fn value_is_text_or_base64() {
    let key = parse_secret_key("shop/key").unwrap();
    let rendered = parse(&[(String::new(), render_secret(&key, b"\0\xff"))], None);
    for (parsed, key, value) in [
        (secret("{value: hunter2}"), "default/pw", &b"hunter2"[..]),
        (secret("{valueBase64: aHVudGVy Mg==}"), "default/pw", b"hunter2"),
        (rendered, "shop/key", b"\0\xff"),
    ] {
        let parsed = parsed.unwrap();
        let document = &parsed.secrets[0];
        assert_eq!((document.key.to_string().as_str(), document.value.reveal()), (key, value));
        assert_eq!(format!("{:?}", document.value), "SecretValue");
    }
}

#[test]
fn errors_do_not_quote_a_value() {
    let large = format!("{{value: {}}}", "hunter2".repeat(10_000));
    for spec in [
        "hunter2",
        "{value:hunter2}",
        "{value: a,hunter2}",
        "{value: {hunter2}}",
        "{value: *hunter2}",
        "{value: hunter2, valueBase64: YQ==}",
        "{valueBase64: hunter2!}",
        &large,
    ] {
        let errors = secret(spec).unwrap_err();
        assert!(!format!("{errors:?}").contains("hunter2"), "{errors:?}");
    }
}

#[test]
fn version_is_in_the_stored_manifest_and_in_the_spec_hash() {
    for spec in REFERENCES {
        // The log option looks like a reference, and must be left alone.
        let unbound = accepted(&workload(&format!("{spec}  log: {{options: {{secret: pw}}}}\n")));
        assert_eq!(unbound.missing_secret(), parse_secret_key("pw").ok());
        let one = unbound.bind_secrets(|_| Some(Token::new("one")));
        let two = one.bind_secrets(|_| Some(Token::new("two")));
        assert_eq!(one.missing_secret(), None);
        assert_eq!(parse_stored(&two.json).as_ref(), Ok(&two));
        assert_eq!(two.bind_secrets(|_| None), unbound);
        assert_ne!(spec_hash(&one), spec_hash(&two));
    }
}

#[test]
fn invalid_references_are_rejected() {
    for (spec, field) in [
        ("env: {A: {secret: other/pw}}", "spec.env.A.secret"),
        ("env: {A: {secret: pw, file: /pw}}", "spec.env.A.file"),
        ("env: {A: {secret: pw, version: ../key}}", "spec.env.A.version"),
        ("envFile: [{secret: pw}, /a.env]", "spec.envFile[1]"),
        ("configs: [{target: /a, secret: pw, content: x}]", "spec.configs[0].content"),
    ] {
        let errors = parse(&[(String::new(), workload(&format!("  {spec}")))], None).unwrap_err();
        assert_eq!(Vec::from_iter(errors.iter().map(|error| error.field.as_str())), [field]);
    }
}
