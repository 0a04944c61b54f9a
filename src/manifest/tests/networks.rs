//! Tests of `networks`, `network: workload:NAME`, port ranges and the resolver fields.

use std::collections::BTreeSet;

use super::*;
use crate::domain::spec::hash::spec_hash;
use crate::domain::spec::{Condition, OnUpdate};

fn manifest(fields: &str) -> WorkloadManifest {
    accepted(&workload(&format!("  {fields}\n")))
}

/// Returns the line and field of each error in `text`.
fn errors(text: &str, engine: Option<EngineKind>) -> Vec<(usize, String)> {
    let errors = parse(&[("f.yaml".to_owned(), text.to_owned())], engine).err().unwrap_or_default();
    errors.into_iter().map(|error| (error.line, error.field)).collect()
}

#[test]
fn each_field_is_stored_and_changes_the_spec_hash() {
    let subnet = "subnets: [{subnet: 10.5.0.0/24}]";
    let hashes = [
        "network: bridge",
        "network: vpn",
        "network: workload:vpn",
        "expose: [80, 53-54/udp]",
        "domainname: example.com",
        "dnsSearch: [example.com]",
        "dnsOptions: ['ndots:1']",
        "extraHosts: {gateway: host-gateway}",
        "networks: {default: {aliases: [db_1]}}",
        "networks: {a: ~, default: {}}",
        "networks: {a: {}}",
        "networks: {a: {external: true}}",
        "networks: {a: {engineName: b}}",
        "networks: {a: {macAddress: '02:42:AC:11:00:02'}}",
        "networks: {a: {driver: macvlan}}",
        "networks: {a: {driverOptions: {mtu: 1400}}}",
        "networks: {a: {internal: true}}",
        "networks: {a: {ipv6: true}}",
        "networks: {a: {external: true, ipv6Address: 'fd00::5'}}",
        &format!("networks: {{a: {{{subnet}}}}}"),
        &format!("networks: {{a: {{{subnet}, ipv4Address: 10.5.0.5}}}}"),
        "networks: {a: {subnets: [{subnet: 10.5.0.0/24, gateway: 10.5.0.9}]}}",
        "networks: {a: {subnets: [{subnet: 10.5.0.0/24, ipRange: 10.5.0.128/25}]}}",
    ]
    .map(|fields| {
        let parsed = manifest(fields);
        assert_eq!(parse_stored(&parsed.json).as_ref(), Ok(&parsed), "{fields}");
        spec_hash(&parsed)
    });
    assert_eq!(hashes.iter().collect::<BTreeSet<_>>().len(), hashes.len());
}

#[test]
fn equivalent_spellings_give_the_same_manifest() {
    for (short, long) in [
        ("networks: {default: {driver: bridge}}", "network: bridge"),
        (
            "ports: ['[::1]:80-81:65534-65535/udp']",
            "ports: ['[::1]:80:65534/udp', '[::1]:81:65535/udp']",
        ),
        ("ports: [80-81]", "ports: [80, 81]"),
        ("expose: [80-81, 80/tcp]", "expose: [81, 80]"),
    ] {
        assert_eq!(manifest(short), manifest(long), "{short}");
    }
}

#[test]
fn network_owner_is_an_implied_dependency() {
    let dependency = |fields: &str| {
        let spec = manifest(&format!("network: workload:vpn\n  {fields}")).spec;
        let all: Vec<_> = spec.depends_on.iter().collect();
        let [(key, dependency)] = all[..] else { panic!("{all:?}") };
        assert_eq!(key.to_string(), "default/vpn");
        (dependency.condition, dependency.on_update)
    };
    assert_eq!(dependency(""), (Condition::Running, OnUpdate::Ignore));
    assert_eq!(dependency("dependsOn: {vpn: started}").0, Condition::Running);
    assert_eq!(dependency("dependsOn: {vpn: healthy}"), (Condition::Healthy, OnUpdate::Restart));
}

#[test]
fn rejects_invalid_and_contradictory_fields() {
    for (fields, field) in [
        ("networks: {}", "networks"),
        ("networks: {a: {}}\n  network: host", "networks"),
        ("networks: {a/b: {}}", "networks.a/b"),
        ("networks: {default: {external: true}}", "networks.default"),
        ("networks: {a: {engineName: bargee-a}}", "networks.a"),
        ("networks: {a: {external: true}, b: {engineName: a}}", "networks.b"),
        ("networks: {a: {external: true, internal: true}}", "networks.a.internal"),
        ("networks: {a: {ipv4Address: 10.5.0.5}}", "networks.a.ipv4Address"),
        (
            "networks: {a: {ipv6Address: 'fd00::5', subnets: [{subnet: 'fd00::/64'}]}}",
            "networks.a.ipv6Address",
        ),
        ("networks: {a: {macAddress: '02:42'}}", "networks.a.macAddress"),
        ("networks: {a: {subnets: [{subnet: 10.5.0.0/33}]}}", "networks.a.subnets[0].subnet"),
        (
            "networks: {a: {subnets: [{subnet: 10.5.0.0/24, gateway: 10.5.1.1}]}}",
            "networks.a.subnets[0].gateway",
        ),
        (
            "networks: {a: {subnets: [{subnet: 10.5.0.0/24, ipRange: 10.5.0.0/23}]}}",
            "networks.a.subnets[0].ipRange",
        ),
        ("ports: [80]\n  network: workload:vpn", "ports"),
        ("dependsOn: {vpn: succeeded}\n  network: workload:vpn", "dependsOn"),
        ("dnsSearch: [a]\n  network: none", "dnsSearch"),
        ("ports: ['80-81:80']", "ports[0]"),
        ("ports: ['80-82:80-82', '82:1']", "ports[1]"),
        ("ports: [1-1000, 2001-2025]", "ports[1]"),
        ("expose: ['80:80']", "expose[0]"),
    ] {
        let found = errors(&workload(&format!("  {fields}\n")), None);
        assert_eq!(found, [(7, format!("spec.{field}"))], "{fields}");
    }
}

#[test]
fn workloads_must_agree_on_the_options_of_a_network() {
    let pair = |first: &str, name: &str, second: &str| {
        let other = workload(&format!("  {second}\n")).replace("name: web", name);
        format!("{}---\n{other}", workload(&format!("  {first}\n")))
    };
    let (internal, shared) = ("networks: {a: {internal: true}}", "networks: {a: {engineName: b}}");
    assert_rejected(
        &pair(internal, "name: db", "networks: {a: {}}"),
        &["f.yaml:15: spec.networks.a: the network a must have the same options in every \
           workload that joins it, but has other options in f.yaml:7"],
    );
    let elsewhere = "name: db\n  application: shop";
    for (first, name, second, count) in [
        (internal, "name: db", internal, 0),
        (internal, elsewhere, "networks: {a: {}}", 0),
        (shared, elsewhere, "networks: {c: {engineName: b, internal: true}}", 1),
        ("networks: {default: {internal: true}}", "name: db", "", 1),
    ] {
        assert_eq!(errors(&pair(first, name, second), None).len(), count, "{first} and {second}");
    }
}

#[test]
fn containerd_accepts_plain_bridge_networks() {
    let networks = "default: {aliases: [db]}, a: {driver: bridge}, b: {engineName: shared}";
    let text = workload(&format!("  networks: {{{networks}}}\n  expose: [80]\n"));
    assert_eq!(errors(&text, Some(EngineKind::Containerd)), []);
}

#[test]
fn host_name_of_two_applications_on_a_shared_network_gets_a_warning() {
    let workload = |key: &str, networks: &str| WorkloadManifest {
        key: crate::domain::ids::WorkloadKey::parse(key).unwrap(),
        ..accepted(&workload(&format!("  networks: {{{networks}}}\n")))
    };
    let shared = "proxy: {external: true}";
    let web = workload("shop/web", &format!("default: {{}}, {shared}"));
    let db = workload("shop/db", "default: {}");
    for (other, networks, expected) in [
        ("blog/db", shared, 1),
        ("blog/web", "front: {engineName: proxy}", 1),
        ("blog/pg", "proxy: {external: true, aliases: [db]}", 1),
        ("blog/pg", shared, 0),
        ("blog/db", "proxy: {}", 0),
        ("shop/pg", "proxy: {external: true, aliases: [web]}", 0),
    ] {
        let other = workload(other, networks);
        let warnings = crate::domain::spec::ambiguity::host_name_warnings;
        assert_eq!(warnings(&[&other], vec![&web, &db]).len(), expected, "{networks}");
        assert_eq!(warnings(&[&web, &db], vec![&other]).len(), expected, "{networks}");
    }
}
