//! The libFuzzer entry point, built and run by `scripts/fuzz.sh`.
//!
//! `FUZZ_TARGET` selects a function of `targets.rs`. `FUZZ_FILE` is the scratch file of the
//! `config` target.
#![no_main]
#![allow(clippy::unwrap_used, reason = "a target fails by panicking")]

mod targets;

use std::env;
use std::path::Path;
use std::sync::OnceLock;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    static TARGET: OnceLock<String> = OnceLock::new();
    match TARGET.get_or_init(|| env::var("FUZZ_TARGET").unwrap()).as_str() {
        "manifest" => targets::manifest(bytes),
        "compose" => targets::compose(bytes),
        "iofog" => targets::iofog(bytes),
        "config" => targets::config(bytes, Path::new(&env::var_os("FUZZ_FILE").unwrap())),
        "http" => targets::http(bytes),
        "docker" => targets::docker(bytes),
        "cri-log" => targets::cri_log(bytes),
        "iofog-sync" => targets::iofog_sync(bytes),
        "node-message" => targets::node_message(bytes),
        "delta" => targets::delta(bytes),
        other => panic!("unknown fuzz target {other}"),
    }
});
