//! Measures how long the agent takes to bring 50 workloads to `Running`, compared with calling the
//! engine directly.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread::scope;

use bargee::domain::ids::{ContainerId, ContainerName, DnsLabel, WorkloadKey};
use bargee::domain::protocol::{AppNetwork, NewContainer};
use bargee::domain::runtime::EngineError;
use bargee::domain::spec::{
    PullPolicy, RestartPolicy, RestartSpec, Spec, StopSpec, WorkloadManifest,
};
use bargee::domain::time::Millis;
use bargee::engine::Engine;
use bargee::limits;
use crossbeam_channel::unbounded;

use crate::Result;
use crate::agent::{Agent, AgentLauncher, IMAGE, manifests};
use crate::engine::TargetEngine;
use crate::report::{Report, median};
use crate::stopwatch::{now, seconds_since};

const WORKLOADS: usize = 50;
const NETWORK: &str = "bench-bare";

/// How the deploy benchmark gets its 50 containers running.
#[derive(Clone, Copy)]
enum Method {
    /// The benchmark starts the containers by applying manifests through the agent.
    Agent,
    /// The benchmark calls the engine's create and start directly.
    Direct,
    /// The benchmark calls create and start, and then inspect, which the agent needs to learn the
    /// container's state.
    DirectWithInspect,
}

/// Runs the deploy benchmark `rounds` times and prints the results.
pub fn measure(
    report: &mut Report,
    program: &Path,
    target: &TargetEngine,
    rounds: usize,
) -> Result<()> {
    let engine = target.client()?;
    let launcher = AgentLauncher::new(program, target)?;
    let agent = launcher.start()?;
    // Warm up: an engine creates its first containers more slowly than later ones.
    deploy_directly(&engine, false)?;
    let mut methods = [Method::Agent, Method::Direct, Method::DirectWithInspect];
    let mut durations = [Vec::new(), Vec::new(), Vec::new()];
    for round in 1..=rounds {
        for method in methods {
            durations[method as usize].push(match method {
                Method::Agent => deploy(&agent)?,
                Method::Direct => deploy_directly(&engine, false)?,
                Method::DirectWithInspect => deploy_directly(&engine, true)?,
            });
        }
        // Rotate the order of the benchmarked deploy methods so that none of them always runs
        // first.
        methods.rotate_left(1);
        let last = durations.each_ref().map(|all| all[round - 1]);
        let [via_agent, direct, with_inspect] = last;
        report.note(&format!(
            "50 to RUNNING, round {round}: agent {via_agent:.2} s, direct {direct:.2} s, with \
             inspect {with_inspect:.2} s"
        ));
    }
    report_medians(report, &durations);
    Ok(())
}

fn report_medians(report: &mut Report, durations: &[Vec<f64>; 3]) {
    let [via_agent, direct, with_inspect] = durations;
    let name = |what: &str| format!("50 workloads to RUNNING, {what}");
    report.figure(&name("agent"), median(via_agent), "s", None);
    report.figure(&name("direct calls"), median(direct), "s", None);
    report.figure(&name("direct calls with inspect"), median(with_inspect), "s", None);
    let ratios = |other: &[f64]| {
        let each: Vec<f64> = via_agent.iter().zip(other).map(|(our, other)| our / other).collect();
        median(&each)
    };
    report.figure(&name("agent / direct calls"), ratios(direct), "x", Some(1.05));
    report.figure(&name("agent / calls with inspect"), ratios(with_inspect), "x", None);
}

/// Returns the seconds from the apply request until the API reports all workloads as `Running`.
fn deploy(agent: &Agent) -> Result<f64> {
    let mut transitions = agent.transitions()?;
    let manifests = manifests("deploy", WORKLOADS);
    let started = now();
    agent.apply(&manifests)?;
    let took = transitions.wait_until_running(WORKLOADS)? - started;
    agent.remove_all()?;
    Ok(took.as_secs_f64())
}

/// Returns the seconds that the engine calls take without the agent: creating the network once,
/// then creating and starting each container, on as many threads as the agent has workers. If
/// `inspect` is set, each container is also inspected.
fn deploy_directly(engine: &Engine, inspect: bool) -> Result<f64> {
    let containers = (0..WORKLOADS).map(container).collect::<Result<Vec<_>>>()?;
    let started = now();
    let created = run_on_workers(containers, &|new| {
        let id = engine.create(&new)?;
        engine.start(&id)?;
        if inspect {
            engine.inspect(id.as_str())?;
        }
        Ok(id)
    })?;
    let took = seconds_since(started);
    run_on_workers(created, &|id: ContainerId| engine.remove(id.as_str()))?;
    engine.remove_network(NETWORK).map_err(|error| error.to_string())?;
    Ok(took)
}

fn run_on_workers<T: Send, R: Send>(
    items: Vec<T>,
    call: &(dyn Fn(T) -> std::result::Result<R, EngineError> + Sync),
) -> Result<Vec<R>> {
    let (job_sender, jobs) = unbounded();
    let (result_sender, results) = unbounded();
    items
        .into_iter()
        .try_for_each(|item| job_sender.send(item))
        .map_err(|_| "failed to queue a job")?;
    drop(job_sender);
    scope(|threads| {
        for _ in 0..limits::WORKERS {
            let (jobs, result_sender) = (jobs.clone(), result_sender.clone());
            threads
                .spawn(move || jobs.iter().for_each(|item| drop(result_sender.send(call(item)))));
        }
    });
    drop(result_sender);
    let all: std::result::Result<Vec<R>, EngineError> = results.iter().collect();
    Ok(all.map_err(|error| error.to_string())?)
}

/// Returns the create request that the agent would send for benchmark workload `n`, but with label
/// keys that the agent ignores.
fn container(n: usize) -> Result<NewContainer> {
    let name = format!("w-{n:04}");
    let label = |what: &str, value: &str| (format!("bench.{what}"), value.to_owned());
    let labels = BTreeMap::from([
        label("uid", "00000000-0000-4000-8000-000000000000"),
        label("application", "deploy"),
        label("name", &name),
        label("instance", "bench-w-0000-01234567"),
        label("generation", "1"),
        label("spec-hash", "1-0123456789abcdef0123456789abcdef"),
        label("store", "0123456789abcdef"),
        label("node", "bench"),
        label("source", "local"),
    ]);
    let variable = |what: &str| (format!("BENCH_{what}"), "0123456789abcdef".to_owned());
    let env = ["UID", "NAME", "APPLICATION", "NODE", "SOURCE", "ENGINE", "TZ"].map(variable);
    let network_labels = ["store", "node", "application"].map(|what| label(what, "deploy"));
    let key =
        WorkloadKey { application: DnsLabel::parse("deploy")?, name: DnsLabel::parse(&name)? };
    let manifest =
        WorkloadManifest { key, labels: Default::default(), spec: spec(), json: "{}".into() };
    Ok(NewContainer {
        name: ContainerName::new(format!("bench-{name}-01234567")),
        manifest: Arc::new(manifest),
        image_id: None,
        attach: None,
        former_tag: None,
        labels,
        env: env.into(),
        networks: vec![AppNetwork {
            name: NETWORK.to_owned(),
            labels: Some(network_labels.into()),
            aliases: vec![name.clone(), format!("{name}.deploy")],
            ..AppNetwork::default()
        }],
        volume_prefix: "bench-deploy.".to_owned(),
        ports_to_check: Vec::new(),
    })
}

fn spec() -> Spec {
    Spec {
        pull: PullPolicy::Never,
        command: Some(vec!["sleep".to_owned(), "86400".to_owned()]),
        restart: RestartSpec { policy: RestartPolicy::Never, ..RestartSpec::default() },
        stop: StopSpec { signal: Some("SIGKILL".to_owned()), grace: Millis::seconds(1) },
        ..Spec::new(IMAGE)
    }
}
