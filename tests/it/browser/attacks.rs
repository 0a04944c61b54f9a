//! Tests that a hostile workload, node or web site cannot attack the dashboard.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use bargee::api::wire::DesiredState;
use bargee::domain::cluster::keys::{Key, reports_prefix};
use bargee::domain::cluster::transaction::{Entry, Transaction};
use bargee::domain::ids::NodeName;
use crossbeam_channel::Receiver;
use serde_json::{Value, json};

use super::{Listening, WEB_ROW, start_ui, visit};
use crate::api::http::Connection;
use crate::cluster::e2e::harness::{RUNNING, STEADY, TestCluster, service};
use crate::support::manifest::Manifest;
use crate::support::webdriver::Browser;

/// Text that creates an element and runs a script if it is not escaped, whether it is placed in an
/// element or in an attribute.
const MARKUP: &str = r#"" data-injected '><img data-injected src=x onerror=window.ran=1>"#;

/// Checks for the element too, because the content security policy alone would stop the script.
#[track_caller]
fn assert_nothing_injected(browser: &Browser) {
    assert_eq!(browser.count("[data-injected]"), 0);
    assert_eq!(browser.run("return window.ran", &[]), Value::Null);
    // A dead node has no logs, and Chromium logs that error response.
    let mut errors = browser.take_console_errors();
    errors.retain(|error| !error.contains("/logs?node="));
    assert_eq!(errors, [""; 0]);
}

#[test]
#[ignore = "test.sh --full browser"]
fn markup_in_a_log_line_or_label_is_shown_as_text() {
    let web = Manifest::shell("web", "trap 'exit 0' TERM; echo \"log $TEXT\"; sleep 100000 & wait");
    let web = web.with("env.TEXT", MARKUP).label("note", &format!("label {MARKUP}"));
    let server = Listening::start(web);
    let browser = server.log_in("token");
    assert_nothing_injected(&browser);
    visit(&browser, "/workloads/default/web");
    browser.until_text("#logs", &format!("log {MARKUP}"));
    browser.until_text("#app main", &format!("label {MARKUP}"));
    assert_nothing_injected(&browser);
    visit(&browser, "/graph");
    assert_nothing_injected(&browser);
    for link in ["#/../../v1/ms/web/logs", "#/%2e%2e/%2e%2e/v1/ms/web/logs"] {
        browser.run("location.hash = arguments[0]", &[link]);
        browser.until_text("#app main", "no such page");
        assert_nothing_injected(&browser);
        browser.run("location.hash = '/workloads'", &[]);
        browser.until_visible(WEB_ROW);
    }
}

#[test]
#[ignore = "test.sh --full browser"]
fn markup_in_the_report_of_a_node_is_shown_as_text() {
    let cluster = TestCluster::start_external(STEADY);
    let coordinator = cluster.coordinator();
    let mut node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);
    let ((_ui, url), browser) = (start_ui(&coordinator), Browser::start());
    browser.open(&url);
    // The node would overwrite the forged reports. It counts as up until its heartbeat expires.
    node.kill9();
    forge_reports(&cluster, node.node());
    for page in ["/cluster/workloads/default/web", &format!("/cluster/nodes/{}", node.node())] {
        visit(&browser, page);
        browser.until_text("#app main", MARKUP);
        assert_nothing_injected(&browser);
    }
    for page in ["/cluster/nodes", "/cluster/workloads", "/cluster/rollouts"] {
        visit(&browser, page);
        assert_nothing_injected(&browser);
    }
}

/// Replaces the free text in the stored reports of `node` with markup.
fn forge_reports(cluster: &TestCluster, node: &str) {
    let store = cluster.store.as_ref().unwrap().client();
    let forge = |entry: Entry| {
        let key = Key::parse(&entry.key)?;
        let mut report: Value = serde_json::from_slice(&entry.value?).unwrap();
        if let Key::NodeReport(_) = key {
            (report["version"], report["architecture"]) = (MARKUP.into(), MARKUP.into());
            report["conditions"] = json!([{"type": MARKUP, "message": MARKUP}]);
        } else if let Key::InstanceReport(..) = key {
            for field in ["stateInfo", "errorMessage", "lastError"] {
                report["status"]["details"][field] = json!([MARKUP]);
            }
            for field in ["image", "containerId"] {
                report["status"]["details"][field] = MARKUP.into();
            }
            report["rejection"] = json!({"generation": 1, "message": MARKUP});
        } else {
            return None;
        }
        Some(Entry::json(&key, &report))
    };
    let reports = store.list(&reports_prefix(&NodeName::parse(node).unwrap())).unwrap();
    let writes: Vec<_> = reports.into_iter().filter_map(forge).collect();
    assert_eq!(writes.len(), 2);
    assert!(store.commit(&Transaction { expected: Vec::new(), writes }).unwrap());
}

/// Serves an empty page on a new port. Returns the port and the `Cookie` header lines that the
/// server receives.
fn serve_other_site() -> (u16, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, (sender, cookies)) =
        (listener.local_addr().unwrap().port(), crossbeam_channel::unbounded());
    let respond = move |mut stream: TcpStream| {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        for line in lines.take_while(|line| !line.is_empty()) {
            if line.starts_with("Cookie:") {
                let _ = sender.send(line);
            }
        }
        let _ = stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n<p>other</p>");
    };
    // Chromium opens connections in advance, so each needs its own thread.
    let accept = move || {
        for stream in listener.incoming().flatten() {
            let respond = respond.clone();
            thread::Builder::new().spawn(move || respond(stream)).unwrap();
        }
    };
    thread::Builder::new().spawn(accept).unwrap();
    (port, cookies)
}

/// A script that frames the dashboard, and tries to stop `web` and to read a page. Its second
/// argument is the session's CSRF token, to show that even a leaked token does not help. Returns
/// how each `fetch` ended.
const ATTACK: &str = "
    const [origin, token] = arguments, stop = `${origin}/v1/ms/web/stop`;
    const headers = {'X-CSRF-Token': token};
    const attempt = (url, options) => fetch(url, {credentials: 'include', ...options})
        .then(response => response.type, () => 'blocked');
    const add = (tag, fields) =>
        document.body.appendChild(Object.assign(document.createElement(tag), fields));
    const loaded = frame => new Promise(resolve => frame.onload = resolve);
    return (async () => {
        await loaded(add('iframe', {src: `${origin}/ui/`}));
        const posted = loaded(add('iframe', {name: 'result'}));
        add('form', {action: stop, method: 'post', target: 'result'}).submit();
        await posted;
        await attempt(stop, {method: 'POST', mode: 'no-cors', headers});
        return [
            await attempt(stop, {method: 'POST', headers}),
            await attempt(`${origin}/ui/pages/workloads`, {headers}),
            await attempt(`${origin}/ui/pages/workloads`),
            await attempt(`${origin}/ui/app.js`, {mode: 'no-cors'}),
        ];
    })();";

#[test]
#[ignore = "test.sh --full browser"]
fn page_from_another_origin_can_do_nothing() {
    let server = Listening::start(Manifest::service("web"));
    let (browser, (port, cookies)) = (server.log_in("token"), serve_other_site());
    let stored = browser.run("return Object.values(localStorage).join()", &[]);
    let mut words = stored.as_str().unwrap().split(|c: char| !c.is_ascii_hexdigit());
    let csrf_token = words.find(|word| word.len() == 64).unwrap();
    for host in ["127.0.0.1", "localhost"] {
        browser.open(&format!("http://{host}:{port}/"));
        assert_eq!(browser.run(ATTACK, &[&server.origin, csrf_token]), json!(vec!["blocked"; 4]));
        browser.enter_frame(0);
        assert_eq!(browser.count("#app"), 0, "{host} could frame the dashboard");
    }

    // The other port of the same host has received the cookie, which is useless by itself.
    let cookie = cookies.try_recv().unwrap() + "\r\n";
    let address = server.origin.trim_start_matches("http://");
    let replay = |request: &str, headers: &str| {
        let mut client = Connection::tcp(address.parse().unwrap());
        client.send(format!("{request} HTTP/1.1\r\nHost: {address}\r\n{headers}\r\n").as_bytes());
        client.head().status
    };
    for request in ["GET /ui/pages/workloads", "POST /v1/ms/web/stop"] {
        assert_eq!(replay(request, &cookie), 401);
        assert_eq!(replay(request, &format!("{cookie}X-CSRF-Token: \r\n")), 401);
    }
    let both = format!("{cookie}X-CSRF-Token: {csrf_token}\r\n");
    assert_eq!(replay("GET /ui/pages/workloads", &both), 200);

    assert_eq!(server.agent.workload("web").desired_state, DesiredState::Running);
    browser.open(&server.origin);
    browser.until_visible(WEB_ROW);
}
