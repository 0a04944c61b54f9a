//! Tests of `bargee provision`, `bargee deprovision`, and the ioFog Controller in `bargee status`.

use bargee::api::backend::BackendError;
use bargee::domain::ids::Uid;
use bargee::domain::status::{
    ControllerConnection, ControllerError, ControllerErrorReason, ControllerState, ManagedRejection,
};
use insta::assert_snapshot;
use serde_json::json;

use crate::api::http::get;
use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, serve};

fn failure(reason: ControllerErrorReason) -> ControllerError {
    ControllerError { reason, message: "the request failed".to_owned() }
}

#[test]
fn provisioning_errors_have_a_hint_for_their_reason() {
    use ControllerErrorReason::{BadResponse, ClockSkew, Tls, Unauthorized};
    let server = serve(FakeBackend::new());
    let mut transcripts = vec![Terminal::of(&server).transcript(&[
        "provision --controller http://a.b:1/api/v3 KEY",
        "provision --controller http://a.b:1/api/v3 --allow-http KEY",
        "provision --controller https://a.b --ca /missing.pem KEY",
        "deprovision",
    ])];
    for reason in [Unauthorized, BadResponse, Tls, ClockSkew] {
        let error = BackendError::Controller(failure(reason));
        server.fake.set(|state| state.request_error = Some(error));
        transcripts.push(Terminal::of(&server).transcript(&["provision --controller https://a K"]));
    }
    assert_snapshot!(transcripts.join("\n"));
}

#[test]
fn status_and_metrics_show_the_controller_only_when_provisioned() {
    let server = serve(FakeBackend::new());
    let controller = || Terminal::of(&server).run("status -o json").json()["controller"].clone();
    let metrics = || get(&server.socket, "/metrics").body;
    assert!(controller().is_null() && !metrics().contains("\nbargee_controller_up"));
    server.fake.set(|state| {
        state.status.managed.connection = Some(ControllerConnection {
            url: "https://a:1".into(),
            agent_id: "id-1".into(),
            state: ControllerState::Failed(failure(ControllerErrorReason::ClockSkew)),
        });
        let rejection = ManagedRejection { display_name: "web".into(), message: "no\x1b".into() };
        state.status.managed.rejections.insert(Uid::new("ms-1"), rejection);
    });
    let expected = json!({
        "url": "https://a:1",
        "agentId": "id-1",
        "state": "failed",
        "reason": "ClockSkew",
        "message": "the request failed",
        "rejected": [{"id": "ms-1", "name": "web", "message": "no\x1b"}],
    });
    assert_eq!(controller(), expected);
    let inspected = Terminal::of(&server).transcript(&["inspect web"]);
    assert!(inspected.contains("microservice: no") && inspected.contains("bargee status"));
    assert!(!inspected.contains('\x1b'), "{inspected}");
    assert!(metrics().contains("\nbargee_controller_up{node=\"gate-1\"} 0\n"));
    let rows =
        "controller    https://a:1, agent id-1, failed (ClockSkew)\nrejected      web: no?\n";
    let status = Terminal::of(&server).run("status").out;
    assert!(status.contains(rows), "{status}");
}
