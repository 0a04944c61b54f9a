//! Containers as the engine shows them.

use bargee::cli::table;
use serde_json::{Map, Value, json};

use super::stock::image_id;
use super::world::Container;

/// As a line of `GET /containers/json`.
pub fn listed(made: &Container) -> Value {
    json!({
        "Id": made.id, "Names": [format!("/{}", made.name)], "Image": made.image,
        "ImageID": image_id(&made.image), "Command": made.details.command().join(" "),
        "Created": 1_767_225_600,
        "Ports": [], "Labels": made.labels, "State": made.status, "Status": status(made),
        "HostConfig": {"NetworkMode": made.network},
        "NetworkSettings": {"Networks": {}}, "Mounts": mounts(made)
    })
}

/// As `GET /containers/{id}/json` has it.
pub fn inspected(made: &Container) -> Value {
    let asked = &made.details.request;
    json!({
        "Id": made.id, "Created": time(1), "Name": format!("/{}", made.name),
        "State": state(made),
        "Image": image_id(&made.image), "RestartCount": 0,
        "HostConfig": {
            "NetworkMode": made.network, "RestartPolicy": {"Name": "no"},
            "PortBindings": asked["HostConfig"]["PortBindings"],
            "Mounts": asked["HostConfig"]["Mounts"]
        },
        "Mounts": mounts(made),
        "Config": config(made),
        "NetworkSettings": {
            "Ports": made.details.published, "IPAddress": "", "Networks": networks(made)
        }
    })
}

/// As people read it.
fn status(made: &Container) -> String {
    match made.status.as_str() {
        "running" if made.details.has_check() => "Up 1 second (healthy)".to_owned(),
        "running" => "Up 1 second".to_owned(),
        "exited" => format!("Exited ({}) 1 second ago", made.exit_code),
        "created" => "Created".to_owned(),
        other => other.to_owned(),
    }
}

fn config(made: &Container) -> Value {
    let mut config =
        json!({"Image": made.image, "Labels": made.labels, "Cmd": made.details.command()});
    config["Env"] = made.details.request["Env"].clone();
    if let Some(signal) = made.details.request["StopSignal"].as_str() {
        config["StopSignal"] = signal.into();
    }
    config
}

fn state(made: &Container) -> Value {
    let running = made.pid != 0;
    let mut state = json!({
        "Status": made.status, "Running": running, "Paused": false, "Restarting": false,
        "OOMKilled": made.details.oom_killed, "Dead": false, "Pid": made.pid,
        "ExitCode": made.exit_code, "Error": made.details.error,
        "StartedAt": time(made.started), "FinishedAt": end(made.finished_ms)
    });
    if made.details.has_check() {
        // The first probe comes at once, and goes well.
        let word = if running { "healthy" } else { "unhealthy" };
        let probe = json!({
            "Start": time(made.started), "End": time(made.started), "ExitCode": 0, "Output": ""
        });
        state["Health"] = json!({"Status": word, "FailingStreak": 0, "Log": [probe]});
    }
    state
}

fn networks(made: &Container) -> Value {
    let endpoint = match made.network.as_str() {
        "host" | "none" => json!({"Aliases": null, "IPAddress": "", "GlobalIPv6Address": ""}),
        network => {
            let asked =
                &made.details.request["NetworkingConfig"]["EndpointsConfig"][network]["Aliases"];
            let mut aliases = asked.as_array().cloned().unwrap_or_default();
            aliases.push(made.id[..12].into());
            let address = if made.pid == 0 { "" } else { "10.239.0.2" };
            json!({"Aliases": aliases, "IPAddress": address, "GlobalIPv6Address": ""})
        }
    };
    Map::from_iter([(made.network.clone(), endpoint)]).into()
}

fn mounts(made: &Container) -> Value {
    let asked = made.details.request["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    let mounts = asked.map(|mount| {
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

/// Moments are numbered; each is a second of its own.
fn time(number: u64) -> String {
    if number == 0 {
        return "0001-01-01T00:00:00Z".to_owned();
    }
    let (hours, minutes, seconds) = (number / 3_600, number / 60 % 60, number % 60);
    format!("2026-01-{:02}T{:02}:{minutes:02}:{seconds:02}.5Z", 1 + hours / 24, hours % 24)
}

/// When a process ended is real: an agent looks how long ago that was.
fn end(unix_ms: u64) -> String {
    if unix_ms == 0 {
        return time(0);
    }
    table::utc(unix_ms).replace('Z', &format!(".{:03}Z", unix_ms % 1_000))
}
