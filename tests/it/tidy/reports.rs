//! Tests that are named elsewhere: those that answer a report from the field carry its id, and
//! `tests/field_reports.md` lists them; `tests/dependencies.md` names others as `file::test`.

use crate::tidy::finding::Finding;
use crate::tidy::source::Source;

/// The list.
pub const LIST: &str = "tests/field_reports.md";

/// What others try of dependencies, with the tests that show it here.
pub const SCENARIOS: &str = "tests/dependencies.md";

/// A test that a line of the list names.
#[derive(Debug, PartialEq)]
struct Named<'a> {
    line: usize,
    id: &'a str,
    test: &'a str,
    file: &'a str,
}

/// Tests that are listed and not there, or there and not listed, or under another report.
pub fn listed(list: &str, sources: &[Source]) -> Vec<Finding> {
    let named: Vec<Named<'_>> = list.lines().enumerate().flat_map(|(n, l)| names(n, l)).collect();
    let there: Vec<(&str, usize, String)> = sources.iter().flat_map(tests).collect();
    let mut findings = Vec::new();
    for name in &named {
        let is_it =
            |(file, _, test): &(&str, usize, String)| *file == name.file && test == name.test;
        if !there.iter().any(is_it) {
            let rule = format!("there is no test `{}` in {}", name.test, name.file);
            findings.push(Finding::new(LIST, name.line, rule, "who looks for it finds nothing"));
        }
        if !ids(name.test).any(|id| id == name.id.to_ascii_lowercase()) {
            let rule = format!("`{}` does not begin with {}", name.test, name.id.to_lowercase());
            findings.push(Finding::new(LIST, name.line, rule, "a test is found by its id"));
        }
    }
    for (file, line, test) in there {
        let ids = ids(&test).filter(|id| {
            let is_it = |name: &&Named<'_>| {
                name.file == file && name.test == test && name.id.to_ascii_lowercase() == **id
            };
            !named.iter().any(|name| is_it(&name))
        });
        for id in ids {
            let rule = format!("`{test}` is not listed under {}", id.to_uppercase());
            let why = "tests/field_reports.md says what has a test and what has none";
            findings.push(Finding::new(file, line, rule, why));
        }
    }
    findings
}

/// The ids that the name of a test begins with: `b13` and `b28` of `b13_b28_after_a_boot`.
fn ids(test: &str) -> impl Iterator<Item = &str> {
    test.split('_').take_while(|word| {
        let digits = word.strip_prefix('b').unwrap_or_default();
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    })
}

/// What a row names: `test` in `file`, any number of times.
fn names(number: usize, line: &str) -> Vec<Named<'_>> {
    let Some(id) = line.strip_prefix("| ").and_then(|row| row.split(' ').next()) else {
        return Vec::new();
    };
    let quoted: Vec<&str> = line.split('`').skip(1).step_by(2).collect();
    let is_test = |word: &str| ids(word).next().is_some();
    let pairs = quoted.windows(2).filter(|pair| is_test(pair[0]));
    pairs.map(|pair| Named { line: number + 1, id, test: pair[0], file: pair[1] }).collect()
}

/// The functions of a file that are named after reports, with their lines.
fn tests(source: &Source) -> Vec<(&str, usize, String)> {
    let found = functions(source).filter(|(_, name)| ids(name).next().is_some());
    found.map(|(at, name)| (source.file.as_str(), source.line(at), name)).collect()
}

/// All functions of a file, with the place in it.
fn functions(source: &Source) -> impl Iterator<Item = (usize, String)> {
    source.words("fn").into_iter().map(|at| {
        let name = source.code[at + 2..]
            .iter()
            .skip_while(|c| c.is_whitespace())
            .take_while(|c| c.is_alphanumeric() || **c == '_');
        (at, name.collect())
    })
}

/// Scenarios whose tests are not there, or that name none and do not say why.
pub fn shown(scenarios: &str, sources: &[Source]) -> Vec<Finding> {
    let rows = scenarios.lines().enumerate().filter(|(_, line)| is_scenario(line));
    let findings = rows.flat_map(|(number, line)| {
        let quoted = line.split('`').skip(1).step_by(2);
        let named: Vec<_> = quoted.filter_map(|word| word.split_once("::")).collect();
        let is_explained = !named.is_empty() || line.contains("no meaning here: ");
        let unexplained = (!is_explained).then(|| "this names no test".to_owned());
        let lost = named.into_iter().filter(|(file, test)| {
            let mut there = sources.iter().filter(|one| one.file == *file).flat_map(functions);
            !there.any(|(_, name)| name == *test)
        });
        let lost = lost.map(|(file, test)| format!("there is no test `{test}` in {file}"));
        let why = "each line says which test shows it, or why none does";
        let finding = move |rule| Finding::new(SCENARIOS, number + 1, rule, why);
        lost.chain(unexplained).map(finding).collect::<Vec<_>>()
    });
    findings.collect()
}

/// It begins with a number.
pub fn is_scenario(line: &str) -> bool {
    let cell = line.strip_prefix("| ").and_then(|row| row.split(' ').next());
    cell.is_some_and(|cell| cell.parse::<u32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = "| B13 | x 1 | right, not `wrong` | `b13_b28_a` in `tests/a.rs`; \
                       `b13_b` in `tests/b.rs` | |";

    fn source(file: &str, names: &[&str]) -> Source {
        let text: String =
            names.iter().map(|name| format!("#[test]\nfn {name}() {{}}\n")).collect();
        Source::new(file, &text, false)
    }

    #[test]
    fn rows_name_tests_and_files() {
        let named = |test, file| Named { line: 3, id: "B13", test, file };
        let expected = [named("b13_b28_a", "tests/a.rs"), named("b13_b", "tests/b.rs")];
        assert_eq!(names(2, ROW), expected);
        assert_eq!(names(0, "`b13_b` in `tests/b.rs`"), []);
        assert_eq!(ids("b13_b28_after_b1").collect::<Vec<_>>(), ["b13", "b28"]);
        assert_eq!(ids("b_side").count() + ids("begin").count() + ids("b1x_a").count(), 0);
    }

    #[test]
    fn scenarios_without_their_test_are_found() {
        let sources = [source("tests/a.rs", &["one", "two"])];
        let rows = "| | scenario |\n| 1 | `a` | `tests/a.rs::one`; `tests/a.rs::two` | |\n\
                    | 2 | b | | no meaning here: `so` |\n| 3 | c | `tests/a.rs::one_more` | |\n\
                    | 4 | d | `tests/b.rs::one` | |\n| 5 | e | | |\n";
        let lines: Vec<usize> = shown(rows, &sources).iter().map(|one| one.line).collect();
        assert_eq!(lines, [4, 5, 6]);
    }

    #[test]
    fn what_is_missing_on_either_side_is_found() {
        let rows = format!("{ROW}\n{}\n", "| B28 | x 2 | so | `b13_b28_a` in `tests/a.rs` | |");
        let mut sources =
            vec![source("tests/a.rs", &["b13_b28_a"]), source("tests/b.rs", &["b13_b"])];
        assert_eq!(listed(&rows, &sources), []);
        assert_eq!(listed(ROW, &sources).len(), 1, "not under B28");
        assert_eq!(listed(&rows, &sources[..1]).len(), 1, "not there");
        let wrong = rows.replace("| B28 |", "| B29 |");
        assert_eq!(listed(&wrong, &sources).len(), 2, "under another report");
        sources.push(source("tests/c.rs", &["b7_x", "other"]));
        assert_eq!(listed(&rows, &sources).len(), 1, "not listed");
    }
}
