//! Tests of logging in to the dashboard and using it.

use super::{Listening, WEB_ROW, assert_clean_console, start_ui, visit};
use crate::support::device::{Device, workload};
use crate::support::manifest::Manifest;
use crate::support::webdriver::{Browser, ENTER};
use crate::support::{free_port, until};

#[test]
#[ignore = "test.sh --full browser"]
fn one_time_url_logs_in_one_browser_until_the_agent_restarts() {
    let Listening { mut agent, .. } = Listening::start(Manifest::service("web"));
    let (_ui, url) = start_ui(&agent);
    let first = Browser::start();
    first.open(&url);
    first.until_visible(WEB_ROW);
    assert!(!first.run("return location.href", &[]).to_string().contains("code="));
    assert_eq!(first.run("return document.cookie", &[]), "");

    // The two ports share the browser's cookies, like two SSH tunnels.
    let (_other_ui, other_url) = start_ui(&agent);
    first.open(&other_url);
    first.until_visible(WEB_ROW);
    first.open(url.split('#').next().unwrap());
    first.until_visible(WEB_ROW);
    assert_clean_console(&first);

    let second = Browser::start();
    second.open(&url);
    second.until_text("#login-error", "already used");
    assert_eq!(second.count(WEB_ROW), 0);

    agent.restart();
    first.until_visible("form#login");
}

#[test]
#[ignore = "test.sh --full browser"]
fn admin_sees_changes_follows_logs_and_restarts_a_workload_by_keyboard() {
    let script = "trap 'exit 0' TERM; trap 'echo got a signal' USR1; echo started; \
                  while :; do sleep 100000 & wait; done";
    let server = Listening::start(Manifest::shell("web", script));
    let (agent, browser) = (&server.agent, server.log_in("token"));
    browser.run("window.isFirstLoad = true", &[]);
    agent.ok(&["stop", "web"]);
    browser.until_visible(&format!("{WEB_ROW}[data-state=Stopped]"));
    agent.ok(&["start", "web"]);
    browser.until_visible(&format!("{WEB_ROW}[data-state=Running]"));

    visit(&browser, "/graph");
    visit(&browser, "/workloads/default/web");
    browser.until_text("#logs", "started");
    let before = agent.container("web");
    agent.signal(&before.id, "SIGUSR1");
    browser.until_text("#logs", "got a signal");

    browser.tab_to("[data-action=restart]");
    browser.press(ENTER);
    browser.tab_to("dialog [data-confirm]");
    browser.press(ENTER);
    until("the container to restart", || {
        let is_new = |started_at: &String| *started_at != before.started_at;
        agent.containers().iter().any(|it| it.is_running() && is_new(&it.started_at)).then_some(())
    });
    assert_eq!(browser.run("return window.isFirstLoad", &[]), true);
    assert_clean_console(&browser);

    browser.tab_to("#logout");
    browser.press(ENTER);
    browser.until_visible("form#login");
}

#[test]
#[ignore = "test.sh --full browser"]
fn read_only_token_shows_no_actions_logs_or_secrets() {
    let web = Manifest::service("web").with("env.PASSWORD", "hunter2");
    let server = Listening::start(web);
    let browser = server.log_in("read-token");
    for page in ["/workloads/default/web", "/workloads"] {
        visit(&browser, page);
        browser.until_text("#app main", "web");
        assert_eq!(browser.count("[data-action], #logs"), 0, "{page}");
        assert!(
            !browser.run("return document.body.innerHTML", &[]).to_string().contains("hunter2")
        );
    }
    assert_clean_console(&browser);
}

#[test]
#[ignore = "test.sh --full browser"]
fn cold_load_with_200_workloads_is_at_most_150_kib_and_only_from_the_agent() {
    let names: Vec<String> = (0..200).map(|number| format!("w{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let (mut device, address) = (Device::new(), format!("127.0.0.1:{}", free_port()));
    device.set_env("BARGEE_API_LISTEN", &address);
    device.start();
    // Each workload depends on the first of its group of ten, so that all are in the graph.
    let manifest = |number: usize| match number % 10 {
        0 => workload(names[number], "serve", ""),
        _ => {
            let first = names[number / 10 * 10];
            workload(names[number], "serve", &format!("dependsOn: {{{first}: running}}"))
        }
    };
    device.deploy(&(0..names.len()).map(manifest).collect::<String>());
    device.until_running(&names);
    let token = std::fs::read_to_string(device.data("token")).unwrap();
    for page in ["workloads", "graph"] {
        let browser = Browser::start();
        browser.open(&format!("http://{address}/ui/#/{page}"));
        browser.tab_to("form#login input[name=token]");
        browser.press(&format!("{}{ENTER}", token.trim()));
        browser.until_text("#app main", "w10");
        let script = "return performance.getEntries().filter(it => 'transferSize' in it)
            .map(it => [it.name, it.transferSize])";
        let requests: Vec<(String, u64)> =
            serde_json::from_value(browser.run(script, &[])).unwrap();
        let bytes: u64 = requests.iter().map(|(_, bytes)| bytes).sum();
        println!("{page}: {bytes} bytes");
        assert!(bytes <= 150 << 10, "{requests:?}");
        assert!(requests.iter().any(|(url, bytes)| url.contains("/pages/") && *bytes > 0));
        assert!(requests.iter().all(|(url, _)| url.starts_with(&format!("http://{address}/"))));
        assert_clean_console(&browser);
    }
}
