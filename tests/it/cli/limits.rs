//! `bargee set` and `bargee node resources`.

use crate::cli::terminal::Terminal;
use crate::support::fake_backend::{FakeBackend, TestServer, WEB, serve, view};

fn one() -> TestServer {
    serve(FakeBackend::new().with([view("shop", "web", WEB)]))
}

/// The last manifest that was declared.
fn declared(served: &TestServer) -> String {
    served.fake.set(|inner| inner.applied.last().unwrap().0[0].text.clone())
}

#[test]
fn set_changes_the_named_limits_and_no_others() {
    let served = one();
    let words = "set web --cpus 0.5 --memory 64Mi --pids none";
    let ran = Terminal::of(&served).run(words);
    assert_eq!(ran.exit, 0, "{}", ran.err);
    let resources = r#""spec":{"resources":{"cpus":0.5,"memory":"64Mi"}}"#;
    assert!(declared(&served).contains(resources), "{}", declared(&served));
}

#[test]
fn set_needs_a_name_and_a_limit() {
    for (words, says) in [
        ("set", "NAME is missing"),
        ("set web", "nothing to set is named"),
        ("set web db --pids 1", "only one NAME"),
        ("set web --colour red", "--colour"),
        ("set web --pids", "--pids"),
    ] {
        let ran = Terminal::of(&one()).run(words);
        assert_eq!(ran.exit, 2, "{words}");
        assert!(ran.err.contains(says), "{words}: {}", ran.err);
    }
}

#[test]
fn node_resources_is_a_sheet() {
    let out = Terminal::of(&one()).run("node resources").out;
    assert_eq!(
        out,
        "        CAPACITY   RESERVED  LIMITS\n\
         cpus    4          0         0\n\
         memory  400.0 MiB  0 B       0 B\n"
    );
    assert_eq!(Terminal::of(&one()).run("node").exit, 2);
}
