//! Builds the manifests of test workloads, and defines how the process of each test image behaves.

use std::sync::Arc;

use bargee::domain::ids::{DnsLabel, WorkloadKey};
use bargee::domain::protocol::{DirectoryListing, FileState, ScanResult};
use bargee::domain::runtime::Health;
use bargee::domain::spec::{
    CrashLoopPolicy, Dependency, HealthCheck, Mount, MountSource, OnUnhealthy, Port, Protocol,
    RestartPolicy, Spec, Test, Tmpfs, UpdateStrategy, WorkloadManifest, health_check, workload,
};
use bargee::domain::time::Millis;

use crate::generate::KEYS;
use crate::script::{
    CheckMode, Image, ManifestFile, Policy, TestDependency, TestPullPolicy, TestWorkload,
};

/// Returns the application and name of the test workload with this number. Workload 2 is in a
/// separate application.
pub fn key(number: u8) -> WorkloadKey {
    let label = |text: &str| DnsLabel::parse(text).expect("the label is valid");
    let name = char::from(b'a' + number % KEYS).to_string();
    let application = if number % KEYS == 2 { "other" } else { "default" };
    WorkloadKey { application: label(application), name: label(&name) }
}

/// Builds the manifest of a test workload.
pub fn build_manifest(workload: &TestWorkload) -> Arc<WorkloadManifest> {
    let mut spec = Spec::new(image_reference(workload.image, workload.version));
    spec.pull = match workload.pull {
        TestPullPolicy::Missing => workload::PullPolicy::Missing,
        TestPullPolicy::EachTime => workload::PullPolicy::Always,
        TestPullPolicy::NeverPull => workload::PullPolicy::Never,
    };
    spec.restart.policy = match workload.policy {
        Policy::Always => RestartPolicy::Always,
        Policy::OnFailure => RestartPolicy::OnFailure,
        Policy::Never => RestartPolicy::Never,
    };
    spec.restart.crash_loop_policy =
        if workload.give_up { CrashLoopPolicy::GiveUp } else { CrashLoopPolicy::Retry };
    if workload.fast_restart {
        (spec.restart.delay, spec.restart.max_delay) = (Millis(100), Millis(400));
    }
    if workload.needs_disk {
        spec.mounts.push(Mount {
            source: MountSource::Host { path: "/mnt/disk".to_owned(), mounted: true },
            target: "/data".to_owned(),
            read_only: false,
            options: Default::default(),
        });
    }
    if workload.rerun {
        spec.rerun = workload::Rerun::Boot;
    }
    if workload.port != 0 {
        let (host_port, protocol) = (Some(workload.port), Protocol::Tcp);
        spec.ports.push(Port { host_ip: None, host_port, container_port: 80, protocol });
    }
    if workload.tmpfs {
        let tmpfs = Tmpfs { target: "/tmp".to_owned(), ..Tmpfs::default() };
        spec.security_context_mut().tmpfs.push(tmpfs);
    }
    if workload.remove_first {
        spec.update.strategy = UpdateStrategy::RemoveFirst;
    }
    if workload.keeps_updates {
        spec.update.on_failure = bargee::domain::spec::OnUpdateFailure::Keep;
        spec.update.verify_for = Some(Millis(10_000));
    }
    spec.schedule = u32::from(workload.schedule);
    // Derive the memory limit from `label`, so that changing it resizes the container. Some
    // workloads also get an exclusive CPU.
    spec.resources.memory_bytes = Some(u64::from(workload.label) << 20);
    spec.resources.cpus_milli = Some(1_000);
    spec.resources.cpu_bind = workload.label == 1 && workload.version == 1;
    spec.health_check = health_check_for(workload.check);
    for &TestDependency(other, condition, on_update) in workload.depends_on.iter().flatten() {
        spec.depends_on.insert(key(other), Dependency { condition, on_update, required: true });
    }
    // `label` reaches the labels in only one version, so that most changes keep the container.
    let labels = [("label".to_owned(), (workload.label == 1 && workload.version == 2).to_string())]
        .into_iter()
        .collect();
    Arc::new(WorkloadManifest { key: key(workload.key), labels, spec, json: "{}".into() })
}

fn health_check_for(check: CheckMode) -> Option<HealthCheck> {
    let on_unhealthy = match check {
        CheckMode::Disabled => return None,
        CheckMode::Restarts => OnUnhealthy::Restart,
        CheckMode::Reports => OnUnhealthy::Report,
    };
    let test = Test::Exec(vec!["/check".to_owned()]);
    Some(HealthCheck::On(health_check::Check { on_unhealthy, ..health_check::Check::new(test) }))
}

/// Returns a scan result for a manifests directory that contains these files.
pub fn directory(files: &[(u8, ManifestFile)]) -> ScanResult {
    let content = |file: &ManifestFile| match file {
        ManifestFile::Changing => FileState::Changing,
        ManifestFile::Invalid => FileState::Invalid(Arc::from(Vec::new())),
        ManifestFile::Valid(workloads) => {
            FileState::Valid(workloads.iter().map(build_manifest).collect())
        }
    };
    let files = files.iter().map(|(n, file)| (format!("{n}.yaml").into(), content(file)));
    let mount = "disk".into();
    ScanResult::Present(DirectoryListing { mount, files: files.collect(), ignored: Vec::new() })
}

const IMAGE_NAMES: [(Image, &str); 13] = [
    (Image::App, "app"),
    (Image::OtherRegistry, "far.example/app"),
    (Image::Job, "job"),
    (Image::Crash, "crash"),
    (Image::InstantCrash, "snap"),
    (Image::DelayedCrash, "brief"),
    (Image::AlmostStable, "fading"),
    (Image::Unhealthy, "sick"),
    (Image::SlowToStop, "slow"),
    (Image::IgnoresSigterm, "stubborn"),
    (Image::CreateRejected, "refused"),
    (Image::Unstartable, "inert"),
    (Image::Unpullable, "unpullable"),
];

fn image_reference(image: Image, version: u8) -> String {
    let name =
        IMAGE_NAMES.iter().find(|(candidate, _)| *candidate == image).map_or("", |(_, name)| name);
    format!("{name}:{version}")
}

fn image_kind(image: &str) -> Image {
    let name = image.split(':').next().unwrap_or("");
    IMAGE_NAMES
        .iter()
        .find(|(_, candidate)| *candidate == name)
        .map_or(Image::App, |(kind, _)| *kind)
}

/// Returns the references of all test images in all versions.
pub fn all_images() -> Vec<Arc<str>> {
    let all = IMAGE_NAMES
        .iter()
        .flat_map(|(kind, _)| (0..3).map(|version| image_reference(*kind, version).into()));
    all.collect()
}

/// Returns the images that are on the device when the simulation starts.
pub fn initial_images() -> Vec<Arc<str>> {
    let all = all_images().into_iter();
    all.filter(|image| image.ends_with(":0") && !is_unpullable(image)).collect()
}

/// Returns true if the engine rejects creating a container from this image.
pub fn is_create_rejected(image: &str) -> bool {
    image_kind(image) == Image::CreateRejected
}

/// Returns true if containers of this image fail to start.
pub fn is_unstartable(image: &str) -> bool {
    image_kind(image) == Image::Unstartable
}

/// Returns true if no registry has this image.
pub fn is_unpullable(image: &str) -> bool {
    image_kind(image) == Image::Unpullable
}

/// An image that always exits 15 s after it has become stable, which only a soak detects.
pub const LATE_CRASH: &str = "late:0";

/// Returns how many milliseconds the image's process runs and its exit code, or `None` if it keeps
/// running. Once the simulation has stopped injecting faults, crashing images keep running, and so
/// do job images with the restart policy `Always`.
pub fn scheduled_exit(
    image: &str,
    faults_ended: bool,
    policy: Option<RestartPolicy>,
) -> Option<(u64, i32)> {
    match image_kind(image) {
        Image::Job if faults_ended && policy == Some(RestartPolicy::Always) => None,
        Image::Job => Some((2_500, 0)),
        Image::Crash if !faults_ended => Some((700, 1)),
        Image::InstantCrash if !faults_ended => Some((0, 1)),
        Image::DelayedCrash if !faults_ended => Some((3_000, 1)),
        _ if image == LATE_CRASH => Some((45_000, 1)),
        Image::AlmostStable if !faults_ended => Some((29_000, 1)),
        _ => None,
    }
}

/// Returns the first health check result after a container of this image starts. Once the
/// simulation has stopped injecting faults, the result is always healthy.
pub fn first_health_result(image: &str, faults_ended: bool) -> Health {
    if image_kind(image) == Image::Unhealthy && !faults_ended {
        Health::Unhealthy
    } else {
        Health::Healthy
    }
}

/// Returns how many milliseconds the image's process takes to exit after `signal`, or `None` if it
/// ignores the signal.
pub fn exit_delay_ms(image: &str, signal: &str) -> Option<u64> {
    match image_kind(image) {
        _ if signal == "SIGKILL" => Some(2),
        Image::SlowToStop => Some(5_000),
        Image::IgnoresSigterm => None,
        _ => Some(3),
    }
}
