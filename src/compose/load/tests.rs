//! Tests the Compose loader on files that are held in memory.

use std::io::ErrorKind;

use serde_json::{Value as Json, json};

use super::*;
use crate::domain::spec::ValidationError;

/// Returns a project in `/srv/My.App` with the given Compose files, named `0.yaml`, `1.yaml`, ...
fn input(texts: &[&str]) -> Input {
    let files = texts.iter().enumerate().map(|(i, text)| (format!("{i}.yaml"), (*text).to_owned()));
    Input { files: files.collect(), directory: "/srv/My.App".into(), ..Input::default() }
}

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

struct Outcome {
    name: String,
    root: Json,
    errors: Vec<ValidationError>,
    warnings: Vec<ValidationError>,
}

/// Loads a project whose directory contains `files`, given as `(relative path, text)`.
fn load(input: &Input, files: &[(&str, &str)]) -> Outcome {
    let mut read_file = |path: &Path| {
        let found = files.iter().find(|(name, _)| input.directory.join(name) == path);
        found.map(|(_, text)| text.as_bytes().to_vec()).ok_or(io::Error::from(ErrorKind::NotFound))
    };
    let mut loader = Loader::new(&mut read_file);
    let loaded = loader.load(input).and_then(|loaded| loader.resolve_environment(loaded));
    assert_eq!(loaded.is_some(), loader.errors.is_empty());
    let (name, root) =
        loaded.map(|loaded| (loaded.name, to_json(&loaded.root))).unwrap_or_default();
    let errors = loader.source_map.locate_all(loader.errors);
    Outcome { name, root, errors, warnings: loader.source_map.locate_all(loader.warnings) }
}

fn to_json(node: &Node) -> Json {
    match &node.value {
        Value::Scalar(_) => json!(tree::text(node)),
        Value::Sequence(items) => items.iter().map(|item| to_json(item)).collect(),
        Value::Mapping(entries) => {
            entries.iter().map(|entry| (entry.key.clone(), to_json(&entry.value))).collect()
        }
    }
}

#[track_caller]
fn services(input: &Input, files: &[(&str, &str)]) -> Json {
    let outcome = load(input, files);
    assert_eq!(outcome.errors, []);
    outcome.root["services"].clone()
}

fn locations(errors: &[ValidationError]) -> Vec<String> {
    errors.iter().map(|error| format!("{}:{} {}", error.file, error.line, error.field)).collect()
}

#[track_caller]
fn assert_rejected(text: &str, files: &[(&str, &str)], location: &str, message: &str) {
    let errors = load(&input(&[text]), files).errors;
    assert_eq!(locations(&errors), [location], "{errors:?}");
    assert!(errors[0].message.contains(message), "{errors:?}");
}

#[test]
fn recognizes_compose_files() {
    for text in ["services: {}", "include: [a]", "name: !override a", "services:\n  a: [\n"] {
        assert!(crate::compose::is_compose(text), "{text}");
    }
    for text in ["", "- services", "spec: {}", "kind: Workload\nname: a", "kind: a\nname: [\n"] {
        assert!(!crate::compose::is_compose(text), "{text}");
    }
}

#[test]
fn compose_file_variable_that_names_other_files_gets_a_warning() {
    let input = input(&["services: {a: {image: a}}"]);
    let warnings = |dotenv| load(&input, &[(".env", dotenv)]).warnings.len();
    assert_eq!(warnings("COMPOSE_FILE=./0.yaml"), 0);
    assert_eq!(warnings("COMPOSE_FILE=0.yaml:prod.yaml"), 1);
}

#[test]
fn variables_come_from_the_environment_then_from_env_files() {
    let text = "services:\n  a:\n    image: $A-$B-$COMPOSE_PROJECT_NAME\n    user: $C$C";
    let mut input = Input { environment: variables(&[("A", "outer")]), ..input(&[text]) };
    let files = [(".env", "A=1\nB=$A\nD=$E"), ("one", "B=1\nC=1"), ("two", "B=2\nC=$B$C")];
    let outcome = load(&input, &files);
    assert_eq!(outcome.root["services"]["a"], json!({"image": "outer-outer-myapp", "user": ""}));
    assert_eq!(locations(&outcome.warnings), ["0.yaml:4 services.a.user", "/srv/My.App/.env:3 "]);
    input.env_files = vec!["/srv/My.App/one".into(), "/srv/My.App/two".into()];
    assert_eq!(services(&input, &files)["a"], json!({"image": "outer-2-myapp", "user": "2121"}));
    assert_eq!(locations(&load(&input, &[]).errors), ["0.yaml:0 "]);
}

#[test]
fn project_name_follows_compose_precedence() {
    let mut input = input(&["name: first", "name: _Second.${X:-x}", "services: {}"]);
    assert_eq!(load(&input, &[]).name, "secondx");
    let files = [(".env", "COMPOSE_PROJECT_NAME=from_env")];
    assert_eq!(load(&input, &files).name, "from_env");
    input.project_name = Some("flag".to_owned());
    assert_eq!(load(&input, &files).name, "flag");
    input.project_name = Some("Flag".to_owned());
    assert_eq!(locations(&load(&input, &files).errors), ["0.yaml:0 "]);
}

#[test]
fn normalizes_syntaxes_and_drops_extension_keys() {
    let text = "
x-base: &base {dns: 192.0.2.1, x-note: a}
services:
  x-a:
    <<: *base
    environment: {x-b: True, C: 'True', D: 1.10}
    labels: [a=b=c, d]
    networks: [n]
    depends_on: [b]
    extra_hosts: ['h:192.0.2.2', 'h=[::1]']";
    let expected = json!({"services": {"x-a": {
        "dns": ["192.0.2.1"],
        "environment": {"x-b": "true", "C": "True", "D": "1.10"},
        "labels": {"a": "b=c", "d": ""},
        "networks": {"n": null},
        "depends_on": {"b": {"condition": "service_started", "required": "true"}},
        "extra_hosts": {"h": ["192.0.2.2", "::1"]},
    }}});
    assert_eq!(load(&input(&[text]), &[]).root, expected);
}

#[test]
fn relative_paths_become_absolute() {
    let text = "
services:
  a:
    volumes: [.:/a, ../x/:/b:ro, ~/y:/c, data:/d, {type: bind, source: z, target: /e}]
secrets: {s: {file: s.txt}}
volumes: {data: {driver_opts: {o: bind, device: ./d}}}";
    let input = Input { environment: variables(&[("HOME", "/home/u")]), ..input(&[text]) };
    let root = load(&input, &[]).root;
    let long = json!({"type": "bind", "source": "/srv/My.App/z", "target": "/e"});
    let expected = json!(["/srv/My.App:/a", "/srv/x:/b:ro", "/home/u/y:/c", "data:/d", long]);
    assert_eq!(root["services"]["a"]["volumes"], expected);
    assert_eq!(root["secrets"]["s"]["file"], "/srv/My.App/s.txt");
    assert_eq!(root["volumes"]["data"]["driver_opts"]["device"], "/srv/My.App/d");
    assert_rejected(text, &[], "0.yaml:4 services.a.volumes[2]", "HOME is not set");
}

#[test]
fn later_files_override_earlier_ones() {
    let earlier = "
services:
  a:
    image: one
    user: kept
    command: [a, b]
    environment: [A=1, B=1, C=1, D=1]
    ports: ['80:80', '53:53']
    volumes: ['one:/a', 'one:/b']
    secrets: [s]
    cap_add: [X]
    dns: [one]
    expose: [1]
    logging: {driver: one, options: {a: b}}
  b: {image: one}
networks: {n: {ipam: {config: [{subnet: x, gateway: g}, {subnet: y}]}}}";
    let later = "
services:
  a:
    image: two
    user:
    command: [c]
    environment: {B: 2, C: !reset null, D: null}
    ports: [{published: 80, target: 80}, '53:53/udp']
    volumes: ['two:/a/:ro']
    secrets: [{source: t, target: /run/secrets/s}]
    cap_add: [X, Y]
    dns: !override two
    expose: !reset []
    logging: {driver: two}
  b: !reset
networks: {n: {ipam: {config: [{subnet: x, ip_range: r}]}}}";
    let root = load(&input(&[earlier, later]), &[]).root;
    let expected = json!({"a": {
        "image": "two",
        "user": "kept",
        "command": ["c"],
        "environment": {"A": "1", "B": "2"},
        "ports": [{"published": "80", "target": "80"}, "53:53", "53:53/udp"],
        "volumes": ["two:/a/:ro", "one:/b"],
        "secrets": [{"source": "t", "target": "/run/secrets/s"}],
        "cap_add": ["X", "Y"],
        "dns": ["two"],
        "logging": {"driver": "two"},
    }});
    assert_eq!(root["services"], expected);
    let subnets = json!([{"subnet": "x", "gateway": "g", "ip_range": "r"}]);
    assert_eq!(root["networks"]["n"]["ipam"]["config"], subnets);
}

#[test]
fn extends_resolves_paths_from_the_file_that_defines_them() {
    let text = "
services:
  a: {extends: b, user: !reset null, volumes: [./a:/a]}
  b: {extends: {file: lib/base.yaml, service: c}, image: b}";
    let base = "services: {c: {extends: b, image: c, user: u}, b: {volumes: [./b:/b]}}";
    let all = services(&input(&[text]), &[("lib/base.yaml", base)]);
    let volumes = ["/srv/My.App/lib/b:/b", "/srv/My.App/a:/a"];
    assert_eq!(all["a"], json!({"image": "b", "volumes": volumes}));
    assert_eq!(all["b"], json!({"image": "b", "user": "u", "volumes": [volumes[0]]}));
}

#[test]
fn included_project_has_its_own_directory_and_variables() {
    let text = "include: [db/compose.yaml]\nservices: {db: {user: $B}, web: {extends: db}}";
    let included = "name: db\nservices: {db: {image: $A$B, environment: [B], volumes: [.:/a]}}";
    let files = [(".env", "A=1"), ("db/.env", "A=2\nB=3"), ("db/compose.yaml", included)];
    let outcome = load(&input(&[text]), &files);
    let db = json!({
        "image": "13", "user": "", "environment": {"B": "3"}, "volumes": ["/srv/My.App/db:/a"],
    });
    assert_eq!(outcome.root, json!({"services": {"db": db, "web": db}}));
    assert_eq!(outcome.name, "myapp");
}

#[test]
fn cycles_and_long_chains_are_errors() {
    let text = "services:\n  a: {extends: b}\n  b: {extends: a}";
    assert_rejected(text, &[], "0.yaml:3 services.b.extends", r#"cycle: "a" -> "b" -> "a""#);
    let text = "services:\n  a: {extends: {file: x/../f, service: a}}";
    assert_rejected(text, &[("f", text)], "/srv/My.App/f:2 services.a.extends", "cycle");
    let text = "include: [f]";
    assert_rejected(text, &[("f", text)], "/srv/My.App/f:1 include[0]", "cycle");
    let chain: String = (0..20).map(|i| format!("\n  s{i}: {{extends: s{}}}", i + 1)).collect();
    assert_rejected(&format!("services:{chain}"), &[], "0.yaml:18 services.s16.extends", "deeper");
}

#[test]
fn expansion_is_bounded() {
    let first_error =
        |text: &str, files: &[(&str, &str)]| load(&input(&[text]), files).errors.remove(0).message;
    let copies: String = (0..100).map(|i| format!("\n  s{i}: {{extends: a}}")).collect();
    let text = format!("services:\n  a: {{dns: [{}]}}{copies}", "x,".repeat(1_000));
    assert!(first_error(&text, &[]).starts_with("the project is larger than"));
    let files = [("a", "include: [b, b, b, b, b, b, b]"), ("b", "include: [c, c, c, c, c, c, c]")];
    let files = [files[0], files[1], ("c", "services: {}")];
    assert!(first_error("include: [a, a, a, a, a, a, a]", &files).ends_with("YAML documents"));
    let optional: String = (0..300).map(|i| format!("{{path: f{i}, required: false}},")).collect();
    let text = format!("services: {{a: {{env_file: [{optional}]}}}}");
    assert!(first_error(&text, &[]).ends_with("more than 256 files"));
}

#[test]
fn services_of_inactive_profiles_are_dropped() {
    let text = "
services:
  a: {depends_on: {b: {required: false}}}
  b: {profiles: [p], env_file: b.env}
  c: {profiles: [q, r]}";
    let names = |input: &Input, files: &[(&str, &str)]| {
        services(input, files).as_object().unwrap().keys().cloned().collect::<String>()
    };
    let mut input = input(&[text]);
    assert_eq!(services(&input, &[]), json!({"a": {"depends_on": {}}}));
    let files = [(".env", "COMPOSE_PROFILES=x, r"), ("b.env", "")];
    assert_eq!(names(&input, &files), "ac");
    assert_eq!(load(&input, &files).warnings.len(), 1, "no service has the profile x");
    for (profile, expected) in [("p", "ab"), ("*", "abc")] {
        input.profiles = vec![profile.to_owned()];
        assert_eq!(names(&input, &files), expected);
        assert_eq!(load(&input, &files).warnings, []);
    }
    let text = text.replace("false", "true");
    assert_rejected(&text, &[], "0.yaml:3 services.a.depends_on.b", "not active");
}

#[test]
fn named_services_enable_their_profiles_and_select_their_dependencies() {
    use crate::compose::Selection;
    let text = "
services:
  a: {container_name: first}
  b: {depends_on: [a]}
  c: {links: ['b:alias']}
  d: {network_mode: 'container:first', volumes_from: ['e:ro'], profiles: [p]}
  e: {profiles: [p]}";
    let selected = |name: &str, with_dependencies| {
        let selection =
            Selection { services: vec![name.into()], with_dependencies, ..Selection::default() };
        let outline = crate::compose::outline(&Input { selection, ..input(&[text]) });
        outline.map(|it| it.workloads.concat().replace("myapp/", "")).ok()
    };
    for (name, with_dependencies, expected) in [
        ("c", false, Some("c")),
        ("c", true, Some("abc")),
        ("d", true, Some("ade")),
        ("x", false, None),
    ] {
        assert_eq!(
            selected(name, with_dependencies).as_deref(),
            expected,
            "{name} {with_dependencies}"
        );
    }
}

#[test]
fn env_files_and_variables_fill_in_the_environment() {
    let text = "
services:
  a:
    environment: [OWN=own, INHERITED, UNSET]
    env_file: [one, {path: missing, required: false}, {path: two, format: raw}]
    label_file: two
    secrets: [s]
secrets: {s: {environment: INHERITED}, unused: {environment: UNSET}}";
    let one = "OWN=1\nUNSET=1\nA=$OWN $INHERITED\nB=1";
    let root =
        load(&input(&[text]), &[(".env", "INHERITED=i"), ("one", one), ("two", "B='2'")]).root;
    let environment = json!({"OWN": "own", "INHERITED": "i", "A": "own i", "B": "'2'"});
    let expected = json!({"environment": environment, "labels": {"B": "2"}, "secrets": ["s"]});
    assert_eq!(root["services"]["a"], expected);
    assert_eq!(root["secrets"], json!({"s": {"content": "i"}}));
    assert_rejected(text, &[("one", ""), ("two", "")], "0.yaml:8 secrets.s.environment", "not set");
}

#[test]
fn errors_name_the_file_line_and_field() {
    let files = [("bad.env", "A=1\nB='"), ("bad.yaml", "services:\n\n  b: {image: '${'}")];
    for (service, location, message) in [
        ("image: ${A:?set it}", "0.yaml:3 services.a.image", "variable A has no value: \"set it\""),
        ("environment: [{A: b}]", "0.yaml:3 services.a.environment[0]", "must be text"),
        ("env_file: missing", "0.yaml:3 services.a.env_file", "failed to read"),
        ("env_file: bad.env", "/srv/My.App/bad.env:2 ", "no closing quote"),
        ("extends: b", "0.yaml:3 services.a.extends", "no service \"b\""),
        ("extends: {file: bad.yaml, service: b}", "/srv/My.App/bad.yaml:3 services.b.image", "$$"),
    ] {
        assert_rejected(&format!("services:\n  a:\n    {service}"), &files, location, message);
    }
    let errors = load(&input(&["services: {}", "a: 1\na: 2"]), &[]).errors;
    assert_eq!(locations(&errors), ["1.yaml:2 a"]);
}

#[test]
fn build_sections_merge_and_become_options_of_the_build_command() {
    let first = "
services:
  web: {build: ./web, depends_on: [Base_1]}
  Base_1: {scale: 0, build: {dockerfile_inline: FROM scratch, secrets: [unset]}}
secrets: {key: {file: key.txt}, token: {environment: SET}, unset: {environment: UNSET}}";
    let second = "
services:
  web:
    build:
      dockerfile: prod.Dockerfile
      args: [A=1, SET, UNSET]
      target: prod
      no_cache: true
      pull: false
      ssh: [default, git=./id]
      extra_hosts: ['db:10.0.0.1']
      ulimits: {nofile: {soft: 1, hard: 2}}
      additional_contexts: {base: 'service:Base_1', docs: ../docs, git: 'https://a/b.git'}
      secrets: [key, {source: token, target: npm}]";
    let input = Input { environment: variables(&[("SET", "v")]), ..input(&[first, second]) };
    let mut no_files = |_: &Path| Err(io::Error::from(ErrorKind::NotFound));
    let project = crate::compose::read_with(&input, &mut no_files).unwrap();
    let [web, base] = &project.builds[..] else { panic!("{:?}", project.builds) };
    let expected = "--target=prod --no-cache --build-arg=A=1 --build-arg=SET=v --ssh=default \
        --ssh=git=/srv/My.App/id --add-host=db:10.0.0.1 --ulimit=nofile=1:2 \
        --file=/srv/My.App/web/prod.Dockerfile --build-context=base=docker-image://myapp-base_1 \
        --build-context=docs=/srv/docs --build-context=git=https://a/b.git \
        --secret=id=key,src=/srv/My.App/key.txt --secret=id=npm,env=BUILD_SECRET_0";
    assert_eq!(web.options.join(" "), expected);
    assert_eq!((&*web.image, &*web.context), ("myapp-web", "/srv/My.App/web"));
    assert_eq!(web.secrets, [("BUILD_SECRET_0".to_owned(), "v".to_owned())]);
    assert_eq!(web.bases, ["Base_1"]);
    assert_eq!((&*base.context, base.is_deployed), ("/srv/My.App", false));
    assert!(base.missing_secret.is_some() && web.missing_secret.is_none());
}
