//! Tests of the etcd and Redis clients that need a real server: authentication, TLS and failover.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt;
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

#[test]
#[ignore = "test.sh cluster"]
fn client_needs_credentials_and_authenticates_again_after_a_restart() {
    run_each_in_parallel(&KINDS, |kind| {
        let mut server = StoreServer::start(*kind);
        server.enable_auth();
        assert_denied(client_as(&server, None).get("meta"));

        let store = server.client();
        assert_eq!(store.get("meta"), Ok(None));
        server.stop();
        assert_unreachable(store.get("meta"));
        server.restart();
        assert_eq!(store.get("meta"), Ok(None));
    });
}

#[test]
#[ignore = "test.sh cluster"]
fn tls_verifies_the_server_and_presents_the_client_certificate() {
    run_each_in_parallel(&KINDS, |kind| {
        let mut server = StoreServer::start_tls(*kind);
        server.enable_auth();
        let (store, tls) = (server.client(), server.options().tls);
        let watch = store.watch().unwrap();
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
    let watch = store.watch().unwrap();
    server.kill_member(0);
    assert_ends(&watch.changes);
    // A keep-alive may fail while the other two etcd members elect a leader.
    assert!(until("a keep-alive to succeed", || store.keep_alive(&lease).ok()));

    let second = client_at(&server, &format!("etcd://{}", server.options().url.endpoints()[1]));
    let watch = until("the second member to have a leader", || second.watch().ok());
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
    let watch = store.watch().unwrap();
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
    let watch = store.watch().unwrap();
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
    for command in ["XADD /bargee@0:log MAXLEN 1 * key a", "FLUSHALL"] {
        write(store, &[put("a", "1")]);
        let watch = store.watch().unwrap();
        server.run(command);
        write(store, &[put("b", "1")]);
        assert_ends(&watch.changes);
    }
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_converts_the_layout_with_keys_for_each_node() {
    let server = StoreServer::start(StoreKind::Redis);
    for command in [
        "HSET ~values:assign/n/ assign/n/head 1",
        "HSET ~values:report/n/ report/n/node 1 report/n/heartbeat 1 meta forged",
        "ZADD ~leases:report/n/ inf report/n/heartbeat",
        "XADD ~log: * key meta",
        "HSET ~values: meta 1",
    ] {
        server.run(&command.replace('~', "/bargee@0:"));
    }
    let converted = ["assign/n/head", "meta", "report/n/node"].map(|key| put(key, "1"));
    assert_eq!(server.client().list("").unwrap(), converted);
    assert_eq!(server.run("DBSIZE").trim(), "2");
}

#[test]
#[ignore = "test.sh cluster"]
fn redis_needs_noeviction_and_gets_its_functions_loaded_again() {
    let server = StoreServer::start(StoreKind::Redis);
    let store = server.client();
    write(&*store, &[put("a", "1")]);
    server.run("FUNCTION FLUSH");
    assert_eq!(store.get("a"), Ok(Some(value("1"))));

    write(&*client_at(&server, &format!("{}/1", server.url())), &[put("a", "1")]);
    assert_eq!(server.run("-n 1 EXISTS /bargee@1:values").trim(), "1");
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
        let wrong = Credentials { user: "root".to_owned(), password: "wrong".to_owned() };
        let denied = error(client_as(&server, Some(wrong)));
        assert!(denied.contains("account root"), "{denied}");
    });
}
