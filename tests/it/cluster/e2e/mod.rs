//! End-to-end tests of cluster mode, with real agents, a real cluster store and a real engine.
//!
//! `BARGEE_TEST_STORE` selects `sqlite` (the default), `etcd` or `redis`. The tests shorten the
//! cluster's lease TTLs and retry intervals unless `BARGEE_TEST_REAL_TIME` is set.

mod alerts;
mod backups;
mod commands;
mod coordinators;
mod cron;
mod dependencies;
pub mod harness;
mod identity;
mod links;
mod networks;
mod nodes;
mod partition;
mod releases;
mod replicas;
mod rollouts;
mod secrets;
mod setup;
mod store_faults;
mod streams;
mod tags;
