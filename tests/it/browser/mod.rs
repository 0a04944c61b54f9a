//! Tests of the dashboard in a headless Chromium, with real agents.

mod attacks;
mod fleet;
mod workflows;

use std::fs;

use crate::support::agent::{Agent, Lines};
use crate::support::manifest::Manifest;
use crate::support::webdriver::{Browser, ENTER};
use crate::support::{engine, free_port};

const WEB_ROW: &str = "[data-workload='default/web']";

/// An agent that listens on TCP and runs the workload `default/web`.
struct Listening {
    agent: Agent,
    /// The scheme, host and port of the agent's TCP listener.
    origin: String,
}

impl Listening {
    fn start(web: Manifest) -> Self {
        let (engine, address) = (engine::shared(), format!("127.0.0.1:{}", free_port()));
        let mut agent = Agent::new(engine, &engine.url());
        agent.set_env("BARGEE_API_LISTEN", &address);
        agent.start();
        agent.deploy(&[web]);
        agent.until_running(&["web"]);
        Self { agent, origin: format!("http://{address}") }
    }

    /// Starts a browser, and logs in with the token from the agent's file `token_file`.
    fn log_in(&self, token_file: &str) -> Browser {
        let token = fs::read_to_string(self.agent.data_dir().join(token_file)).unwrap();
        let browser = Browser::start();
        browser.open(&self.origin);
        browser.tab_to("form#login input[name=token]");
        browser.press(&format!("{}{ENTER}", token.trim()));
        browser.until_visible(WEB_ROW);
        browser
    }
}

/// Starts `bargee ui`, and returns the process and its one-time URL.
fn start_ui(agent: &Agent) -> (Lines, String) {
    let ui = agent.follow(&["ui", "--port", "0"]);
    let url = ui.next().unwrap();
    (ui, url)
}

/// Goes to a page of the dashboard without a reload, and waits until the page is shown.
fn visit(browser: &Browser, page: &str) {
    let script =
        "document.querySelector('#app main').dataset.old = ''; location.hash = arguments[0]";
    browser.until_visible("#app main");
    browser.run(script, &[page]);
    browser.until_visible("#app main:not([data-old])");
}

#[track_caller]
fn assert_clean_console(browser: &Browser) {
    assert_eq!(browser.take_console_errors(), [""; 0]);
}
