//! Prints manifest validation errors together with the offending source line.

use annotate_snippets::{AnnotationKind, Level, Renderer, Snippet};

use crate::api::wire::{ErrorDetail, ManifestError};
use crate::cli::error::CliError;
use crate::cli::io::Io;
use crate::cli::style::Style;
use crate::cli::text::{self, sanitize};
use crate::domain::spec::ValidationError;
use crate::util::text::FileLine;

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
    "cron",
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

/// The keys of a Compose service whose lines may be quoted in validation errors.
const QUOTABLE_SERVICE_KEYS: &str = "\
    blkio_config cap_add cap_drop cgroup cgroup_parent container_name cpu_count cpu_percent \
    cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset depends_on deploy \
    device_cgroup_rules devices dns dns_opt dns_search domainname env_file expose extends \
    external_links extra_hosts gpus group_add hostname image init ipc isolation label_file links \
    mac_address mem_limit mem_reservation mem_swappiness memswap_limit network_mode networks \
    oom_kill_disable oom_score_adj pid pids_limit platform ports privileged profiles pull_policy \
    read_only restart runtime scale security_opt shm_size stdin_open stop_grace_period \
    stop_signal storage_opt sysctls tmpfs tty ulimits user userns_mode uts volumes volumes_from \
    working_dir";

/// Prints each manifest validation error in the agent's HTTP 422 response, and returns a summary
/// error. `locate` maps an error to its file and line in the user's `files`.
pub(crate) fn report(
    detail: &ErrorDetail,
    locate: impl Fn(ValidationError) -> ValidationError,
    files: &[(String, String)],
    io: &mut Io,
) -> CliError {
    let problems: Vec<ManifestError> = detail.read().unwrap_or_default();
    if problems.is_empty() {
        return CliError::failed(&detail.message);
    }
    let located = problems.into_iter().map(|problem| {
        let ManifestError { file, line, field, message, conflict_file, conflict_line } = problem;
        let conflict = conflict_file.zip(conflict_line).map(|(file, line)| FileLine { file, line });
        locate(ValidationError { file, line, field, message, conflict })
    });
    let count = print(&located.collect::<Vec<_>>(), files, io);
    CliError::failed(format!("nothing was applied: {count}"))
}

/// Prints validation errors, and returns their number, such as `2 errors`. `files` has the name and
/// text of each file whose lines may be quoted.
pub(crate) fn print(
    problems: &[ValidationError],
    files: &[(String, String)],
    io: &mut Io,
) -> String {
    let mut printed = Vec::new();
    for problem in problems {
        // Each service that inherits an invalid value from its Compose project repeats the error.
        if printed.contains(&problem) {
            continue;
        }
        printed.push(problem);
        let file = files.iter().find(|(name, _)| *name == problem.file);
        let source_line = file.and_then(|(_, text)| source_line(problem, text));
        let rendered = render(problem, source_line, io.stderr_style());
        let _ = writeln!(io.stderr, "{rendered}");
    }
    text::count(printed.len(), "error", "errors")
}

fn render(problem: &ValidationError, source_line: Option<&str>, style: Style) -> String {
    let ValidationError { file, line, field, .. } = problem;
    let message = &problem.full_message();
    let location = if *line > 0 { format!("{file}:{line}") } else { file.clone() };
    let title = sanitize(&text::join_nonempty(&[&location, field, message], ": "));
    // The agent reports no column for a manifest error, so the whole line is underlined.
    let snippet = source_line.map(sanitize).map(|source| {
        let span = source.len() - source.trim_start().len()..source.trim_end().len();
        Snippet::source(source).line_start(*line).annotation(AnnotationKind::Primary.span(span))
    });
    let renderer = if style == Style::Colored { Renderer::styled() } else { Renderer::plain() };
    renderer.render(&[Level::ERROR.primary_title(title).elements(snippet)])
}

fn source_line<'a>(problem: &ValidationError, source: &'a str) -> Option<&'a str> {
    let line = source.lines().nth(problem.line.checked_sub(1)?)?;
    let is_useful = !sanitize(line).trim().is_empty() && line.len() <= MAX_SOURCE_LINE_BYTES;
    (is_useful && is_quotable(&problem.field, line)).then_some(line)
}

/// Returns true if a line of a manifest or Compose file holds nothing but a field from
/// `QUOTABLE_FIELDS` or `QUOTABLE_SERVICE_KEYS`.
fn is_quotable(field: &str, line: &str) -> bool {
    let path: Vec<&str> = field.split(['.', '[']).collect();
    let (keys, is_listed) = match &path[..] {
        ["services", _, keys @ ..] => {
            (keys, QUOTABLE_SERVICE_KEYS.split(' ').any(|key| keys.first() == Some(&key)))
        }
        ["spec" | "metadata", keys @ ..] | keys => {
            (keys, keys.first().is_some_and(|key| QUOTABLE_FIELDS.contains(key)))
        }
    };
    let line = line.trim_start();
    // In YAML flow style (`{a: 1, b: 2}`), other fields can follow on the same manifest line.
    let has_other_fields = line.split(',').skip(1).any(|part| part.contains(": "));
    let starts_with_field =
        line.starts_with("- ") || line.split_once(':').is_some_and(|(key, _)| keys.contains(&key));
    is_listed && starts_with_field && !has_other_fields
}
