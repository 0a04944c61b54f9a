//! Tests `postStart` and `preStop` hooks.

use bargee::api::wire::Reason;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;

/// Returns a hook that runs `line` with `sh -c`.
fn shell(line: &str) -> Value {
    json!({"command": ["sh", "-c", line]})
}

#[test]
#[ignore = "test.sh smoke"]
fn hooks_run_in_order_with_their_settings_after_the_start_and_before_the_signal() {
    let agent = Agent::on(shared());
    let custom = json!({
        "command": ["sh", "-c", "echo $(id -u) $PWD $A $B >>/log"],
        "user": "7:8", "workingDir": "/dev", "env": {"A": "hook"},
    });
    let hooks = json!({
        "postStart": [shell("touch /log; chmod 666 /log"), custom],
        "preStop": [shell("echo stopping >>/log; exit 1"), shell("echo skipped >>/log")],
    });
    let web = Manifest::shell("web", "trap 'cat /log; exit 0' TERM; sleep 100000 & wait");
    agent.deploy(&[web.with("env", json!({"A": "main", "B": "main"})).with("hooks", hooks)]);
    agent.until_running(&["web"]);
    agent.ok(&["stop", "web"]);
    let web = agent.until_state("web", "Stopped(Ok)");
    assert_eq!(agent.ok(&["logs", "web"]), "7 /dev hook main\nstopping\n");
    assert_eq!((&*web.error_message, web.last_error.is_empty()), ("", false));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn only_a_privileged_hook_gets_more_capabilities() {
    let agent = Agent::on(shared());
    // A container lacks NET_ADMIN, which is bit 12.
    let admin = "$((0x$(grep CapEff /proc/self/status | cut -f2) >> 12 & 1))";
    let mut privileged = shell(&format!("test {admin} = 1"));
    privileged["privileged"] = true.into();
    let hooks = json!({"postStart": [shell(&format!("test {admin} = 0")), privileged]});
    agent.deploy(&[Manifest::service("web").restart("never").with("hooks", hooks)]);
    let web = agent.until("web", "past its hooks", |web| {
        web.reason == Reason::Running || !web.error_message.is_empty()
    });
    // Docker 20.10 asks for every capability, which fails if the test machine lacks one.
    let lacks_one = agent.engine() == "docker" && web.error_message.contains("apply caps");
    assert!(web.reason == Reason::Running || lacks_one, "{}", web.error_message);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn update_rolls_back_if_its_post_start_hook_fails() {
    let agent = Agent::on(shared());
    agent.deploy_with(&["--wait"], &[Manifest::service("web")]).expect(0, &["deploy"]);
    agent.run_with_stdin(&["secret", "set", "token"], "swordfish").expect(0, &["secret"]);
    for (hook, error) in [
        (shell("echo bad $TOKEN >&2; exit 3"), "exitCode=3 output=bad ***"),
        (json!({"command": ["nosuch"]}), "nosuch"),
        (shell("sleep 100000"), "3s"),
    ] {
        let web = Manifest::service("web")
            .with("env", json!({"TOKEN": {"secret": "token"}}))
            .with("hooks", json!({"postStart": [hook], "postStartTimeout": "3s"}));
        assert_eq!(agent.deploy_with(&["--wait"], &[web]).code, 1);
        let web = agent.until("web", "rolled back", |web| web.reason == Reason::RolledBack);
        let message = web.failed_update.unwrap().message;
        assert!(web.observed_generation == 1 && message.contains(error), "{message}");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn new_agent_repeats_an_unfinished_post_start_hook_and_a_slow_pre_stop_hook_is_cut_short() {
    let mut agent = Agent::on(shared());
    // Only the second run of the hook ends. Its background process must not delay the result.
    let hooks = json!({
        "postStart": [shell("mkdir /first && exec sleep 100000; sleep 100000 &")],
        "preStop": [shell("sleep 100000")],
        "preStopTimeout": "1s",
    });
    agent.deploy(&[Manifest::service("web").with("hooks", hooks)]);
    let before =
        agent.until("web", "in its hook", |web| web.reason == Reason::RunningPostStartHook);
    agent.ok(&["exec", "web", "--", "sh", "-c", "until [ -e /first ]; do sleep 0.1; done"]);
    agent.kill9_and_start();
    assert_eq!(agent.until_running(&["web"])[0].started_at, before.started_at);
    agent.ok(&["stop", "web"]);
    let web = agent.until_state("web", "Stopped(Ok)");
    assert_eq!((web.exit_code, web.last_error.is_empty()), (Some(0), false));
}
