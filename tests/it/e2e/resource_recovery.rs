//! Tests of resource limits, CPU pinning and `bargee run` jobs, including agent crashes in the
//! middle of such requests. After recovery, the kernel's cgroups, the store, the reported usage and
//! the journal must agree.

use std::fs;
use std::time::Duration;

use bargee::api::wire::NodeResources;
use bargee::os::clock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::e2e::create::{cgroup_file, cgroup_write};
use crate::e2e::resize::{cpuset, memory_limit_mib, node_resources};
use crate::soak::storm::Random;
use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::{pause, size_from_env, until};

fn with_exclusive_cpus(name: &str, cpus: f64) -> Manifest {
    Manifest::service(name).with("resources", json!({"cpus": cpus, "cpuBind": true}))
}

fn post(agent: &Agent, path: &str, body: &str) {
    let (status, response) = agent.post_with(path, body);
    assert_eq!(status / 100, 2, "{path}: {response}");
}

#[derive(Clone, Copy, Debug)]
enum Action {
    SetMemory,
    FixDrift,
    /// Toggles whether the workload `plc` has an exclusive CPU.
    ToggleCpuBind,
    RunJob,
}

const ACTIONS: [Action; 4] =
    [Action::SetMemory, Action::FixDrift, Action::ToggleCpuBind, Action::RunJob];

/// A running agent, together with the resource state expected from the requests that it has
/// acknowledged.
struct Fixture {
    agent: Agent,
    memory_mib: u64,
    is_bound: bool,
    jobs_started: u64,
    cpus: Vec<u32>,
}

impl Fixture {
    fn new(engine: &TestEngine) -> Self {
        let agent = Agent::on(engine);
        agent.deploy(&[Manifest::service("web").with("resources", json!({"memory": "32Mi"}))]);
        let cpus = cpuset(&agent, "web");
        Self { agent, memory_mib: 32, is_bound: false, jobs_started: 0, cpus }
    }

    /// Sends the API request for `action` and waits only for the agent's acknowledgment, not for
    /// the action to take effect.
    fn request(&mut self, action: Action) {
        let agent = &self.agent;
        match action {
            Action::SetMemory => {
                self.memory_mib = 32 + (self.memory_mib + 7) % 32;
                post(
                    agent,
                    "/v1/ms/web/set",
                    &json!({"memory": self.memory_mib << 20}).to_string(),
                );
            }
            Action::FixDrift => {
                let pid = agent.workload("web").pid;
                cgroup_write(pid, "memory.max", "memory", "memory.limit_in_bytes", "16777216");
                post(agent, "/v1/node/resources:fix", "");
            }
            Action::ToggleCpuBind if self.cpus.len() < 2 => {}
            Action::ToggleCpuBind => {
                self.is_bound = !self.is_bound;
                let plc = if self.is_bound {
                    with_exclusive_cpus("plc", 1.0)
                } else {
                    Manifest::service("plc")
                };
                agent.deploy(&[plc]);
            }
            Action::RunJob => {
                self.jobs_started += 1;
                let job = Manifest::shell(&format!("job-{}", self.jobs_started), "exit 7")
                    .restart("never");
                post(agent, "/v1/deploy/microservices:run?rm", &Manifest::to_yaml(&[job]));
            }
        }
    }

    fn assert_converges(&self, context: &str) {
        let agent = &self.agent;
        for job in agent.workloads().iter().filter(|workload| workload.name.starts_with("job-")) {
            agent.until(&job.name, "finished", |workload| workload.exit_code == Some(7));
            agent.ok(&["rm", &job.name]);
        }
        let pool = self.cpus.len() - usize::from(self.is_bound);
        until(format_args!("convergence after {context}"), || {
            let (NodeResources { used, differences, .. }, status) =
                (node_resources(agent), agent.status());
            assert_eq!(
                (used.memory, used.bound_cpus > 0.0),
                (self.memory_mib << 20, self.is_bound)
            );
            let is_quiet = status.journal.entries == 0 && status.deploying.is_empty();
            let is_limited =
                (memory_limit_mib(agent), cpuset(agent, "web").len()) == (self.memory_mib, pool);
            let has_no_leftovers = agent.containers().len() == agent.workloads().len();
            (differences.is_empty() && is_quiet && is_limited && has_no_leftovers).then_some(())
        });
        assert_eq!(agent.workload("web").restart_count, 0);
    }

    /// Restarts the killed agent and waits for it to converge. If `actions` included a request to
    /// restore resource limits that were changed outside bargee, sends that request again, because
    /// the agent does not persist it.
    fn recover(&mut self, actions: &[Action], context: &str) {
        self.agent.start();
        self.agent.ok(&["resume"]);
        if actions.iter().any(|action| matches!(action, Action::FixDrift)) {
            post(&self.agent, "/v1/node/resources:fix", "");
        }
        self.assert_converges(context);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn recovers_from_crash_before_and_during_engine_call() {
    let engine = TestEngine::start();
    let signal = |signal| {
        let pid =
            fs::read_to_string(engine.directory().join(engine.kind().pid_files()[0])).unwrap();
        kill(Pid::from_raw(pid.trim().parse().unwrap()), signal).unwrap();
    };
    let mut fixture = Fixture::new(&engine);
    for action in ACTIONS {
        fixture.agent.ok(&["quiesce"]);
        fixture.request(action);
        fixture.agent.kill9();
        fixture.recover(&[action], &format!("{action:?} requested while quiesced"));

        // Freeze the engine, so that the agent's request waits in the socket and is executed only
        // after the agent has died.
        signal(Signal::SIGSTOP);
        fixture.request(action);
        pause(Duration::from_millis(500));
        fixture.agent.kill9();
        signal(Signal::SIGCONT);
        fixture.recover(&[action], &format!("{action:?} sent to the frozen engine"));
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn recovers_from_random_crashes_during_resource_requests() {
    let seed = size_from_env("BARGEE_STORM_SEED", clock::wall_ms() as usize) as u64;
    println!("BARGEE_STORM_SEED={seed}");
    let (mut random, mut fixture) = (Random::new(&[seed]), Fixture::new(shared()));
    for round in 0..size_from_env("BARGEE_STORM_ROUNDS", 30) / 4 {
        let actions = [(); 3].map(|()| ACTIONS[random.below(4) as usize]);
        actions.into_iter().for_each(|action| fixture.request(action));
        pause(Duration::from_millis(random.below(400)));
        fixture.agent.kill9();
        fixture.recover(&actions, &format!("round {round}: {actions:?}"));
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn two_bound_workloads_share_one_cpu_apart_from_ten_others() {
    let agent = Agent::on(shared());
    let others: Vec<_> = (0..10).map(|number| format!("w{number}")).collect();
    agent.deploy(&others.iter().map(|name| Manifest::service(name)).collect::<Vec<_>>());
    let all = cpuset(&agent, "w0");
    let [pool @ .., last] = &all[..] else { return };
    if pool.is_empty() {
        return;
    }
    let wait_for_cpusets = |bound_names: &[&str], pool: &[u32]| {
        let is_expected = || {
            bound_names.iter().all(|name| cpuset(&agent, name) == [*last])
                && others.iter().all(|name| cpuset(&agent, name) == pool)
        };
        until(format_args!("{bound_names:?} on {last}, the others on {pool:?}"), || {
            is_expected().then_some(())
        });
    };
    wait_for_cpusets(&[], &all);
    agent.deploy(&[with_exclusive_cpus("plc", 0.5)]);
    wait_for_cpusets(&["plc"], pool);
    agent.deploy(&[with_exclusive_cpus("cam", 0.25)]);
    wait_for_cpusets(&["plc", "cam"], pool);
    agent.ok(&["rm", "plc"]);
    wait_for_cpusets(&["cam"], pool);
    agent.ok(&["rm", "cam"]);
    wait_for_cpusets(&[], &all);
    assert!(agent.workloads().iter().all(|workload| workload.restart_count == 0));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn resizes_memory_and_swap_up_and_down_and_while_paused() {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_MEMORY", "100Mi");
    agent.start();
    agent.deploy(&[Manifest::service("web")]);
    let web = agent.until_state("web", "Running(Ok)");
    // Returns the container's combined memory and swap limit in MiB. cgroup v2 limits swap
    // separately, while cgroup v1 limits memory and swap together.
    let swap = |mib: u64| {
        let bytes =
            cgroup_file(web.pid, "memory.swap.max", "memory", "memory.memsw.limit_in_bytes");
        let is_cgroup_v2 = !std::path::Path::new("/sys/fs/cgroup/memory").exists();
        (bytes.parse::<u64>().unwrap() >> 20) + if is_cgroup_v2 { mib } else { 0 }
    };
    for (mib, memory_and_swap) in [(32, 32), (64, 128), (16, 24), (128, 128)] {
        let [memory_arg, swap_arg] = [mib, memory_and_swap].map(|mib| format!("{mib}Mi"));
        let output =
            agent.run(&["set", "web", "--memory", &memory_arg, "--memory-swap", &swap_arg]);
        assert_eq!(
            (output.code, memory_limit_mib(&agent), swap(mib)),
            (0, mib, memory_and_swap),
            "{output:?}"
        );
        assert_eq!(node_resources(&agent).differences, [""; 0]);
        assert_eq!(output.err.contains("warning: memory limits of all"), mib > 100, "{output:?}");
    }
    cgroup_write(web.pid, "memory.swap.max", "memory", "memory.memsw.limit_in_bytes", "999997440");
    let output = agent.run(&["node", "resources", "--fix"]);
    assert!(output.err.contains("memory and swap limit is"), "{output:?}");
    until("the swap limit to be restored", || (swap(128) == 128).then_some(()));
    // Skip changing the limits of a paused container on containerd, because the CRI cannot pause a
    // container.
    if Kind::from_env() != Kind::Containerd {
        let post_action = |action| {
            agent.docker().post(&format!("/containers/{}/{action}", web.container_id), &Value::Null)
        };
        post_action("pause");
        agent.until_state("web", "Failed(Unknown)");
        agent.ok(&["set", "web", "--memory", "48Mi"]);
        post_action("unpause");
        until("the new memory limit to apply", || (memory_limit_mib(&agent) == 48).then_some(()));
    }
    assert_eq!(agent.workload("web").pid, web.pid);
}
