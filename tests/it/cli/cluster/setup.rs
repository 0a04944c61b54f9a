//! Tests of the output of `cluster init` and `join`.

use bargee::api::ClusterOptions;
use bargee::api::backend::BackendError;
use bargee::api::wire::JoinErrorReason;
use bargee::domain::cluster::membership::JoinToken;
use bargee::domain::status::ClusterConnection;
use insta::assert_snapshot;

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, serve_in_cluster};

#[test]
fn setup_commands_wait_for_the_connection_and_say_what_to_do_next() {
    let options = ClusterOptions { is_node: true, ..ClusterOptions::default() };
    let server = serve_in_cluster(FakeBackend::new(), options);
    let (addresses, authorities) = (vec!["a:1".to_owned()], vec!["f".to_owned()]);
    let token = JoinToken { addresses, authorities, secret: "s".to_owned() }.to_string();
    let run = |commands: &[&str]| {
        let mut terminal = Terminal::of(&server);
        terminal.stdin = &token;
        terminal.transcript(commands)
    };
    let mut transcripts = Vec::new();
    let unreachable = ClusterConnection::Unreachable("timed out".to_owned());
    for state in [unreachable, ClusterConnection::PendingApproval, ClusterConnection::Connected] {
        server.fake.set(|fake| fake.status.cluster.connection = Some(state));
        transcripts.push(run(&["join -"]));
    }
    transcripts.push(run(&[
        "join secret",
        "join bargee1-secret",
        "cluster init --address fleet.example.com",
        "cluster init --address https://fleet.example.com",
        "cluster restore /missing",
    ]));
    for reason in [JoinErrorReason::Unreachable, JoinErrorReason::WrongCa] {
        let error = BackendError::Join(reason, "failed to connect".to_owned());
        server.fake.set(|fake| fake.request_error = Some(error));
        transcripts.push(run(&["join -"]));
    }
    assert_snapshot!(transcripts.join("\n"));
}
