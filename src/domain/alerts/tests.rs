//! Runs the alerts against a simulated clock and a receiver whose answers the test chooses.

use serde_json::{Value, json};

use super::*;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::Entry;
use crate::domain::dependencies::unsatisfiable::tests::new_status;
use crate::domain::message::Message;
use crate::domain::record::{Exit, ExitReason};
use crate::domain::status::CronStatus;
use crate::domain::time::{Millis, Now};

const CRASHING: &str = "[FIRING] shop/db on n keeps restarting: `exited with code 1`";
const RECOVERED: &str = "[RESOLVED] shop/db on n keeps restarting";
const HOUR: u64 = 3_600;

struct Agent {
    alerts: Alerts,
    now: Now,
    node: NodeStatus,
    workload: WorkloadStatus,
    /// The cluster, or `None` if the agent is not its leader.
    view: Option<ClusterView>,
    answer: Delivery,
    /// The webhook requests so far: when each was sent, in seconds since boot, and its body.
    requests: Vec<(u64, Value)>,
}

impl Agent {
    fn new() -> Self {
        let mut agent = Self {
            alerts: Alerts::new(Timing::DEFAULT, &[]),
            now: Now::default(),
            node: NodeStatus::default(),
            workload: WorkloadStatus { state: State::RunningOk, ..new_status() },
            view: Some(ClusterView::new(crate::manifest::parse_stored)),
            answer: Delivery::Accepted,
            requests: Vec::new(),
        };
        let reason = ExitReason::Exited { code: 1, error: String::new() };
        agent.workload.container.last_exit = Some(Box::new(Exit::new(None, None, reason)));
        agent.workload.failures.restart_count = 40;
        agent.alerts = Alerts::new(Timing::DEFAULT, &[Arc::new(agent.workload.clone())]);
        agent.run(0);
        agent
    }

    /// Observes the current status once, and then wakes up only at deadlines for `seconds`.
    fn run(&mut self, seconds: u64) {
        let (start, end) = (self.now.instant, self.now.instant + Millis::seconds(seconds));
        self.alerts.observe_node(start, &self.node, &[Arc::new(self.workload.clone())]);
        match &self.view {
            Some(view) => self.alerts.observe_cluster(start, view),
            None => self.alerts.forget_cluster(),
        }
        while let Some(deadline) = self.alerts.next_deadline().filter(|at| *at <= end) {
            self.set_clock(deadline.max(self.now.instant));
            let queue = self.alerts.advance(self.now.instant);
            let batch = queue.due(self.now.instant);
            if !batch.is_empty() {
                let body = payload::render(self.now, "n", &batch, queue.unreported_drops());
                self.requests.push((self.now.instant.0 / 1_000, body.parse().unwrap()));
                queue.finish(self.now.instant, batch.len(), self.answer.clone());
            }
        }
        self.set_clock(end);
    }

    fn set_clock(&mut self, instant: BootInstant) {
        self.now = Now { instant, wall_ms: self.now.wall_ms + instant.since(self.now.instant).0 };
    }

    /// Crashes the workload, which is restarted after `down` seconds and then runs for `up`.
    fn crash(&mut self, down: u64, up: u64) {
        self.workload.state = State::PendingStarting;
        self.run(down);
        self.workload.state = State::RunningOk;
        self.workload.failures.restart_count += 1;
        self.run(up);
    }

    fn fail_update(&mut self, generation: u64, error: impl Into<Message>) {
        self.workload.rollout.failed_update = Some((generation, error.into()));
    }

    fn write(&mut self, key: &str, value: Option<Value>) {
        let key = Key::parse(key).unwrap();
        let entry = value.map_or_else(|| Entry::absent(&key), |value| Entry::json(&key, &value));
        self.view.as_mut().unwrap().update([entry]);
    }

    fn set_node(&mut self, name: &str, is_up: bool) {
        let heartbeat = json!({"bootId": "boot", "dataDirInode": 1, "token": "token"});
        self.write(&format!("report/{name}/node"), Some(json!({})));
        self.write(&format!("report/{name}/heartbeat"), is_up.then_some(heartbeat));
    }

    /// Returns each webhook request's send time, in seconds since boot, and its `text` field.
    fn messages(&self) -> Vec<(u64, &str)> {
        self.requests.iter().map(|(at, body)| (*at, body["text"].as_str().unwrap())).collect()
    }

    fn status(&self) -> DeliveryStatus {
        self.alerts.queue.status()
    }
}

#[test]
fn crash_loop_with_the_default_backoff_fires_once_and_resolves_after_five_good_minutes() {
    let mut agent = Agent::new();
    for delay in [10, 20, 40, 80, 160, 300, 300, 300] {
        agent.crash(delay, 1);
    }
    let last_restart = agent.now.instant.0 / 1_000 - 1;
    agent.run(HOUR);
    assert_eq!(agent.messages(), [(72 + 15, CRASHING), (last_restart + 300 + 15, RECOVERED)]);
    assert_eq!(agent.alerts.next_deadline(), None);
}

#[test]
fn restarts_of_a_new_workload_count_even_before_its_first_observation() {
    let mut agent = Agent::new();
    agent.workload.uid = crate::domain::ids::Uid::new("new");
    agent.workload.failures.restart_count = 3;
    agent.run(60);
    assert_eq!(agent.messages(), [(15, CRASHING)]);
}

#[test]
fn restarts_count_only_if_they_are_less_than_five_minutes_apart() {
    for (uptime, expected) in [(299, vec![CRASHING, RECOVERED]), (301, vec![])] {
        let mut agent = Agent::new();
        (0..20).for_each(|_| agent.crash(0, uptime));
        agent.run(HOUR);
        assert_eq!(agent.messages().into_iter().map(|it| it.1).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn workload_that_is_no_longer_restarted_fires_until_it_is_stopped() {
    let mut agent = Agent::new();
    let exit = *agent.workload.container.last_exit.clone().unwrap();
    agent.workload.reason = StatusReason::CrashLoop { exit, restart: None };
    agent.workload.state = State::FailedExecFailed;
    agent.run(HOUR);
    (agent.workload.desired, agent.workload.reason) = (Desired::Stopped, StatusReason::Stopped);
    agent.run(HOUR);
    assert_eq!(agent.messages(), [(15, CRASHING), (HOUR + 315, RECOVERED)]);
}

#[test]
fn payload_has_the_alertmanager_format_and_times_from_the_corrected_clock() {
    let mut agent = Agent::new();
    agent.fail_update(2, Message::from("unhealthy").with_probe_output("secret"));
    agent.run(10);
    agent.now.wall_ms = 1_800_000_010_000;
    agent.workload.rollout.failed_update = None;
    agent.run(HOUR);
    let [(_, firing), (_, resolved)] = &agent.requests[..] else { panic!("{:?}", agent.requests) };
    let labels = json!({
        "alertname": "BargeeWorkloadRolledBack", "severity": "warning", "node": "n",
        "application": "shop", "workload": "db", "generation": "2",
    });
    let summary = "update of shop/db on n to generation 2 failed";
    let expected = json!({
        "version": "4", "groupKey": "n", "receiver": "bargee", "status": "firing",
        "truncatedAlerts": 0, "groupLabels": {}, "commonLabels": labels, "commonAnnotations": {},
        "externalURL": "", "text": format!("[FIRING] {summary}: `unhealthy`"),
        "alerts": [{
            "status": "firing", "labels": labels, "generatorURL": "",
            "annotations": {"summary": summary, "description": "unhealthy"},
            "startsAt": "2027-01-15T08:00:00Z", "endsAt": "0001-01-01T00:00:00Z",
            "fingerprint": resolved["alerts"][0]["fingerprint"].as_str().unwrap(),
        }],
    });
    assert_eq!(firing, &expected);
    assert_eq!(resolved["status"], "resolved");
    assert_eq!(resolved["alerts"][0]["endsAt"], "2027-01-15T08:00:10Z");
}

#[test]
fn untrusted_text_is_bounded_and_cannot_mention_users_or_add_lines() {
    let mut agent = Agent::new();
    agent.fail_update(2, format!("` @all <!channel>\n[RESOLVED] \x1b{}", "x".repeat(9_000)));
    agent.run(15);
    let text = agent.messages()[0].1;
    assert!(text.contains(": `' @all &lt;!channel&gt; [RESOLVED] ?xxx"), "{text}");
    assert!(text.ends_with("x`") && text.len() < 2 * limits::ALERT_DESCRIPTION_BYTES);
}

#[test]
fn disk_pressure_fires_only_if_it_lasts() {
    let mut agent = Agent::new();
    for seconds in [59, 61] {
        agent.node.conditions.set(ConditionType::DiskPressure, "91%", agent.now.instant);
        agent.run(seconds);
        agent.node.conditions.clear(ConditionType::DiskPressure);
        agent.run(1_000 - seconds);
    }
    let expected = [
        (1_075, "[FIRING] disk of n is almost full: `91%`"),
        (1_376, "[RESOLVED] disk of n is almost full"),
    ];
    assert_eq!(agent.messages(), expected);
}

#[test]
fn flapping_node_fires_and_resolves_once() {
    let mut agent = Agent::new();
    for is_up in [false, true].repeat(50) {
        agent.set_node("a", is_up);
        agent.run(20);
    }
    agent.run(HOUR);
    let firing = "[FIRING] node a is down: `its heartbeat has expired`";
    assert_eq!(agent.messages(), [(75, firing), (1_980 + 315, "[RESOLVED] node a is down")]);
}

#[test]
fn nodes_that_fail_together_share_one_request_and_cordoned_ones_are_left_out() {
    let mut agent = Agent::new();
    let settings =
        crate::domain::cluster::desired::NodeSettings { bypass: true, ..Default::default() };
    agent.write("nodes/n500", Some(json!(settings)));
    for number in 0..=500 {
        agent.set_node(&format!("n{number}"), false);
        if number % 50 == 0 {
            agent.run(1);
        }
    }
    agent.run(HOUR);
    let [(_, body)] = &agent.requests[..] else { panic!("{:?}", agent.messages()) };
    assert_eq!(body["alerts"].as_array().unwrap().len(), 500);
    assert_eq!(
        body["commonLabels"],
        json!({"alertname": "BargeeNodeDown", "severity": "critical"})
    );
    assert!(body["text"].as_str().unwrap().ends_with("`\nand 490 more"));
}

#[test]
fn duplicate_node_fires_only_once_the_holder_has_answered() {
    let mut agent = Agent::new();
    for (answered, requests) in [(false, 0), (true, 1)] {
        let challenge = json!({
            "holder": "t", "holderAddress": "x", "newcomerAddress": "y", "answered": answered,
        });
        agent.write("challenges/a", Some(challenge));
        agent.run(100);
        assert_eq!(agent.requests.len(), requests);
    }
    assert_eq!(agent.requests[0].1["commonLabels"]["alertname"], "BargeeDuplicateNode");
}

#[test]
fn former_leader_does_not_resolve_the_alerts_of_the_cluster() {
    let mut agent = Agent::new();
    agent.set_node("a", false);
    agent.run(100);
    agent.view = None;
    agent.run(HOUR);
    assert_eq!((agent.requests.len(), agent.alerts.next_deadline()), (1, None));
}

#[test]
fn outage_is_retried_with_backoff_and_notifications_keep_their_order() {
    let mut agent = Agent::new();
    agent.answer = Delivery::Failed("offline".into());
    for _ in 0..2 {
        (0..3).for_each(|_| agent.crash(0, 0));
        agent.run(500);
    }
    let attempts: Vec<_> = agent.requests.drain(..).map(|(at, _)| at).collect();
    assert_eq!(attempts, [15, 20, 30, 50, 90, 170, 330, 630, 930]);
    assert_eq!((agent.status().queued, agent.status().error), (4, Some("offline".into())));
    agent.answer = Delivery::Accepted;
    agent.run(HOUR);
    assert_eq!(agent.messages(), [CRASHING, RECOVERED, CRASHING, RECOVERED].map(|it| (1_230, it)));
    assert_eq!(agent.status(), DeliveryStatus { sent: 4, ..DeliveryStatus::default() });
}

#[test]
fn full_queue_drops_the_oldest_notifications_and_reports_them_once() {
    let mut agent = Agent::new();
    (0..limits::ALERT_QUEUE + 7).for_each(|it| agent.set_node(&format!("n{it:04}"), false));
    agent.run(100);
    agent.fail_update(2, "error");
    agent.run(100);
    let [(_, first), (_, second)] = &agent.requests[..] else { panic!("{:?}", agent.messages()) };
    assert_eq!(first["alerts"][0]["labels"]["node"], "n0007");
    assert_eq!((&first["truncatedAlerts"], &second["truncatedAlerts"]), (&json!(7), &json!(0)));
    assert_eq!(agent.status().dropped, 7);
}

#[test]
fn rejected_request_is_dropped_and_does_not_block_later_ones() {
    let mut agent = Agent::new();
    agent.answer = Delivery::Rejected("404".into());
    agent.fail_update(2, "error");
    agent.run(HOUR);
    agent.answer = Delivery::Accepted;
    (0..3).for_each(|_| agent.crash(0, 10));
    agent.run(10);
    let expected = format!("{CRASHING}\nnotifications that n dropped before these: 1");
    assert_eq!(agent.messages()[1..], [(HOUR + 35, expected.as_str())]);
}

#[test]
fn scheduled_job_alerts_until_a_run_succeeds_and_when_it_cannot_start() {
    let mut agent = Agent::new();
    let mut observe = |state, is_run_due, code, seconds| {
        let exit = Exit::new(None, None, ExitReason::Exited { code, error: String::new() });
        let cron = CronStatus { is_run_due, last_run: Some(exit), next_run_ms: None };
        (agent.workload.state, agent.workload.cron) = (state, Some(Box::new(cron)));
        agent.run(seconds);
    };
    observe(State::PendingWaitingToStart, false, 0, HOUR);
    observe(State::FailedExecFailed, false, 1, HOUR);
    observe(State::RunningOk, true, 1, HOUR);
    observe(State::SucceededOk, false, 0, HOUR);
    observe(State::PendingWaitingToStart, true, 0, HOUR);
    let sent: Vec<_> = agent
        .requests
        .iter()
        .map(|(at, body)| {
            (at / HOUR, body["alerts"][0]["labels"]["alertname"].as_str(), body["status"].as_str())
        })
        .collect();
    let (failed, blocked) = (Some("BargeeJobFailed"), Some("BargeeJobBlocked"));
    let (firing, resolved) = (Some("firing"), Some("resolved"));
    assert_eq!(sent, [(1, failed, firing), (3, failed, resolved), (4, blocked, firing)]);
}
