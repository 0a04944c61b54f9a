//! Conformance cases for `spec.networks`, shared network namespaces and the resolver settings.

use std::collections::BTreeMap;
use std::fs;

use bargee::domain::ids::{ContainerId, ContainerName, DnsLabel, EngineKind, StoreId};
use bargee::domain::protocol::{AppNetwork, NewContainer};
use bargee::domain::runtime::container::{NamespaceOwner, label};
use bargee::domain::runtime::{ContainerState, EngineErrorKind};
use bargee::domain::spec::network::{Cidr, Subnet};
use bargee::domain::spec::{
    Attachment, HostAddress, Network, NetworkOptions, Protocol, StaticAddresses,
};
use serde_json::json;

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    inspect_existing, on_network, read_log, run, run_to_exit, shell, with_spec,
};
use crate::support::until;

/// Returns a `spec.networks` network, labeled as created by the agent with the store ID `store`.
fn network(name: &str, store: &str, options: NetworkOptions) -> AppNetwork {
    AppNetwork {
        name: name.to_owned(),
        labels: Some(BTreeMap::from([(label::STORE.to_owned(), store.to_owned())])),
        options: Some(options),
        ..AppNetwork::default()
    }
}

/// Returns a container for the workload `name` that joins `networks`. `instance` makes the
/// container name unique.
fn attached(name: &str, instance: u32, line: &str, networks: &[AppNetwork]) -> NewContainer {
    let entries = networks.iter().map(|network| (network.name.clone(), Attachment::default()));
    let new =
        with_spec(shell(name, line), |spec| spec.network = Network::Attached(entries.collect()));
    let name = ContainerName::new(format!("bargee-{name}-{instance:08}"));
    NewContainer { name, networks: networks.to_vec(), ..new }
}

fn start(engine: &EngineUnderTest, id: &ContainerId) {
    let _lease = engine.attach_networks(id).unwrap();
    engine.start(id).unwrap();
}

fn wait_for_exit(engine: &EngineUnderTest, id: &ContainerId) {
    let has_exited = || inspect_existing(engine, id).state == ContainerState::Exited;
    until("the container to exit", || has_exited().then_some(()));
}

fn kill(engine: &EngineUnderTest, id: &ContainerId) {
    engine.signal(id, "SIGKILL").unwrap();
    wait_for_exit(engine, id);
}

/// Returns the first three octets of an IPv4 subnet that no other test case or engine uses.
fn subnet_prefix(engine: &EngineUnderTest, case: u8) -> String {
    format!("198.{}.{case}", if engine.kind() == EngineKind::Docker { 18 } else { 19 })
}

fn subnet(text: &str) -> Subnet {
    Subnet { subnet: Cidr::parse(text).unwrap(), gateway: None, ip_range: None }
}

pub fn keeps_addresses_on_several_networks_through_a_rollback(engine: &EngineUnderTest) {
    let (api, prefix) = (engine.api(), subnet_prefix(engine, 1));
    let prefix6 = format!("fd00:{}:", prefix.replace('.', ":"));
    let ipv4 = Subnet {
        gateway: format!("{prefix}.9").parse().ok(),
        ip_range: Cidr::parse(&format!("{prefix}.128/25")),
        ..subnet(&format!("{prefix}.0/24"))
    };
    let options = NetworkOptions {
        driver: Some("bridge".into()),
        driver_options: [("com.docker.network.driver.mtu".into(), "1400".into())].into(),
        internal: false,
        ipv6: true,
        subnets: vec![ipv4, subnet(&format!("{prefix6}:/64"))],
    };
    let back = network("back", "several", options);
    let addresses = StaticAddresses {
        ipv4: format!("{prefix}.5").parse().ok(),
        ipv6: format!("{prefix6}:5").parse().ok(),
        mac: Some("02:42:ac:11:00:05".into()),
    };
    // A network that bargee did not create is used as it is.
    api.post("/networks/create", &json!({"Name": "front"}));
    let internal = NetworkOptions { internal: true, ..NetworkOptions::default() };
    let front = network("front", "several", internal);
    let second_mac = (engine.kind() == EngineKind::Podman).then(|| "02:42:ac:11:00:06".to_owned());
    let second = StaticAddresses { mac: second_mac.clone(), ..StaticAddresses::default() };
    let networks = [
        AppNetwork { addresses, aliases: vec!["db".into()], ..back.clone() },
        AppNetwork { addresses: second, aliases: vec!["web_1".into()], ..front },
    ];
    let server = "httpd -f -p 8080 -h /etc";
    let [old, new] =
        [1, 2].map(|n| engine.create(&attached("several", n, server, &networks)).unwrap());
    for id in [&old, &new, &old] {
        start(engine, id);
        let inspect = api.container(id.as_str()).unwrap().inspect;
        let endpoint = &inspect["NetworkSettings"]["Networks"]["back"];
        assert_eq!(endpoint["IPAddress"], format!("{prefix}.5"));
        assert_eq!(endpoint["GlobalIPv6Address"], format!("{prefix6}:5"));
        assert_eq!(endpoint["MacAddress"], "02:42:ac:11:00:05");
        assert_eq!(endpoint["Gateway"], format!("{prefix}.9"));
        let front_mac = &inspect["NetworkSettings"]["Networks"]["front"]["MacAddress"];
        assert!(second_mac.as_ref().is_none_or(|mac| front_mac == mac), "{front_mac}");
        kill(engine, id);
    }
    start(engine, &new);
    let line = "ip addr; for n in $(seq 200); do wget -qO- http://db:8080/group && \
                wget -qO- http://web_1:8080/group && exit; sleep 0.1; done; exit 9";
    let external = AppNetwork { name: "front".into(), ..AppNetwork::default() };
    let client = engine.create(&attached("severalclient", 1, line, &[external, back])).unwrap();
    start(engine, &client);
    wait_for_exit(engine, &client);
    let output = read_log(engine, &client, None);
    assert_eq!(inspect_existing(engine, &client).exit_code, 0, "{output}");
    assert!(
        output.contains("mtu 1400") && output.contains(&format!("inet {prefix}.12")),
        "{output}"
    );

    for id in [&old, &new, &client] {
        engine.remove(id.as_str()).unwrap();
    }
    engine.prune_networks(&StoreId::new("several")).unwrap();
    let status = |name: &str| api.get(&format!("/networks/{name}")).unwrap().0;
    assert_eq!((status("back"), status("front")), (404, 200));
}

pub fn recreates_network_whose_options_changed(engine: &EngineUnderTest) {
    let with_subnet = |case| {
        let subnets = vec![subnet(&format!("{}.0/24", subnet_prefix(engine, case)))];
        [network(
            "changed",
            "changed",
            NetworkOptions { subnets, internal: case == 3, ..NetworkOptions::default() },
        )]
    };
    let create = |name, instance, case| {
        engine.create(&attached(name, instance, "sleep 1000", &with_subnet(case)))
    };
    let start_in = |id: &ContainerId, case| {
        start(engine, id);
        let ip = inspect_existing(engine, id).ip.unwrap();
        assert!(ip.starts_with(&subnet_prefix(engine, case)), "{ip}");
    };
    let old = create("changed", 1, 2).unwrap();
    start_in(&old, 2);
    assert_eq!(create("bystander", 1, 3).unwrap_err().kind, EngineErrorKind::Transient);
    let new = create("changed", 2, 3).unwrap();
    assert_eq!(engine.attach_networks(&new).unwrap_err().kind, EngineErrorKind::Transient);
    kill(engine, &old);
    start_in(&new, 3);
    assert_eq!(engine.api().read("/networks/changed")["Internal"], true);
    kill(engine, &new);
    start_in(&old, 2);
    kill(engine, &old);
    // Docker removes a network whose containers are stopped, as in `docker network prune`.
    engine.remove_network("changed").unwrap();
    start_in(&old, 2);
}

pub fn shares_network_namespace_of_another_container(engine: &EngineUnderTest) {
    let owner = run(engine, &on_network(shell("vpn", "sleep 1000"), "bargee-vpn", &["vpn"]));
    let name = DnsLabel::parse("vpn").unwrap();
    let mut new = with_spec(shell("tunneled", "sleep 1000"), |spec| {
        spec.network = Network::Workload(name.clone());
    });
    let joined = [NamespaceOwner { name, container: owner.clone(), started_at_ns: 7 }];
    new.labels
        .insert(label::NAMESPACE_OWNERS.to_owned(), NamespaceOwner::to_label(&joined).unwrap());
    let (owner, user) =
        (inspect_existing(engine, &owner), inspect_existing(engine, &run(engine, &new)));
    let namespace = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/net")).unwrap();
    assert_eq!(namespace(user.pid), namespace(owner.pid));
    assert_eq!(*user.labels.unwrap().namespace_owners, joined);
}

pub fn resolves_host_gateway_and_exposes_ports(engine: &EngineUnderTest) {
    let new = on_network(shell("gateway", "grep -w device /etc/hosts"), "bargee-gateway", &[]);
    let new = with_spec(new, |spec| {
        spec.security_context_mut().extra_hosts.insert("device".into(), vec![HostAddress::Gateway]);
        spec.expose.insert((53, Protocol::Udp));
    });
    let details = run_to_exit(engine, &new);
    let entry = read_log(engine, &details.id, None);
    let address: std::net::Ipv4Addr = entry.split_whitespace().next().unwrap().parse().unwrap();
    assert!(address.is_private() && details.ports.is_empty(), "{entry}");
    if engine.kind() == EngineKind::Containerd {
        // The CRI has no list of exposed ports.
        return;
    }
    let inspect = engine.api().container(details.id.as_str()).unwrap().inspect;
    assert!(inspect.to_string().contains("\"53/udp\""), "{inspect}");
}

pub fn sets_search_domains_and_resolver_options(engine: &EngineUnderTest) {
    let new = with_spec(shell("resolver", "cat /etc/resolv.conf"), |spec| {
        let security = spec.security_context_mut();
        security.dns = vec!["10.0.0.1".parse().unwrap()];
        security.dns_search = vec!["example.com".into()];
        security.dns_options = vec!["ndots:3".into()];
    });
    let output = read_log(engine, &run_to_exit(engine, &new).id, None);
    assert!(
        output.contains("search example.com") && output.contains("options ndots:3"),
        "{output}"
    );
}

pub fn sets_domain_name(engine: &EngineUnderTest) {
    let new = with_spec(shell("domain", "cat /proc/sys/kernel/domainname"), |spec| {
        spec.security_context_mut().domainname = Some("example.com".into());
    });
    assert_eq!(read_log(engine, &run_to_exit(engine, &new).id, None), "example.com\n");
}
