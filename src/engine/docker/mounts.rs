//! Converts a workload's mounts to fields of Docker's container create request, and creates the
//! volumes that need a driver or driver options.
//!
//! A mount normally goes into `HostConfig.Mounts`, with which Docker rejects a missing host path.
//! The older field `HostConfig.Binds` creates a missing host path and splits paths at colons, so it
//! is used only for options that need it: `Mounts` has no SELinux option, and Podman does not
//! translate the other options of `Mounts` reliably.

use serde_json::{Value, json};

use super::Docker;
use super::create::shared_resource_labels;
use super::transport::ApiRequest;
use crate::domain::protocol::NewContainer;
use crate::domain::runtime::EngineErrorKind::InvalidSpec;
use crate::domain::runtime::EngineResult;
use crate::domain::spec::{Mount, MountOptions, MountSource, Propagation, Relabel};

/// Sets `Mounts`, and `Binds` if a mount needs it, in the `HostConfig` of a create request.
pub(super) fn add_to_host_config(config: &mut Value, all: &[Mount], new: &NewContainer) {
    let (mut mounts, mut binds) = (Vec::new(), Vec::new());
    for mount in all {
        let source = match &mount.source {
            MountSource::Host { path, .. } => path.clone(),
            MountSource::Volume(_) => mount.volume_name(&new.volume_prefix).unwrap_or_default(),
        };
        // Use `Binds` for a mount with `create`, so that the engine creates the host path even
        // where the agent has no write permission. `Binds` cannot express a path with a colon.
        let has_colon = source.contains(':') || mount.target.contains(':');
        let prefers_binds =
            mount.options.needs_colon_syntax() || mount.options.create && !has_colon;
        if prefers_binds && mount.options.subpath.is_none() {
            binds.push(binds_entry(&source, mount));
        } else {
            mounts.push(mounts_entry(&source, mount, new));
        }
    }
    config["Mounts"] = mounts.into();
    if !binds.is_empty() {
        config["Binds"] = binds.into();
    }
}

fn binds_entry(source: &str, mount: &Mount) -> String {
    let Mount { target, read_only, options, source: _ } = mount;
    #[rustfmt::skip]
    let MountOptions {
        selinux, propagation, no_copy,
        // `Binds` always creates a missing host path, and the name is part of `source`.
        create: _, naming: _,
        // Only `Mounts` has this option.
        subpath: _,
        // See `create_driver_volumes`.
        driver: _, driver_options: _,
    } = options;
    let options = [
        Some(if *read_only { "ro" } else { "rw" }),
        selinux.map(Relabel::as_str),
        propagation.map(Propagation::as_str),
        no_copy.then_some("nocopy"),
    ];
    let options: Vec<&str> = options.into_iter().flatten().collect();
    format!("{source}:{target}:{}", options.join(","))
}

fn mounts_entry(source: &str, mount: &Mount, new: &NewContainer) -> Value {
    let mut entry = match &mount.source {
        MountSource::Host { .. } => json!({"Type": "bind", "Source": source}),
        MountSource::Volume(_) => json!({
            "Type": "volume",
            "Source": source,
            "VolumeOptions": {"Labels": shared_resource_labels(&new.labels)},
        }),
    };
    if let Some(subpath) = &mount.options.subpath {
        entry["VolumeOptions"]["Subpath"] = json!(subpath);
        entry["VolumeOptions"]["NoCopy"] = json!(mount.options.no_copy);
    }
    entry["Target"] = json!(mount.target);
    entry["ReadOnly"] = json!(mount.read_only);
    entry
}

impl Docker {
    /// Creates each missing volume of a new container that specifies a driver or driver options.
    /// Existing volumes are not changed. The engine creates all other volumes automatically when it
    /// creates the container.
    pub(super) fn create_driver_volumes(&self, new: &NewContainer) -> EngineResult<()> {
        for mount in new.manifest.spec.mounts.iter().filter(|m| m.options.has_driver_settings()) {
            let Some(name) = mount.volume_name(&new.volume_prefix) else { continue };
            if self.find_volume(&name)?.is_some() {
                continue;
            }
            let body = json!({
                "Name": name,
                "Driver": mount.options.driver.as_deref().unwrap_or("local"),
                "DriverOpts": mount.options.driver_options,
                "Labels": shared_resource_labels(&new.labels),
            });
            let request = ApiRequest::post("create volume", &name, "/volumes/create").json(body);
            self.transport.call(&request)?.check(&request, &[200, 201], &[(400, InvalidSpec)])?;
        }
        Ok(())
    }
}
