//! Converts a Compose service's resource limits, devices and GPU requests.

use super::output::{ManifestValue, Pair};
use super::values::{self, given, integer, items, keep_last, positive, read, size, text, text_at};
use super::{Project, Service, keys, optional_section};
use crate::util::text::{digits, quoted};
use crate::yaml::field::{Field, Members};

/// Docker's default for `cpu_period`, in microseconds.
const DEFAULT_CPU_PERIOD_US: i64 = 100_000;
/// The swap limit that replaces `memswap_limit: -1`, because a bargee manifest cannot express
/// unlimited swap.
const UNLIMITED_SWAP: &str = "1024Ti";
/// Maximum `count` of a GPU request.
const MAX_GPUS: u8 = 64;

/// A Container Device Interface (CDI) device name, as plain text and as a manifest value.
type CdiDevice = (String, ManifestValue);

pub fn fields(project: &Project, service: &Service, deploy: Option<&Members>) -> Vec<Pair> {
    let members = &service.members;
    let resources = deploy.and_then(|deploy| deploy.get("resources"));
    let resources = optional_section(project, resources.as_ref(), &keys::RESOURCES);
    let [limits, reservations] = ["limits", "reservations"].map(|key| resources.as_ref()?.get(key));
    let limits = optional_section(project, limits.as_ref(), &keys::LIMITS);
    let reservations = optional_section(project, reservations.as_ref(), &keys::RESERVATIONS);

    let mut cdi = Vec::new();
    let devices = read(members, "devices", |list| devices(project, list, &mut cdi));
    let requests = reservations.as_ref().and_then(|reservations| given(reservations, "devices"));
    for field in [given(members, "gpus"), requests].iter().flatten() {
        cdi.extend(gpus(project, field));
    }
    keep_last(&mut cdi, |(name, _)| name.clone());
    let limits = resource_limits(members, limits.as_ref(), reservations.as_ref());
    vec![
        ("devices", devices),
        (
            "cdiDevices",
            ManifestValue::list(service.field, cdi.into_iter().map(|(_, device)| device)),
        ),
        ("deviceCgroupRules", read(members, "device_cgroup_rules", values::strings)),
        ("resources", ManifestValue::mapping(service.field, limits)),
    ]
}

/// Builds the manifest's `spec.resources`. A limit under `deploy.resources` overrides the
/// equivalent service-level key, such as `mem_limit`.
fn resource_limits(
    service: &Members,
    limits: Option<&Members>,
    reservations: Option<&Members>,
) -> [Pair; 7] {
    let either =
        |deploy: Option<&Members>, key, own_key, convert: fn(&Field) -> Option<ManifestValue>| {
            deploy.and_then(|deploy| read(deploy, key, convert)).or(read(service, own_key, convert))
        };
    let memory = either(limits, "memory", "mem_limit", size);
    let swap = read(service, "memswap_limit", |field| match field.text("a size")? {
        "-1" => memory.is_some().then(|| ManifestValue::literal(field, UNLIMITED_SWAP)),
        _ => size(field),
    });
    let quota = read(service, "cpu_quota", |field| {
        let quota_us = integer(field).filter(|quota| *quota > 0)?;
        let period_us = read(service, "cpu_period", integer).filter(|period| *period > 0);
        Some(cores(field, quota_us as f64 / period_us.unwrap_or(DEFAULT_CPU_PERIOD_US) as f64))
    });
    [
        ("cpus", either(limits, "cpus", "cpus", cpus).or(quota)),
        ("cpuShares", read(service, "cpu_shares", positive)),
        ("cpuset", read(service, "cpuset", text)),
        ("memory", memory),
        ("memoryReservation", either(reservations, "memory", "mem_reservation", size)),
        ("memorySwap", swap),
        ("pids", either(limits, "pids", "pids_limit", positive)),
    ]
}

fn cpus(field: &Field) -> Option<ManifestValue> {
    let parse = |text: &str| text.parse().ok().filter(|count: &f64| *count >= 0.0);
    let count = field.parse_opt("a number of CPUs such as 0.5", parse)?;
    (count > 0.0).then(|| cores(field, count))
}

/// Rounds a number of CPUs to what a bargee manifest allows: steps of 0.001, and at least 0.01.
fn cores(field: &Field, count: f64) -> ManifestValue {
    ManifestValue::literal(field, ((count * 1000.0).round() / 1000.0).max(0.01))
}

/// Converts a service's `devices`. CDI device names, such as `nvidia.com/gpu=0`, are appended to
/// `cdi` instead of being returned.
fn devices(project: &Project, list: &Field, cdi: &mut Vec<CdiDevice>) -> Option<ManifestValue> {
    let mut devices = items(list, |item| {
        let (source, target, permissions) = if item.is_mapping() {
            let members = project.section(item, &keys::DEVICE)?;
            let source = members.required_field("source")?.text("a device path")?;
            (source, text_at(&members, "target"), text_at(&members, "permissions"))
        } else {
            let text = item.text("a device such as /dev/ttyUSB0")?;
            let mut parts = text.splitn(if is_cdi_name(text) { 1 } else { 3 }, ':');
            (parts.next()?, parts.next(), parts.next())
        };
        if is_cdi_name(source) {
            cdi.push((source.to_owned(), ManifestValue::text(item, source)));
            return None;
        }
        let target = target.filter(|target| !target.is_empty()).unwrap_or(source);
        let word = |text: &str| Some(ManifestValue::text(item, text));
        let device = match permissions.filter(|letters| !matches!(*letters, "" | "rwm")) {
            letters if source.contains(':') || target.contains(':') => {
                let permissions = ("permissions", letters.and_then(word));
                ManifestValue::mapping(
                    item,
                    [("source", word(source)), ("target", word(target)), permissions],
                )
            }
            Some(letters) => word(&format!("{source}:{target}:{letters}")),
            None if source == target => word(source),
            None => word(&format!("{source}:{target}")),
        };
        Some((target.to_owned(), device?))
    });
    keep_last(&mut devices, |(target, _)| target.clone());
    ManifestValue::list(list, devices.into_iter().map(|(_, device)| device))
}

fn is_cdi_name(device: &str) -> bool {
    !device.starts_with('/') && device.contains('=')
}

/// Converts `gpus` or `deploy.resources.reservations.devices`.
fn gpus(project: &Project, field: &Field) -> Vec<CdiDevice> {
    let device = |field: &Field, name: String| (name.clone(), ManifestValue::text(field, name));
    if field.is_list() {
        let requests = items(field, |item| {
            let names = request(&project.section(item, &keys::DEVICE_REQUEST)?)?;
            Some(names.into_iter().map(|name| device(item, name)).collect::<Vec<_>>())
        });
        return requests.concat();
    }
    let all =
        field.parse_opt("all or a list of GPU requests", |text| (text == "all").then_some(()));
    all.map(|()| device(field, "nvidia.com/gpu=all".to_owned())).into_iter().collect()
}

/// Returns the CDI device names for one GPU request, such as `{driver: nvidia, count: 2}`.
fn request(request: &Members) -> Option<Vec<String>> {
    let strings = |list: &Field| Some(items(list, |item| item.text("a string").map(str::to_owned)));
    let ids = read(request, "device_ids", strings);
    let capabilities = read(request, "capabilities", strings).unwrap_or_default();
    let kind = match text_at(request, "driver") {
        Some("cdi") => return request.required("device_ids", |_| ids),
        None if capabilities.iter().any(|name| name == "tpu") => {
            let message = "only GPUs can be requested; list other hardware under devices";
            return request.get("capabilities")?.reject(message);
        }
        None | Some("nvidia") => "nvidia.com/gpu",
        Some("amd") => "amd.com/gpu",
        Some(other) => {
            return request.get("driver")?.reject(format_args!(
                "the driver {} is not supported; use nvidia, amd or cdi",
                quoted(other)
            ));
        }
    };
    let count = read(request, "count", |field| {
        field.parse_opt("all or a number of GPUs", |text| match text {
            "all" | "-1" => Some(None),
            _ => digits::<u8>(text).filter(|count| *count <= MAX_GPUS).map(Some),
        })?
    });
    let first = count.map(|count| (0..count).map(|index| index.to_string()).collect());
    let ids: Vec<String> = ids.or(first).unwrap_or_else(|| vec!["all".to_owned()]);
    Some(ids.iter().map(|id| format!("{kind}={id}")).collect())
}
