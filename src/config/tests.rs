//! Tests the precedence of configuration sources, and the errors and warnings for invalid settings.

use super::*;

const DEFAULT_PATH: &str = "/etc/bargee/config.yaml";
const INSTALLER_DEFAULTS_PATH: &str = "/etc/bargee/defaults.yaml";

/// Loads a configuration from the given file contents, environment variables and flags, with the
/// host name `board`.
fn load_from(
    file: &str,
    environment: &[(&str, &str)],
    flags: &Flags,
) -> Result<(Config, Vec<String>), Vec<String>> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("c.yaml");
    write_file(&path, file);
    let mut builder = ConfigBuilder::default();
    builder.add_file(&path, true);
    builder.add_environment(environment.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())));
    builder.add_flags(flags);
    // Strip the temporary directory from the error messages, because its name is random.
    let prefix = format!("{}/", directory.path().display());
    let strip_directory =
        |errors: Vec<String>| errors.iter().map(|e| e.replace(&prefix, "")).collect();
    builder.build(Some("board".to_owned())).map_err(strip_directory)
}

fn write_file(path: &Path, text: &str) {
    use std::io::Write;
    File::create(path).unwrap().write_all(text.as_bytes()).unwrap();
}

fn values(config: &Config) -> Vec<String> {
    config.entries().into_iter().map(|(key, value, _)| format!("{key}={value}")).collect()
}

#[track_caller]
fn assert_rejected(file: &str, errors: &[&str]) {
    assert_eq!(load_from(file, &[], &Flags::default()).unwrap_err(), errors);
}

#[test]
fn empty_config_uses_defaults() {
    let (config, warnings) = load_from("# nothing\n", &[], &Flags::default()).unwrap();
    assert_eq!(
        values(&config),
        [
            "node=board",
            "engine=auto",
            "engineUrl=unix:///var/run/docker.sock, unix:///run/podman/podman.sock, \
             unix:///run/containerd/containerd.sock",
            "engineRecovery.command=none",
            "engineRecovery.minInterval=600s",
            "dataDir=/var/lib/bargee",
            "manifestsDir=/etc/bargee/manifests.d",
            "api.socket=/run/bargee/bargee.sock",
            "api.group=none",
            "api.listen=none",
            "api.hosts=none",
            "api.public=none",
            "api.tokenFile=/var/lib/bargee/token",
            "api.readTokenFile=/var/lib/bargee/read-token",
            "api.certFile=none",
            "api.keyFile=none",
            "api.clusterTls=false",
            "workers=4",
            "log.level=info",
            "log.file=stderr",
            "log.maxSize=1Mi",
            "log.reconcileEvery=0",
            "memory=80%",
            "gpus=auto",
            "storage=80%",
            "shutdown.policy=leave-running",
            "shutdown.perContainer=stop.grace",
            "images.download=auto",
            "images.maxDownloadRate=none",
            "images.deltas=auto",
            "images.maxDeltaWriteRatio=100",
            "images.authFile=none",
            "images.credentialHelpers=none",
            "images.trust=none",
            "imageGc.highThresholdPercent=85",
            "imageGc.lowThresholdPercent=75",
            "statsd=none",
            "sentryDsn=none",
            "alerts.url=none",
            "alerts.urlFile=none",
            "alerts.tokenFile=none",
            "alerts.caFile=none",
            "debug=false",
            "controller.localApiPort=54321",
            "controller.rebootCommand=none",
            "controller.remoteExec=true",
            "cluster.store=none",
            "cluster.prefix=/bargee",
            "cluster.roles=auto",
            "cluster.listen=auto",
            "cluster.advertise=none",
            "cluster.joinTokenFile=none",
            "cluster.remoteExec=true",
            "cluster.streamDrainTimeout=10s",
            "cluster.registrationTtl=15s",
            "cluster.leaderTtl=16s",
            "cluster.credentialsFile=none",
            "cluster.caFile=none",
            "cluster.certFile=none",
            "cluster.keyFile=none",
            "policy.allowPrivileged=true",
            "policy.allowedHostNamespaces=any",
            "policy.allowedCapabilities=any",
            "policy.allowedDevices=any",
            "policy.allowedHostPaths=any",
        ]
    );
    assert!(config.entries().iter().all(|(_, _, origin)| origin == "default"));
    assert!(warnings.is_empty());
}

/// A configuration file that sets every key.
const EVERY_KEY: &str = "node: n-1\nengine: docker\nengineUrl: unix:///d.sock\ndataDir: /d\n\
    manifestsDir: /m\napi: {socket: /a.sock, group: g, listen: '[::]:1', \
    hosts: 'a.b,c.d', public: health, tokenFile: /t, readTokenFile: /r, \
    certFile: /c, keyFile: /k, clusterTls: false}\n\
    workers: 8\n\
    memory: 512Mi\ngpus: [a/gpu=0, a/gpu=1]\nstorage: 2Gi\nlog:\n  level: debug\n\
    \x20 file: /l\n  maxSize: 64Ki\n  reconcileEvery: 100\n\
    shutdown:\n  policy: drain\n  perContainer: 20s\n\
    imageGc:\n  highThresholdPercent: 70\n  lowThresholdPercent: 60\n\
    statsd: s:1\nsentryDsn: http://key@h:9/p/7\ndebug: true\n\
    engineRecovery: {command: [sh, -c, 'a, b'], minInterval: 1h}\n\
    cluster: {store: 'etcds://e:1', prefix: /p, roles: [coordinator, node], \
    listen: '[::]:2', advertise: 'a.b:1', joinTokenFile: none, remoteExec: false, \
    streamDrainTimeout: 1m, registrationTtl: 7s, leaderTtl: 8s, \
    credentialsFile: /u, caFile: /ca, certFile: /c, \
    keyFile: /k}\ncontroller: {localApiPort: none, \
    rebootCommand: [reboot, -f], remoteExec: false}\n\
    alerts: {url: 'https://u:secret@h:8/secret?secret', urlFile: none, \
    tokenFile: /t, caFile: /ca}\n\
    images: {download: agent, maxDownloadRate: 2Mi/s, deltas: never, \
    maxDeltaWriteRatio: 7, authFile: /a, credentialHelpers: {'a.b:1': x, c.d: /y}, \
    trust: {default: reject, A.b/c/: /k, d.e: [/l, /m], f.g: allow}}\n\
    policy: {allowPrivileged: false, allowedHostNamespaces: [], \
    allowedCapabilities: 'cap_net_raw,CHOWN', \
    allowedDevices: [/dev/snd, 'c 189:* rwm'], \
    allowedHostPaths: [/srv, '/etc/ssl:ro']}\n";

#[test]
fn every_key_is_read_from_the_file() {
    let (config, _) = load_from(EVERY_KEY, &[], &Flags::default()).unwrap();
    assert_eq!(
        values(&config),
        [
            "node=n-1",
            "engine=docker",
            "engineUrl=unix:///d.sock",
            r#"engineRecovery.command=["sh","-c","a, b"]"#,
            "engineRecovery.minInterval=3600s",
            "dataDir=/d",
            "manifestsDir=/m",
            "api.socket=/a.sock",
            "api.group=g",
            "api.listen=[::]:1",
            "api.hosts=a.b, c.d",
            "api.public=health",
            "api.tokenFile=/t",
            "api.readTokenFile=/r",
            "api.certFile=/c",
            "api.keyFile=/k",
            "api.clusterTls=false",
            "workers=8",
            "log.level=debug",
            "log.file=/l",
            "log.maxSize=65536",
            "log.reconcileEvery=100",
            "memory=512Mi",
            "gpus=a/gpu=0, a/gpu=1",
            "storage=2Gi",
            "shutdown.policy=drain",
            "shutdown.perContainer=20s",
            "images.download=agent",
            "images.maxDownloadRate=2Mi/s",
            "images.deltas=never",
            "images.maxDeltaWriteRatio=7",
            "images.authFile=/a",
            "images.credentialHelpers=a.b:1=x, c.d=/y",
            r#"images.trust={"a.b/c":["/k"],"d.e":["/l","/m"],"default":"reject","f.g":"allow"}"#,
            "imageGc.highThresholdPercent=70",
            "imageGc.lowThresholdPercent=60",
            "statsd=s:1",
            "sentryDsn=http://***@h:9/p/7",
            "alerts.url=https://h:8/***",
            "alerts.urlFile=none",
            "alerts.tokenFile=/t",
            "alerts.caFile=/ca",
            "debug=true",
            "controller.localApiPort=none",
            r#"controller.rebootCommand=["reboot","-f"]"#,
            "controller.remoteExec=false",
            "cluster.store=etcds://e:1",
            "cluster.prefix=/p",
            "cluster.roles=node, coordinator",
            "cluster.listen=[::]:2",
            "cluster.advertise=a.b:1",
            "cluster.joinTokenFile=none",
            "cluster.remoteExec=false",
            "cluster.streamDrainTimeout=60s",
            "cluster.registrationTtl=7s",
            "cluster.leaderTtl=8s",
            "cluster.credentialsFile=/u",
            "cluster.caFile=/ca",
            "cluster.certFile=/c",
            "cluster.keyFile=/k",
            "policy.allowPrivileged=false",
            "policy.allowedHostNamespaces=none",
            "policy.allowedCapabilities=NET_RAW, CHOWN",
            "policy.allowedDevices=/dev/snd, c 189:* rwm",
            "policy.allowedHostPaths=/srv, /etc/ssl:ro",
        ]
    );
    let line = |origin: &str| origin.rsplit_once(':').unwrap().1.to_owned();
    let lines: Vec<_> = config.entries().iter().map(|(_, _, origin)| line(origin)).collect();
    assert_eq!(
        lines.join(" "),
        "1 2 3 25 25 4 5 6 6 6 6 6 6 6 6 6 6 7 12 13 14 15 8 9 10 17 18 \
         29 29 29 29 29 29 29 20 21 22 23 28 28 28 28 24 27 27 27 \
         26 26 26 26 26 26 26 26 26 26 26 26 26 26 30 30 30 30 30"
    );
}

#[test]
fn alert_settings_need_one_url_and_errors_do_not_quote_it() {
    for (keys, error) in [
        (
            "url: 'ftp://h/secret'",
            "alerts.url: the webhook URL must be http[s]://HOST[:PORT][/PATH]",
        ),
        ("urlFile: 'https://h/secret'", "alerts.urlFile: must be the absolute path of a file"),
        ("url: 'http://h', urlFile: /u", "set only one of alerts.url and alerts.urlFile"),
        ("tokenFile: /t", "alerts.tokenFile requires alerts.url or alerts.urlFile"),
    ] {
        assert_rejected(&format!("alerts: {{{keys}}}"), &[&format!("c.yaml:1: {error}")]);
    }
}

#[test]
fn download_rate_is_in_bytes_and_needs_the_agent_to_download() {
    for (keys, is_valid) in
        [("1M", true), ("1Mbit", false), ("10", false), ("1M, download: engine", false)]
    {
        let file = format!("images: {{maxDownloadRate: {keys}}}");
        assert_eq!(load_from(&file, &[], &Flags::default()).is_ok(), is_valid, "{keys}");
    }
}

#[test]
fn unclear_trust_policy_is_rejected() {
    for (rules, place) in [
        ("a.b: /k", "c.yaml:3: images.trust: "),
        ("default: allow\n    shop/api: /k", "c.yaml:4: images.trust"),
        ("default: allow\n    a.b: cosign.pub", "c.yaml:4: images.trust"),
        ("default: allow\n    a.b: []", "c.yaml:4: images.trust"),
        ("default: allow\n    a.b:", "c.yaml:4: images.trust"),
        ("default: allow\n    a.b: /k\n    a.b/: allow", "c.yaml:3: images.trust: "),
    ] {
        let file = format!("images:\n  trust:\n    {rules}\n");
        let errors = load_from(&file, &[], &Flags::default()).unwrap_err();
        assert!(errors[0].starts_with(place), "{errors:?}");
    }
}

#[test]
fn policy_list_also_forbids_privileged_containers_and_rejects_unclear_entries() {
    let load = |policy: &str| load_from(&format!("policy: {{{policy}}}"), &[], &Flags::default());
    let forbids = |policy: &str| load(policy).unwrap().0.policy.to_policy().forbids_privileged;
    assert!(forbids("allowedHostPaths: [/srv]"));
    assert!(!forbids("allowedHostPaths: [/srv], allowPrivileged: true"));
    for policy in [
        "allowedHostPaths: [srv]",
        "allowedHostPaths: [/srv/../etc]",
        "allowedHostPaths: ['/a,/b']",
        "allowedHostPaths: ''",
        "allowedHostNamespaces: [net]",
        "allowedCapabilities: [ALL]",
        "allowedDevices: [ttyUSB0]",
    ] {
        assert!(load(policy).is_err(), "{policy}");
    }
}

#[test]
fn flag_wins_over_environment_over_file() {
    let file = "workers: 1\nnode: file\ndataDir: /file\n";
    let environment = [("BARGEE_WORKERS", "2"), ("BARGEE_NODE", "environment")];
    let flags = Flags { workers: Some("3".to_owned()), ..Flags::default() };
    let (config, _) = load_from(file, &environment, &flags).unwrap();
    assert_eq!(config.workers, Setting { value: 3, origin: Origin::Flag("--workers") });
    assert_eq!(config.node.value, "environment");
    assert_eq!(config.node.origin.to_string(), "BARGEE_NODE");
    assert_eq!(config.data_dir.value, Path::new("/file"));
}

#[test]
fn every_key_has_a_variable_and_common_keys_have_flags() {
    let value = |key: &Key| match key.name {
        "node" => "x",
        "engine" => "docker",
        "engineUrl" => "unix:///x",
        "engineRecovery.command" | "controller.rebootCommand" => r#"["x"]"#,
        "engineRecovery.minInterval" => "1m",
        "workers" | "controller.localApiPort" => "7",
        "log.level" => "warn",
        "log.maxSize" => "32Ki",
        "log.reconcileEvery" => "1",
        "memory" | "storage" => "1Gi",
        "gpus" => "a/gpu=0",
        "images.download" | "images.deltas" => "auto",
        "images.maxDownloadRate" | "images.maxDeltaWriteRatio" => "5000",
        "images.credentialHelpers" => "a.b=x",
        "images.trust" => "none",
        "imageGc.highThresholdPercent" => "90",
        "imageGc.lowThresholdPercent" => "80",
        "shutdown.policy" => "drain",
        "shutdown.perContainer" => "500ms",
        "api.group" | "api.listen" | "api.hosts" | "api.public" | "statsd" | "sentryDsn" => "none",
        "api.readTokenFile" => "/y",
        "api.certFile" | "api.keyFile" | "alerts.url" => "none",
        "debug" | "policy.allowPrivileged" => "true",
        "policy.allowedHostNamespaces" | "policy.allowedCapabilities" => "any",
        "cluster.store" => "etcds://x:1",
        "cluster.roles" => "node",
        "cluster.listen" | "cluster.advertise" => "[::1]:2",
        "api.clusterTls" | "cluster.remoteExec" | "controller.remoteExec" => "false",
        "cluster.streamDrainTimeout" | "cluster.registrationTtl" | "cluster.leaderTtl" => "5s",
        _ => "/x",
    };
    let environment = KEYS.map(|key| (key.variable, value(key)));
    let (config, _) = load_from("", &environment, &Flags::default()).unwrap();
    let origins: Vec<String> = config.entries().into_iter().map(|(_, _, o)| o).collect();
    assert_eq!(origins, KEYS.map(|key| key.variable));

    let mut values =
        KEYS.into_iter().filter(|key| !key.flag.is_empty()).map(|key| Some(value(key).to_owned()));
    let mut next = || values.next().unwrap();
    let flags = Flags {
        node: next(),
        engine: next(),
        engine_url: next(),
        data_dir: next(),
        manifests_dir: next(),
        api_socket: next(),
        workers: next(),
        log_level: next(),
        log_file: next(),
        log_max_size: next(),
        reconcile_every: next(),
    };
    let (config, _) = load_from("", &[], &flags).unwrap();
    let origins: Vec<String> = config.entries().into_iter().map(|(_, _, o)| o).collect();
    let flag = |key: &Key| if key.flag.is_empty() { "default" } else { key.flag };
    assert_eq!(origins, KEYS.map(flag));
}

/// Checks the naming rule for environment variables. For example, `api.socket` becomes
/// `BARGEE_API_SOCKET` and `dataDir` becomes `BARGEE_DATA_DIR`.
#[test]
fn variable_names_are_derived_from_key_names() {
    let variable = |key: &str| {
        let mut name = "BARGEE_".to_owned();
        for c in key.chars() {
            match c {
                '.' => name.push('_'),
                c if c.is_ascii_uppercase() => name.extend(['_', c]),
                c => name.push(c.to_ascii_uppercase()),
            }
        }
        name
    };
    for key in KEYS {
        assert_eq!(key.variable, variable(key.name));
    }
}

#[test]
fn file_errors_include_line_number() {
    assert_rejected(
        "nod: x\n",
        &["c.yaml:1: nod: is unknown; did you mean node? Allowed keys: node, engine, \
             engineUrl, engineRecovery, dataDir, manifestsDir, api, workers, memory, gpus, \
             storage, log, \
             shutdown, images, imageGc, statsd, sentryDsn, alerts, debug, controller, cluster, \
             policy"],
    );
    assert_rejected(
        "api:\n  sockt: x\n  listen: y\n",
        &[
            "c.yaml:2: api.sockt: is unknown; did you mean socket? Allowed keys: socket, group, \
             listen, hosts, public, tokenFile, readTokenFile, certFile, keyFile, clusterTls",
            "c.yaml:3: api.listen: must be an address and a port, such as 127.0.0.1:7373, \
             0.0.0.0:7373 or [::]:7373, found \"y\"",
        ],
    );
    assert_rejected(
        "api:\n  tokenFile: x\nlog: {files: a}\n",
        &[
            "c.yaml:3: log.files: is unknown; did you mean file? Allowed keys: level, file, \
             maxSize, reconcileEvery",
            "c.yaml:2: api.tokenFile: must be an absolute path, found \"x\"",
        ],
    );
    assert_rejected(
        "shutdown: {polcy: drain}\nmanifestsDir: m\n",
        &[
            "c.yaml:1: shutdown.polcy: is unknown; did you mean policy? Allowed keys: policy, \
             perContainer",
            "c.yaml:2: manifestsDir: must be an absolute path, found \"m\"",
        ],
    );
    assert_rejected("- a\n", &["c.yaml:1: must be a mapping, found a list"]);
    assert_rejected(
        "api: x\n",
        &["c.yaml:1: api: must be a mapping such as {socket: ...}, found \"x\""],
    );
    assert_rejected("node:\n", &["c.yaml:1: node: must be a value, found nothing"]);
    assert_rejected(
        "node: a\n---\nnode: b\n",
        &["c.yaml:3: unexpected second YAML document; a config file must have only one"],
    );
    assert_rejected(
        "node: a\nnode: b\n",
        &["c.yaml:2: node: this key is already defined on line 1"],
    );
}

#[test]
fn rejects_invalid_values() {
    for (file, error) in [
        ("engine: dcoker", "engine: must be auto, docker, podman or containerd, found \"dcoker\""),
        (
            "engineUrl: tcp://127.0.0.1:2375",
            "engineUrl: must be unix:// and an absolute path, such as \
             unix:///var/run/docker.sock, found \"tcp://127.0.0.1:2375\"",
        ),
        (
            "engineUrl: unix://a",
            "engineUrl: must be unix:// and an absolute path, such as \
             unix:///var/run/docker.sock, found \"unix://a\"",
        ),
        (
            "engineUrl: unix:///a, b",
            "engineUrl: must be unix:// and an absolute path, such as \
             unix:///var/run/docker.sock, found \"b\"",
        ),
        ("dataDir: d", "dataDir: must be an absolute path, found \"d\""),
        ("api: {socket: s}", "api.socket: must be an absolute path, found \"s\""),
        ("workers: 0", "workers: must be a number from 1 to 32, found \"0\""),
        ("workers: 33", "workers: must be a number from 1 to 32, found \"33\""),
        ("workers: +4", "workers: must be a number from 1 to 32, found \"+4\""),
        (
            "log: {level: loud}",
            "log.level: must be error, warn, info, debug or trace, found \"loud\"",
        ),
        ("log: {file: l}", "log.file: must be stderr or an absolute path, found \"l\""),
        ("log: {file: /var/log/}", "log.file: the log path must name a file, found \"/var/log/\""),
        (
            "log: {maxSize: 15Ki}",
            "log.maxSize: the log size must be from 16Ki to 1Gi, found \"15Ki\"",
        ),
        (
            "log: {maxSize: big}",
            "log.maxSize: must be a size such as 64Mi, 1Gi, 500k or a number of bytes, found \
             \"big\"",
        ),
        (
            "log: {reconcileEvery: -1}",
            "log.reconcileEvery: must be a number from 0 to 1000000, found \"-1\"",
        ),
        (
            "engineRecovery: {command: reboot}",
            "engineRecovery.command: must be a list such as [\"systemctl\", \"restart\", \
             \"docker\"], found \"reboot\"",
        ),
        (
            "shutdown: {policy: stop}",
            "shutdown.policy: must be leave-running or drain, found \"stop\"",
        ),
        (
            "shutdown: {perContainer: 181s}",
            "shutdown.perContainer: must be a duration such as 20s (at most 180s) or stop.grace, \
             found \"181s\"",
        ),
        (
            "imageGc: {highThresholdPercent: 70}",
            "imageGc.lowThresholdPercent (75) must be less than imageGc.highThresholdPercent (70)",
        ),
        (
            "shutdown: {perContainer: 0s}",
            "shutdown.perContainer: must be a duration such as 20s (at most 180s) or stop.grace, \
             found \"0s\"",
        ),
        ("node: a b", "node: must be 1 to 128 letters, digits, '.', '_' or '-', found \"a b\""),
    ] {
        assert_rejected(file, &[&format!("c.yaml:1: {error}")]);
    }
    let long = format!("api: {{socket: /{}}}", "a".repeat(107));
    assert_rejected(
        &long,
        &["c.yaml:1: api.socket: the path is 108 bytes long; a socket path can be at most 107"],
    );
}

#[test]
fn reports_errors_from_every_source() {
    let flags = Flags { log_level: Some("x".to_owned()), ..Flags::default() };
    let environment =
        [("BARGEE_WORKERS", ""), ("BARGEE_SENTRY_DSN", "ftp://key@h/1"), ("PATH", "/bin")];
    assert_eq!(
        load_from("workers: many\n", &environment, &flags).unwrap_err(),
        [
            "c.yaml:1: workers: must be a number from 1 to 32, found \"many\"",
            "BARGEE_WORKERS: must be a number from 1 to 32, found \"\"",
            "--log-level: must be error, warn, info, debug or trace, found \"x\"",
            "BARGEE_SENTRY_DSN: the Sentry DSN must be http[s]://KEY@HOST[:PORT]/PROJECT, or none",
        ]
    );
}

#[test]
fn api_certificate_requires_its_key() {
    let errors = load_from("api: {certFile: /c}", &[], &Flags::default()).unwrap_err();
    assert_eq!(errors, ["api.certFile and api.keyFile must be set together"]);
}

#[test]
fn api_has_one_source_of_its_certificate() {
    let file = "api: {certFile: /c, keyFile: /k, clusterTls: true}";
    assert_eq!(load_from(file, &[], &Flags::default()).unwrap_err().len(), 1);
}

#[test]
fn warns_about_unknown_variables() {
    let environment =
        [("BARGEE_HOST", "a:1"), ("BARGEE_SOKET", "x"), ("BARGEE_DATADIR", "/d"), ("BARGEEX", "y")];
    let (config, warnings) = load_from("", &environment, &Flags::default()).unwrap();
    assert_eq!(
        warnings,
        [
            "BARGEE_SOKET: unknown variable, ignored",
            "BARGEE_DATADIR: unknown variable, ignored; did you mean BARGEE_DATA_DIR?",
        ]
    );
    assert_eq!(config.data_dir.origin, Origin::Default);
}

#[test]
fn invalid_host_name_falls_back_to_localhost() {
    let (config, warnings) = ConfigBuilder::default().build(Some("(none)".to_owned())).unwrap();
    assert_eq!(config.node.value, "localhost");
    assert_eq!(
        warnings,
        ["node: host name \"(none)\" is not a valid node name, using localhost; set node to \
             override"]
    );
}

#[test]
fn missing_file_is_an_error_only_when_explicitly_given() {
    let missing = Path::new("/nowhere/c.yaml");
    let errors = load(Some(missing), std::iter::empty(), &Flags::default()).unwrap_err();
    assert_eq!(errors.len(), 1);
    assert!(errors[0].starts_with("/nowhere/c.yaml: "), "{errors:?}");
    let mut builder = ConfigBuilder::default();
    builder.add_file(missing, false);
    assert!(builder.build(Some("board".to_owned())).is_ok());
}

#[test]
fn rejects_directory_oversized_file_and_binary_file() {
    let directory = tempfile::tempdir().unwrap();
    let errors = load(Some(directory.path()), std::iter::empty(), &Flags::default());
    assert_eq!(errors.unwrap_err().len(), 1);
    let long = "a".repeat(BODY_BYTES + 1);
    assert_rejected(&long, &["c.yaml: the file has more than 1048576 bytes"]);
    assert_rejected("\u{0}", &["c.yaml:1: the file has a NUL character; this is not a text file"]);
}

#[test]
fn engine_url_accepts_up_to_eight_sockets() {
    let (config, _) =
        load_from("engineUrl: unix:///a.sock,unix:///b.sock", &[], &Flags::default()).unwrap();
    assert_eq!(config.engine_sockets.value, [Path::new("/a.sock"), Path::new("/b.sock")]);
    assert_eq!(values(&config)[2], "engineUrl=unix:///a.sock, unix:///b.sock");
    let many = format!("engineUrl: {}", ["unix:///a"; 9].join(","));
    assert_rejected(
        &many,
        &["c.yaml:1: engineUrl: the setting lists 9 sockets; at most 8 are allowed"],
    );
}

#[test]
fn durations_have_the_same_syntax_as_in_manifests() {
    for text in ["90", "90s", "1m30s"] {
        assert_eq!(values::per_container(text), Ok(Some(Duration::from_secs(90))));
    }
}

#[test]
fn unreadable_file_is_an_error_only_if_it_was_requested() {
    for (required, expected) in [(false, (0, 1)), (true, (1, 0))] {
        let mut builder = ConfigBuilder::default();
        let denied = Err(ErrorKind::PermissionDenied.into());
        builder.add_read_result(Path::new(DEFAULT_PATH), denied, required);
        assert_eq!((builder.errors.len(), builder.warnings.len()), expected);
    }
}

#[test]
fn rejects_invalid_and_conflicting_cluster_settings() {
    for (keys, listen, error) in [
        ("roles: [node, leader]", "none", "c.yaml:1: cluster.roles: must be"),
        ("listen: 7443", "none", "c.yaml:1: cluster.listen: must be"),
        ("advertise: '0.0.0.0:1'", "none", "c.yaml:1: cluster.advertise: must be"),
        ("roles: coordinator, advertise: 'http://a:1'", "none", "c.yaml:1: cluster.advertise: "),
        ("roles: coordinator, advertise: 'a:1'", "[::]:1", "cluster.advertise has the port"),
        ("roles: coordinator, joinTokenFile: /t", "none", "cluster.joinTokenFile is for nodes"),
        ("streamDrainTimeout: 2h", "none", "c.yaml:1: cluster.streamDrainTimeout: must be"),
        ("leaderTtl: 4s", "none", "c.yaml:1: cluster.leaderTtl: must be"),
        ("keyFile: /k", "none", "cluster.certFile and cluster.keyFile must be set together"),
        ("keyFile: /k, certFile: /c", "none", "cluster.certFile requires an etcds://"),
        ("roles: coordinator, caFile: /c", "none", "cluster.caFile requires an etcds://"),
    ] {
        let file = format!("cluster: {{store: 'etcd://e:1', {keys}}}\napi: {{listen: '{listen}'}}");
        let errors = load_from(&file, &[], &Flags::default()).unwrap_err();
        assert!(matches!(&errors[..], [only] if only.starts_with(error)), "{keys}: {errors:?}");
    }
}

#[test]
fn lease_ttls_set_the_cluster_timing() {
    let file = "cluster: {registrationTtl: 7s, leaderTtl: 8s}";
    let timing = load_from(file, &[], &Flags::default()).unwrap().0.cluster.timing();
    assert_eq!(
        [timing.service_ttl.0, timing.takeover.0, timing.leader_ttl.0],
        [7_000, 7_000, 8_000]
    );
}

#[test]
fn cluster_settings_without_effect_are_only_warnings() {
    for (keys, warning) in [
        ("store: 'etcd://e:1', advertise: 'https://a:1'", "cluster.advertise is ignored"),
        ("roles: node, advertise: 'a:1'", "cluster.advertise has no effect without the coord"),
        ("roles: coordinator, remoteExec: false", "cluster.remoteExec has no effect without"),
        ("roles: coordinator, prefix: /p", "cluster.prefix has no effect without cluster.store"),
    ] {
        let file = format!("cluster: {{{keys}}}");
        let (_, warnings) = load_from(&file, &[], &Flags::default()).unwrap();
        assert!(matches!(&warnings[..], [only] if only.contains(warning)), "{warnings:?}");
    }
}

#[test]
fn installers_engine_restart_command_yields_to_the_user_and_to_another_engine() {
    let command = |config: &str| {
        let mut builder = ConfigBuilder::default();
        let defaults = "engineRecovery: {command: [installer]}";
        for (path, text) in [(INSTALLER_DEFAULTS_PATH, defaults), (DEFAULT_PATH, config)] {
            builder.add_read_result(Path::new(path), Ok(text.into()), true);
        }
        builder.build(None).unwrap().0.engine_recovery.command.value.join(" ")
    };
    for (config, expected) in [
        ("engineRecovery: {minInterval: 1m}", "installer"),
        ("engineUrl: unix:///run/docker.sock", "installer"),
        ("engineRecovery: {command: none}", ""),
        ("engineUrl: unix:///run/other.sock", ""),
        ("engineUrl: unix:///run/other.sock\nengineRecovery: {command: [own]}", "own"),
    ] {
        assert_eq!(command(config), expected, "{config}");
    }
}
