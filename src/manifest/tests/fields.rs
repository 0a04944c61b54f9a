//! Tests for individual manifest fields: accepted values and their meaning, and the errors for
//! invalid ones.

use super::*;
use crate::domain::spec::{MountSource, Network, PullPolicy, Rerun, RestartPolicy};
use crate::domain::time::Millis;

#[test]
fn defaults_are_filled_in() {
    let manifest = accepted(&workload(""));
    assert_eq!(manifest.key.to_string(), "default/web");
    let spec = &manifest.spec;
    assert_eq!((spec.pull, &spec.network), (PullPolicy::Missing, &Network::Bridge));
    assert_eq!(spec.restart.policy, RestartPolicy::Always);
    assert_eq!((spec.restart.delay, spec.restart.max_delay), (Millis(10_000), Millis(300_000)));
    assert_eq!((spec.stop.signal.as_deref(), spec.stop.grace), (None, Millis(10_000)));
    let log = &spec.log;
    assert_eq!((log.driver.as_str(), log.max_size_bytes, log.max_files), ("", 10 << 20, 3));
    assert_eq!(
        &*manifest.json,
        "{\"apiVersion\":\"bargee/v1\",\"kind\":\"Workload\",\"metadata\":{\"name\":\"web\",\
         \"application\":\"default\"},\"spec\":{\"image\":\"a\",\"pull\":\"missing\",\
         \"network\":\"bridge\",\"restart\":{\"policy\":\"always\",\"delay\":\"10s\",\
         \"maxDelay\":\"300s\",\"stuck\":\"retry\"},\"rerun\":\"never\",\
         \"stop\":{\"grace\":\"10s\"},\
         \"schedule\":100,\
         \"log\":{\"driver\":\"\",\"maxSize\":\"10Mi\",\"maxFiles\":3}}}"
    );
}

#[test]
fn parses_every_field() {
    let text = "
apiVersion: bargee/v1
kind: Workload
metadata: {name: web, application: shop, labels: {tier: front, rev: 08}}
spec:
  image: registry.example:5000/team/app:2
  pull: always
  entrypoint: [/entry]
  command: [sleep, 3600, \"a b\", no]
  workingDir: /srv
  user: 101:101
  env: {TZ: Europe/Oslo, NO: no, OCT: 08, VERSION: 1.10, EMPTY: \"\", NULL: \"null\"}
  ports: [8080:80, \"127.0.0.1:5353:53/udp\", \"[::1]:80:80\", 9000, 127.0.0.1::7000]
  volumes: [data:/var/lib/app, /etc/shop:/etc/shop:ro, /mnt/disk:/data:mounted]
  network: bridge
  resources: {cpus: 0.5, memory: 96Mi}
  restart: {policy: on-failure, delay: 500ms, maxDelay: 1h30m, stuck: hold}
  rerun: boot
  stop: {signal: usr1, grace: 0s}
  schedule: 20
  log: {driver: local, maxSize: 64M, maxFiles: 1}
";
    let manifest = accepted(text).json;
    let (metadata, spec) = manifest.split_once(",\"spec\":").unwrap();
    assert_eq!(
        metadata.split_once("\"metadata\":").unwrap().1,
        "{\"name\":\"web\",\"application\":\"shop\",\"labels\":{\"rev\":\"08\",\"tier\":\"front\"}}"
    );
    assert_eq!(
        spec,
        "{\"image\":\"registry.example:5000/team/app:2\",\"pull\":\"always\",\
         \"entrypoint\":[\"/entry\"],\"command\":[\"sleep\",\"3600\",\"a b\",\"no\"],\
         \"workingDir\":\"/srv\",\"user\":\"101:101\",\"env\":{\"EMPTY\":\"\",\"NO\":\"no\",\
         \"NULL\":\"null\",\"OCT\":\"08\",\"TZ\":\"Europe/Oslo\",\"VERSION\":\"1.10\"},\
         \"ports\":[\"8080:80\",\"127.0.0.1:5353:53/udp\",\"[::1]:80:80\",\"9000\",\
         \"127.0.0.1::7000\"],\"volumes\":[\"data:/var/lib/app\",\"/etc/shop:/etc/shop:ro\",\
         \"/mnt/disk:/data:mounted\"],\"network\":\"bridge\",\"resources\":{\"cpus\":0.5,\
         \"memory\":\"96Mi\"},\"restart\":{\"policy\":\"on-failure\",\"delay\":\"500ms\",\
         \"maxDelay\":\"5400s\",\"stuck\":\"hold\"},\
         \"rerun\":\"boot\",\"stop\":{\"signal\":\"SIGUSR1\",\"grace\":\"0s\"},\"schedule\":20,\
         \"log\":{\"driver\":\"local\",\"maxSize\":\"64000000\",\"maxFiles\":1}}}"
    );
}

#[test]
fn validates_top_level_fields() {
    assert_rejected(
        "kind: Workload\n",
        &[
            "f.yaml:1: apiVersion: is missing",
            "f.yaml:1: metadata: is missing",
            "f.yaml:1: spec: is missing",
        ],
    );
    assert_rejected(
        "apiVersion: bargee/v1\nkind: Pod\n",
        &["f.yaml:2: kind: must be Workload, Registry, Model, Knowledge, ControlPlane, Node or \
             Secret, found \"Pod\""],
    );
    assert_rejected("a: 1\n", &["f.yaml:1: apiVersion: is missing", "f.yaml:1: kind: is missing"]);
    assert_rejected(
        "- a\n",
        &["f.yaml:1: must be a mapping with apiVersion, kind, metadata and spec, found a list"],
    );
    assert_rejected(
        &workload("").replace("bargee/v1", "v1"),
        &["f.yaml:1: apiVersion: must be bargee/v1 or edgelet.iofog.org/v1, found \"v1\""],
    );
}

#[test]
fn validates_names_and_labels() {
    let head = |metadata: &str| {
        format!("apiVersion: bargee/v1\nkind: Workload\nmetadata: {metadata}\nspec: {{image: a}}\n")
    };
    for (metadata, error) in [
        ("{}", "metadata.name: is missing"),
        ("web", "metadata: must be a mapping such as {name: ...}, found \"web\""),
        (
            "{name: Web}",
            "metadata.name: may only contain lowercase letters, digits and '-', found \"Web\"",
        ),
        (
            "{name: a, application: -b}",
            "metadata.application: must not start or end with '-', found \"-b\"",
        ),
        ("{name: }", "metadata.name: must be a DNS label such as web-1, found nothing"),
        (
            "{name: a, labels: {bargee.uid: 1}}",
            "metadata.labels.\"bargee.uid\": the label uses the reserved prefix bargee.",
        ),
        (
            "{name: a, labels: {a: ~}}",
            "metadata.labels.a: must be a string, number or boolean, \
          found nothing",
        ),
        (
            "{name: a, labels: [a]}",
            "metadata.labels: must be a mapping of labels to values, found \
          a list",
        ),
        (
            "{name: a, lables: {}}",
            "metadata.lables: is unknown; did you mean labels? Allowed keys: name, application, \
             labels",
        ),
    ] {
        assert_rejected(&head(metadata), &[&format!("f.yaml:3: {error}")]);
    }
}

#[test]
fn unknown_key_error_lists_allowed_keys() {
    assert_each_rejected(&[
        (
            "  restart: {polcy: never}\n",
            "7: spec.restart.polcy: is unknown; did you mean policy? Allowed keys: policy, \
             maxRetries, delay, maxDelay, stuck, recreate",
        ),
        ("  stop:\n    x: 1\n", "8: spec.stop.x: is unknown; allowed keys: signal, grace"),
        (
            "  hostnam: a\n",
            &format!(
                "7: spec.hostnam: is unknown; did you mean hostname? Allowed keys: {}",
                schema::SPEC.keys.join(", ")
            ),
        ),
    ]);
}

#[test]
fn validates_string_fields() {
    let image = |found: &str, detail: &str| {
        format!(
            "must be an image such as nginx:1.27 or registry.example/team/app:2, found {found}, \
             {detail}"
        )
    };
    for (input, found, detail) in [
        ("\"\"", "\"\"", "which is empty"),
        ("a b", "\"a b\"", "but an image name cannot contain a space or control character"),
        ("http://a/b", "\"http://a/b\"", "which is a URL"),
        ("Nginx", "\"Nginx\"", "but an image repository must be lowercase"),
        ("a/B:1", "\"a/B:1\"", "but an image repository must be lowercase"),
        ("\"a:\"", "\"a:\"", "but an image name cannot have an empty part"),
        ("a//b", "\"a//b\"", "but an image name cannot have an empty part"),
        ("a@b", "\"a@b\"", "but an image name cannot have an empty part"),
    ] {
        let text = workload("").replace("image: a", &format!("image: {input}"));
        assert_rejected(&text, &[&format!("f.yaml:6: spec.image: {}", image(found, detail))]);
    }
    for good in
        ["localhost:5000/a", "Host/a:Tag", &format!("a@sha256:{}", "0".repeat(64)), "a/b-c_d.e:1.2"]
    {
        let text = workload("").replace("image: a", &format!("image: {good}"));
        assert_eq!(accepted(&text).spec.image, good);
    }
    assert_each_rejected(&[
        ("  workingDir: srv\n", "7: spec.workingDir: must be an absolute path, found \"srv\""),
        (
            "  user: a:b:c\n",
            "7: spec.user: must be a user or user:group, by name or numeric UID and GID, found \
             \"a:b:c\"",
        ),
        ("  pull: Always\n", "7: spec.pull: must be missing, always or never, found \"Always\""),
        (
            "  command: [\"a\\0\"]\n",
            "7: spec.command[0]: the value must not contain a NUL character",
        ),
        (
            "  command: sleep 10\n",
            "7: spec.command: must be a list of strings such as [sh, -c, \"sleep 10\"], found \
             \"sleep 10\"",
        ),
        (
            "  command: []\n",
            "7: spec.command: the argument list is empty; omit it to use the image's default",
        ),
        (
            "  entrypoint: [\"\"]\n",
            "7: spec.entrypoint: the command begins with an empty string; the first part is \
             the program",
        ),
        ("  command:\n    - a\n    - [b]\n", "9: spec.command[1]: must be a string, found a list"),
    ]);
}

#[test]
fn validates_env() {
    assert_each_rejected(&[
        (
            "  env:\n    A: 1\n    B:\n",
            "9: spec.env.B: must be a string, number or boolean, found nothing; write \"\" \
             for empty",
        ),
        ("  env: {A: [1]}\n", "7: spec.env.A: must be a string, number or boolean, found a list"),
        ("  env: {A: {}}\n", "7: spec.env.A.file: is missing"),
        ("  env: {A: {file: pw}}\n", "7: spec.env.A.file: must be an absolute path, found \"pw\""),
        ("  env: [A=b]\n", "7: spec.env: must be a mapping such as {NAME: value}, found a list"),
        (
            "  env: {BARGEE_UID: x}\n",
            "7: spec.env.BARGEE_UID: this environment variable is set by bargee itself; use \
             another name",
        ),
        (
            "  env: {\"A=B\": x}\n",
            "7: spec.env.\"A=B\": an environment variable must not contain '=' in its name",
        ),
        ("  env: {\"\": x}\n", "7: spec.env.\"\": the label or variable has an empty name"),
        (
            "  env: {\"a\\0\": x}\n",
            "7: spec.env.\"a\\0\": the label or variable has a control character in its name",
        ),
    ]);
    assert_eq!(
        accepted(&workload("  env: {BARGEE_MINE: x}\n")).spec.env[&"BARGEE_MINE".to_owned()],
        "x"
    );
    let name = "A".repeat(129);
    let error = format!(
        "7: spec.env.{:?}...: the label or variable has a name of more than 128 bytes",
        &name[..60]
    );
    assert_each_rejected(&[(&format!("  env: {{{name}: x}}\n"), &error)]);
}

#[test]
fn validates_ports() {
    let port = "a port such as 8080:80, 127.0.0.1:5353:53/udp, [::1]:80:80 or 80";
    for (input, detail) in [
        ("a", "; a port is a number from 1 to 65535"),
        ("0:80", "; a port is a number from 1 to 65535"),
        ("80:65536", "; a port is a number from 1 to 65535"),
        ("+80:80", "; a port is a number from 1 to 65535"),
        (":80", "; a port is a number from 1 to 65535"),
        ("", "; a port is a number from 1 to 65535"),
        ("80:80/sctp", "; a port's protocol must be tcp or udp"),
        ("90-80:90-80", "; a range begins with its lowest port"),
        ("localhost:80:80", "; the host address must be an IP address"),
        ("[x]:80:80", "; an address in brackets must be an IPv6 address"),
        ("::1:80:80", "; write an IPv6 address in brackets"),
        ("[::1]:80", ""),
        ("[::1]", ""),
    ] {
        let error = format!("8: spec.ports[0]: must be {port}, found {input:?}{detail}");
        assert_each_rejected(&[(&format!("  ports:\n    - \"{input}\"\n"), &error)]);
    }
    assert_each_rejected(&[
        (
            "  ports: 8080\n",
            "7: spec.ports: must be a list of ports such as [\"8080:80\"], found \"8080\"",
        ),
        ("  ports:\n    - 80: 80\n", &format!("8: spec.ports[0]: must be {port}, found a mapping")),
        (
            "  network: host\n  ports: [80:80]\n",
            "8: spec.ports: publishing a port has no effect with network host, which shares \
             all ports with the host; remove it",
        ),
    ]);
}

#[test]
fn overlapping_host_ports_are_rejected() {
    let addresses = ["", "0.0.0.0:", "127.0.0.1:", "10.0.0.1:", "[::]:", "[::1]:"];
    let mut conflicts = Vec::new();
    for first in addresses {
        for second in addresses {
            let text = workload(&format!("  ports: [\"{first}80:1\", \"{second}80:2\"]\n"));
            if parse_files(&[("f.yaml", &text)]).is_err() {
                conflicts.push(format!("{first}80 {second}80"));
            }
        }
    }
    let expected: Vec<String> = addresses
        .iter()
        .flat_map(|a| addresses.iter().map(move |b| (*a, *b)))
        .filter(|(a, b)| {
            let family = |x: &str| x.contains('[');
            let wild = |x: &str| matches!(x, "0.0.0.0:" | "[::]:");
            let same = family(a) == family(b) && (wild(a) || wild(b) || a == b);
            a.is_empty() || b.is_empty() || same
        })
        .map(|(a, b)| format!("{a}80 {b}80"))
        .collect();
    assert_eq!(conflicts, expected);
    assert_each_rejected(&[(
        "  ports:\n    - 80:80\n    - 80:80/udp\n    - 127.0.0.1:80:81\n",
        "10: spec.ports[2]: host port 80/tcp is already published by default/web in f.yaml:8",
    )]);
    accepted(&workload("  ports: [80, 80, 81:80, 82:80]\n"));
}

#[test]
fn validates_volumes() {
    let mount = "a mount such as data:/var/lib/app, /etc/app:/etc/app:ro or /mnt/disk:/d:mounted";
    for (input, detail) in [
        ("/data", ""),
        ("a:/b:ro:x", "; for a path with a colon, write {source: ..., target: ...}"),
        ("a:b", "; a mount target must be an absolute path"),
        ("a:/", "; a mount target must not be /"),
        (
            "a:/b:ro,rw",
            "; the mount options \"ro,rw\" are not a valid combination of ro, rw, z, Z, mounted, \
             create, nocopy, external and a propagation mode such as rslave",
        ),
        ("a:/b:mounted", "; the 'mounted' option is only allowed for host paths"),
        ("./a:/b", "; a mount source must be an absolute path or a volume name"),
        (
            "a/b:/c",
            "; a volume name must have 1 to 128 letters, digits, '_', '.' or '-' and begin \
             with a letter or digit",
        ),
    ] {
        let error = format!("7: spec.volumes[0]: must be {mount}, found {input:?}{detail}");
        assert_each_rejected(&[(&format!("  volumes: [\"{input}\"]\n"), &error)]);
    }
    assert_each_rejected(&[(
        "  volumes: [a:/b, \"/c:/b/./\"]\n",
        "7: spec.volumes[1]: /b/./ is also the target of item [0]",
    )]);
    let mounts =
        accepted(&workload("  volumes: [\"/a:/b:mounted,ro\", A.b-c_1:/d:rw]\n")).spec.mounts;
    assert_eq!(mounts[0].source, MountSource::Host { path: "/a".to_owned(), mounted: true });
    assert!(mounts[0].read_only && !mounts[1].read_only);
}

#[test]
fn long_form_of_volumes_and_devices_equals_the_short_form() {
    let short =
        "  volumes: [data:/d, \"/a:/b:ro,mounted\"]\n  devices: [/dev/a, /dev/b:/dev/c:rw]\n";
    let long = "  volumes:
  - {source: data, target: /d}
  - {source: /a, target: /b, readOnly: true, mounted: true}
  devices:
  - {source: /dev/a}
  - {source: /dev/b, target: /dev/c, permissions: wr}
";
    assert_eq!(accepted(&workload(long)), accepted(&workload(short)));
    assert_each_rejected(&[
        ("  volumes: [{source: data}]\n", "7: spec.volumes[0].target: is missing"),
        (
            "  volumes: [{source: data, target: /d, mounted: true}]\n",
            "7: spec.volumes[0].source: the 'mounted' option is only allowed for host paths",
        ),
        (
            "  devices: [{source: /dev/a, target: b}]\n",
            "7: spec.devices[0].target: must be an absolute path other than /, found \"b\"",
        ),
    ]);
}

#[test]
fn rejects_paths_that_podman_would_split() {
    for (spec, field) in [
        ("volumes: [{source: /a, target: '/b,ro'}]", Some("spec.volumes")),
        ("volumes: [{source: '/a:b', target: '/c:d'}]", None),
        ("devices: [{source: '/dev/a:b'}]", Some("spec.devices")),
        ("devices: [{source: '/dev/a:b', target: /dev/c}]", None),
    ] {
        let files = [("f.yaml".to_owned(), workload(&format!("  {spec}\n")))];
        let rejected = |engine| Some(parse(&files, Some(engine)).err()?.remove(0).field);
        assert_eq!(rejected(EngineKind::Podman).as_deref(), field, "{spec}");
        assert_eq!(rejected(EngineKind::Docker), None, "{spec}");
    }
}

#[test]
fn stored_manifest_loads_even_if_a_new_one_would_be_rejected() {
    for (old, new, field) in [
        ("image: a", "image: 'nginx:${TAG}'", "spec.image"),
        ("image: a", "image: a@sha256:00", "spec.image"),
        ("image: a", "image: a\n  env: {' A': b}", "spec.env"),
        ("name: web", "name: web\n  labels: {a=b: c}", "metadata.labels"),
    ] {
        let text = workload("").replace(old, new);
        assert!(parse_stored(&text).is_ok(), "{new}");
        let errors = parse(&[("f.yaml".to_owned(), text)], None).unwrap_err();
        assert_eq!(errors[0].field, field);
    }
}

#[test]
fn snapshot_paths_are_stored_and_must_be_able_to_hold_data() {
    let update = "  update: {snapshot: [/data/]}\n";
    let manifest = accepted(&workload(update));
    assert_eq!(manifest.spec.update.snapshot, ["/data/"]);
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
    assert_each_rejected(&[
        (
            &format!("{update}  volumes: ['data:/data:ro']\n"),
            "7: spec.update.snapshot: /data/ is mounted read-only, so there is nothing to restore; \
             remove the path",
        ),
        (
            "  update: {snapshot: [/data, /data/]}\n",
            "7: spec.update.snapshot[1]: /data/ is also the target of item [0]",
        ),
    ]);
}

#[test]
fn update_strategy_is_stored_and_needs_a_pull_policy_that_pulls() {
    let update = "  update: {strategy: remove-first}\n";
    let manifest = accepted(&workload(update));
    assert_ne!(manifest.spec, accepted(&workload("")).spec);
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
    assert_each_rejected(&[(
        &format!("{update}  pull: never\n"),
        "7: spec.update: the strategy remove-first has to pull images, but pull is never",
    )]);
}

#[test]
fn update_settings_are_stored_unless_they_have_their_defaults() {
    let update = "  update: {verifyFor: 2m, progressDeadline: 1h, onFailure: keep}\n";
    let manifest = accepted(&workload(update));
    let periods = (manifest.spec.update.verify_for, manifest.spec.update.progress_deadline);
    assert_eq!((periods.0.unwrap().0, periods.1.unwrap().0), (120_000, 3_600_000));
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
    let defaults = workload("  update: {verifyFor: 30s, onFailure: rollback}\n");
    assert_eq!(accepted(&defaults), accepted(&workload("")));
}

#[test]
fn poll_needs_a_tag_to_pull_and_window_needs_valid_times() {
    let window = "{days: [sat], start: 22:00, end: '4:30', timeZone: Europe/Oslo}";
    let manifest = accepted(&workload(&format!("  update: {{poll: 1h, window: {window}}}\n")));
    let stored =
        r#""window":{"days":["sat"],"start":"22:00","end":"04:30","timeZone":"Europe/Oslo"}"#;
    assert!(manifest.json.contains(stored), "{}", manifest.json);
    assert_eq!(parse_stored(&manifest.json), Ok(manifest));
    let in_utc = accepted(&workload("  update: {window: {start: 02:00, end: 02:00}}\n"));
    assert_eq!(parse_stored(&in_utc.json), Ok(in_utc));
    assert_each_rejected(&[
        (
            "  update: {poll: 1h}\n  pull: never\n",
            "7: spec.update.poll: polling has to pull images, but pull is never",
        ),
        (
            "  update: {window: {start: 02:00, end: 24:00}}\n",
            "7: spec.update.window.end: must be a time of day from 00:00 to 23:59, found \"24:00\"",
        ),
        (
            "  update: {window: {start: 02:00, end: 03:00, timeZone: Oslo}}\n",
            "7: spec.update.window.timeZone: must be the name of a time zone, such as Europe/Oslo \
             or UTC, found \"Oslo\"",
        ),
        (
            "  update: {window: {start: 02:00, end: 03:00, days: []}}\n",
            "7: spec.update.window.days: the list is empty; omit it to allow every day",
        ),
    ]);
}

#[test]
fn validates_sizes_durations_and_counts() {
    let size = "must be a size such as 64Mi, 1Gi, 500k or a number of bytes, found";
    let duration = "must be a duration such as 500ms, 10s, 2m or 1h30m, found";
    let cpus = "must be a number of CPUs such as 2, 0.5 or 500m, at least 0.01, in steps of \
                0.001, found";
    for (field, input, message) in [
        ("memory", "64MB", format!("{size} \"64MB\"")),
        ("memory", "1.5", format!("{size} \"1.5\"")),
        ("memory", "1.Gi", format!("{size} \"1.Gi\"")),
        ("cpus", "9m", format!("{cpus} \"9m\"")),
        ("memory", "-1", format!("{size} \"-1\"")),
        ("memory", "64 Mi", format!("{size} \"64 Mi\"")),
        ("memory", "0", "must be greater than zero".to_owned()),
        ("memory", "9999999Ti", "\"9999999Ti\" is too large".to_owned()),
        ("cpus", "0", format!("{cpus} \"0\"")),
        ("cpus", "0.009", format!("{cpus} \"0.009\"")),
        ("cpus", "0.0105", format!("{cpus} \"0.0105\"")),
        ("cpus", "1.", format!("{cpus} \"1.\"")),
        ("cpus", "-1", format!("{cpus} \"-1\"")),
        ("cpus", "4294968", format!("{cpus} \"4294968\"")),
        ("cpus", "1e3", format!("{cpus} \"1e3\"")),
    ] {
        let error = format!("7: spec.resources.{field}: {message}");
        assert_each_rejected(&[(&format!("  resources: {{{field}: \"{input}\"}}\n"), &error)]);
    }
    for input in ["1m30", "", "s", "1s1h", "1s1s", "1.5s", "-1s", "1 s", "1w"] {
        let error = format!("7: spec.stop.grace: {duration} {input:?}");
        assert_each_rejected(&[(&format!("  stop: {{grace: \"{input}\"}}\n"), &error)]);
    }
    assert_each_rejected(&[
        ("  stop: {grace: 25h}\n", "7: spec.stop.grace: \"25h\" is longer than 24h"),
        (
            "  stop: {grace: 99999999999999999999h}\n",
            &format!("7: spec.stop.grace: {duration} \"99999999999999999999h\""),
        ),
        (
            "  restart: {maxRetries: 3}\n",
            "7: spec.restart.maxRetries: requires the restart policy on-failure",
        ),
        ("  restart: {delay: 0s}\n", "7: spec.restart.delay: must be at least 100ms, found \"0s\""),
        (
            "  restart: {delay: 10m}\n",
            "7: spec.restart: delay (600s) is longer than maxDelay (300s); set both",
        ),
        ("  schedule: -1\n", "7: spec.schedule: must be a number from 0 to 1000000, found \"-1\""),
        (
            "  log: {maxFiles: 0}\n",
            "7: spec.log.maxFiles: must be a number from 1 to 100, found \"0\"",
        ),
    ]);
    for input in ["90", "90s", "1m30s"] {
        let manifest = accepted(&workload(&format!("  stop: {{grace: {input}}}\n")));
        assert_eq!(manifest.spec.stop.grace.0, 90_000);
    }
    for (input, milli) in [("0.01", 10), ("1", 1_000), ("2.50", 2_500), ("0.999000", 999)] {
        let manifest = accepted(&workload(&format!("  resources: {{cpus: {input}}}\n")));
        assert_eq!(manifest.spec.resources.cpus_milli, Some(milli));
    }
    for (input, bytes) in [("1", 1), ("1Ki", 1024), ("3k", 3_000), ("2Gi", 2 << 30)] {
        let manifest = accepted(&workload(&format!("  resources: {{memory: {input}}}\n")));
        assert_eq!(manifest.spec.resources.memory_bytes, Some(bytes));
    }
}

#[test]
fn accepts_the_spellings_of_docker_and_kubernetes() {
    for (other, native) in [
        ("restart: on-failure", "restart: {policy: on-failure}"),
        ("restart: no", "restart: {policy: never}"),
        ("restart: unless-stopped", "restart: {policy: always}"),
        ("resources: {cpus: 500m, memory: 1.5Gi}", "resources: {cpus: 0.5, memory: 1536Mi}"),
        ("shmSize: 512m", "shmSize: 512Mi"),
        ("shmSize: 64kb", "shmSize: 64Ki"),
        ("shmSize: 0.1g", "shmSize: 107374182"),
        ("shmSize: 1.25M", "shmSize: 1250000"),
        ("securityOpt: [no-new-privileges:true]", "securityOpt: [no-new-privileges]"),
        ("securityOpt: [no-new-privileges=false]", "securityOpt: []"),
        ("securityOpt: [label:type:a_t]", "securityOpt: [label=type:a_t]"),
    ] {
        let [other, native] = [other, native].map(|line| accepted(&workload(&format!("  {line}"))));
        assert_eq!(other, native);
    }
}

#[test]
fn rejects_invalid_runtime_settings() {
    for (line, field) in [
        ("runtime: /bin/runc", "runtime"),
        ("oomScoreAdj: -1001", "oomScoreAdj"),
        ("resources: {cpuShares: 1}", "resources.cpuShares"),
        ("cdiDevices: [gpu=all]", "cdiDevices[0]"),
        ("cdiDevices: ['a/b=0,a/b=1']", "cdiDevices[0]"),
        ("deviceCgroupRules: ['x 1:2 r']", "deviceCgroupRules[0]"),
        ("deviceCgroupRules: ['c 1 r']", "deviceCgroupRules[0]"),
        ("deviceCgroupRules: ['c 1:* rx']", "deviceCgroupRules[0]"),
        ("healthCheck: {test: a, startInterval: 1s}", "healthCheck.startInterval"),
        ("log: {options: {max-size: 1m}}", "log.options.max-size"),
        ("log: {driver: none, options: {tag: a}}", "log"),
    ] {
        let files = [("f.yaml".to_owned(), workload(&format!("  {line}")))];
        let errors = parse(&files, None).map(drop).unwrap_err();
        let fields: Vec<_> = errors.into_iter().map(|error| error.field).collect();
        assert_eq!(fields, [format!("spec.{field}")], "{line}");
    }
}

#[test]
fn signals_are_normalized_to_standard_names() {
    for (input, name) in [
        ("TERM", "SIGTERM"),
        ("sigint", "SIGINT"),
        ("15", "SIGTERM"),
        ("31", "SIGSYS"),
        ("34", "SIGRTMIN"),
        ("37", "SIGRTMIN+3"),
        ("63", "SIGRTMAX-1"),
        ("64", "SIGRTMAX"),
        ("SIGRTMIN+3", "SIGRTMIN+3"),
        ("RTMIN+16", "SIGRTMAX-14"),
        ("POLL", "SIGIO"),
    ] {
        let manifest = accepted(&workload(&format!("  stop: {{signal: {input}}}\n")));
        assert_eq!(manifest.spec.stop.signal.as_deref(), Some(name));
    }
    let signal = "must be a signal such as SIGTERM or a number from 1 to 64";
    for (input, rest) in [
        ("SIGTREM", ", found \"SIGTREM\"; did you mean SIGTERM?"),
        ("FOO12345", ", found \"FOO12345\""),
        ("0", " that has a name, found \"0\""),
        ("32", " that has a name, found \"32\""),
        ("65", " that has a name, found \"65\""),
        ("RTMIN+31", ", found \"RTMIN+31\""),
        ("SIG", ", found \"SIG\""),
    ] {
        let error = format!("7: spec.stop.signal: {signal}{rest}");
        assert_each_rejected(&[(&format!("  stop: {{signal: {input}}}\n"), &error)]);
    }
}

#[test]
fn cron_makes_a_job_and_rejects_what_cannot_apply() {
    let cron = "  cron: {schedule: '30 2 * * mon-fri', timeZone: Europe/Oslo}";
    let manifest = accepted(&workload(cron));
    assert_eq!(manifest.spec.restart.policy, RestartPolicy::Never);
    let json = r#""cron":{"schedule":"30 2 * * mon-fri","timeZone":"Europe/Oslo"}"#;
    assert!(manifest.json.contains(json), "{}", manifest.json);
    let always =
        "f.yaml:7: spec.cron: a scheduled job cannot have restart.policy: always; remove it";
    assert_rejected(&workload(&format!("{cron}\n  restart: always")), &[always]);
    let never = "f.yaml:7: spec.cron.schedule: must be a cron expression such as \"30 2 * * *\" or \
         \"@daily\", found \"0 0 30 2 *\": no date matches it";
    assert_rejected(&workload("  cron: {schedule: '0 0 30 2 *'}"), &[never]);
}

#[test]
fn rerun_boot_is_only_allowed_for_jobs() {
    for policy in ["on-failure", "never"] {
        let text = format!("  rerun: boot\n  restart: {{policy: {policy}}}");
        assert_eq!(accepted(&workload(&text)).spec.rerun, Rerun::Boot);
    }
    assert_eq!(accepted(&workload("  rerun: never")).spec.rerun, Rerun::Never);
    let always = "f.yaml:7: spec.rerun: rerunning at boot only applies to jobs, but \
         restart.policy is always; set the policy to on-failure or never";
    assert_rejected(&workload("  rerun: boot"), &[always]);
    let unknown_value = "f.yaml:7: spec.rerun: must be never or boot, found \"reboot\"";
    assert_rejected(&workload("  rerun: reboot"), &[unknown_value]);
}
