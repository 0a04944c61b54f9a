//! Prints manifest validation errors together with the offending source line.

use annotate_snippets::{AnnotationKind, Level, Renderer, Snippet};

use crate::api::wire::{ApplyFile, ErrorDetail, ManifestError};
use crate::cli::error::CliError;
use crate::cli::io::Io;
use crate::cli::text::{self, sanitize};

/// The longest manifest line that is quoted in a validation error. Longer lines are probably
/// minified or generated, so showing them would not help.
const MAX_SOURCE_LINE_BYTES: usize = 200;

/// The manifest fields whose lines may be quoted in validation errors, which end up in CI logs. Any
/// other line could hold a secret: an environment value, a command argument or a misplaced key.
const QUOTABLE_FIELDS: &[&str] = &[
    "apiVersion",
    "application",
    "capAdd",
    "capDrop",
    "dependsOn",
    "devices",
    "image",
    "kind",
    "name",
    "network",
    "platform",
    "ports",
    "pull",
    "rerun",
    "resources",
    "restart",
    "schedule",
    "stop",
    "tmpfs",
    "user",
    "volumes",
    "workingDir",
];

/// Prints each manifest validation error in the agent's HTTP 422 response, and returns a summary
/// error. `files` supplies the manifest lines to quote.
pub(crate) fn report(detail: &ErrorDetail, files: &[ApplyFile], io: &mut Io) -> CliError {
    let problems: Vec<ManifestError> = detail.read().unwrap_or_default();
    if problems.is_empty() {
        return CliError::failed(&detail.message);
    }
    for problem in &problems {
        let file = files.iter().find(|file| file.name == problem.file);
        let source_line = file.and_then(|file| source_line(problem, &file.text));
        let _ = writeln!(io.stderr, "{}", render(problem, source_line));
    }
    let count = text::count(problems.len(), "error", "errors");
    CliError::failed(format!("nothing was applied: {count}"))
}

fn render(problem: &ManifestError, source_line: Option<&str>) -> String {
    let ManifestError { file, line, field, message } = problem;
    let location = if *line > 0 { format!("{file}:{line}") } else { file.clone() };
    let title = sanitize(&text::join_nonempty(&[&location, field, message], ": "));
    // The agent reports no column for a manifest error, so the whole line is underlined.
    let snippet = source_line.map(sanitize).map(|source| {
        let span = source.len() - source.trim_start().len()..source.trim_end().len();
        Snippet::source(source).line_start(*line).annotation(AnnotationKind::Primary.span(span))
    });
    Renderer::plain().render(&[Level::ERROR.primary_title(title).elements(snippet)])
}

fn source_line<'a>(problem: &ManifestError, source: &'a str) -> Option<&'a str> {
    let line = source.lines().nth(problem.line.checked_sub(1)?)?;
    let is_useful = !sanitize(line).trim().is_empty() && line.len() <= MAX_SOURCE_LINE_BYTES;
    (is_useful && is_quotable(&problem.field, line)).then_some(line)
}

/// Returns true if a manifest line holds nothing but a field from `QUOTABLE_FIELDS`.
fn is_quotable(field: &str, line: &str) -> bool {
    let path: Vec<&str> = field.split(['.', '[']).collect();
    let keys = path.strip_prefix(&["spec"]).or(path.strip_prefix(&["metadata"])).unwrap_or(&path);
    let line = line.trim_start();
    // In YAML flow style (`{a: 1, b: 2}`), other fields can follow on the same manifest line.
    let has_other_fields = line.split(',').skip(1).any(|part| part.contains(": "));
    let starts_with_field =
        line.starts_with("- ") || line.split_once(':').is_some_and(|(key, _)| keys.contains(&key));
    keys.first().is_some_and(|key| QUOTABLE_FIELDS.contains(key))
        && starts_with_field
        && !has_other_fields
}
