//! Cuts the power of a VM during deploys, updates and pulls. After each boot, every workload must
//! run exactly once, in the last version that the agent acknowledged, without manual help.
//!
//! `BARGEE_POWER_CUTS` sets the number of cuts. `BARGEE_TEST_SEED` repeats the random choices of an
//! earlier run, but not its timing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bargee::api::wire::{JournalEntry, List, RolloutPhase, State, Workload};
use serde_json::json;

use super::guest::{Guest, deploy_command};
use crate::soak::storm::Random;
use crate::support::manifest::Manifest;
use crate::support::{pause, size_from_env};

const WORKLOADS: u64 = 4;

/// The timeout for the recovery from one power cut. Docker may need several restarts to release its
/// host ports, and each takes more than a minute under emulation.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(600);

/// Serves `$VERSION` over HTTP, but only if the files of both upper image layers are complete.
const SERVE: &str = "[ $(cat /one/* /two/* | wc -c) = 2000000 ] || exit 1; \
                     echo $VERSION >/tmp/index.html; exec httpd -f -p 80 -h /tmp";

/// Prints the version of each process that serves a workload, regardless of the engine's records.
const LIST_PROCESSES: &str = "for pid in $(pgrep -f '^httpd -f'); do \
                              grep -z ^VERSION= /proc/$pid/environ | tr '\\0' '\\n'; done";

/// One version of a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Version {
    /// The version number, which is unique across all workloads and versions.
    number: u64,
    image_tag: u64,
}

/// The deploys and removals that the agent has acknowledged, which must survive a power cut.
#[derive(Default)]
struct Acknowledged {
    /// The current version of each workload, by its index.
    workloads: BTreeMap<u64, Version>,
    last_number: u64,
    last_image_tag: u64,
}

impl Acknowledged {
    /// Deploys a new version of a workload that uses the image `image_tag`.
    fn deploy(&mut self, guest: &Guest, index: u64, image_tag: u64) {
        self.last_number += 1;
        let manifest = Manifest::shell(&format!("w{index}"), SERVE)
            .bridged()
            .with("image", format!("127.0.0.1:5000/layered:{image_tag}"))
            .with("pull", "missing")
            .with("env", json!({"VERSION": self.last_number.to_string()}))
            .with("ports", json!([format!("127.0.0.1:900{index}:80")]))
            .with("stop.grace", "1s");
        guest.ok(&deploy_command(&[manifest]));
        self.workloads.insert(index, Version { number: self.last_number, image_tag });
    }

    /// Deploys a workload with a new image, and returns when the engine has requested that image.
    fn deploy_new_image(&mut self, guest: &Guest, index: u64) {
        self.last_image_tag += 1;
        let tag = self.last_image_tag;
        self.deploy(guest, index, tag);
        guest.ok(&format!(
            "timeout 200 grep -q -m 1 '/manifests/{tag} ' <(tail -n +1 -f /run/registry.log)"
        ));
    }

    /// Deploys, updates or removes a random workload.
    fn change(&mut self, guest: &Guest, random: &mut Random) {
        let index = random.below(WORKLOADS);
        if random.below(5) == 0 && self.workloads.remove(&index).is_some() {
            // Call the API directly. `bargee rm` would wait for the removal to finish, so no power
            // cut could interrupt it.
            guest.ok(&format!(
                "curl -sf -X DELETE --unix-socket /run/bargee/bargee.sock localhost/v1/ms/w{index}"
            ));
        } else {
            self.deploy(guest, index, self.last_image_tag);
        }
    }

    /// Waits until each workload runs the version of the last deploy that the agent acknowledged.
    fn wait_for_recovery(&self, guest: &Guest) {
        guest.within(RECOVERY_DEADLINE, || {
            let workloads = guest.workloads();
            for workload in workloads.iter().flatten() {
                assert_ne!(workload.rollout.phase, RolloutPhase::RolledBack, "{workload:?}");
            }
            self.check(guest, workloads)
        });
    }

    /// Compares the agent's `workloads` and the processes in the VM with the deploys and removals
    /// that the agent acknowledged, and describes the first difference.
    fn check(&self, guest: &Guest, workloads: Option<Vec<Workload>>) -> Result<(), String> {
        let workloads = workloads.ok_or("the agent does not answer")?;
        let names: BTreeSet<_> = workloads.iter().map(|workload| workload.name.clone()).collect();
        if names != self.workloads.keys().map(|index| format!("w{index}")).collect() {
            return Err(format!("expected {:?}, found {names:?}", self.workloads));
        }
        for workload in workloads {
            let is_rolled_out =
                matches!(workload.rollout.phase, RolloutPhase::Verifying | RolloutPhase::Complete);
            if workload.state != State::Running || !is_rolled_out {
                return Err(format!("{workload:?}"));
            }
        }
        let mut expected: Vec<_> =
            self.workloads.values().map(|version| format!("VERSION={}", version.number)).collect();
        let processes = String::from_utf8(guest.exec(LIST_PROCESSES).stdout).unwrap();
        let mut running: Vec<_> = processes.lines().collect();
        expected.sort();
        running.sort_unstable();
        if running != expected {
            return Err(format!("expected the processes {expected:?}, found {running:?}"));
        }
        for (index, version) in &self.workloads {
            let response = guest.exec(&format!("curl -s -m 10 127.0.0.1:900{index}")).stdout;
            if response != format!("{}\n", version.number).as_bytes() {
                return Err(format!("the port of w{index} answers {response:?}, not {version:?}"));
            }
        }
        Ok(())
    }
}

#[test]
#[ignore = "test.sh --full vm"]
fn acknowledged_versions_run_exactly_once_after_each_power_cut() {
    let seed = size_from_env("BARGEE_TEST_SEED", 1) as u64;
    let guest = Guest::with_engine();
    // Docker can keep host ports allocated after a power cut, and may need several restarts in a
    // row, so shorten the minimum interval between them.
    guest.ok("systemctl enable --now docker-registry; mkdir -p /etc/bargee
         echo 'engineRecovery: {minInterval: 1m}' >/etc/bargee/config.yaml");
    guest.install();
    let mut acknowledged = Acknowledged::default();
    acknowledged.deploy_new_image(&guest, 0);
    acknowledged.wait_for_recovery(&guest);

    for round in 1..=size_from_env("BARGEE_POWER_CUTS", 10) as u64 {
        let mut random = Random::new(&[seed, round]);
        for _ in 0..=random.below(3) {
            acknowledged.change(&guest, &mut random);
            pause(Duration::from_millis(random.below(5_000)));
        }
        if round % 2 == 0 {
            acknowledged.deploy_new_image(&guest, random.below(WORKLOADS));
            pause(Duration::from_millis(random.below(4_000)));
        }
        guest.cut_power();
        guest.boot();
        acknowledged.wait_for_recovery(&guest);
        let report = guest.ok("cut -d ' ' -f 1 /proc/uptime; journalctl -b -u bargee -o cat");
        println!("cut {round}: recovered after {report}");
    }
    guest.until(|| match guest.get::<List<JournalEntry>>("/v1/journal") {
        Some(journal) if journal.items.is_empty() => Ok(()),
        other => Err(other.map(|journal| journal.items)),
    });
}

/// The registry does not start at boot, so the image must be repaired from the staged layers.
#[test]
#[ignore = "test.sh --full vm"]
fn workload_runs_without_a_registry_after_a_power_cut_during_a_load() {
    let seed = size_from_env("BARGEE_TEST_SEED", 1) as u64;
    let guest = Guest::with_engine();
    guest.ok("mkdir -p /etc/bargee
         printf '%s\\n' 'engineRecovery: {minInterval: 1m}' 'images: {download: agent}' \
             >/etc/bargee/config.yaml");
    guest.install();
    let mut acknowledged = Acknowledged::default();
    for round in 1..=size_from_env("BARGEE_POWER_CUTS", 10).div_ceil(3) as u64 {
        guest.ok("systemctl start docker-registry
             curl -s --retry 60 --retry-connrefused --retry-delay 1 127.0.0.1:5000/v2/
             rm -f /run/frozen");
        // The journal's entry begins with the load. The agent is frozen soon after it appears,
        // because a load can take less time than the next command needs to reach the guest.
        let delay_ms = Random::new(&[seed, round]).below(1_000);
        guest.ok(&format!(
            "systemd-run -q sh -c 'until ls /var/lib/bargee/pulls-*.json; do sleep 0.05; done
                 sleep 0.{delay_ms:03}; systemctl kill -s STOP --kill-whom=main bargee
                 ls /var/lib/bargee >/run/listing; mv /run/listing /run/frozen'"
        ));
        acknowledged.deploy(&guest, 0, round);
        let files = guest.until(|| {
            let output = guest.exec("cat /run/frozen");
            output.status.success().then_some(output.stdout).ok_or("no load has begun")
        });
        guest.cut_power();
        guest.boot();
        acknowledged.wait_for_recovery(&guest);
        let was_loading = String::from_utf8_lossy(&files).contains("pulls-");
        let report = guest.ok("journalctl -b -u bargee -o cat");
        println!("cut {round}, during the load: {was_loading}; recovered after {report}");
    }
}
