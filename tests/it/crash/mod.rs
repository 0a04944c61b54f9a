//! Crash recovery tests: the agent is killed at every point of each operation, and the next agent
//! must converge. The fake engine runs inside the test process, so it outlives the agent.

mod blind;
mod database;
mod durable;
mod handlers;
mod judging;
mod kit;
mod late;
mod matrix;
mod scenarios;
mod slow;
mod sync;
mod ugly;
