//! Crash recovery tests: the agent is killed at every point of each operation, and the next agent
//! must converge. The fake engine runs inside the test process, so it outlives the agent.

mod corrupt_journal;
mod database;
mod helpers;
mod journal_required;
mod late_create;
mod list_fails;
mod matrix;
mod oracle;
mod power_cut;
mod power_cut_model;
mod scenarios;
mod slow_disk;
