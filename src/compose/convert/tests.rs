//! Tests the conversion of Compose projects, and checks that the generated manifests are valid.

use std::cell::RefCell;

use super::values::{parse_bytes, parse_duration_ms, split_words};
use super::{Converted, convert, keys, workload_keys};
use crate::manifest::{self, Documents};
use crate::yaml::field::Field;
use crate::yaml::{self, Bounds, Diagnostics};

fn fields(diagnostics: Diagnostics) -> Vec<String> {
    diagnostics.into_parts().0.into_iter().map(|diagnostic| diagnostic.field).collect()
}

/// Converts a Compose file. Returns the result and the paths of the fields with warnings, or on
/// failure the paths of the fields with errors.
fn try_convert(compose: &str) -> Result<(Converted, Vec<String>), Vec<String>> {
    let (mut errors, mut warnings) = (RefCell::new(Diagnostics::default()), Diagnostics::default());
    let documents = yaml::read(compose, Bounds::FILE, errors.get_mut());
    match convert(
        &Field::root(&documents[0], &errors),
        "my_shop",
        &Default::default(),
        None,
        &mut warnings,
    ) {
        Some(converted) => Ok((converted, fields(warnings))),
        None => Err(fields(errors.take())),
    }
}

fn decode(converted: &Converted) -> Documents {
    let files = [("converted".to_owned(), converted.manifests.clone())];
    manifest::parse(&files, None).unwrap_or_else(|e| panic!("{e:#?}\n{}", converted.manifests))
}

/// Returns a Compose file with the services `web` and `db`. `keys` is extra YAML for `web`.
fn project(keys: &str) -> String {
    format!("services:\n  web: {{image: app, {keys}}}\n  db: {{image: db, container_name: pg}}\n")
}

#[test]
fn project_becomes_readable_manifests() {
    let (converted, warnings) = try_convert(include_str!("testdata/shop.yaml")).unwrap();
    assert_eq!(decode(&converted).workloads.len(), 5);
    insta::assert_snapshot!(format!("{}# warnings:\n{}", converted.manifests, warnings.join("\n")));
}

#[test]
fn compose_keys_equal_their_native_fields() {
    for (compose, native) in [
        ("command: '', entrypoint: ''", "entrypoint: []"),
        ("entrypoint: [''], user: ':', platform: ''", "entrypoint: []"),
        ("user: ':20', platform: aarch64", "user: '0:20', platform: linux/arm64"),
        ("tty: yes, stdin_open: 'False', pull_policy: if_not_present", "tty: true"),
        ("environment: {A: no, B: 022}", "env: {A: 'no', B: '022'}"),
        ("cgroup: private, oom_kill_disable: no, ipc: shareable, post_start: []", ""),
        ("mem_limit: 512M, shm_size: 1.5 GB", "resources: {memory: 512Mi}, shmSize: 1536Mi"),
        ("mem_limit: 0, memswap_limit: -1, pids_limit: -1, cpus: 0", ""),
        ("cpu_quota: 25000, cpu_period: 75000", "resources: {cpus: 0.333}"),
        ("deploy: {update_config: {monitor: 0s, failure_action: rollback}}", ""),
        (
            "deploy: {update_config: {monitor: 1.5m, failure_action: pause}}",
            "update: {verifyFor: 90s, onFailure: keep}",
        ),
        (
            "deploy: {update_config: {monitor: 1m}}, x-bargee: {update: {progressDeadline: 1h}}",
            "update: {verifyFor: 1m, progressDeadline: 1h}",
        ),
        (
            "command: a, dns: [1.1.1.1], x-bargee: {command: [b], dns: [8.8.8.8], entrypoint: []}",
            "command: [b], dns: [1.1.1.1, 8.8.8.8], entrypoint: []",
        ),
        ("stop_grace_period: 1.5m", "stop: {grace: 90s}"),
        (
            "post_start: [{command: 'a \"b c\"', user: ':1', privileged: yes}, {command: [d]}]",
            "hooks: {postStart: [{command: [a, b c], user: '0:1', privileged: true}, \
             {command: [d]}]}",
        ),
        (
            "pre_stop: [{command: a, working_dir: /w, environment: {A: 1}}], \
             x-bargee: {hooks: {preStopTimeout: 2m}}",
            "hooks: {preStop: [{command: [a], workingDir: /w, env: {A: 1}}], preStopTimeout: 2m}",
        ),
        ("cap_add: [chown, CAP_CHOWN], cap_drop: [CHOWN, all]", "capAdd: [CHOWN], capDrop: [ALL]"),
        ("cap_add: [ALL, KILL], cap_drop: [KILL]", "capAdd: [ALL], capDrop: [KILL]"),
        ("security_opt: ['label:disable', label=disable]", "securityOpt: [label=disable]"),
        ("healthcheck: {disable: true, interval: 1s}", "healthCheck: {test: [NONE]}"),
        (
            "healthcheck: {test: [CMD-SHELL, a, b], timeout: 0s, retries: 0}",
            "healthCheck: {test: [CMD, /bin/sh, -c, a, b]}",
        ),
        ("ports: [':80', '0:81', '::1:82:82/UDP']", "ports: [80, 81, '[::1]:82:82/udp']"),
        ("ports: ['80:80/tcp', {target: 80, published: 80}]", "ports: ['80:80']"),
        ("volumes: ['/a:/x/', '/b:/x:ro']", "volumes: ['/b:/x:ro,create']"),
        ("tmpfs: ['/t:noexec,size=64K,relatime,exec']", "tmpfs: ['/t:size=64Ki,exec']"),
        ("ipc: 'container:pg', userns_mode: host", "ipc: 'workload:db', userns: host"),
        ("extra_hosts: {a: ['::1', 1.1.1.1, '::1']}", "extraHosts: {a: ['::1', 1.1.1.1]}"),
        ("network_mode: 'container:pg'", "network: 'workload:db'"),
        ("network_mode: bridge, dns: ['', 1.1.1.1, 1.1.1.1]", "dns: [1.1.1.1]"),
        ("gpus: all, devices: [nvidia.com/gpu=all]", "cdiDevices: [nvidia.com/gpu=all]"),
        ("gpus: [{count: 2}]", "cdiDevices: [nvidia.com/gpu=0, nvidia.com/gpu=1]"),
    ] {
        let (converted, warnings) = try_convert(&project(compose)).expect(compose);
        assert!(warnings.is_empty(), "{compose}: {warnings:?}");
        let expected = format!(
            "{{apiVersion: bargee/v1, kind: Workload, \
             metadata: {{name: web, application: my-shop}}, \
             spec: {{image: app, restart: never, \
             compose: {{project: my_shop, alternateName: web-1}}, {native}}}}}"
        );
        let expected = manifest::parse(&[("native".to_owned(), expected)], None).expect(native);
        assert_eq!(decode(&converted).workloads[0], expected.workloads[0], "{compose}");
    }
}

#[test]
fn key_without_effect_gets_a_warning_and_the_rest_is_valid() {
    for (compose, field) in [
        ("attach: false", "attach"),
        ("command: a && b", "command"),
        ("network_mode: host, ports: ['80:80']", "ports"),
        ("network_mode: none, dns: [1.1.1.1]", "dns"),
        ("privileged: true, cap_drop: [ALL]", "cap_drop"),
        ("pid: host, init: true", "init"),
        ("ipc: host, shm_size: 1g", "shm_size"),
        ("ipc: 'service:db', shm_size: 1g", "shm_size"),
        ("stop_grace_period: 2d", "stop_grace_period"),
        ("healthcheck: {test: a, start_interval: 1s}", "healthcheck.start_interval"),
        ("healthcheck: {test: a, retries: 5000}", "healthcheck.retries"),
        ("deploy: {restart_policy: {condition: any, delay: 5s}}", "deploy.restart_policy.delay"),
        ("volumes: ['/a:/a:cached']", "volumes[0]"),
    ] {
        let (converted, warnings) = try_convert(&project(compose)).expect(compose);
        assert_eq!(warnings, [format!("services.web.{field}")]);
        decode(&converted);
    }
}

#[test]
fn built_image_is_pulled_only_if_a_registry_can_have_it() {
    use super::BuildPolicy::{Always, IfMissing, IfPullFails, Never};
    use crate::domain::spec::PullPolicy;
    for (keys, image, build, pull) in [
        ("", "my_shop-web", IfMissing, PullPolicy::Never),
        ("image: web, pull_policy: always", "web", IfMissing, PullPolicy::Never),
        ("image: r.io/web", "r.io/web", IfPullFails, PullPolicy::Missing),
        ("image: r.io/web, pull_policy: build", "r.io/web", Always, PullPolicy::Never),
        ("image: r.io/web, pull_policy: always", "r.io/web", Never, PullPolicy::Always),
    ] {
        let compose = format!("services: {{web: {{build: {{context: /a}}, {keys}}}}}");
        let converted = try_convert(&compose).unwrap().0;
        let spec = decode(&converted).workloads.remove(0).spec;
        assert_eq!((&*spec.image, converted.builds[0].policy, spec.pull), (image, build, pull));
    }
}

#[test]
fn macvlan_beside_another_network_gets_a_warning_about_the_default_route() {
    let warnings = |networks: &str| {
        let top = "networks: {lan: {driver: macvlan}, back: {driver: bridge}}";
        try_convert(&(project(&format!("networks: {{{networks}}}")) + top)).unwrap().1
    };
    assert_eq!(warnings("lan: {}, back: {}"), ["services.web.networks.lan"]);
    assert!(warnings("lan: {}").is_empty() && warnings("default: {}, back: {}").is_empty());
}

#[test]
fn key_that_cannot_be_honored_is_an_error() {
    for (compose, field) in [
        ("enviroment: {A: b}", "enviroment"),
        ("cgroup: host", "cgroup"),
        ("pid: 'service:db'", "pid"),
        ("restart: sometimes", "restart"),
        ("command: 'a \"b'", "command"),
        ("depends_on: {cache: {}}", "depends_on.cache"),
        ("network_mode: 'container:other'", "network_mode"),
        ("networks: {back: }", "networks.back"),
        ("volumes: ['data:/data']", "volumes[0]"),
        (
            "volumes: [{type: volume, target: /a, volume: {subpath: b}}]",
            "volumes[0].volume.subpath",
        ),
        ("secrets: [key]", "secrets[0]"),
        ("ipc: 'container:other'", "ipc"),
    ] {
        assert_eq!(
            try_convert(&project(compose)).err(),
            Some(vec![format!("services.web.{field}")])
        );
    }
    for (services, field) in [
        ("{web: {build: {context: ., dockerfle: a}}}", "services.web.build.dockerfle"),
        ("{a_b: {image: a}, a-b: {image: a}}", "services.a-b"),
        ("{a: {image: a, scale: 2}, a-2: {image: a}}", "services.a-2"),
        ("{}", ""),
    ] {
        assert_eq!(try_convert(&format!("services: {services}")).err(), Some(vec![field.into()]));
    }
}

#[test]
fn workload_keys_cover_replicas_and_services_that_do_not_convert() {
    let compose = "services: {a_b: {build: .}, c: {scale: 2}, d: {deploy: {replicas: 0}}}";
    let mut errors = RefCell::new(Diagnostics::default());
    let documents = yaml::read(compose, Bounds::FILE, errors.get_mut());
    let keys = workload_keys(&Field::root(&documents[0], &errors), "my_shop", |_| true);
    assert_eq!(keys, ["my-shop/a-b", "my-shop/c-1", "my-shop/c-2"]);
}

#[test]
fn only_a_first_replica_gets_an_alternate_name_and_never_that_of_another_service() {
    let compose = "services: {a: {image: a, scale: 2, volumes: [/d]}, b: {image: a}, \
                   b_1: {image: a, volumes_from: [a]}}";
    let workloads = decode(&try_convert(compose).unwrap().0).workloads;
    let actual = workloads.iter().map(|workload| {
        let compose = workload.spec.compose.as_ref().unwrap();
        let owners = compose.anonymous_volumes.get("/d");
        serde_json::json!([workload.key.name, compose.alternate_name, owners]).to_string()
    });
    let expected = [
        r#"["a-1","a",["a-1","a"]]"#,
        r#"["a-2",null,["a-2"]]"#,
        r#"["b",null,null]"#,
        r#"["b-1","b-1-1",["a-1","a"]]"#,
    ];
    assert_eq!(actual.collect::<Vec<_>>(), expected);
}

#[test]
fn output_is_bounded() {
    let keys = format!("scale: 2000, command: [{}]", "a".repeat(100_000));
    assert_eq!(try_convert(&project(&keys)).err(), Some(vec!["services.web".to_owned()]));
}

#[test]
fn decoder_error_maps_to_the_compose_line_and_field() {
    let compose = "services:\n  web:\n    image: app\n    environment:\n      \
        A: \"x\\ny\\nz\"\n    ports:\n      - 80:80\n      - 99999:80\n";
    let (converted, _) = try_convert(compose).unwrap();
    let errors = manifest::parse(&[(String::new(), converted.manifests)], None).unwrap_err();
    assert_eq!(converted.origins.get(errors[0].line), Some((8, "services.web.ports[1]")));
}

#[test]
fn native_fields_are_interpolated_merged_and_located() {
    let read = |native: &str| {
        let text = format!(
            "services:\n  web:\n    image: app\n    restart: always\n    x-bargee:\n{native}"
        );
        let files = vec![("compose.yaml".to_owned(), text)];
        let input =
            crate::compose::Input { files, directory: "/none".into(), ..Default::default() };
        let project = crate::compose::read(&input).unwrap();
        let parsed = manifest::parse(&[(String::new(), project.manifests.clone())], None);
        parsed.map_err(|errors| project.locate(errors[0].clone()))
    };
    let parsed = read("      restart: {delay: '${DELAY:-2s}'}\n      env: {x-a: b}\n").unwrap();
    let spec = &parsed.workloads[0].spec;
    assert_eq!(spec.restart.policy, crate::domain::spec::RestartPolicy::Always);
    assert_eq!((spec.restart.delay.0, spec.env.len()), (2_000, 1));
    for (native, line, field) in [
        (
            "      update:\n        onFailure: keep\n        verifyFor: soon\n",
            8,
            "update.verifyFor",
        ),
        ("      schedule: 1\n      updat: {onFailure: keep}\n", 7, "updat"),
    ] {
        let error = read(native).err().unwrap();
        assert_eq!((error.line, error.field), (line, format!("services.web.x-bargee.{field}")));
    }
}

#[test]
fn service_overrides_the_rollout_and_placement_of_its_project() {
    let read = |texts: &[&str]| {
        let files = texts.iter().map(|text| ("compose.yaml".into(), (*text).to_owned())).collect();
        let input =
            crate::compose::Input { files, directory: "/none".into(), ..Default::default() };
        let project = crate::compose::read(&input).map_err(|errors| errors[0].clone())?;
        let parsed =
            manifest::parse_for_cluster(&[(String::new(), project.manifests.clone())], None);
        let parsed = parsed.map_err(|errors| project.locate(errors[0].clone()))?;
        let fields = parsed.workloads.into_iter().map(|it| (it.placement, it.policy));
        Ok::<_, crate::domain::spec::ValidationError>(fields.collect::<Vec<_>>())
    };
    let inherited = read(&[
        "x-bargee: {placement: {selector: {}}, rollout: {batch: [9], soak: 3m}}
services:
  a: {image: app}
  b: {image: app, x-bargee: {placement: {node: n1}, rollout: {batch: [4]}}}",
        "x-bargee: {rollout: {batch: [2, 50%]}}",
    ]);
    let explicit = read(&["services:
  a: {image: app, x-bargee: {placement: {selector: {}}, rollout: {batch: [2, 50%], soak: 3m}}}
  b: {image: app, x-bargee: {placement: {node: n1}, rollout: {batch: 4, soak: 3m}}}"]);
    assert_eq!(inherited.unwrap(), explicit.unwrap());
    for (native, field) in
        [("rolout: {batch: 1}", "rolout"), ("rollout: {soak: x}", "rollout.soak")]
    {
        let text = format!("services: {{a: {{image: app}}}}\nx-bargee:\n  {native}");
        let error = read(&[&text]).unwrap_err();
        assert_eq!((error.line, error.field), (3, format!("x-bargee.{field}")));
    }
}

#[test]
fn secrets_and_env_files_become_secrets_in_a_cluster() {
    let text = "name: shop\nservices:\n  \
        web: {image: app, env_file: web.env, environment: {B: own}, \
        secrets: [tls_key, token, db]}\n  \
        api: {image: app, secrets: [tls_key]}\n\
        secrets: {tls_key: {file: key}, token: {environment: TOKEN}, unused: {file: none}, \
        db: {external: true, name: db_password}}";
    let input = crate::compose::Input {
        files: vec![("compose.yaml".to_owned(), text.to_owned())],
        directory: "/app".into(),
        environment: [("TOKEN".to_owned(), "hunter2".to_owned())].into(),
        is_cluster: true,
        ..Default::default()
    };
    let mut read_file = |path: &std::path::Path| -> std::io::Result<Vec<u8>> {
        match path.to_str() {
            Some("/app/key") => Ok(vec![0, 255]),
            Some("/app/web.env") => Ok(b"A=${TOKEN}\nB=overridden".to_vec()),
            _ => Err(std::io::ErrorKind::NotFound.into()),
        }
    };
    let project = crate::compose::read_with(&input, &mut read_file).unwrap();
    assert!(!project.has_local_paths);
    let all = manifest::parse_for_cluster(&[(String::new(), project.manifests)], None).unwrap();
    let secrets = all.secrets.iter().map(|it| (it.key.name.as_str(), it.value.reveal()));
    let expected: [(&str, &[u8]); 3] =
        [("tls-key", &[0, 255]), ("token", b"hunter2"), ("web-env-file", b"A=\"hunter2\"\n")];
    assert_eq!(secrets.collect::<Vec<_>>(), expected);
    let web = &all.workloads[0].manifest;
    let used: Vec<_> = web.spec.secret_refs().map(|secret| secret.name.as_str()).collect();
    assert_eq!(used, ["web-env-file", "tls-key", "token", "db-password"]);
    assert!(web.spec.mounts.is_empty() && !web.json.contains("hunter2"), "{}", web.json);
}

#[test]
fn seccomp_profile_is_read_into_the_manifest() {
    let read = |name: &str| {
        let text = project(&format!("security_opt: ['seccomp:{name}']"));
        let files = vec![("compose.yaml".to_owned(), text)];
        let input = crate::compose::Input { files, directory: "/app".into(), ..Default::default() };
        let mut read_file = |path: &std::path::Path| -> std::io::Result<Vec<u8>> {
            match path.to_str() {
                Some("/app/good") => Ok(b"{\n  \"defaultAction\": \"SCMP_ACT_LOG\"\n}\n".to_vec()),
                Some("/app/bad") => Ok(b"hunter2".to_vec()),
                _ => Err(std::io::ErrorKind::NotFound.into()),
            }
        };
        crate::compose::read_with(&input, &mut read_file)
    };
    let all = manifest::parse(&[(String::new(), read("./good").unwrap().manifests)], None).unwrap();
    let profile = all.workloads[0].spec.security_context.seccomp_profile().unwrap();
    assert_eq!(profile.json, r#"{"defaultAction":"SCMP_ACT_LOG"}"#);
    for name in ["bad", "missing"] {
        let error = read(name).unwrap_err().remove(0);
        assert_eq!(error.field, "services.web.security_opt[0]");
        assert!(!error.message.contains("hunter2"), "{error}");
    }
}

#[test]
fn external_secret_refers_to_a_secret_of_the_device() {
    let convert = |definition: &str| {
        try_convert(&format!("{}secrets: {{db_pw: {definition}}}", project("secrets: [db_pw]")))
    };
    let spec = decode(&convert("{external: true}").unwrap().0).workloads.remove(0).spec;
    assert_eq!(spec.configs[0].target, "/run/secrets/db_pw");
    assert_eq!(spec.secret_refs().next().unwrap().name.as_str(), "db-pw");
    assert_eq!(convert("{external: true, file: /a}").err().unwrap(), ["secrets.db_pw"]);
}

#[test]
fn any_string_survives_quoting() {
    let parts = ["", "a", " ", "\n", "\t", "\r", "#", ":", "-", "\"", "\\", "null", "\u{85}", "é"];
    let pairs = parts.iter().flat_map(|a| parts.map(|b| format!("{a}{b}")));
    let texts: Vec<String> =
        pairs.flat_map(|pair| [format!("a\n{pair}"), format!("{pair}\na\n"), pair]).collect();
    for text in texts.chunks(50) {
        let env: Vec<String> = text
            .iter()
            .enumerate()
            .map(|(i, text)| format!("V{i}: {}", serde_json::json!(text)))
            .collect();
        let keys =
            format!("environment: {{{}}}, command: {}", env.join(", "), serde_json::json!(text));
        let spec = decode(&try_convert(&project(&keys)).unwrap().0).workloads.remove(0).spec;
        assert_eq!(spec.command.as_deref(), Some(text));
        for (index, text) in text.iter().enumerate() {
            assert_eq!(&spec.env[&format!("V{index}")], text);
        }
    }
}

/// The expected arguments were taken from the output of `docker compose config`.
#[test]
fn command_string_is_split_as_in_compose() {
    for (text, words, operator) in [
        ("a  'b c'\"d\" '' # e\n", &["a", "b cd", "", "#", "e"][..], None),
        (r#"a "x\ny\q" z\q 'x\y'"#, &["a", "x\nyq", "zq", "x\\y"], None),
        ("a `b c` $(d; e)", &["a", "`b c`", "$(d; e)"], None),
        ("a; b", &["a"], Some(';')),
        ("a 2>b", &["a"], Some('>')),
    ] {
        let words = words.iter().map(ToString::to_string).collect();
        assert_eq!(split_words(text), Some((words, operator)), "{text}");
    }
}

#[test]
fn sizes_and_durations_use_compose_units() {
    let sizes = ["7", "7b", "2K", "1.5kb", "1 MiB", "1x", "m"].map(|text| parse_bytes(text, 1024));
    assert_eq!(sizes, [Some(7), Some(7), Some(2048), Some(1536), Some(1 << 20), None, None]);
    let durations = ["0", "1m0.1s", "1us", "1d", "10", "s"].map(parse_duration_ms);
    assert_eq!(durations, [Some(0), Some(60_100), Some(1), Some(86_400_000), None, None]);
}

#[test]
fn reference_lists_every_key() {
    let reference = include_str!("../../../docs/reference/compose.md");
    let code = reference.split('`').skip(1).step_by(2);
    let words: Vec<&str> = code.flat_map(|code| code.split(['.', ':'])).collect();
    for key in keys::ALL.iter().flat_map(|keys| keys.all()) {
        assert!(words.contains(&key), "docs/reference/compose.md does not mention `{key}`");
    }
}
