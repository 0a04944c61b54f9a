//! Follows a Compose project through `diff`, a failed update, `history`, `rollback` and `delete`.

use serde_json::Value;

use crate::support::agent::Agent;
use crate::support::engine::{IMAGE, shared};

#[test]
#[ignore = "test.sh --full docker"]
fn failed_compose_update_is_undone_and_the_project_is_deleted() {
    let agent = Agent::on(shared());
    let run = |command: &str, image: &str, code: i32| {
        let file = format!(
            "name: undo\nvolumes: {{data: }}\nservices:\n  web: {{image: '{image}', \
             pull_policy: never, network_mode: host, stop_signal: SIGKILL, \
             command: sleep 100000, volumes: ['data:/data']}}"
        );
        let args: Vec<_> = command.split(' ').chain(["-f", "-"]).collect();
        agent.run_with_stdin(&args, &file).expect(code, &args)
    };
    run("deploy", IMAGE, 0);
    let container = agent.until_running(&["web"]).remove(0).container_id;
    run("diff", IMAGE, 0);
    assert!(run("diff", "missing:1", 1).contains("missing:1 (new container)"));
    run("deploy --wait", "missing:1", 1);
    let repeated: Value =
        serde_json::from_str(&run("deploy --wait -o json", "missing:1", 1)).unwrap();
    assert_eq!(repeated["items"][0]["failedUpdate"]["generation"], 2);

    agent.ok(&["rollback", "web"]);
    let web = agent.until("web", "at generation 3", |web| web.observed_generation == 3);
    assert_eq!(web.container_id, container);
    let history: Value = agent.json(&["history", "web"]);
    let flags = |name: &str| [0, 1, 2].map(|index| history["items"][index][name] == true);
    assert_eq!((flags("failed"), flags("running")), ([false, true, false], [false, false, true]));

    assert!(run("delete --volumes", IMAGE, 0).contains("undo_data"));
    assert!(agent.workloads().is_empty() && !agent.ok(&["volume", "ls"]).contains("undo_data"));
}
