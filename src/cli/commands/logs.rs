//! Implements `bargee logs`, which shows the logs of workloads.

use std::io::{ErrorKind, Read};

use crate::api::http::query::encode;
use crate::cli::application::ApplicationArg;
use crate::cli::client::{Request, stream_error, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::domain::time::Millis;
use crate::limits;
use crate::util::duration::parse_ms;
use crate::util::rfc3339;

const HELP: &str = "\
With --follow, the output continues across restarts and updates until the workload is stopped, \
finishes or is removed. Lines like '[bargee: ...]' mark a new container or a possible gap.

With several names or none, each line starts with its workload's name. Without a name, the \
command shows --application, or else the Compose project in the current directory.

Examples:
  bargee logs web --tail 100
  bargee logs -f --since 10m shop/web
  bargee logs --previous web
  bargee logs -f --application shop
  bargee logs --cluster --node gateway-7 web";

/// Show the logs of workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Workload names or UIDs
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    application: ApplicationArg,
    /// Keep printing new output
    #[arg(short, long)]
    follow: bool,
    /// Show the output of the last run that has ended, such as the one before a crash
    #[arg(short, long, conflicts_with = "follow")]
    previous: bool,
    /// Number of lines to show from the end of the log
    #[arg(short = 'n', long, value_name = "LINES", default_value = "all")]
    #[arg(value_parser = parse_tail)]
    tail: Tail,
    /// Show logs since a relative time (10m) or a timestamp (2026-11-30T12:00:00Z)
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<Since>,
    /// Prefix each line with its timestamp
    #[arg(short, long)]
    timestamps: bool,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Clone, Copy)]
enum Tail {
    All,
    Lines(u64),
}

#[derive(Clone, Copy)]
pub(super) enum Since {
    Ago(Millis),
    UnixMs(u64),
}

fn parse_tail(text: &str) -> Result<Tail, &'static str> {
    match text {
        "all" => Ok(Tail::All),
        _ => text.parse().map(Tail::Lines).map_err(|_| "expected a number or 'all'"),
    }
}

pub(super) fn parse_since(text: &str) -> Result<Since, &'static str> {
    parse_ms(text)
        .map(|ms| Since::Ago(Millis(ms)))
        .or_else(|| rfc3339::unix_ns(text).map(|ns| Since::UnixMs(ns / 1_000_000)))
        .ok_or("expected a duration such as 10m, or a timestamp such as 2026-11-30T12:00:00Z")
}

impl Args {
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        match self.names.len() {
            1 => Ok(()),
            _ if self.previous => Err("'--previous' requires exactly one NAME"),
            _ if self.scope.is_cluster() => Err("'--cluster' requires exactly one NAME"),
            _ => Ok(()),
        }
    }

    /// Returns the API request path for the log of one workload, or the combined logs of several.
    fn path(&self, cx: &mut Context) -> Result<String> {
        let application = self.application.clone().or_current_project(cx.io, &self.names)?;
        let names: Vec<_> = self.names.iter().map(|name| application.qualify(name)).collect();
        let mut names = match &*names {
            [name] if self.previous || self.scope.is_cluster() => {
                vec![project::resolve_one(cx, &self.scope, name)?]
            }
            names => project::resolve(cx, &self.scope, names)?,
        };
        if application.name().is_some() {
            let mut workloads = self.scope.list(cx)?;
            application.retain(&mut workloads)?;
            if names.is_empty() {
                names.extend(workloads.into_iter().map(|workload| workload.uid));
            }
        }
        Ok(match &*names {
            [name] if !self.names.is_empty() => format!("{}/logs", workload_path(name)),
            names => format!("/v1/logs/{}", encode(&names.join(","))),
        })
    }

    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let mut path = self.path(cx)?;
        let Self { follow, previous, tail, since, timestamps, scope, .. } = self;
        path += &format!("?follow={follow}&timestamps={timestamps}");
        // Send `previous` only if it is set, because older agents reject unknown query parameters.
        if previous {
            path += "&previous=true";
        }
        if let Tail::Lines(lines) = tail {
            path += &format!("&tail={lines}");
        }
        if let Some(since) = since {
            let unix_ms = match since {
                Since::Ago(duration) => cx.io.clock.wall_ms().saturating_sub(duration.0),
                Since::UnixMs(unix_ms) => unix_ms,
            };
            path += &format!("&since={unix_ms}");
        }
        copy(cx, &scope, &path)
    }
}

/// Copies the log at the API route `path` to stdout.
pub(super) fn copy(cx: &mut Context, scope: &Scope, path: &str) -> Result {
    // Copy the log to stdout without `io::copy`, because each chunk must be flushed, and read
    // errors must be reported differently from write errors.
    let mut log = cx.stream(Request::Get(&scope.path(path))).map_err(|error| scope.error(error))?;
    let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match log.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => {
                cx.io.stdout.write_all(&buffer[..length])?;
                cx.io.stdout.flush()?;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if scope.is_cluster() && error.kind() == ErrorKind::UnexpectedEof => {
                let text = "failed to read the log: the connection to the node ended";
                let hint = "run `bargee node ls` to check the node, then repeat the command";
                return Err(CliError::failed(text).with_hint(hint));
            }
            Err(error) => return Err(stream_error("the log", &error)),
        }
    }
}
