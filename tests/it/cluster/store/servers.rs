//! Tests of the etcd and Redis clients that need a real server: authentication, TLS, failover, and
//! compromised nodes that send raw commands to the store.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;
use std::sync::Arc;
use std::thread;

use bargee::cluster::store::{Credentials, StoreKind, StoreOptions, StoreUrl, connect};
use bargee::domain::time::Millis;
use bargee::os::tls::ClientOptions;

use super::*;
use crate::support::cluster_store::StoreServer;
use crate::support::{run_each_in_parallel, until};

const KINDS: [StoreKind; 2] = [StoreKind::Etcd, StoreKind::Redis];

fn client_as(server: &StoreServer, credentials: Option<Credentials>) -> Arc<dyn ClusterStore> {
    connect(&StoreOptions { credentials, ..server.options() }).unwrap()
}

fn client_at(server: &StoreServer, url: &str) -> Arc<dyn ClusterStore> {
    connect(&StoreOptions { url: StoreUrl::parse(url).unwrap(), ..server.options() }).unwrap()
}

fn create_user(server: &StoreServer, password: &str) -> Credentials {
    let user = server.client().create_node_user(&node("n"), password).unwrap();
    Credentials { user, password: password.to_owned() }
}

#[test]
#[ignore = "test.sh cluster"]
fn node_user_requires_authentication_and_lasts_until_its_password_changes() {
    run_each_in_parallel(&KINDS, |kind| {
        let mut server = StoreServer::start(*kind);
        assert_rejected(server.client().create_node_user(&node("n"), "old"));
        server.enable_auth();
        assert_denied(client_as(&server, None).get("meta"));

        let store = client_as(&server, Some(create_user(&server, "old")));
        assert_eq!(store.get("assign/n/head"), Ok(None));
        // Setting the password ends the user's sessions, so the client must authenticate again.
        create_user(&server, "old");
        assert_eq!(store.get("assign/n/head"), Ok(None));
        server.stop();
        assert_unreachable(store.get("assign/n/head"));
        server.restart();
        assert_eq!(store.get("assign/n/head"), Ok(None));

        let renewed = client_as(&server, Some(create_user(&server, "new")));
        assert_denied(store.get("assign/n/head"));
        assert_eq!(renewed.get("assign/n/head"), Ok(None));
    });
}

#[test]
#[ignore = "test.sh cluster"]
fn tls_verifies_the_server_and_presents_the_client_certificate() {
    run_each_in_parallel(&KINDS, |kind| {
        let mut server = StoreServer::start_tls(*kind);
        server.enable_auth();
        let (store, tls) = (server.client(), server.options().tls);
        let watch = store.watch("").unwrap();
        write(&*store, &[put("a", "1")]);
        assert_eq!(next_batch(&watch), [put("a", "1")]);
        drop(watch.guard);
        assert_ends(&watch.changes);

        let untrusting = ClientOptions { ca_file: None, ..tls.clone() };
        let anonymous = ClientOptions { cert_file: None, key_file: None, ..tls };
        for tls in [untrusting, anonymous] {
            assert_unreachable(
                connect(&StoreOptions { tls, ..server.options() }).unwrap().get("a"),
            );
        }
    });
}

#[test]
#[ignore = "test.sh cluster"]
fn etcd_lease_survives_a_dead_member_and_a_member_without_quorum_ends_its_watch() {
    let mut server = StoreServer::start_etcd_cluster();
    let store = server.client();
    let lease = store.acquire(&absent("a"), value("1"), Millis::seconds(30)).unwrap().unwrap();
    let watch = store.watch("").unwrap();
    server.kill_member(0);
    assert_ends(&watch.changes);
    // A keep-alive may fail while the other two etcd members elect a leader.
    assert!(until("a keep-alive to succeed", || store.keep_alive(&lease).ok()));

    let second = client_at(&server, &format!("etcd://{}", server.options().url.endpoints()[1]));
    let watch = until("the second member to have a leader", || second.watch("").ok());
    assert_eq!(watch.initial, [put("a", "1")]);
    // The client retries a write on the next etcd member, because the dead member refused the
    // connection and so cannot have received it.
    write(&*server.client(), &[put("b", "1")]);
    assert_eq!(next_batch(&watch), [put("b", "1")]);
    server.kill_member(2);
    assert_ends(&watch.changes);
}

#[test]
#[ignore = "test.sh cluster"]
fn etcd_resends_a_read_but_not_a_write_whose_reply_is_lost() {
    let server = StoreServer::start(StoreKind::Etcd);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    // The client tries endpoints in sorted order, so the silent listener's IP address (`127.0.0.1`)
    // comes before the real server's host name (`localhost`).
    let real = server.url().replace("127.0.0.1", "localhost");
    let url = format!("{real},{}", silent.local_addr().unwrap());
    let (writer, reader) = (client_at(&server, &url), client_at(&server, &url));
    thread::scope(|scope| {
        let results = scope.spawn(|| (commit(&*writer, &[], &[put("a", "1")]), reader.get("a")));
        for connection in silent.incoming().take(2) {
            connection.unwrap().read_exact(&mut [0]).unwrap();
        }
        let (written, read) = results.join().unwrap();
        assert_unreachable(written);
        assert_eq!(read, Ok(None));
    });
    write(&*writer, &[put("a", "1")]);
}

#[test]
#[ignore = "test.sh cluster"]
fn etcd_failover_ends_the_watch_on_a_member_that_keeps_it_open() {
    let server = StoreServer::start(StoreKind::Etcd);
    let member = TcpListener::bind("127.0.0.1:0").unwrap();
    let real = server.url().replace("127.0.0.1", "localhost");
    let store = client_at(&server, &format!("{real},{}", member.local_addr().unwrap()));
    // The fake member serves an empty list and a watch that stays silent, and then stops listening.
    let serve = thread::Builder::new().spawn(move || {
        let page = r#"{"header":{"revision":"1"}}"#;
        [format!("Content-Length: {}\r\n\r\n{page}", page.len()), "\r\n".to_owned()].map(|rest| {
            let (mut connection, _) = member.accept().unwrap();
            connection.read_exact(&mut [0]).unwrap();
            write!(connection, "HTTP/1.1 200 OK\r\nConnection: close\r\n{rest}").unwrap();
            connection
        })
    });
    let watch = store.watch("").unwrap();
    let _open_connections = serve.unwrap().join().unwrap();
    assert_eq!(store.get("a"), Ok(None));
    assert_ends(&watch.changes);
}

#[test]
#[ignore = "test.sh cluster"]
fn etcd_watch_works_after_compaction_and_skips_keys_that_are_not_text() {
    let server = StoreServer::start(StoreKind::Etcd);
    let store = &*server.client();
    let put_garbage = || {
        let key = OsStr::from_bytes(b"/bargee/report/n/\xff");
        assert!(server.cli(None).arg("put").arg(key).arg("1").output().unwrap().status.success());
    };
    put_garbage();
    write(store, &[put("a", "1"), put("b", "1")]);
    write(store, &[absent("a")]);
    server.compact();
    let watch = store.watch("").unwrap();
    assert_eq!(watch.initial, [put("b", "1")]);
    put_garbage();
    write(store, &[absent("b")]);
    assert_eq!(next_batch(&watch), [absent("b")]);
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_watch_ends_after_a_flush_or_a_trimmed_log() {
    let server = StoreServer::start(StoreKind::Redis);
    let store = &*server.client();
    write(store, &[put("assign/n/head", "1")]);
    let watches = [store.watch("").unwrap(), store.watch("assign/n/").unwrap()];
    for log in ["/bargee@0:log:", "/bargee@0:log:assign/n/"] {
        server.run(&format!("XADD {log} MAXLEN 1 * key assign/n/head"));
    }
    watches.iter().for_each(|watch| assert_ends(&watch.changes));

    server.run("FLUSHALL");
    write(store, &[put("report/n/node", "1")]);
    let watch = store.watch("").unwrap();
    server.run("FLUSHALL");
    assert_ends(&watch.changes);
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_needs_noeviction_and_a_coordinator_to_load_the_functions() {
    let mut server = StoreServer::start(StoreKind::Redis);
    server.enable_auth();
    let store = client_as(&server, Some(create_user(&server, "pass")));
    server.run("FUNCTION FLUSH");
    assert_rejected(store.get("assign/n/head"));
    write(&*server.client(), &[put("assign/n/head", "1")]);
    assert_eq!(store.get("assign/n/head"), Ok(Some(value("1"))));

    write(&*client_at(&server, &format!("{}/1", server.url())), &[put("a", "1")]);
    assert_eq!(server.run("-n 1 EXISTS /bargee@1:values:").trim(), "1");
    server.run("CONFIG SET maxmemory-policy allkeys-lru");
    assert_rejected(server.client().get("meta"));
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_needs_a_default_user_that_can_load_the_append_only_file() {
    let mut server = StoreServer::start(StoreKind::Redis);
    server.enable_auth();
    // Redis wraps the two writes in MULTI and EXEC, which it checks against the default user.
    write(&*server.client(), &[put("a", "1"), put("b", "1")]);
    server.restart();
    assert_eq!(server.client().list("").unwrap(), [put("a", "1"), put("b", "1")]);
    for rules in ["reset", "~* +@all -xadd", "resetkeys ~other:* +@all"] {
        server.run(&format!("ACL SETUSER default {rules}"));
        assert_rejected(server.client().get("a"));
    }
    server.run("CONFIG SET appendonly no");
    assert_eq!(server.client().get("a"), Ok(Some(value("1"))));
}

#[test]
#[ignore = "test.sh cluster"]
fn errors_name_the_address_or_the_account_and_the_likely_cause() {
    run_each_in_parallel(&KINDS, |kind| {
        let mut server = StoreServer::start_tls(*kind);
        server.enable_auth();
        let error = |store: Arc<dyn ClusterStore>| store.get("meta").unwrap_err().to_string();
        let plain = error(client_at(&server, &server.url().replacen("s://", "://", 1)));
        let advice = format!("use {kind}s://");
        assert!(plain.contains("127.0.0.1:") && plain.contains(&advice), "{plain}");
        let tls = ClientOptions { cert_file: None, key_file: None, ..server.options().tls };
        let anonymous = error(connect(&StoreOptions { tls, ..server.options() }).unwrap());
        assert!(anonymous.contains("cluster.certFile"), "{anonymous}");
        let denied = error(client_as(&server, Some(create_user(&server, "pass"))));
        assert!(denied.contains("account n@/bargee"), "{denied}");
    });
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_node_cannot_disturb_a_coordinator_with_raw_commands() {
    let mut server = StoreServer::start(StoreKind::Redis);
    server.enable_auth();
    let (store, credentials) = (&*server.client(), create_user(&server, "pass"));
    let watch = store.watch("").unwrap();
    let send = |line: &str| {
        let mut command = server.cli(Some(&credentials));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();
        writeln!(process.stdin.take().unwrap(), "{}", line.replace('~', "/bargee@0:")).unwrap();
        let output = process.wait_with_output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let forbidden = "KEYS *|SCAN 0|EVAL 'return 1' 0|FUNCTION FLUSH|FLUSHALL|CLIENT TRACKING ON|\
        HKEYS ~values:|HSET ~values:assign/n/ a 1|HSET ~values:report/n2/ a 1|XADD ~log: * a 1|\
        XADD ~log:assign/n/ * a 1|XRANGE ~log: - +|UNLINK ~values:|ZADD ~leases: 0 meta|\
        SET ~values:report/n/ 1|ZADD ~values:report/n/ 1 a|HSET ~leases:report/n/ a 1";
    for line in forbidden.split('|') {
        assert!(send(line).contains("NOPERM"), "{line}");
    }

    send("ZADD ~leases:report/n/ inf report/n/forever -inf report/n/expired 0 meta");
    send(r#"HSET ~values:report/n/ meta 1 report/n2/node 1 "report/n/\xff" 1 report/n/expired 1"#);
    send("HSET ~values:report/n/ report/n/forever 1");
    assert_eq!(next_batch(&watch), [put("report/n/forever", "1")]);
    assert_eq!(store.list("").unwrap(), [put("report/n/forever", "1")]);

    let flood: String = (0..40_000).map(|index| format!(" report/n/{index} 1")).collect();
    send(&format!("HSET ~values:report/n/{flood}"));
    assert_eq!(next_batch(&watch), [absent("report/n/forever")]);
    send(&format!("HSET ~values:report/n/ report/n/huge {}", "x".repeat(17 << 20)));
    write(store, &[put("report/n2/node", "2")]);
    assert_eq!(next_batch(&watch), [put("report/n2/node", "2")]);
    assert_eq!(store.list("").unwrap(), [put("report/n2/node", "2")]);
}
