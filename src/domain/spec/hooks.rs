//! Commands that run in a container after it has started and before it is stopped.

use std::collections::BTreeMap;

use crate::domain::time::Millis;
use crate::limits;

/// The `spec.hooks` section of a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hooks {
    /// The hooks that must succeed, in order, before a started container is ready.
    pub post_start: Vec<Hook>,
    /// How long all `post_start` hooks may take together.
    pub post_start_timeout: Millis,
    /// The hooks that run, in order, before the stop signal is sent.
    pub pre_stop: Vec<Hook>,
    /// How long all `pre_stop` hooks may take together.
    pub pre_stop_timeout: Millis,
}

/// One command of a [`HookPhase`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hook {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The `USER[:GROUP]` to run as. `None` uses the container's user.
    pub user: Option<String>,
    /// If true, the command gets all capabilities.
    pub privileged: bool,
    /// The directory to run in. `None` uses the container's working directory.
    pub working_dir: Option<String>,
    /// Environment variables that are added to the container's, or replace them.
    pub env: BTreeMap<String, String>,
}

/// When a hook runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HookPhase {
    /// After each start of the container.
    PostStart,
    /// Before the stop signal.
    PreStop,
}

impl HookPhase {
    /// Returns the phase's key in a manifest.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::PostStart => "postStart",
            Self::PreStop => "preStop",
        }
    }
}

impl Default for Hooks {
    fn default() -> Self {
        Self {
            post_start: Vec::new(),
            post_start_timeout: Millis(limits::POST_START_TIMEOUT_MS),
            pre_stop: Vec::new(),
            pre_stop_timeout: Millis(limits::PRE_STOP_TIMEOUT_MS),
        }
    }
}

impl super::Spec {
    /// Returns the hooks of `phase`, in order.
    pub fn hooks_of(&self, phase: HookPhase) -> &[Hook] {
        match (&self.hooks, phase) {
            (None, _) => &[],
            (Some(hooks), HookPhase::PostStart) => &hooks.post_start,
            (Some(hooks), HookPhase::PreStop) => &hooks.pre_stop,
        }
    }
}
