//! `bargee set`.

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, WEB, serve, view};

#[test]
fn changes_only_the_given_limits() {
    let server = serve(FakeBackend::new().with([view("shop", "web", WEB)]));
    let output = Terminal::of(&server).run("set web --cpus 0.5 --memory-swap 64Mi --pids none");
    assert_eq!(output.exit, 0, "{}", output.err);
    let manifest = server.fake.set(|state| state.applied[0].0[0].text.clone());
    let resources = r#""spec":{"resources":{"cpus":0.5,"memorySwap":"64Mi"}}"#;
    assert!(manifest.contains(resources), "{manifest}");
}
