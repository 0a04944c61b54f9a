//! Tests of the `bargee secret` command.

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, serve};

#[test]
fn misplaced_or_empty_value_is_neither_sent_nor_repeated() {
    let server = serve(FakeBackend::new());
    for (command, exit) in
        [("secret set pw hunter2", 2), ("secret set pw=hunter2", 2), ("secret set pw", 1)]
    {
        let output = Terminal::of(&server).run(command);
        assert_eq!(output.exit, exit, "{command}: {}", output.err);
        assert!(!output.err.contains("hunter2"), "{}", output.err);
    }
    assert!(server.fake.set(|state| state.applied.is_empty()));
}
