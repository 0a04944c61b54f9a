//! Sends changes of settings to the nodes that a command names, or that its `--selector` matches.

use std::collections::BTreeMap;
use std::io;

use crate::api::http::query::encode;
use crate::api::wire::{ClusterNode, NodePatch, NodesChanged};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::output::changes::describe_instances;
use crate::cli::scope::parse_selector;
use crate::domain::ids::NodeName;

pub(super) const LABEL_USAGE: &str =
    "bargee node label [OPTIONS] <NODE|--selector <KEY=VALUE>> <LABEL>...";

pub(super) const LABEL_HELP: &str = "\
Instances are added to and removed from a node as its labels start and stop matching their \
selectors.

Examples:
  bargee node label gateway-7 tier=edge canary-
  bargee node label --selector site=oslo region=north
  bargee node label --create gateway-8 site=oslo";

pub(super) const ENV_HELP: &str = "\
A manifest refers to a value as in 'env: {STORE_ID: {nodeEnv: STORE_ID}}'. A changed value updates \
the node's workloads at once. Every API client can read the values, so use 'bargee secret' for \
passwords.

Examples:
  bargee node env gateway-7 STORE_ID=17 OLD_KEY-
  bargee node env gateway-7";

pub(super) const NOT_FOUND_HINT: &str = "run `bargee node ls` to list nodes";

const CREATE_HINT: &str =
    "run `bargee node ls` to list nodes, or use --create to prepare a node that has not joined yet";

#[derive(clap::Args)]
pub(crate) struct SelectorArg {
    /// Use the nodes that have this label, or 'pool=NAME' (repeatable)
    #[arg(short = 'l', long, value_name = "KEY=VALUE")]
    #[arg(value_delimiter = ',', value_parser = parse_selector)]
    selector: Vec<String>,
}

impl SelectorArg {
    /// Returns the query for the selector, or an empty string if there is none.
    pub(super) fn query(&self) -> String {
        match self.selector.is_empty() {
            true => String::new(),
            false => format!("?selector={}", encode(&self.selector.join(","))),
        }
    }

    fn path(&self) -> String {
        format!("/v1/cluster/nodes:set{}", self.query())
    }
}

#[derive(clap::Args)]
pub(crate) struct Targets {
    /// Node names
    #[arg(value_name = "NODE", value_parser = NodeName::parse)]
    #[arg(required_unless_present = "selector", conflicts_with = "selector")]
    names: Vec<NodeName>,
    #[command(flatten)]
    selector: SelectorArg,
}

impl Targets {
    pub(super) fn send(&self, cx: &mut Context, patch: &NodePatch) -> Result {
        if self.names.is_empty() {
            return post(cx, &self.selector.path(), patch, NOT_FOUND_HINT);
        }
        let body = serde_json::to_vec(patch).map_err(io::Error::from)?;
        cx.send_each(&self.names, NOT_FOUND_HINT, |cx, node| {
            cx.post(&format!("{}/set", node_path(node)), &body)
        })
    }
}

#[derive(clap::Args)]
pub(crate) struct EditFlags {
    #[command(flatten)]
    selector: SelectorArg,
    /// Create the node if it has not joined yet
    #[arg(long, conflicts_with = "selector")]
    create: bool,
    /// Allow the removal of more than a quarter of a workload's instances
    #[arg(long)]
    allow_removal: bool,
}

impl EditFlags {
    /// Sends `patch` to `node`, or without one to the selected nodes.
    pub(super) fn send(
        &self,
        cx: &mut Context,
        node: Option<&NodeName>,
        patch: NodePatch,
    ) -> Result {
        let patch = NodePatch { create: self.create, allow_removal: self.allow_removal, ..patch };
        match node {
            Some(node) => post(cx, &format!("{}/set", node_path(node)), &patch, CREATE_HINT),
            None => post(cx, &self.selector.path(), &patch, NOT_FOUND_HINT),
        }
    }
}

pub(super) fn node_path(node: &NodeName) -> String {
    format!("/v1/cluster/nodes/{node}")
}

fn post(cx: &mut Context, path: &str, patch: &NodePatch, not_found_hint: &str) -> Result {
    let body = serde_json::to_vec(patch).map_err(io::Error::from)?;
    let done: NodesChanged =
        cx.post(path, &body).map_err(|error| error.with_not_found_hint(not_found_hint))?;
    cx.print_data_or(&done, &done.message)?;
    let mut lines = done.instances.iter().map(|counts| describe_instances(counts, false));
    lines.try_for_each(|line| cx.print_unless_structured(&line))
}

type Label = (String, Option<String>);

#[derive(clap::Args)]
pub(crate) struct LabelArgs {
    /// Node name, unless --selector is given
    #[arg(value_name = "NODE")]
    first: String,
    /// KEY=VALUE sets a label, and KEY- removes it
    #[arg(value_name = "LABEL", required_unless_present = "selector", value_parser = parse_label)]
    labels: Vec<Label>,
    #[command(flatten)]
    flags: EditFlags,
}

fn parse_label(text: &str) -> Result<Label, &'static str> {
    match (text.split_once('='), text.strip_suffix('-')) {
        (Some((key, value)), _) => Ok((key.to_owned(), Some(value.to_owned()))),
        (None, Some(key)) => Ok((key.to_owned(), None)),
        (None, None) => Err("expected KEY=VALUE or KEY-"),
    }
}

impl LabelArgs {
    pub(super) fn run(self, cx: &mut Context) -> Result {
        let Self { first, labels: rest, flags } = self;
        let invalid = |what: &str, rule: &dyn std::fmt::Display| {
            CliError::new(Exit::Usage, format!("invalid {what} '{first}': {rule}"))
        };
        let (mut node, mut labels) = (None, BTreeMap::new());
        if flags.selector.selector.is_empty() {
            node = Some(NodeName::parse(&first).map_err(|rule| invalid("node name", &rule))?);
        } else {
            labels.extend([parse_label(&first).map_err(|rule| invalid("label", &rule))?]);
        }
        labels.extend(rest);
        flags.send(cx, node.as_ref(), NodePatch { labels, ..NodePatch::default() })
    }
}

#[derive(clap::Args)]
pub(crate) struct EnvArgs {
    /// Node name
    #[arg(value_parser = NodeName::parse)]
    node: NodeName,
    /// KEY=VALUE sets a value, and KEY- removes it [default: list the values]
    #[arg(value_name = "VALUE", value_parser = parse_label)]
    values: Vec<Label>,
    /// Create the node if it has not joined yet
    #[arg(long, requires = "values")]
    create: bool,
}

impl EnvArgs {
    pub(super) fn run(self, cx: &mut Context) -> Result {
        let (Self { values, create, .. }, path) = (&self, node_path(&self.node));
        if !values.is_empty() {
            let env = values.iter().cloned().collect();
            let patch = NodePatch { env, create: *create, ..NodePatch::default() };
            return post(cx, &format!("{path}/set"), &patch, CREATE_HINT);
        }
        let node: ClusterNode =
            cx.get(&path).map_err(|error| error.with_not_found_hint(NOT_FOUND_HINT))?;
        if cx.format.is_structured() {
            return cx.print_data(&node.env);
        }
        let mut lines = node.env.iter().map(|(key, value)| format!("{key}={value}"));
        lines.try_for_each(|line| cx.print_unless_structured(&line))
    }
}
