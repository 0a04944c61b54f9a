//! Implements `bargee node token`, which manages the tokens with which devices join a cluster.

use std::io;

use crate::api::wire::{CreatedJoinToken, JoinTokenBody, JoinTokenInfo, List};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::domain::cluster::membership::{JoinToken, token_id};
use crate::domain::ids::{DnsLabel, NodeName};
use crate::domain::time::Millis;
use crate::util::rfc3339;

const PATH: &str = "/v1/cluster/tokens";

const CREATE_HELP: &str = "\
Run 'bargee join TOKEN' on the device. The token is shown only once. Anyone who has it can add a \
node, which receives the workloads that its labels select, with their secrets. Use --approve if \
the token is part of a disk image.

Examples:
  bargee node token create --label site=oslo
  bargee node token create --name gateway-7
  bargee node token create --uses 500 --ttl 90d --approve";

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create and print a join token
    #[command(after_help = CREATE_HELP)]
    Create(Options),
    /// List the join tokens
    Ls,
    /// Remove join tokens
    #[command(after_help = "The nodes that have joined with a token stay in the cluster.")]
    Rm {
        /// Token IDs, or the tokens themselves
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long the token is valid
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
    ttl: Millis,
    /// How many nodes may join with the token
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    uses: u32,
    /// Give the node this name; required if it already has settings or is named in a placement
    #[arg(long, value_parser = NodeName::parse)]
    name: Option<NodeName>,
    /// Give the nodes this label; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Put the nodes in this pool
    #[arg(long, value_parser = DnsLabel::parse)]
    pool: Option<DnsLabel>,
    /// Let the nodes receive nothing until 'bargee node approve'
    #[arg(long)]
    approve: bool,
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

impl Command {
    pub(super) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Create(options) => create(cx, options),
            Self::Ls => list(cx),
            Self::Rm { ids } => {
                let id = |text: String| match text.parse::<JoinToken>() {
                    Ok(token) => token_id(&token.secret).to_string(),
                    Err(_) => text,
                };
                let ids: Vec<_> = ids.into_iter().map(id).collect();
                cx.delete_each(PATH, &ids, "run `bargee node token ls` to list join tokens")
            }
        }
    }
}

fn create(cx: &mut Context, options: Options) -> Result {
    let body = JoinTokenBody {
        ttl: Some(options.ttl.to_string()),
        uses: Some(options.uses),
        name: options.name.map(|name| name.to_string()),
        labels: options.labels.into_iter().collect(),
        pool: options.pool.map(|pool| pool.to_string()),
        approve: options.approve,
    };
    let body = serde_json::to_vec(&body).map_err(io::Error::from)?;
    let created: CreatedJoinToken = cx.post(PATH, &body)?;
    cx.print_data_or(&created, &created.token)
}

fn list(cx: &mut Context) -> Result {
    let tokens: List<JoinTokenInfo> = cx.get(PATH)?;
    if cx.format.is_structured() {
        return cx.print_data(&tokens);
    }
    let header = ["ID", "STATUS", "EXPIRES", "USES LEFT", "APPROVAL", "NAME", "POOL", "LABELS"];
    cx.print_table(header, tokens.items.into_iter().map(row).collect())
}

fn row(token: JoinTokenInfo) -> [String; 8] {
    let JoinTokenInfo { id, state, expires_at, uses_left, name, labels, pool, approve } = token;
    let expires = rfc3339::utc(expires_at);
    let approval = if approve { "required" } else { "" }.to_owned();
    let labels: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    [id, state.to_string(), expires, uses_left.to_string(), approval, name, pool, labels.join(",")]
}
