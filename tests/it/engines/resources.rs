//! Limits, processors and runs when the agent dies amid them: at rest the kernel, the rows, what is
//! said to be used and the journal agree.

use std::fs;
use std::time::Duration;

use bargee::api::wire::NodeResources;
use bargee::os::clock;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::engines::limiting::{cpuset, memory, resources};
use crate::engines::making::{cgroup_file, cgroup_write};
use crate::engines::storm::Random;
use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::{pause, size, until};

fn bound(name: &str, cpus: f64) -> Manifest {
    Manifest::service(name).with("resources", json!({"cpus": cpus, "cpuBind": true}))
}

fn post(agent: &Agent, path: &str, body: &str) {
    let (status, answer) = agent.post_with(path, body);
    assert_eq!(status / 100, 2, "{path}: {answer}");
}

#[derive(Clone, Copy, Debug)]
enum Act {
    Set,
    Fix,
    /// Or take that back.
    Bind,
    Run,
}

const ACTS: [Act; 4] = [Act::Set, Act::Fix, Act::Bind, Act::Run];

/// An agent, and what it has said that it will do.
struct Device {
    agent: Agent,
    mib: u64,
    is_bound: bool,
    runs: u64,
    cpus: Vec<u32>,
}

impl Device {
    fn on(engine: &TestEngine) -> Self {
        let agent = Agent::on(engine);
        agent.deploy(&[Manifest::service("web").with("resources", json!({"memory": "32Mi"}))]);
        let cpus = cpuset(&agent, "web");
        Self { agent, mib: 32, is_bound: false, runs: 0, cpus }
    }

    /// Asks for it, and waits for no more than the answer.
    fn ask(&mut self, act: Act) {
        let agent = &self.agent;
        match act {
            Act::Set => {
                self.mib = 32 + (self.mib + 7) % 32;
                post(agent, "/v1/ms/web/set", &json!({"memory": self.mib << 20}).to_string());
            }
            Act::Fix => {
                let pid = agent.workload("web").pid;
                cgroup_write(pid, "memory.max", "memory", "memory.limit_in_bytes", "16777216");
                post(agent, "/v1/node/resources:fix", "");
            }
            Act::Bind if self.cpus.len() < 2 => {}
            Act::Bind => {
                self.is_bound = !self.is_bound;
                let plc = if self.is_bound { bound("plc", 1.0) } else { Manifest::service("plc") };
                agent.deploy(&[plc]);
            }
            Act::Run => {
                self.runs += 1;
                let job = Manifest::shell(&format!("job-{}", self.runs), "exit 7").restart("never");
                post(agent, "/v1/deploy/microservices:run?rm", &Manifest::file(&[job]));
            }
        }
    }

    fn expect_rest(&self, what: &str) {
        let agent = &self.agent;
        for job in agent.workloads().iter().filter(|one| one.name.starts_with("job-")) {
            agent.until(&job.name, "over", |one| one.exit_code == Some(7));
            agent.ok(&["rm", &job.name]);
        }
        let pool = self.cpus.len() - usize::from(self.is_bound);
        until(format_args!("rest after {what}"), || {
            let (NodeResources { used, differences, .. }, status) =
                (resources(agent), agent.status());
            assert_eq!((used.memory, used.bound_cpus > 0.0), (self.mib << 20, self.is_bound));
            let is_quiet = status.journal.entries == 0 && status.deploying.is_empty();
            let is_limited = (memory(agent), cpuset(agent, "web").len()) == (self.mib, pool);
            let is_tidy = agent.containers().len() == agent.workloads().len();
            (differences.is_empty() && is_quiet && is_limited && is_tidy).then_some(())
        });
        assert_eq!(agent.workload("web").restart_count, 0);
    }

    /// After an agent's death. A fix is no declaration: whoever asked for it may have to again.
    fn recover(&mut self, acts: &[Act], what: &str) {
        self.agent.start();
        self.agent.ok(&["resume"]);
        if acts.iter().any(|act| matches!(act, Act::Fix)) {
            post(&self.agent, "/v1/node/resources:fix", "");
        }
        self.expect_rest(what);
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn the_agent_dies_before_the_engine_hears_of_it_and_before_that_answers() {
    let engine = TestEngine::start();
    let signal = |signal| {
        let pid =
            fs::read_to_string(engine.directory().join(engine.kind().pid_files()[0])).unwrap();
        kill(Pid::from_raw(pid.trim().parse().unwrap()), signal).unwrap();
    };
    let mut device = Device::on(&engine);
    for act in ACTS {
        device.agent.ok(&["quiesce"]);
        device.ask(act);
        device.agent.kill9();
        device.recover(&[act], &format!("{act:?} that was held"));

        // The call waits in the socket, and is carried out for nobody.
        signal(Signal::SIGSTOP);
        device.ask(act);
        pause(Duration::from_millis(500));
        device.agent.kill9();
        signal(Signal::SIGCONT);
        device.recover(&[act], &format!("{act:?} that was sent"));
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn a_storm_of_kills_amid_them() {
    let seed = size("BARGEE_STORM_SEED", clock::wall_ms() as usize) as u64;
    println!("BARGEE_STORM_SEED={seed}");
    let (mut random, mut device) = (Random::new(&[seed]), Device::on(shared()));
    for round in 0..size("BARGEE_STORM_ROUNDS", 30) / 4 {
        let acts = [(); 3].map(|()| ACTS[random.below(4) as usize]);
        acts.into_iter().for_each(|act| device.ask(act));
        pause(Duration::from_millis(random.below(400)));
        device.agent.kill9();
        device.recover(&acts, &format!("round {round}: {acts:?}"));
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn two_bound_and_ten_others() {
    let agent = Agent::on(shared());
    let others: Vec<_> = (0..10).map(|number| format!("w{number}")).collect();
    agent.deploy(&others.iter().map(|name| Manifest::service(name)).collect::<Vec<_>>());
    let all = cpuset(&agent, "w0");
    let [pool @ .., last] = &all[..] else { return };
    if pool.is_empty() {
        return;
    }
    let expect = |own: &[&str], pool: &[u32]| {
        let is_so = || {
            own.iter().all(|name| cpuset(&agent, name) == [*last])
                && others.iter().all(|name| cpuset(&agent, name) == pool)
        };
        until(format_args!("{own:?} on {last}, the others on {pool:?}"), || is_so().then_some(()));
    };
    expect(&[], &all);
    agent.deploy(&[bound("plc", 0.5)]);
    expect(&["plc"], pool);
    agent.deploy(&[bound("cam", 0.25)]);
    expect(&["plc", "cam"], pool);
    agent.ok(&["rm", "plc"]);
    expect(&["cam"], pool);
    agent.ok(&["rm", "cam"]);
    expect(&[], &all);
    assert!(agent.workloads().iter().all(|one| one.restart_count == 0));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn limits_go_up_and_down_with_and_without_swap_and_while_it_is_paused() {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set("BARGEE_MEMORY", "100Mi");
    agent.start();
    agent.deploy(&[Manifest::service("web")]);
    let web = agent.until_state("web", "Running(Ok)");
    // Version 2 counts swap alone, version 1 with the memory.
    let swap = |mib: u64| {
        let bytes =
            cgroup_file(web.pid, "memory.swap.max", "memory", "memory.memsw.limit_in_bytes");
        let is_apart = !std::path::Path::new("/sys/fs/cgroup/memory").exists();
        (bytes.parse::<u64>().unwrap() >> 20) + if is_apart { mib } else { 0 }
    };
    for (mib, both) in [(32, 32), (64, 128), (16, 24), (128, 128)] {
        let [memory_word, swap_word] = [mib, both].map(|mib| format!("{mib}Mi"));
        let said =
            agent.run(&["set", "web", "--memory", &memory_word, "--memory-swap", &swap_word]);
        assert_eq!((said.code, memory(&agent), swap(mib)), (0, mib, both), "{said:?}");
        assert_eq!(resources(&agent).differences, [""; 0]);
        assert_eq!(said.err.contains("warning: the memory limits of all"), mib > 100, "{said:?}");
    }
    cgroup_write(web.pid, "memory.swap.max", "memory", "memory.memsw.limit_in_bytes", "999997440");
    let said = agent.run(&["node", "resources", "--fix"]);
    assert!(said.err.contains("its limit of memory and swap is"), "{said:?}");
    until("its limit of swap", || (swap(128) == 128).then_some(()));
    // The CRI cannot pause.
    if Kind::wanted() != Kind::Containerd {
        let ask = |verb| {
            agent.docker().post(&format!("/containers/{}/{verb}", web.container_id), &Value::Null)
        };
        ask("pause");
        agent.until_state("web", "Failed(Unknown)");
        agent.ok(&["set", "web", "--memory", "48Mi"]);
        ask("unpause");
        until("its limit", || (memory(&agent) == 48).then_some(()));
    }
    assert_eq!(agent.workload("web").pid, web.pid);
}
