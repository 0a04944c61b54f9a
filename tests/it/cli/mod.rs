//! CLI tests. Commands run in-process against the real API server with a fake backend.

mod application;
mod catalog;
mod cluster;
mod config;
mod delete;
mod dependencies;
mod deploy;
mod describe;
mod events;
mod exec;
mod history;
mod images;
mod input;
mod journal;
mod lifecycle;
mod logs;
mod provision;
mod ps;
mod quiesce;
mod recovery;
mod remote;
mod run;
mod set;
mod status;
pub mod terminal;
mod ui;
mod usage;
