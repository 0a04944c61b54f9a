//! Implements `bargee describe`, which explains the status of workloads.

use std::io::{self, BufRead, BufReader};

use serde_json::Value;

use crate::api::wire::{
    Dependency, Health, HistoryEntry, List, PullProgress, Transition, Workload,
};
use crate::cli::client::{Request, stream_error, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{ErrorCollector, Result};
use crate::cli::output::table::severity_color;
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::cli::style::Color;
use crate::cli::text::{self, join_nonempty};
use crate::cli::wait::instance::node_of;
use crate::limits;

const HELP: &str = "\
Environment values, commands and the content of config files are not shown, because they may be \
secret. Use 'bargee inspect' for the whole manifest, or for JSON.";

const LABEL_WIDTH: usize = 15;

/// Explain the status of workloads, with their settings and recent events
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Workload names or UIDs
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    scope: Scope,
}

/// A label and its value lines in the output of `bargee describe`. Empty lines are skipped, and a
/// field without any lines is omitted.
type Field = (&'static str, Vec<String>);

fn line(label: &'static str, value: impl Into<String>) -> Field {
    (label, vec![value.into()])
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let (mut workloads, mut errors) = (Vec::new(), ErrorCollector::new(cx.io.stderr_style()));
        for name in &project::resolve(cx, &self.scope, &self.names)? {
            match self.scope.instances(cx, name) {
                Ok(instances) => workloads.extend(instances),
                Err(error) => errors.report(&self.scope.error(error), cx.io.stderr),
            }
        }
        let events = if workloads.is_empty() { Vec::new() } else { self.events(cx)? };
        let blocks: Vec<_> =
            workloads.iter().map(|workload| self.render(cx, workload, &events)).collect();
        cx.io.print(&blocks.join("\n"))?;
        errors.finish()
    }

    fn events(&self, cx: &mut Context) -> Result<Vec<Transition>> {
        let stream = BufReader::new(cx.stream(Request::Get(&self.scope.path("/v1/events")))?);
        let events = stream.lines().map(|line| Ok(serde_json::from_str(&line?)?));
        events.collect::<io::Result<_>>().map_err(|error| stream_error("the event stream", &error))
    }

    /// Returns the digest of the image that the workload's container has, if its history knows it.
    fn digest(&self, cx: &Context, workload: &Workload) -> Option<String> {
        let path = format!("{}/history", workload_path(&workload.key()));
        let path = Scope::without_node(self.scope.is_cluster()).path(&path);
        let history: List<HistoryEntry> = cx.client.call(Request::Get(&path)).ok()?;
        let mut entries = history.items.into_iter();
        Some(entries.find(|entry| entry.generation == workload.observed_generation)?.image_digest)
    }

    fn render(&self, cx: &Context, workload: &Workload, events: &[Transition]) -> String {
        // A client with a read-only token gets no manifest.
        let manifest = workload.manifest.as_ref().map(|json| serde_json::from_str(json.get()));
        let manifest: Value = manifest.and_then(|parsed| parsed.ok()).unwrap_or_default();
        let mut fields = status_fields(cx, workload, self.scope.flag());
        let digest = self.digest(cx, workload).unwrap_or_default();
        fields.extend(rollout_fields(workload, &manifest["spec"], digest));
        fields.extend(update_fields(&manifest["spec"]["update"]));
        fields.extend(container_fields(workload, &manifest["spec"]));
        fields.push(("Dependencies", workload.dependencies.iter().map(dependency).collect()));
        fields.push(("Events", recent_events(cx, workload, events)));
        let (style, mut output) = (cx.io.stdout_style(), String::new());
        for (label, lines) in fields {
            let color = match label {
                "Status" => severity_color(workload.summary().severity),
                _ => Color::Plain,
            };
            let mut label = format!("{label}:");
            for line in lines.iter().filter(|line| !line.is_empty()) {
                output += &format!("{label:<LABEL_WIDTH$}{}\n", style.paint(color, line));
                label.clear();
            }
        }
        output
    }
}

fn status_fields(cx: &Context, workload: &Workload, scope_flag: &str) -> Vec<Field> {
    let ago = |at| if at == 0 { String::new() } else { format!("{} ago", cx.age(at)) };
    let pull = workload.pull_progress.map(PullProgress::describe).unwrap_or_default();
    let last_exit = workload.last_exit.as_ref().map(|exit| match exit.interrupted {
        true => format!("{}, on request or in a shutdown", exit.message),
        false if exit.is_last_error => {
            join_nonempty(&[&exit.message, &ago(workload.last_error_at)], ", ")
        }
        false => exit.message.clone(),
    });
    let last_error = match &workload.last_exit {
        Some(exit) if exit.is_last_error => String::new(),
        _ => join_nonempty(&[&workload.last_error, &ago(workload.last_error_at)], ", "),
    };
    let cron = workload.cron.as_ref();
    let last_run =
        cron.map(|cron| join_nonempty(&[cron.last_result(), &ago(cron.last_run_at)], ", "));
    vec![
        line("Name", workload.key()),
        line("Node", node_of(workload)),
        line("UID", &workload.uid),
        line("Source", &workload.source),
        line("Created", ago(workload.created_at)),
        line("Status", workload.status_text()),
        ("Message", vec![workload.status_message(), pull]),
        line("Next", workload.next_step(cx.io.clock.wall_ms(), scope_flag)),
        line("Schedule", cron.map(|cron| cron.describe()).unwrap_or_default()),
        line("Last run", last_run.unwrap_or_default()),
        line("Started", ago(workload.started_at)),
        line("Restarts", workload.restart_count.to_string()),
        line("Last exit", last_exit.unwrap_or_default()),
        line("Last error", last_error),
    ]
}

fn rollout_fields(workload: &Workload, spec: &Value, digest: String) -> Vec<Field> {
    let Workload { generation, observed_generation, rollout, image, .. } = workload;
    let mut summary = format!("{}, generation {generation}", rollout.phase);
    if ![0, *generation].contains(observed_generation) {
        summary += &format!("; the container is from generation {observed_generation}");
    }
    let desired_image = spec["image"].as_str().filter(|desired| desired != image);
    let mut fields = vec![line("Rollout", summary)];
    if let Some(update) = &workload.failed_update {
        fields.push(line("Failed update", &update.message));
        fields.push(("Last output", update.output.clone()));
    }
    fields.push(line("Image", image));
    fields.push(line("Digest", digest));
    fields.push(line("Desired image", desired_image.unwrap_or_default()));
    fields
}

fn update_fields(update: &Value) -> [Field; 2] {
    let poll = update["poll"].as_str().map(|period| format!("every {period}"));
    let window = update.get("window").map(|window| {
        let days: Vec<_> = window["days"].as_array().into_iter().flatten().map(plain).collect();
        let [start, end, zone] = ["start", "end", "timeZone"].map(|key| plain(&window[key]));
        join_nonempty(&[&days.join(", "), &format!("{start}-{end}"), &zone], " ")
    });
    [line("Poll", poll.unwrap_or_default()), line("Update window", window.unwrap_or_default())]
}

fn container_fields(workload: &Workload, spec: &Value) -> Vec<Field> {
    let list = |key: &str| spec[key].as_array().into_iter().flatten();
    let ports = match workload.ports.is_empty() {
        true => list("ports").map(plain).collect(),
        false => workload.ports.clone(),
    };
    let env_names = spec["env"].as_object().into_iter().flat_map(|env| env.keys());
    let cpu_limit = workload.cpu_limit.map(|cpus| text::percent(cpus * 100.0));
    let [memory, memory_limit] =
        [workload.memory_usage, workload.memory_limit].map(|bytes| bytes.map(text::bytes));
    vec![
        line("Container", workload.container_id.chars().take(12).collect::<String>()),
        line("IP address", &workload.ip_address),
        ("Ports", ports),
        ("Mounts", list("volumes").map(mount).collect()),
        line("Environment", env_names.map(String::as_str).collect::<Vec<_>>().join(", ")),
        line("CPU", usage(workload.cpu_usage.map(text::percent), cpu_limit)),
        line("Memory", usage(memory, memory_limit)),
        line("Restart", plain(&spec["restart"]["policy"])),
        line("Health", health(workload, &spec["healthCheck"])),
    ]
}

/// Formats a string or number from a manifest. Returns an empty string for other JSON types.
fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

/// Formats an item of a manifest's `volumes`, without driver options, which may hold a password.
fn mount(volume: &Value) -> String {
    let read_only = if volume["readOnly"] == true { "ro" } else { "" };
    let [short, source, target] = [volume, &volume["source"], &volume["target"]].map(plain);
    join_nonempty(&[&short, &source, &target, read_only], ":")
}

fn usage(used: Option<String>, limit: Option<String>) -> String {
    let limit = limit.map(|limit| format!("limit {limit}"));
    join_nonempty(&[&used.unwrap_or_default(), &limit.unwrap_or_default()], ", ")
}

fn health(workload: &Workload, check: &Value) -> String {
    let result = workload.health.filter(|_| !workload.is_status_unknown());
    let result = result.map(|health| health.to_string()).unwrap_or_default();
    let [interval, timeout, retries] =
        ["interval", "timeout", "retries"].map(|key| plain(&check[key]));
    let settings = match workload.has_health_check {
        true if !interval.is_empty() => {
            let noun = if check["retries"] == 1 { "retry" } else { "retries" };
            &format!("checked every {interval}, timeout {timeout}, {retries} {noun}")
        }
        false if workload.health.is_some() => "checked as the image defines",
        _ => "",
    };
    join_nonempty(&[&result, settings], ", ")
}

fn dependency(dependency: &Dependency) -> String {
    let Dependency { name, condition, met, blocked_reason, .. } = dependency;
    let summary = format!("{name} ({condition}): {}", if *met { "met" } else { "not met" });
    join_nonempty(&[&summary, blocked_reason], "; ")
}

fn recent_events(cx: &Context, workload: &Workload, events: &[Transition]) -> Vec<String> {
    // Cluster events identify a workload by its instance ID instead of its UID.
    let id = workload.cluster.as_ref().map_or(&workload.uid, |instance| &instance.id);
    let is_own = |event: &&Transition| {
        event.uid == *id && event.key == workload.key() && event.node == node_of(workload)
    };
    let own: Vec<_> = events.iter().filter(is_own).collect();
    let recent = own.iter().skip(own.len().saturating_sub(limits::DESCRIBE_EVENTS));
    let describe = |event: &&Transition| {
        // The message of an unhealthy workload already starts with "unhealthy".
        let health = event.health.filter(|it| *it != Health::Unhealthy || event.message.is_empty());
        let status = Transition { health, ..(*event).clone() }.status_text();
        let summary = format!("{:>3} ago  {status}", cx.age(event.at));
        join_nonempty(&[&summary, &event.message], ": ")
    };
    recent.map(describe).collect()
}
