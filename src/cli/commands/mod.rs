//! The CLI commands, one module each, with the command's arguments, help text and `run` method. Doc
//! comments on clap types are the help text. Commands do not import each other.

pub(crate) mod adopt;
pub(crate) mod agent;
pub(crate) mod catalog;
pub(crate) mod cluster;
pub(crate) mod completion;
pub(crate) mod config;
pub(crate) mod confirm;
pub(crate) mod controlplane;
pub(crate) mod debug;
pub(crate) mod deploy;
pub(crate) mod describe;
pub(crate) mod diff;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod graph;
pub(crate) mod history;
pub(crate) mod image;
pub(crate) mod inspect;
pub(crate) mod journal;
pub(crate) mod lifecycle;
pub(crate) mod logs;
pub(crate) mod node;
pub(crate) mod pool;
pub(crate) mod provision;
pub(crate) mod ps;
pub(crate) mod quiesce;
pub(crate) mod registry;
pub(crate) mod run;
pub(crate) mod set;
pub(crate) mod stats;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod validate;
pub(crate) mod version;
pub(crate) mod volume;
