//! The whole program on a real engine: what it promises, one test a promise.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod adopting;
mod alike;
mod arm;
mod booting;
mod changing;
mod choosing;
mod commanding;
mod crashing;
mod damage;
mod depending;
mod directory;
mod draining;
mod engine_down;
mod following;
mod gone;
mod health;
mod idle;
mod limiting;
mod making;
mod many;
mod orphans;
mod podman;
mod pulling;
mod quiescing;
mod rebuilding;
mod replaced;
mod resources;
mod rest;
mod restarting;
mod returning;
mod running;
mod schema;
mod slow;
mod stock;
mod stopping;
mod stores;
mod storm;
#[path = "../support/mod.rs"]
mod support;
mod surroundings;
mod typing;
mod updating;
