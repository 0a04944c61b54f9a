//! Lets the YAML parser read a closing bracket or quote that lines up with its key:
//!
//! ```yaml
//! command: [
//!   "serve"
//! ]
//! ```
//!
//! YAML 1.2 requires the last line to be indented further, but Docker Compose and kubectl accept
//! this layout, and many files use it.

use std::borrow::Cow;
use std::collections::BTreeSet;

use saphyr_parser::{Event, Parser, ScalarStyle};

/// If `text` is not valid YAML, indents each line that closes a flow collection or a quoted string
/// by one space. Line numbers and values are preserved.
pub(super) fn indent_closing_lines(text: &str) -> Cow<'_, str> {
    if !text.lines().any(is_closing) || Parser::new_from_str(text).all(|event| event.is_ok()) {
        return Cow::Borrowed(text);
    }
    // Indenting a line inside a block scalar (`|` or `>`) would change its value, so parse once to
    // find the lines to skip.
    let trial = indent(text, &BTreeSet::new());
    let mut block_lines = BTreeSet::new();
    for (event, span) in Parser::new_from_str(&trial).map_while(Result::ok) {
        if let Event::Scalar(_, ScalarStyle::Literal | ScalarStyle::Folded, ..) = event {
            block_lines.extend(span.start.line()..=span.end.line());
        }
    }
    Cow::Owned(indent(text, &block_lines))
}

fn is_closing(line: &str) -> bool {
    let line = line.trim();
    line.starts_with([']', '}']) || matches!(line, "\"" | "'")
}

/// Indents each line that starts with a closing bracket or quote by one space, except for the line
/// numbers in `skipped`, which count from 1.
fn indent(text: &str, skipped: &BTreeSet<usize>) -> String {
    let lines = text.split_inclusive('\n').zip(1..).flat_map(|(line, number)| {
        [if is_closing(line) && !skipped.contains(&number) { " " } else { "" }, line]
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use crate::yaml::{Bounds, Diagnostics, read};

    #[test]
    fn closing_line_may_line_up_with_its_key() {
        let parse = |indent: &str| {
            let text = format!(
                "a:\n  b: [\n    'x'\n  {indent}]\n  c: |\n    {{\n    }}\n  d: \"y\n  {indent}\"\n"
            );
            let mut diagnostics = Diagnostics::default();
            let documents = read(&text, Bounds::FILE, &mut diagnostics);
            assert!(diagnostics.is_empty(), "{diagnostics:?}");
            documents
        };
        assert_eq!(parse(""), parse("  "));
    }
}
