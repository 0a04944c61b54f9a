//! Renders the fake engine's containers as Docker API JSON.

use bargee::util::rfc3339;
use serde_json::{Map, Value, json};

use super::engine_state::Container;
use super::inventory::image_id;

/// Returns the container as an item of `GET /containers/json`.
pub fn list_item(container: &Container) -> Value {
    json!({
        "Id": container.id, "Names": [format!("/{}", container.name)], "Image": container.image,
        "ImageID": image_id(&container.image), "Command": container.details.command().join(" "),
        "Created": 1_767_225_600,
        "Ports": [], "Labels": container.labels, "State": container.status,
        "Status": status(container),
        "HostConfig": {"NetworkMode": container.network},
        "NetworkSettings": {"Networks": {}}, "Mounts": mounts(container)
    })
}

/// Returns the container as the body of `GET /containers/{id}/json`.
pub fn inspect_body(container: &Container) -> Value {
    let requested = &container.details.request;
    json!({
        "Id": container.id, "Created": logical_timestamp(1), "Name": format!("/{}", container.name),
        "State": state(container),
        "Image": image_id(&container.image), "RestartCount": 0,
        "HostConfig": {
            "NetworkMode": container.network, "RestartPolicy": {"Name": "no"},
            "PortBindings": requested["HostConfig"]["PortBindings"],
            "Mounts": requested["HostConfig"]["Mounts"]
        },
        "Mounts": mounts(container),
        "Config": config(container),
        "NetworkSettings": {
            "Ports": container.details.published, "IPAddress": "", "Networks": networks(container)
        }
    })
}

/// Returns Docker's human-readable status text, such as `Up 2 hours`. The fake engine has no
/// real clock, so it reports an uptime that is too long to suggest a restart.
fn status(container: &Container) -> String {
    match container.status.as_str() {
        "running" if container.details.has_health_check() => "Up 2 hours (healthy)".to_owned(),
        "running" => "Up 2 hours".to_owned(),
        "exited" => format!("Exited ({}) 1 second ago", container.exit_code),
        "created" => "Created".to_owned(),
        other => other.to_owned(),
    }
}

fn config(container: &Container) -> Value {
    let mut config = json!({
        "Image": container.image, "Labels": container.labels, "Cmd": container.details.command()
    });
    config["Env"] = container.details.request["Env"].clone();
    if let Some(signal) = container.details.request["StopSignal"].as_str() {
        config["StopSignal"] = signal.into();
    }
    config
}

fn state(container: &Container) -> Value {
    let running = container.pid != 0;
    let mut state = json!({
        "Status": container.status, "Running": running, "Paused": false, "Restarting": false,
        "OOMKilled": container.details.oom_killed, "Dead": false, "Pid": container.pid,
        "ExitCode": container.exit_code, "Error": container.details.error,
        "StartedAt": logical_timestamp(container.started),
        "FinishedAt": exit_timestamp(container.finished_ms)
    });
    if container.details.has_health_check() {
        // In the fake engine, the first health probe runs immediately and succeeds.
        let health = if running { "healthy" } else { "unhealthy" };
        let probe = json!({
            "Start": logical_timestamp(container.started),
            "End": logical_timestamp(container.started), "ExitCode": 0, "Output": ""
        });
        state["Health"] = json!({"Status": health, "FailingStreak": 0, "Log": [probe]});
    }
    state
}

fn networks(container: &Container) -> Value {
    let endpoint = match container.network.as_str() {
        "host" | "none" => json!({"Aliases": null, "IPAddress": "", "GlobalIPv6Address": ""}),
        network => {
            let requested = &container.details.request["NetworkingConfig"]["EndpointsConfig"]
                [network]["Aliases"];
            let mut aliases = requested.as_array().cloned().unwrap_or_default();
            aliases.push(container.id[..12].into());
            let address = if container.pid == 0 { "" } else { "10.239.0.2" };
            json!({"Aliases": aliases, "IPAddress": address, "GlobalIPv6Address": ""})
        }
    };
    Map::from_iter([(container.network.clone(), endpoint)]).into()
}

fn mounts(container: &Container) -> Value {
    let requested =
        container.details.request["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    let mounts = requested.map(|mount| {
        let is_volume = mount["Type"] == "volume";
        let mut line = json!({
            "Type": mount["Type"], "Source": mount["Source"],
            "Destination": mount["Target"], "RW": mount["ReadOnly"] != true
        });
        if is_volume {
            line["Name"] = mount["Source"].clone();
        }
        line
    });
    mounts.collect::<Vec<_>>().into()
}

/// Formats a logical time as an RFC 3339 timestamp, with one second per tick. 0 becomes Docker's
/// zero time.
fn logical_timestamp(number: u64) -> String {
    if number == 0 {
        return "0001-01-01T00:00:00Z".to_owned();
    }
    let (hours, minutes, seconds) = (number / 3_600, number / 60 % 60, number % 60);
    format!("2026-01-{:02}T{:02}:{minutes:02}:{seconds:02}.5Z", 1 + hours / 24, hours % 24)
}

/// Formats a container's exit time. It is real wall-clock time, because the agent checks how long
/// ago the exit was.
fn exit_timestamp(unix_ms: u64) -> String {
    if unix_ms == 0 {
        return logical_timestamp(0);
    }
    rfc3339::utc(unix_ms).replace('Z', &format!(".{:03}Z", unix_ms % 1_000))
}
