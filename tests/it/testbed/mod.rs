//! Tests of the installed agent on Debian 13, with systemd and that release's engines. Each test
//! boots its own guest with `scripts/testbed.sh`.

mod conformance;
mod guest;
mod limits;
mod power_cuts;
mod systemd;
