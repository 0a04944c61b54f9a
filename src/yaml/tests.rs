//! Tests for the YAML reader: the trees it builds, the errors it reports, and its limits on
//! malicious input.

use proptest::prelude::*;

use super::*;

/// Renders a YAML tree as one line, with mappings as `{key@line: value}` and quoted scalars in
/// quotes.
fn outline(node: &Node) -> String {
    match &node.value {
        Value::Scalar(s) if s.quoted => format!("{:?}", s.text),
        Value::Scalar(s) => s.text.clone(),
        Value::Sequence(items) => {
            format!("[{}]", items.iter().map(|n| outline(n)).collect::<Vec<_>>().join(" "))
        }
        Value::Mapping(entries) => {
            let entry = |e: &Entry| format!("{}@{}: {}", e.key, e.line, outline(&e.value));
            format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(" "))
        }
    }
}

fn outcome(text: &str) -> (Vec<String>, Vec<String>) {
    let mut diagnostics = Diagnostics::default();
    let documents = read(text, Bounds::FILE, &mut diagnostics);
    let (diagnostics, _) = diagnostics.into_parts();
    let diagnostics = diagnostics.iter().map(|f| format!("{}: {}: {}", f.line, f.field, f.message));
    (documents.iter().map(|node| outline(node)).collect(), diagnostics.collect())
}

#[track_caller]
fn assert_parses(text: &str, documents: &[&str]) {
    assert_eq!(outcome(text), (documents.iter().map(|d| (*d).to_owned()).collect(), vec![]));
}

#[track_caller]
fn assert_rejected(text: &str, diagnostics: &[&str]) {
    assert_eq!(outcome(text).1, diagnostics, "{}", quoted(text));
}

#[test]
fn preserves_scalar_text_key_order_and_line_numbers() {
    assert_parses("b: 08\na:\n  - no\n  - \"1\"\n", &["{b@1: 08 a@2: [no \"1\"]}"]);
    assert_parses("a: 8080:80\nb: 1.10\nc: ~\nd:\n", &["{a@1: 8080:80 b@2: 1.10 c@3: ~ d@4: }"]);
    assert_parses("{\"a\": [1, true, null], \"b\": {}}", &["{a@1: [1 true null] b@1: {}}"]);
    assert_parses("a: |\n  x\n  y\nb: z\n", &["{a@1: \"x\\ny\\n\" b@4: z}"]);
    assert_parses("[\"\\ud83d\\ude00\"]", &["[\"😀\"]"]);
    assert_parses("true: 1\n8: 2\n", &["{true@1: 1 8@2: 2}"]);
}

#[test]
fn reads_any_number_of_documents() {
    assert_parses("", &[]);
    assert_parses("# nothing\n# here\n", &[]);
    assert_parses("---\n---\n# nothing\n---\n", &[]);
    assert_parses("a: 1\n---\nb: 2\n...\n---\nc: 3\n", &["{a@1: 1}", "{b@3: 2}", "{c@6: 3}"]);
    assert_parses("\u{feff}a: 1\r\nb:\r\n  - 2\r\n", &["{a@1: 1 b@2: [2]}"]);
}

#[test]
fn aliases_resolve_only_within_their_document() {
    assert_parses("a: &x [1, 2]\nb: *x\n", &["{a@1: [1 2] b@2: [1 2]}"]);
    assert_parses("a: &x k\n*x : v\n", &["{a@1: k k@2: v}"]);
    assert_parses("&x k: v\nb: *x\n", &["{k@1: v b@2: k}"]);
    let beyond = "an alias must refer to a complete, earlier value in the same document";
    assert_rejected("a: &x 1\n---\nb: *x\n", &[&format!("3: b: {beyond}")]);
    assert_rejected("a: &x [*x]\n", &[&format!("1: a[0]: {beyond}")]);
    assert_rejected(
        "a: *x\n",
        &["1: : the file is not valid YAML: while parsing node, found unknown anchor"],
    );
}

#[test]
fn keys_must_be_unique_strings() {
    assert_rejected(
        "a: 1\nb: {c: 1, c: 2}\na: 3\n",
        &[
            "2: b.c: this key is already defined on line 2",
            "3: a: this key is already defined on line 1",
        ],
    );
    assert_rejected("? [a, b]\n: c\n", &["1: : a key must be text, found a list"]);
    assert_rejected("{a: {~: 1}}", &["1: a: a key must be text, found nothing"]);
    assert_rejected("a: {: 1}", &["1: a: a key must be text, found nothing"]);
}

#[test]
fn merge_key_adds_keys_that_are_not_yet_defined() {
    let anchors = "- &x {a: 1, b: 1}\n- &y {<<: *x, b: 2, c: 2}\n";
    let expanded = "{a@1: 1 b@1: 1} {a@1: 1 b@2: 2 c@2: 2}";
    assert_parses(
        &format!("{anchors}- {{a: 3, <<: [*x, *y]}}\n"),
        &[&format!("[{expanded} {{a@3: 3 b@1: 1 c@2: 2}}]")],
    );
    assert_parses("\"<<\": 1", &["{<<@1: 1}"]);
    assert_rejected(
        "a:\n  <<: [{}, b]\n",
        &["2: a: the merge key << must be a mapping or a list of mappings, found \"b\""],
    );
}

#[test]
fn tags_are_allowed_only_in_compose_files() {
    assert_rejected(
        "a: !!str 1\n",
        &["1: a: YAML tags are not supported; quote a value that must be text"],
    );
    let mut diagnostics = Diagnostics::default();
    let text = "- !!str null\n- !reset\n- !override [!!int 1]\n- !other a\n";
    let documents = read_compose(text, &mut diagnostics);
    let Value::Sequence(items) = &documents[0].value else { panic!("{documents:?}") };
    assert_eq!(outline(&items[0]), "\"null\"");
    let tags: Vec<_> = items.iter().map(|item| item.tag).collect();
    assert_eq!(tags, [None, Some(ComposeTag::Reset), Some(ComposeTag::Override), None]);
    let lines: Vec<_> = diagnostics.into_parts().0.iter().map(|error| error.line).collect();
    assert_eq!(lines, [4]);
}

#[test]
fn syntax_errors_are_reported_with_their_line() {
    let cases = [
        (
            "a: 1\nb: \"x\n",
            "2: : the file is not valid YAML: while scanning a quoted scalar, found unexpected \
             end of stream",
        ),
        ("a:\n  b: 1\n\tc: 2\n", "3: : the line is indented with a tab; YAML requires spaces"),
        (
            "a: [1, 2\n",
            "2: : the file is not valid YAML: while parsing a flow sequence, expected ',' or ']'",
        ),
        (
            "a: 1\n b: 2\n",
            "2: : the file is not valid YAML: mapping values are not allowed in this context",
        ),
        ("a: 1\n\0\n", "2: : the file has a NUL character; this is not a text file"),
    ];
    for (text, diagnostic) in cases {
        assert_rejected(text, &[diagnostic]);
    }
}

#[test]
fn returns_documents_that_precede_an_error() {
    let (documents, diagnostics) = outcome("a: 1\n---\nb: [\n");
    assert_eq!(documents, ["{a@1: 1}"]);
    assert_eq!(diagnostics.len(), 1);
}

#[test]
fn invalid_utf8_and_oversized_input_are_reported() {
    assert_eq!(text(b"a: \xc3\xa4".to_vec(), 10).unwrap(), "a: ä");
    let diagnostic = text(b"a: 1\nb: \xff\n".to_vec(), 100).unwrap_err();
    assert_eq!((diagnostic.line, diagnostic.message.as_str()), (2, "is not UTF-8 text"));
    let diagnostic = text(vec![b'a'; 11], 10).unwrap_err();
    assert_eq!(diagnostic.message, "the file has more than 10 bytes");
}

#[test]
fn nesting_is_bounded() {
    let flow = |n: usize| format!("{}{}", "[".repeat(n), "]".repeat(n));
    assert_parses(&flow(32), &[&flow(32)]);
    let index_path = |n: usize| "[0]".repeat(n);
    assert_rejected(
        &flow(33),
        &[&format!("1: {}: the YAML is nested deeper than 32 levels", index_path(32))],
    );
    // The YAML parser library hits its own recursion limit before bargee checks the nesting depth.
    assert_rejected(
        &"[".repeat(100_000),
        &["1: : the file is not valid YAML: recursion limit exceeded"],
    );
    assert_rejected(
        &"- ".repeat(100_000),
        &[&format!("1: {}: the YAML is nested deeper than 32 levels", index_path(32))],
    );
    assert_rejected(&"? ".repeat(100_000), &["1: : the YAML is nested deeper than 32 levels"]);
    let deep = format!("a: &x {}\nb: {}*x{}\n", flow(20), "[".repeat(13), "]".repeat(13));
    let inner = format!("2: b{}: the YAML is nested deeper than 32 levels", index_path(13));
    assert_rejected(&deep, &[&inner]);
}

#[test]
fn alias_bombs_are_rejected_without_being_expanded() {
    // Nine levels of nine aliases each would expand to about 3 * 10^8 nodes.
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for i in 1..9 {
        let item = format!("*a{}", i - 1);
        bomb += &format!("a{i}: &a{i} [{}]\n", vec![item; 9].join(", "));
    }
    assert_rejected(
        &bomb,
        &["5: a4[5]: the file has more than 50000 values after expanding aliases"],
    );
    let mut bomb = "a0: &a0 {x: 1}\n".to_owned();
    for i in 1..9 {
        bomb += &format!("a{i}: &a{i} {{<<: [{}]}}\n", vec![format!("*a{}", i - 1); 9].join(", "));
    }
    assert!(outcome(&bomb).1[0].ends_with("more than 50000 values after expanding aliases"));
    let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(600_000), ["*a"; 9].join(", "));
    assert_rejected(
        &long,
        &["2: b[0]: the file has more than 1048576 bytes after expanding aliases"],
    );
}

#[test]
fn size_is_bounded() {
    assert_rejected(&"a".repeat(10 << 20), &["0: : the file has more than 1048576 bytes"]);
    let many = format!("a: {}\n", "x: ".repeat(200_001));
    assert_rejected(
        &many,
        &["0: : the file has more than 200000 of the YAML syntax characters ,[]{}:?&*!"],
    );
    let list = "- a\n".repeat(50_000);
    assert_rejected(
        &list,
        &["50000: [49999]: the file has more than 50000 values after expanding aliases"],
    );
}

#[test]
fn errors_beyond_the_limit_are_only_counted() {
    let mut diagnostics = Diagnostics::default();
    read(&"a: 1\n".repeat(30), Bounds::FILE, &mut diagnostics);
    let (kept, more) = diagnostics.into_parts();
    assert_eq!((kept.len(), more), (MANIFEST_ERRORS, 9));
}

/// Reads maximum-size YAML files that repeat one fragment. The test would hang if parsing took
/// quadratic time on any of them.
#[test]
#[ignore = "test.sh --full scale"]
fn repeated_fragments_are_read_in_linear_time() {
    for piece in [
        "a", " ", "\n", "\t", "- ", "-\n", "a: ", "a:\n ", "'", "\"", "\\", "#", "|\n", ">\n ",
        "a b ", "\"\\\n", "--- ", "---\n", "...\n", "%", "%a\n", "<", "@", "`", "\r", "\u{feff}",
        "a\n\n", "- -\n", "'' ", "{\\ud", "x: 'y\n", "ä", "\u{85}", "\u{2028}",
    ] {
        let text = piece.repeat(BODY_BYTES / piece.len());
        let mut diagnostics = Diagnostics::default();
        read(&text, Bounds::FILE, &mut diagnostics);
    }
    for piece in
        ["[", "{", "[a", "{a: ", "&a ", "*a ", "!a ", "? ", ": ", ",", "[]", "[],", "- [] \n"]
    {
        let text = piece.repeat(MANIFEST_INDICATORS / 2);
        for before in ["", "[", "{", "a: ["] {
            let mut diagnostics = Diagnostics::default();
            read(&format!("{before}{text}"), Bounds::FILE, &mut diagnostics);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = text(bytes.clone(), 100);
        let mut flaws = Diagnostics::default();
        read(&String::from_utf8_lossy(&bytes), Bounds::FILE, &mut flaws);
    }

    #[test]
    fn arbitrary_yaml_never_panics(
        text in "([-?:,\\[\\]{}#&*!|>'\"%@`~<= \n\r\t]|a|b1|---|\\.\\.\\.|: |- |\\? |&a |\\*a \
                |\u{feff}|\\\\u){0,60}"
    ) {
        let mut flaws = Diagnostics::default();
        for node in read(&text, Bounds::FILE, &mut flaws) {
            outline(&node);
        }
    }
}
