//! Runs a container's emulated program when the container is started or signaled, and records its
//! output and exit.

use std::collections::BTreeMap;

use serde_json::Value;

use super::engine_state::{Container, EngineState};
use super::program::{Program, RunResult, Termination};

impl EngineState {
    /// Returns true if the fake engine emulates shell commands for the container's image. Other
    /// containers simply run until a signal or the test stops them.
    fn emulates_commands(&self, container: &Container) -> bool {
        self.shell_images.contains(&container.image)
    }

    /// Returns true if the container's command can be started.
    pub fn can_run(&self, container: &Container) -> bool {
        // Use a copy of the volumes, so that trying out the container's command does not write to
        // them.
        !self.emulates_commands(container)
            || program(container).start(&mut self.volumes.clone()).is_some()
    }

    /// Runs the emulated program of a container that has just been started.
    pub fn run(&mut self, container: &Container) {
        if self.emulates_commands(container) {
            let run = program(container).start(&mut self.volumes).unwrap_or_default();
            self.apply_run_result(container, run);
        }
    }

    /// Delivers a signal to the container's emulated program. Returns false if the container has no
    /// such program.
    pub fn signal_program(&mut self, container: &Container, signal: &str) -> bool {
        if !self.emulates_commands(container) {
            return false;
        }
        let run = program(container).signal(signal.trim_start_matches("SIG"), &mut self.volumes);
        self.apply_run_result(container, run);
        true
    }

    fn apply_run_result(&mut self, container: &Container, run: RunResult) {
        self.details_mut(&container.id).log.extend(run.written);
        match run.end {
            Some(Termination::Exit(code)) => self.exit(container, code),
            Some(Termination::OutOfMemory) => {
                self.details_mut(&container.id).oom_killed = true;
                self.emit(container, "oom", &[]);
                self.exit(container, 137);
            }
            None => {}
        }
    }
}

/// Builds the emulated program from the container's create request.
pub fn program(container: &Container) -> Program {
    let create_request = &container.details.request;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = |value: &Value| -> Vec<String> {
        value.as_array().into_iter().flatten().map(text).collect()
    };
    let pairs = list(&create_request["Env"]).into_iter();
    let env: BTreeMap<_, _> = pairs
        .filter_map(|pair| pair.split_once('=').map(|(name, value)| (name.into(), value.into())))
        .collect();
    let mounts = create_request["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    let volumes = mounts.filter(|mount| mount["Type"] == "volume");
    Program {
        args: [list(&create_request["Entrypoint"]), list(&create_request["Cmd"])].concat(),
        env,
        directory: text(&create_request["WorkingDir"]),
        user: text(&create_request["User"]),
        has_memory_limit: create_request["HostConfig"]["Memory"]
            .as_u64()
            .is_some_and(|bytes| bytes > 0),
        mounts: volumes.map(|mount| (text(&mount["Target"]), text(&mount["Source"]))).collect(),
    }
}
