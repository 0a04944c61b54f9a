//! Programs in containers: what starts, signals and exits have to do with them.

use std::collections::BTreeMap;

use serde_json::Value;

use super::program::{End, Program, Run};
use super::world::{Container, World};

impl World {
    /// Whether the commands of a container are carried out; if not, it runs until it is told.
    fn has_programs(&self, container: &Container) -> bool {
        self.tools.contains(&container.image)
    }

    /// Whether a container has a command that can be started.
    pub fn can_run(&self, container: &Container) -> bool {
        // What it would write to volumes, it writes when it runs.
        !self.has_programs(container)
            || program(container).start(&mut self.volumes.clone()).is_some()
    }

    /// Runs the program of a container that was started just now.
    pub fn run(&mut self, container: &Container) {
        if self.has_programs(container) {
            let run = program(container).start(&mut self.volumes).unwrap_or_default();
            self.take(container, run);
        }
    }

    /// Lets the program of a container do what it does about a signal; `false`: it has none.
    pub fn signal_program(&mut self, container: &Container, signal: &str) -> bool {
        if !self.has_programs(container) {
            return false;
        }
        let run = program(container).signal(signal.trim_start_matches("SIG"), &mut self.volumes);
        self.take(container, run);
        true
    }

    fn take(&mut self, container: &Container, run: Run) {
        self.details_mut(&container.id).log.extend(run.written);
        match run.end {
            Some(End::Exit(code)) => self.exit(container, code),
            Some(End::OutOfMemory) => {
                self.details_mut(&container.id).oom_killed = true;
                self.emit(container, "oom", &[]);
                self.exit(container, 137);
            }
            None => {}
        }
    }
}

/// What was asked for when the container was made.
pub fn program(made: &Container) -> Program {
    let asked = &made.details.request;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = |value: &Value| -> Vec<String> {
        value.as_array().into_iter().flatten().map(text).collect()
    };
    let pairs = list(&asked["Env"]).into_iter();
    let env: BTreeMap<_, _> = pairs
        .filter_map(|pair| pair.split_once('=').map(|(name, value)| (name.into(), value.into())))
        .collect();
    let mounts = asked["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    let volumes = mounts.filter(|mount| mount["Type"] == "volume");
    Program {
        words: [list(&asked["Entrypoint"]), list(&asked["Cmd"])].concat(),
        env,
        directory: text(&asked["WorkingDir"]),
        user: text(&asked["User"]),
        is_limited: asked["HostConfig"]["Memory"].as_u64().is_some_and(|bytes| bytes > 0),
        mounts: volumes.map(|mount| (text(&mount["Target"]), text(&mount["Source"]))).collect(),
    }
}
