//! Tests of the installed agent on Debian 13 or sid, with systemd and that release's engines. Each
//! test boots its own guest with `scripts/testbed.sh`.

mod compose;
mod conformance;
mod engine_versions;
mod file_owners;
mod guest;
mod limits;
mod power_cuts;
mod read_only;
mod rootless;
mod systemd;
