//! Parses env files in the format of Docker Compose's `.env` and `env_file`.
//!
//! Each line is `NAME=value`, optionally after `export`. A value in single quotes is literal. In
//! other values, variables are substituted, and double quotes also allow escapes such as `\n`.
//! Quoted values may span lines. Env files often hold secrets, so errors never quote their text.

use std::collections::BTreeMap;

use super::interpolate::{self, Interpolator, Lookup};
use super::text::BOM;

/// An error in an env file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {message}")]
pub struct Error {
    /// The line on which the invalid variable starts, counting from 1.
    pub line: usize,
    /// Why the line is invalid. Never contains text from the env file.
    pub message: String,
}

/// Parses an env file and returns its variables. The value for a `$NAME` reference, or for a line
/// with only a name, comes from `lookup`, or else from an earlier line of the file.
pub fn parse(text: &str, lookup: Lookup<'_>) -> Result<BTreeMap<String, String>, Error> {
    let mut variables = BTreeMap::new();
    parse_into(text, lookup, &mut variables)?;
    Ok(variables)
}

/// Like [`parse`], but adds to `variables`, which may hold the values of earlier env files. Returns
/// the numbers of the lines on which an unset variable was replaced with an empty string.
pub fn parse_into(
    text: &str,
    lookup: Lookup<'_>,
    variables: &mut BTreeMap<String, String>,
) -> Result<Vec<usize>, Error> {
    let (mut lines_with_unset, mut interpolator) = (Vec::new(), Interpolator::default());
    let (mut rest, mut line) = (text, 1);
    while !rest.is_empty() {
        let error = move |message: String| Error { line, message };
        let (statement, after) = statement(rest).map_err(|message| error(message.to_owned()))?;
        let lookup = |name: &str| lookup(name).or_else(|| variables.get(name).cloned());
        let (name, value) = match statement {
            Statement::Blank => ("", Ok(None)),
            Statement::Inherited(name) => (name, interpolator.value(name, &lookup)),
            Statement::Literal(name, value) => (name, Ok(Some(value))),
            Statement::Template(name, text) => {
                (name, interpolator.expand(&text, &lookup).map(Some))
            }
        };
        if let Some(value) = value.map_err(|cause| error(describe(&cause)))? {
            variables.insert(name.to_owned(), value);
        }
        if !interpolator.take_unset().is_empty() {
            lines_with_unset.push(line);
        }
        line += rest[..rest.len() - after.len()].matches('\n').count();
        rest = after;
    }
    Ok(lines_with_unset)
}

/// Returns the variables of an env file in the format of `docker run --env-file`, which Compose
/// calls `raw`: everything after the first `=` is the value.
pub fn parse_raw(text: &str, lookup: Lookup<'_>) -> Result<BTreeMap<String, String>, Error> {
    let (mut variables, mut interpolator) = (BTreeMap::new(), Interpolator::default());
    for (index, line) in text.lines().enumerate() {
        let error = |message| Error { line: index + 1, message };
        let line = line.trim_start_matches(BOM).trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, interpolator.value(line, lookup).map_err(|e| error(describe(&e)))?),
        };
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(error(INVALID_NAME.to_owned()));
        }
        variables.extend(value.map(|value| (name.to_owned(), value)));
    }
    Ok(variables)
}

/// Returns an env file from which [`parse`] reads `variables`, or `None` if a name is not valid in
/// that format.
pub fn render(variables: &BTreeMap<String, String>) -> Option<String> {
    let line = |(name, value): (&String, &String)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$");
        is_name(name).then(|| format!("{name}=\"{value}\"\n"))
    };
    variables.iter().map(line).collect()
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c))
}

const INVALID_NAME: &str = "expected NAME=value, with a name of letters, digits, _, . and -";

/// Describes an interpolation error without quoting any part of the value.
fn describe(error: &interpolate::Error) -> String {
    match error {
        interpolate::Error::Required { .. } => {
            "the value refers to a required variable that has no value".to_owned()
        }
        other => other.to_string(),
    }
}

enum Statement<'a> {
    /// An empty line or a comment.
    Blank,
    /// A variable name without `=`. Its value is looked up, for example in the environment.
    Inherited(&'a str),
    /// An env file entry (name and value) whose value needs no variable substitution.
    Literal(&'a str, String),
    /// An env file entry (name and value) whose value has variables to substitute.
    Template(&'a str, String),
}

/// Parses the first statement of an env file, and returns it with the text that follows it.
fn statement(text: &str) -> Result<(Statement<'_>, &str), &'static str> {
    let is_space = |c: char| c.is_whitespace() && c != '\n';
    // A file that was joined from several can have a byte order mark on any line.
    let text = text.trim_start_matches(BOM).trim_start_matches(is_space);
    if text.is_empty() || text.starts_with(['#', '\n']) {
        return Ok((Statement::Blank, split_line(text).1));
    }
    let text =
        text.strip_prefix("export").filter(|rest| rest.starts_with(is_space)).unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    if !is_name(name) {
        return Err(INVALID_NAME);
    }
    let Some(value) = rest.strip_prefix(['=', ':']) else {
        return Ok((Statement::Inherited(name), rest));
    };
    let value = value.trim_start_matches(is_space);
    let unterminated = "the quoted value has no closing quote";
    if let Some(quoted) = value.strip_prefix('\'') {
        let (value, rest) = unquote(quoted, '\'').ok_or(unterminated)?;
        Ok((Statement::Literal(name, value), rest))
    } else if let Some(quoted) = value.strip_prefix('"') {
        let (value, rest) = unquote(quoted, '"').ok_or(unterminated)?;
        Ok((Statement::Template(name, value), rest))
    } else {
        let (value, rest) = split_line(value);
        let value = value.split_once(" #").map_or(value, |(value, _comment)| value);
        Ok((Statement::Template(name, value.trim_end().to_owned()), rest))
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Resolves the escapes in `text` up to the closing `quote`, and returns the value with the text
/// after the quote. Returns `None` if there is no closing quote.
fn unquote(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            c if c == quote => return Some((value, chars.as_str())),
            '\\' => match chars.next()? {
                c if c == quote => value.push(c),
                c if quote == '\'' => value.extend(['\\', c]),
                '$' => value.push_str("$$"),
                '\\' => value.push('\\'),
                'a' => value.push('\x07'),
                'b' => value.push('\x08'),
                'f' => value.push('\x0c'),
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                'v' => value.push('\x0b'),
                c => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rendered_values_are_read_back_unchanged() {
        let values = ["", "a\\", "\\n", "\"'", "$A ${B} $$ \\$", " a #b\r\nc=d\n"];
        let variables = values.iter().enumerate().map(|(i, it)| (format!("V{i}"), it.to_string()));
        let variables: BTreeMap<_, _> = variables.collect();
        assert_eq!(parse(&render(&variables).unwrap(), &|_| None).unwrap(), variables);
        assert_eq!(render(&[("a:b".to_owned(), String::new())].into()), None);
    }

    fn lookup(name: &str) -> Option<String> {
        (name == "OUTER").then(|| "outer".to_owned())
    }

    #[test]
    fn parses_comments_quotes_and_references() {
        for (text, expected) in [
            ("\u{feff}# comment\n\n  export A = b c # comment\r\n", "b c"),
            ("\u{feff}A=a\r\n\u{feff}A='b'\r\n", "b"),
            ("A: b#c", "b#c"),
            ("A=1\nA=", ""),
            (r"A='$OUTER \n \' # b' # comment", r"$OUTER \n ' # b"),
            (r#"A="$OUTER\n\"\\\$OUTER\d""#, "outer\n\"\\$OUTER\\d"),
            ("A=\"b\n# c\"\nB=d", "b\n# c"),
            ("B=b\nOUTER=inner\nA=$B ${OUTER} ${C:-c} $$B", "b outer c $B"),
        ] {
            assert_eq!(parse(text, &lookup).unwrap()["A"], expected, "{text}");
        }
    }

    #[test]
    fn name_without_value_is_inherited_or_left_out() {
        let expected = BTreeMap::from([("OUTER".to_owned(), "outer".to_owned())]);
        assert_eq!(parse("UNSET\nOUTER", &lookup).unwrap(), expected);
        assert_eq!(parse_raw("UNSET\nOUTER", &lookup).unwrap(), expected);
    }

    #[test]
    fn raw_format_keeps_quotes_and_dollar_signs() {
        let variables = parse_raw(" # comment\n A=\"b\" $OUTER # c\n", &lookup).unwrap();
        assert_eq!(variables, [("A".to_owned(), "\"b\" $OUTER # c".to_owned())].into());
    }

    #[test]
    fn errors_and_warnings_give_the_line_but_no_value() {
        for line in ["B='secret", "my secret", "=secret", "B=${secret", "B=${secret:?secret}"] {
            let error = parse(&format!("A=\"1\n2\"\n\n{line}\n"), &lookup).unwrap_err();
            assert_eq!(error.line, 4, "{line}");
            assert!(!error.message.contains("secret"), "{error}");
        }
        let lines = parse_into("A=1\nB=pa$word\nC=$A", &lookup, &mut BTreeMap::new());
        assert_eq!(lines.unwrap(), [2]);
    }

    #[test]
    fn exponential_expansion_is_an_error() {
        let bomb = format!("A=x\n{}", "A=$A$A\n".repeat(64));
        assert_eq!(parse(&bomb, &lookup).unwrap_err().line, 21);
    }
}
