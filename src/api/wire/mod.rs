//! The JSON request and response types of the API, shared by the agent and the CLI.
//!
//! Fields that are empty, unknown, or zero by default are omitted rather than guessed.

mod common;
pub mod config;
mod debug;
mod deploy;
mod error;
mod event;
mod exec;
mod inventory;
mod journal;
mod node;
mod output;
mod system;
mod task;
mod workload;

pub use common::{Done, List};
pub use config::Settings;
pub use debug::{Stack, Stacks};
pub use deploy::{Applied, AppliedItem, AppliedRegistry, ApplyBody, ApplyFile};
pub use error::{ErrorBody, ErrorDetail, Match, Problem};
pub use event::Transition;
pub use exec::{ExecBody, ExecControl, ExecEnd, Session};
pub use inventory::{Image, Pruned, Volume};
pub use journal::Entry;
pub use node::{NodeResources, NodeUsage, NodeWorkload};
pub use output::OutputEvent;
pub use system::{
    Condition, Engine, Health, JournalCounts, Manifests, Queue, Quiesced, Recovering, Registry,
    Status, Token, Version,
};
pub use task::{Accepted, Task};
pub use workload::{Dependency, FailedUpdate, PullProgress, Workload};
