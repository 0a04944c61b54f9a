//! Implements `bargee token`, which manages the tokens for API access over TCP.

use crate::api::wire::{ApiTokenInfo, List, Token};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::global::parse_duration;
use crate::domain::cluster::api_token::TokenRole;
use crate::domain::ids::DnsLabel;
use crate::domain::time::Millis;
use crate::util::rfc3339;

const PATH: &str = "/v1/cluster/api-tokens";

const CREATE_HELP: &str = "\
The token works on every coordinator of the cluster, and is shown only once. Its holder runs \
'bargee login ADDRESS' and pastes it.

Roles:
  admin       everything
  operator    the cluster's workloads, rollouts, secrets and registries, with logs and exec
  read-only   status, events and metrics

Examples:
  bargee token create alice --role operator
  bargee token create support --role read-only --ttl 8h";

const ROTATE_HELP: &str = "\
The new token replaces all tokens in the token file. The old tokens stop working immediately, and \
their open streams are closed. Named tokens are not affected.";

/// Manage tokens for API access over TCP (api.listen)
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create and print a named token for a cluster
    #[command(after_help = CREATE_HELP)]
    Create {
        /// Name of the person or program that uses the token
        #[arg(value_parser = DnsLabel::parse)]
        name: DnsLabel,
        /// Role of the token: admin, operator or read-only
        #[arg(long, value_parser = parse_role)]
        role: TokenRole,
        /// How long the token is valid [default: 90d]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        ttl: Option<Millis>,
    },
    /// List the cluster's named tokens
    Ls,
    /// Remove named tokens, and end their streams and dashboard sessions
    Rm {
        /// Token names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Replace the tokens in one of the agent's token files, and print the new one
    #[command(after_help = ROTATE_HELP)]
    Rotate {
        /// Rotate the monitoring token (api.readTokenFile) instead of api.tokenFile
        #[arg(long)]
        read_only: bool,
    },
}

fn parse_role(text: &str) -> Result<TokenRole, String> {
    TokenRole::parse(text).ok_or_else(|| format!("expected {}", TokenRole::NAMES))
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let path = match self {
            Self::Create { name, role, ttl } => {
                let ttl = ttl.map(|ttl| format!("&ttl={}", ttl.to_compact_string()));
                format!("{PATH}/{name}?role={role}{}", ttl.unwrap_or_default())
            }
            Self::Rotate { read_only } => format!("/v1/system/token:rotate?readOnly={read_only}"),
            Self::Ls => return list(cx),
            Self::Rm { names } => {
                return cx.delete_each(PATH, &names, "run `bargee token ls` to list tokens");
            }
        };
        let new: Token = cx.post(&path, b"")?;
        cx.print_data_or(&new, &new.token)
    }
}

fn list(cx: &mut Context) -> Result {
    let tokens: List<ApiTokenInfo> = cx.get(PATH)?;
    if cx.format.is_structured() {
        return cx.print_data(&tokens);
    }
    let rows = tokens.items.into_iter().map(|token| {
        let status = if token.expired { "Expired" } else { "Valid" }.to_owned();
        let [created, expires] = [token.created_at, token.expires_at].map(rfc3339::utc);
        [token.name, token.role, status, created, expires]
    });
    cx.print_table(["NAME", "ROLE", "STATUS", "CREATED", "EXPIRES"], rows.collect())
}
