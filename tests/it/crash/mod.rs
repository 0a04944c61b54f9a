//! The agent dies at every point of everything that it does, and the next one finds all in order.
//! The engine is scripted and lives in the process of the tests, so that it outlives the agent.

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
