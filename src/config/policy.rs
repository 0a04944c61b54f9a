//! The `policy` section, which limits the access of workloads to the host.

use std::fmt::Display;
use std::path::Path;

use super::values::{list, or_none};
use super::{ConfigBuilder, Entry, Setting};
use crate::domain::spec::policy::{
    AllowedPath, DevicePolicy, HOST_NAMESPACES, RUNTIME_PREFIX, Rule, is_plain,
};
use crate::util::text::must_be;
use crate::yaml::field::Field;

/// The prefix of the keys that the configuration file may give as a list.
pub(super) const LIST_KEY_PREFIX: &str = "policy.allowed";

/// The value of a list that allows everything.
const ANY: &str = "any";

/// The `policy` section of the configuration. See [`DevicePolicy`] for its settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolicyConfig {
    privileged: Setting<bool>,
    host_namespaces: Setting<Option<Vec<String>>>,
    capabilities: Setting<Option<Vec<String>>>,
    devices: Setting<Option<Vec<String>>>,
    host_paths: Setting<Option<Vec<AllowedPath>>>,
}

impl PolicyConfig {
    /// Returns the policy that the settings describe.
    pub fn to_policy(&self) -> DevicePolicy {
        DevicePolicy {
            forbids_privileged: !self.privileged.value,
            host_namespaces: self.host_namespaces.value.clone(),
            capabilities: self.capabilities.value.clone(),
            devices: self.devices.value.clone(),
            host_paths: self.host_paths.value.clone(),
        }
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        vec![
            self.privileged.entry(Rule::Privileged.key(), bool::to_string),
            self.host_namespaces.entry(Rule::HostNamespaces.key(), format),
            self.capabilities.entry(Rule::Capabilities.key(), format),
            self.devices.entry(Rule::Devices.key(), format),
            self.host_paths.entry(Rule::HostPaths.key(), format),
        ]
    }
}

impl ConfigBuilder {
    pub(super) fn policy(&mut self) -> PolicyConfig {
        let host_namespaces = self.allow_list(Rule::HostNamespaces, namespace);
        let capabilities = self.allow_list(Rule::Capabilities, capability);
        let devices = self.allow_list(Rule::Devices, device);
        let host_paths = self.allow_list(Rule::HostPaths, host_path);
        // A privileged container could get around each of the lists.
        let has_no_list = host_paths.value.is_none()
            && [&host_namespaces, &capabilities, &devices].iter().all(|it| it.value.is_none());
        let privileged = self.resolve(Rule::Privileged.key(), has_no_list, |text| {
            text.parse().map_err(|_| must_be("true or false", text))
        });
        PolicyConfig { privileged, host_namespaces, capabilities, devices, host_paths }
    }

    fn allow_list<T>(
        &mut self,
        rule: Rule,
        parse: fn(&str) -> Result<T, String>,
    ) -> Setting<Option<Vec<T>>> {
        self.resolve(rule.key(), None, |text| (text != ANY).then(|| list(text, parse)).transpose())
    }
}

/// Converts a YAML list to the comma-separated form of its environment variable.
pub(super) fn list_text(field: &Field<'_>) -> Option<String> {
    let entries = field.list_of("a list", |_, entry| {
        let is_single = |text: &str| !text.contains(',');
        entry.parse_opt("a value without a comma", |text| is_single(text).then(|| text.to_owned()))
    })?;
    Some(or_none(&entries))
}

fn format<T: Display>(allowed: &Option<Vec<T>>) -> String {
    allowed.as_ref().map_or(ANY.to_owned(), |entries| or_none(entries))
}

fn namespace(text: &str) -> Result<String, String> {
    let name = HOST_NAMESPACES.contains(&text).then(|| text.to_owned());
    name.ok_or_else(|| must_be("any, none, or a list of network, pid, ipc and user", text))
}

fn capability(text: &str) -> Result<String, String> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    let is_name = name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    let name = (is_name && !matches!(name, "" | "ALL")).then(|| name.to_owned());
    name.ok_or_else(|| must_be("any, none, or a list of capabilities such as NET_ADMIN", text))
}

fn device(text: &str) -> Result<String, String> {
    let is_cdi_name = text.contains('=');
    let is_cgroup_rule = text.split(' ').count() == 3;
    let is_valid = match text.starts_with('/') {
        true => is_plain(Path::new(text)),
        false => is_cdi_name || is_cgroup_rule || text.starts_with(RUNTIME_PREFIX),
    };
    let expected = "any, none, or a list such as [/dev/ttyUSB0, nvidia.com/gpu=all, \
                    'c 189:* rwm', runtime:nvidia]";
    is_valid.then(|| text.to_owned()).ok_or_else(|| must_be(expected, text))
}

fn host_path(text: &str) -> Result<AllowedPath, String> {
    let read_only = text.strip_suffix(":ro");
    let path = Path::new(read_only.unwrap_or(text));
    let entry = AllowedPath { path: path.to_owned(), read_only: read_only.is_some() };
    let expected = "any, none, or a list of absolute paths such as [/srv/data, /etc/localtime:ro]";
    is_plain(path).then_some(entry).ok_or_else(|| must_be(expected, text))
}
