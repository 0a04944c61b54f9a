//! The `--cluster`, `--node` and `--selector` options, which direct a command at a cluster.
//!
//! A coordinator serves the route `/v1/X` of a device as `/v1/cluster/X`, with the same types. A
//! command therefore builds its local path and lets its [`Scope`] translate it.

use clap::builder::NonEmptyStringValueParser as NonEmpty;

use super::client::{ApiError, workload_path};
use super::context::Context;
use super::error::{CliError, Result};
use crate::api::http::query::encode;
use crate::api::wire::{List, NameMatch, Workload};
use crate::domain::ids::NodeName;
use crate::util::feature::Feature;

// The workloads that a command addresses: those of one device, which is the default, or those of a
// cluster. This is not a doc comment, because clap would show that as help text.
#[derive(clap::Args, Clone, Default)]
pub(crate) struct Scope {
    /// Use the workloads of the cluster instead of this device's
    #[arg(long)]
    cluster: bool,
    /// With --cluster, use only the instances on this node
    #[arg(long, requires = "cluster", value_parser = NodeName::parse)]
    node: Option<NodeName>,
}

impl Scope {
    /// Returns the scope of a command that has `--cluster` but cannot select an instance.
    pub(crate) fn without_node(cluster: bool) -> Self {
        Self { cluster, node: None }
    }

    #[inline(always)]
    pub(crate) fn is_cluster(&self) -> bool {
        Feature::Cluster.is_enabled() && self.cluster
    }

    pub(crate) fn has_node(&self) -> bool {
        self.node.is_some()
    }

    /// Translates the path and query of a local API route: with `--cluster` to the route under
    /// `/v1/cluster`, and with `--node` adding that node to the query.
    pub(crate) fn path(&self, local: &str) -> String {
        let path = match self.cluster {
            true => local.replacen("/v1", "/v1/cluster", 1),
            false => local.to_owned(),
        };
        let separator = if path.contains('?') { '&' } else { '?' };
        match &self.node {
            Some(node) => format!("{path}{separator}node={node}"),
            None => path,
        }
    }

    /// Returns `" --cluster"` or an empty string, for the commands that hints suggest.
    pub(crate) fn flag(&self) -> &'static str {
        if self.cluster { " --cluster" } else { "" }
    }

    /// Converts the error of a request about a workload, with a hint that fits this scope.
    pub(crate) fn error(&self, error: ApiError) -> CliError {
        if let ApiError::Rejected(409, detail) = &error
            && let Some(matches) = detail.read::<Vec<NameMatch>>()
            && matches.iter().any(|instance| !instance.node.is_empty())
        {
            // The message says to choose one of the instances with --node.
            return CliError { hint: None, ..error.into() };
        }
        if self.cluster && matches!(error, ApiError::Rejected(503, _)) {
            let hint = "run `bargee status` and `bargee node ls` for details";
            return CliError::from(error).with_hint(hint);
        }
        if !self.cluster {
            return error.into();
        }
        error.with_not_found_hint("run `bargee ps --cluster` to list all workloads")
    }

    /// Fetches all workloads. In a cluster, each instance is a separate item.
    pub(crate) fn list(&self, cx: &mut Context) -> Result<Vec<Workload>, ApiError> {
        Ok(cx.get::<List<Workload>>(&self.path("/v1/ms"))?.items)
    }

    /// Fetches the instances of the workload with this name or UID. A local workload has one.
    pub(crate) fn instances(
        &self,
        cx: &mut Context,
        name: &str,
    ) -> Result<Vec<Workload>, ApiError> {
        if self.cluster && self.node.is_none() {
            let path = self.path(&format!("/v1/ms?name={}", encode(name)));
            return Ok(cx.get::<List<Workload>>(&path)?.items);
        }
        Ok(vec![cx.get(&self.path(&workload_path(name)))?])
    }

    /// Like [`Self::instances`], but a workload that does not exist has no instances.
    pub(crate) fn remaining_instances(&self, cx: &mut Context, uid: &str) -> Result<Vec<Workload>> {
        match self.instances(cx, uid) {
            Err(ApiError::Rejected(404, _)) => Ok(Vec::new()),
            result => Ok(result?),
        }
    }
}

// The options of a command that creates workloads, on one device or in a cluster.
#[derive(clap::Args)]
pub(crate) struct PlacementArgs {
    /// Use the cluster instead of this device
    #[arg(long)]
    cluster: bool,
    /// With --cluster, the node to run on
    #[arg(long, requires = "cluster", value_parser = NodeName::parse)]
    node: Option<NodeName>,
    /// With --cluster, a label that nodes must have, or 'pool=NAME' (repeatable)
    #[arg(long, value_name = "KEY=VALUE", requires = "cluster", conflicts_with = "node")]
    #[arg(value_delimiter = ',', value_parser = parse_selector)]
    selector: Vec<String>,
}

/// Parses one term of `--selector`.
pub(crate) fn parse_selector(text: &str) -> Result<String, &'static str> {
    match text.split_once('=') {
        Some((key, _)) if !key.is_empty() => Ok(text.to_owned()),
        _ => Err("expected KEY=VALUE"),
    }
}

impl PlacementArgs {
    pub(crate) fn scope(&self) -> Scope {
        Scope::without_node(self.cluster)
    }

    /// Translates a local API path like [`Scope::path`], and adds `--selector` to its query. The
    /// path must already have a query.
    pub(crate) fn path(&self, local: &str) -> String {
        let mut path = Scope { cluster: self.cluster, node: self.node.clone() }.path(local);
        if !self.selector.is_empty() {
            path += &format!("&selector={}", encode(&self.selector.join(",")));
        }
        path
    }
}

// The options that override `spec.rollout` in all manifests. The coordinator validates them.
#[derive(clap::Args)]
pub(crate) struct RolloutArgs {
    /// With --cluster, the nodes per batch; the last size repeats [default: 1,25%]
    #[arg(long, value_name = "SIZES", requires = "cluster", value_parser = NonEmpty::new())]
    batch: Option<String>,
    /// With --cluster, a label of the nodes that go first, or 'pool=NAME' (repeatable)
    #[arg(long, value_name = "KEY=VALUE", requires = "cluster")]
    #[arg(value_delimiter = ',', value_parser = parse_selector)]
    canary: Vec<String>,
    /// With --cluster, how long each batch must stay healthy [default: 0s]
    #[arg(long, value_name = "TIME", requires = "cluster", value_parser = NonEmpty::new())]
    soak: Option<String>,
    /// With --cluster, the number or percentage of nodes that may fail [default: 0]
    #[arg(long, value_name = "N", requires = "cluster", value_parser = NonEmpty::new())]
    max_failures: Option<String>,
    /// With --cluster, the response to a failed rollout [default: pause]
    #[arg(long, value_name = "ACTION", requires = "cluster", value_parser = ["pause", "rollback"])]
    on_failure: Option<String>,
    /// With --cluster, how long a batch may take [default: 10m]
    #[arg(long, value_name = "TIME", requires = "cluster", value_parser = NonEmpty::new())]
    progress_deadline: Option<String>,
}

impl RolloutArgs {
    /// Returns the query parameters for the options that are set, each preceded by `&`.
    pub(crate) fn query(&self) -> String {
        let canary = (!self.canary.is_empty()).then(|| self.canary.join(","));
        let options = [
            ("batch", &self.batch),
            ("canary", &canary),
            ("soak", &self.soak),
            ("maxFailures", &self.max_failures),
            ("onFailure", &self.on_failure),
            ("progressDeadline", &self.progress_deadline),
        ];
        let given = options.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        given.map(|(name, value)| format!("&{name}={}", encode(value))).collect()
    }
}
