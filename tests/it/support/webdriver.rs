//! Controls a headless Chromium through `chromedriver` and the W3C WebDriver protocol.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Pid, geteuid};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{DEADLINE, free_port, until};

/// WebDriver's code for the Tab key.
pub const TAB: &str = "\u{e004}";
/// WebDriver's code for the Enter key.
pub const ENTER: &str = "\u{e007}";

const FLAGS: [&str; 9] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--window-size=1280,900",
];

/// A browser with an empty profile. Dropping it kills its processes.
pub struct Browser {
    driver: Child,
    http: ureq::Agent,
    /// The URL of the WebDriver session.
    url: String,
    /// Holds the profile and the temporary files of Chromium.
    directory: TempDir,
}

impl Browser {
    pub fn start() -> Self {
        let (port, directory) = (free_port(), tempfile::tempdir().unwrap());
        let mut command = Command::new("chromedriver");
        command.arg(format!("--port={port}")).env("TMPDIR", directory.path()).process_group(0);
        let driver = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let driver = driver.expect("chromedriver should be on PATH");
        let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
        let http = config.timeout_global(Some(DEADLINE)).build().into();
        let mut browser = Self { driver, http, url: format!("http://127.0.0.1:{port}"), directory };
        until("chromedriver", || browser.http.get(format!("{}/status", browser.url)).call().ok());

        let mut args = FLAGS.map(str::to_owned).to_vec();
        args.push(format!("--user-data-dir={}/profile", browser.directory.path().display()));
        // Chromium's sandbox refuses to run as root.
        args.extend(geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let options =
            json!({"goog:chromeOptions": {"args": args}, "goog:loggingPrefs": {"browser": "ALL"}});
        let session = browser.post("/session", &json!({"capabilities": {"alwaysMatch": options}}));
        browser.url += &format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser
    }

    fn try_post(&self, path: &str, body: &Value) -> Result<Value, String> {
        let request = self.http.post(format!("{}{path}", self.url));
        let mut response = request.send(body.to_string()).map_err(|error| error.to_string())?;
        let text = response.body_mut().read_to_string().map_err(|error| error.to_string())?;
        let value = serde_json::from_str::<Value>(&text).map(|mut all| all["value"].take());
        value.ok().filter(|_| response.status() == 200).ok_or(text)
    }

    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        self.try_post(path, body).unwrap_or_else(|error| panic!("{path} {body}: {error}"))
    }

    pub fn open(&self, url: &str) {
        self.post("/url", &json!({"url": url}));
    }

    /// Runs the body of a JavaScript function in the page, and returns its result. Waits for the
    /// result if that is a promise.
    #[track_caller]
    pub fn run(&self, script: &str, args: &[&str]) -> Value {
        self.post("/execute/sync", &json!({"script": script, "args": args}))
    }

    /// Saves the window as `name.png` in the directory `BARGEE_TEST_SCREENSHOTS`, if that is set.
    pub fn save_screenshot(&self, name: &str) {
        let Some(directory) = std::env::var_os("BARGEE_TEST_SCREENSHOTS") else { return };
        let mut response = self.http.get(format!("{}/screenshot", self.url)).call().unwrap();
        let json: Value = serde_json::from_reader(response.body_mut().as_reader()).unwrap();
        let png = BASE64_STANDARD.decode(json["value"].as_str().unwrap()).unwrap();
        super::agent::write_file(&Path::new(&directory).join(format!("{name}.png")), &png);
    }

    /// Makes later commands act on the page's frame with this index.
    pub fn enter_frame(&self, index: usize) {
        self.post("/frame", &json!({"id": index}));
    }

    /// Returns the number of elements that match a CSS selector, including hidden ones.
    pub fn count(&self, selector: &str) -> u64 {
        let script = "return document.querySelectorAll(arguments[0]).length";
        self.run(script, &[selector]).as_u64().unwrap()
    }

    /// Waits until a visible element matches a CSS selector and contains `text`.
    pub fn until_text(&self, selector: &str, text: &str) {
        let script = "return [...document.querySelectorAll(arguments[0])]
            .some(it => it.checkVisibility() && it.textContent.includes(arguments[1]))";
        until(format_args!("{selector} to show '{text}'"), || {
            (self.run(script, &[selector, text]) == true).then_some(())
        });
    }

    pub fn until_visible(&self, selector: &str) {
        self.until_text(selector, "");
    }

    /// Presses and releases each key of `keys` in turn.
    pub fn press(&self, keys: &str) {
        let press = |key| ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key}));
        let actions: Vec<_> = keys.chars().flat_map(press).collect();
        let keyboard = json!({"type": "key", "id": "keyboard", "actions": actions});
        self.post("/actions", &json!({"actions": [keyboard]}));
    }

    /// Presses Tab until the focused element matches a CSS selector.
    pub fn tab_to(&self, selector: &str) {
        self.until_visible(selector);
        for _ in 0..100 {
            if self.run("return document.activeElement.matches(arguments[0])", &[selector]) == true
            {
                return;
            }
            self.press(TAB);
        }
        panic!("{selector} cannot be reached with the keyboard");
    }

    /// Returns the console's errors and warnings since the last call. They include uncaught
    /// exceptions, failed requests and violations of the content security policy.
    pub fn take_console_errors(&self) -> Vec<String> {
        let log = self.post("/se/log", &json!({"type": "browser"}));
        let is_error = |entry: &&Value| entry["level"] == "SEVERE" || entry["level"] == "WARNING";
        let errors = log.as_array().unwrap().iter().filter(is_error);
        errors.map(|entry| entry["message"].as_str().unwrap().to_owned()).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let script = "return `${location} ${document.body.innerText.slice(0, 4000)}`";
            let page = self.try_post("/execute/sync", &json!({"script": script, "args": []}));
            let console = self.try_post("/se/log", &json!({"type": "browser"}));
            eprintln!("---- page ----\n{page:?}\n---- console ----\n{console:?}");
        }
        let _ = killpg(Pid::from_raw(self.driver.id().try_into().unwrap()), Signal::SIGKILL);
        let _ = self.driver.wait();
    }
}
