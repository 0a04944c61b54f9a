//! Programs in containers: what starts, signals and exits have to do with them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::program::{Program, RunResult, Termination};
use super::world::{Container, EngineState};

impl EngineState {
    /// Whether the commands of a container are carried out; if not, it runs until it is told.
    fn emulates_commands(&self, container: &Container) -> bool {
        self.shell_images.contains(&container.image)
    }

    /// Whether a container has a command that can be started.
    pub fn can_run(&self, container: &Container) -> bool {
        // What it would write to volumes, it writes when it runs.
        !self.emulates_commands(container)
            || program(container).start(&mut self.volumes.clone()).is_some()
    }

    /// Runs the program of a container that was started just now.
    pub fn run(&mut self, container: &Container) {
        if self.emulates_commands(container) {
            let run = program(container).start(&mut self.volumes).unwrap_or_default();
            self.apply_run_result(container, run);
        }
    }

    /// Lets the program of a container do what it does about a signal; `false`: it has none.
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

/// What was asked for when the container was made.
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
