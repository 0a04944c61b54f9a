//! Tests of cgroup sampling, using fake v1, v2 and hybrid layouts in a temporary directory, and the
//! host's real cgroups.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::os::atomic_file;

const ID: &str = "4f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c4b5a69788796a5b4c3d2e1f0";

struct FakeHost {
    dir: tempfile::TempDir,
    sampler: Sampler,
}

impl FakeHost {
    /// Creates a fake `/proc` and `/sys`. Each entry of `mounts` is `(directory below sys, file
    /// system type, mount options)`.
    fn new(mounts: &[(&str, &str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut text = String::from("22 1 8:1 / / rw - ext4 /dev/root rw\n");
        for (at, kind, options) in mounts {
            let point = dir.path().join("sys").join(at);
            fs::create_dir_all(&point).unwrap();
            let point = point.display().to_string().replace(' ', "\\040");
            text.push_str(&format!("30 22 0:9 / {point} rw shared:7 - {kind} x {options}\n"));
        }
        let sampler = Sampler::new(dir.path().join("proc"));
        let host = Self { dir, sampler };
        host.write("proc/self/mountinfo", &text);
        host
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        if path.exists() {
            // Overwrite the fake cgroup file in place, as the kernel does, so that an already open
            // descriptor sees the new value.
            let file = fs::OpenOptions::new().write(true).truncate(true).open(&path).unwrap();
            file.write_all_at(text.as_bytes(), 0).unwrap();
        } else {
            atomic_file::replace(&path, 0o600, &mut |o| o.write_all(text.as_bytes())).unwrap();
        }
    }

    fn sample_pid(&mut self, pid: u32, tick_ms: u64) -> Option<Usage> {
        let mut usage = None;
        self.sampler.sample([(ID, pid)], tick_ms, &mut |id, sampled| {
            assert_eq!(id, ID);
            usage = Some(sampled);
        });
        usage
    }

    fn sample(&mut self, tick_ms: u64) -> Option<Usage> {
        self.sample_pid(7, tick_ms)
    }
}

fn v1() -> FakeHost {
    let host = FakeHost::new(&[
        ("cpu acct", "cgroup", "rw,cpu,cpuacct"),
        ("memory", "cgroup", "rw,memory"),
        ("systemd", "cgroup", "rw,xattr,name=systemd"),
    ]);
    let cgroup = format!("/docker/{ID}");
    host.write(
        "proc/7/cgroup",
        &format!("5:memory:{cgroup}\n4:cpu,cpuacct:{cgroup}\n1:name=x:/\n"),
    );
    host.write(&format!("sys/cpu acct{cgroup}/cpuacct.usage"), "1000000000\n");
    host.write(&format!("sys/memory{cgroup}/memory.usage_in_bytes"), "4096\n");
    host
}

fn v2() -> FakeHost {
    let host = FakeHost::new(&[("", "cgroup2", "rw,nsdelegate")]);
    let cgroup = format!("/system.slice/docker-{ID}.scope");
    // In a container that runs systemd, PID 1 is in a child of the container's cgroup.
    host.write("proc/7/cgroup", &format!("0::{cgroup}/init.scope\n"));
    host.write(
        &format!("sys{cgroup}/cpu.stat"),
        "usage_usec 2000000\nuser_usec 1\nsystem_usec 1\n",
    );
    host.write(&format!("sys{cgroup}/memory.current"), "8192\n");
    fs::create_dir_all(host.dir.path().join(format!("sys{cgroup}/init.scope"))).unwrap();
    host
}

#[test]
fn reads_cpu_and_memory_from_cgroup_v1() {
    let mut host = v1();
    let first = host.sample(1_000);
    assert_eq!(
        first,
        Some(Usage { cpu_percent: None, cpu_ns: Some(1_000_000_000), memory_bytes: Some(4096) })
    );
    host.write(&format!("sys/cpu acct/docker/{ID}/cpuacct.usage"), "6000000000\n");
    host.write(&format!("sys/memory/docker/{ID}/memory.usage_in_bytes"), "12288\n");
    let second = host.sample(11_000);
    assert_eq!(
        second,
        Some(Usage {
            cpu_percent: Some(50.0),
            cpu_ns: Some(6_000_000_000),
            memory_bytes: Some(12288)
        })
    );
}

#[test]
fn cgroup_v2_usage_covers_whole_container() {
    let mut host = v2();
    assert_eq!(
        host.sample(0),
        Some(Usage { cpu_percent: None, cpu_ns: Some(2_000_000_000), memory_bytes: Some(8192) })
    );
    let stat = format!("sys/system.slice/docker-{ID}.scope/cpu.stat");
    host.write(&stat, "usage_usec 22000000\nuser_usec 1\n");
    assert_eq!(host.sample(10_000).unwrap().cpu_percent, Some(200.0));
}

#[test]
fn cgroup_v2_without_memory_controller_still_reports_cpu() {
    let mut host = v2();
    let cgroup = format!("sys/system.slice/docker-{ID}.scope");
    fs::remove_file(host.dir.path().join(&cgroup).join("memory.current")).unwrap();
    assert_eq!(host.sample(0), Some(Usage { cpu_ns: Some(2_000_000_000), ..Usage::default() }));
    host.write(&format!("{cgroup}/cpu.stat"), "usage_usec 2500000\n");
    assert_eq!(
        host.sample(1_000),
        Some(Usage { cpu_percent: Some(50.0), cpu_ns: Some(2_500_000_000), memory_bytes: None })
    );
}

#[test]
fn hybrid_layout_reads_cgroup_v1() {
    let mut host = FakeHost::new(&[
        ("unified", "cgroup2", "rw"),
        ("cpuacct", "cgroup", "rw,cpuacct"),
        ("memory", "cgroup", "rw,memory"),
    ]);
    let cgroup = format!("/docker/{ID}");
    host.write("proc/7/cgroup", &format!("3:memory:{cgroup}\n2:cpuacct:{cgroup}\n0::{cgroup}\n"));
    host.write(&format!("sys/unified{cgroup}/cpu.stat"), "usage_usec 9\n");
    host.write(&format!("sys/cpuacct{cgroup}/cpuacct.usage"), "1000\n");
    host.write(&format!("sys/memory{cgroup}/memory.usage_in_bytes"), "1\n");
    assert_eq!(host.sample(0).unwrap().memory_bytes, Some(1));
    host.write(&format!("sys/cpuacct{cgroup}/cpuacct.usage"), "500001000\n");
    assert_eq!(host.sample(1_000).unwrap().cpu_percent, Some(50.0));
}

#[test]
fn hybrid_layout_reads_cgroup_v2_when_it_has_memory_controller() {
    let mut host =
        FakeHost::new(&[("unified", "cgroup2", "rw"), ("cpuset", "cgroup", "rw,cpuset")]);
    let cgroup = format!("/docker/{ID}");
    host.write("proc/7/cgroup", &format!("3:cpuset:{cgroup}\n0::{cgroup}\n"));
    host.write(&format!("sys/unified{cgroup}/cpu.stat"), "usage_usec 9\n");
    host.write(&format!("sys/unified{cgroup}/memory.current"), "77\n");
    assert_eq!(host.sample(0).unwrap().memory_bytes, Some(77));
}

#[test]
fn ignores_pid_outside_the_container() {
    let mut host = v1();
    let other = ID.replace('4', "5");
    host.write("proc/8/cgroup", &format!("5:memory:/docker/{other}\n4:cpu,cpuacct:/x\n"));
    fs::create_dir_all(host.dir.path().join(format!("sys/memory/docker/{other}"))).unwrap();
    assert_eq!(host.sample_pid(8, 0), None);
    assert_eq!(host.sample_pid(9, 0), None, "no such process");
    assert_eq!(host.sample_pid(0, 0), None, "PID 0 is not a process");
    assert!(host.sample_pid(7, 0).is_some());
}

#[test]
fn resolves_only_cgroups_below_the_mount_root() {
    let mut host = FakeHost::new(&[]);
    let point = host.dir.path().join("sys/part");
    let info = format!("30 22 0:9 /outer {} rw - cgroup2 x rw\n", point.display());
    host.write("proc/self/mountinfo", &info);
    host.write("proc/7/cgroup", &format!("0::/outer/docker/{ID}\n"));
    host.write(&format!("sys/part/docker/{ID}/memory.current"), "5\n");
    host.write(&format!("sys/docker/{ID}/memory.current"), "6\n");
    assert_eq!(host.sample(0).unwrap().memory_bytes, Some(5));
    host.write("proc/8/cgroup", &format!("0::/outer/../docker/{ID}\n"));
    assert_eq!(host.sample_pid(8, 0), None);
    host.write("proc/9/cgroup", &format!("0::/docker/{ID}\n"));
    assert_eq!(host.sample_pid(9, 0), None);
}

#[test]
fn new_pid_resets_cpu_baseline() {
    let mut host = v1();
    host.sample(0).unwrap();
    let cgroup = format!("/docker/{ID}");
    host.write("proc/8/cgroup", &format!("5:memory:{cgroup}\n4:cpu,cpuacct:{cgroup}\n"));
    host.write(&format!("sys/cpu acct{cgroup}/cpuacct.usage"), "7\n");
    assert_eq!(host.sample_pid(8, 1_000).unwrap().cpu_percent, None);
}

#[test]
fn keeps_files_open_until_container_is_no_longer_sampled() {
    let mut host = v1();
    host.sample(0).unwrap();
    // The usage sampler keeps a container's cgroup files open, so it must still work after
    // `/proc/PID` and the cgroup directories are deleted.
    fs::remove_dir_all(host.dir.path().join("proc/7")).unwrap();
    fs::remove_dir_all(host.dir.path().join("sys")).unwrap();
    assert!(host.sample(1_000).is_some());
    host.sampler.sample([], 2_000, &mut |_, _| panic!("no container was requested"));
    assert!(host.sampler.tracked.is_empty());
    assert_eq!(host.sample(3_000), None);
}

#[test]
fn reopens_files_for_each_sample_above_open_file_limit() {
    let mut host = v1();
    for number in 0..STATS_KEPT_OPEN {
        let other = TrackedContainer { pid: 1, round: 0, cpu: None, memory: None, last: None };
        host.sampler.tracked.insert(number.to_string(), other);
    }
    let tracked_ids: Vec<String> = host.sampler.tracked.keys().cloned().collect();
    let containers = std::iter::once((ID, 7)).chain(tracked_ids.iter().map(|id| (id.as_str(), 1)));
    let mut reported = 0;
    host.sampler.sample(containers, 0, &mut |_, _| reported += 1);
    assert_eq!(reported, 1);
    let container = &host.sampler.tracked[ID];
    assert!(container.cpu.as_ref().unwrap().file.is_none());
    assert!(container.memory.as_ref().unwrap().read().is_some());
}

#[test]
fn cpu_percent_needs_elapsed_time_and_non_decreasing_counter() {
    assert_eq!(percent((0, 0), (1_000_000, 1)), Some(100.0));
    assert_eq!(percent((5, 10), (5, 20)), Some(0.0));
    assert_eq!(percent((0, 10), (1, 10)), None);
    assert_eq!(percent((2, 0), (1, 10)), None);
}

#[test]
fn malformed_counter_files_parse_to_none() {
    assert_eq!(Format::Plain.parse("12\n"), Some(12));
    assert_eq!(Format::Plain.parse("max\n"), None);
    assert_eq!(Format::Plain.parse(""), None);
    assert_eq!(Format::CpuStat.parse("user_usec 3\nusage_usec 2\n"), Some(2_000));
    assert_eq!(Format::CpuStat.parse("nr_periods 2\n"), None);
    assert_eq!(Format::CpuStat.parse("usage_usec 18446744073709551615\n"), None);
}

#[test]
fn reads_cgroup_mounts_of_this_host() {
    let proc = PathBuf::from("/proc");
    let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap();
    let mounts = layout::mounts(&proc).unwrap();
    // The list of cgroup mounts must be empty exactly when the host has no cgroup file system
    // mounted.
    let listed = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert_eq!(mounts.is_empty(), !listed.contains(" - cgroup"), "{cgroup}");
    assert!(layout::find(Path::new("/proc"), &mounts, "no such id", std::process::id()).is_none());
}

#[test]
fn pid_belongs_to_container_when_cgroup_path_contains_its_id() {
    let proc = tempfile::tempdir().unwrap();
    let id = "ab".repeat(32);
    let write = |pid: u32, text: String| {
        let dir = proc.path().join(pid.to_string());
        std::fs::create_dir(&dir).unwrap();
        let mut file = std::fs::File::create(dir.join("cgroup")).unwrap();
        std::io::Write::write_all(&mut file, text.as_bytes()).unwrap();
    };
    write(7, format!("4:memory:/docker/{id}\n0::/docker/{id}\n"));
    write(8, "4:memory:/user.slice\n0::/\n".to_owned());
    write(9, format!("0::/system.slice/docker-{id}.scope\n"));
    for (pid, expected) in [(7, true), (8, false), (9, true), (10, false)] {
        assert_eq!(super::is_in_container(proc.path(), pid, &id), expected, "{pid}");
    }
}

#[test]
fn reads_the_tighter_limits_of_a_crun_scope_and_its_container() {
    let host = FakeHost::new(&[("", "cgroup2", "rw,nsdelegate")]);
    let scope = format!("/machine.slice/libpod-{ID}.scope");
    host.write("proc/7/cgroup", &format!("0::{scope}/container\n"));
    for (file, outer, inner) in [
        ("memory.max", "4096", "4096"),
        ("memory.swap.max", "8192", "4096"),
        ("memory.low", "max", "max"),
        ("cpu.max", "1000 100000", "max 100000"),
    ] {
        host.write(&format!("sys{scope}/{file}"), outer);
        host.write(&format!("sys{scope}/container/{file}"), inner);
    }
    let read = || limited::read_limits(&host.dir.path().join("proc"), ID, 7).unwrap();
    let expected = limited::CgroupLimits {
        memory_bytes: Some(4096),
        memory_swap_bytes: Some(Some(8192)),
        memory_low_bytes: Some(u64::MAX),
        cpus_milli: Some(10),
        ..Default::default()
    };
    assert_eq!(read(), expected);
    host.write(&format!("sys{scope}/cpu.max"), "102400000 100000");
    assert_eq!(read().cpus_milli, None);
}

#[test]
fn cgroup_that_is_only_named_after_a_container_is_not_part_of_it() {
    let host = FakeHost::new(&[]);
    let paths = ["/docker/abc/init", "/docker/abc", "/user.slice/docker/abc", "/docker/def"];
    for (pid, path) in (1..).zip(paths) {
        host.write(&format!("proc/{pid}/cgroup"), &format!("0::{path}\n"));
    }
    let proc = host.dir.path().join("proc");
    let processes = |pid| container_processes(&proc, pid, "abc").collect::<Vec<_>>();
    assert_eq!((processes(2), processes(4)), (vec![2, 1], vec![]));
}
