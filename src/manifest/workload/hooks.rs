//! Decodes and renders `spec.hooks`.

use super::env;
use super::render::Object;
use crate::domain::spec::{Hook, Hooks};
use crate::manifest::quantity::duration;
use crate::manifest::{enums, schema, strings};
use crate::yaml::field::Field;

/// The shortest time limit for hooks, because an engine needs some time to start a command.
const MIN_TIMEOUT_MS: u64 = 1_000;

/// Decodes `spec.hooks`.
pub fn hooks(field: &Field) -> Option<Box<Hooks>> {
    let members = field.members(&schema::HOOKS)?;
    let default = Hooks::default();
    let timeout = |key, default| members.or(key, default, duration(MIN_TIMEOUT_MS));
    members.if_valid(Box::new(Hooks {
        post_start: members.or_default("postStart", list),
        post_start_timeout: timeout("postStartTimeout", default.post_start_timeout),
        pre_stop: members.or_default("preStop", list),
        pre_stop_timeout: timeout("preStopTimeout", default.pre_stop_timeout),
    }))
}

fn list(field: &Field) -> Option<Vec<Hook>> {
    field.list_of("a list of hooks such as [{command: [/init.sh]}]", |_, item| hook(item))
}

fn hook(field: &Field) -> Option<Hook> {
    let members = field.members(&schema::HOOK)?;
    let command = members.required("command", |field| match strings::entrypoint(field)? {
        words if words.is_empty() => field.reject("the command is empty; name a program"),
        words => Some(words),
    });
    members.if_valid(Hook {
        user: members.optional("user", strings::user),
        privileged: members.or("privileged", false, enums::flag),
        working_dir: members.optional("workingDir", strings::absolute),
        env: members.or_default("env", env::plain),
        command: command?,
    })
}

/// Renders `spec.hooks`, with its defaults filled in.
pub fn render(hooks: &Hooks) -> Object {
    let Hooks { post_start, post_start_timeout, pre_stop, pre_stop_timeout } = hooks;
    Object::default()
        .with("postStart", post_start.iter().map(render_hook).collect::<Vec<_>>())
        .with("postStartTimeout", post_start_timeout.to_string())
        .with("preStop", pre_stop.iter().map(render_hook).collect::<Vec<_>>())
        .with("preStopTimeout", pre_stop_timeout.to_string())
}

fn render_hook(Hook { command, user, privileged, working_dir, env }: &Hook) -> Object {
    Object::default()
        .with("command", command)
        .with("user", user)
        .with("privileged", privileged)
        .with("workingDir", working_dir)
        .with("env", env)
}
