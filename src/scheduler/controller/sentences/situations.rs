//! The records of one container in many situations. They are JSON, mostly as the release 0.6.0 stores it.

use client::Raw;
use fleet_types::reasons::{Call, Hold};
use fleet_types::{State, keys};
use serde_json::{Value, json};

/// An error of the Engine that quotes a secret.
pub(super) const ERROR: &str = "exec: \"hush\": permission denied";

/// The records of the project `p`, whose container `p-web-1` is on the host `h1`.
#[derive(Clone)]
pub(super) struct Situation {
    pub name: String,
    host: &'static str,
    instance: Value,
    report: Value,
    progress: Value,
    project: Value,
}

impl Situation {
    /// A container that is ordered to run, on a host that is up and has not answered.
    pub(super) fn new(name: &str) -> Self {
        let instance = json!({
            "service": "web", "number": 1, "order": 7, "wanted": "run", "revision": 1, "has_run": true,
            "reason": "the emptiest host",
        });
        let project = json!({"revision": 1, "services": {"web": {"goal": "running", "replicas": 1, "started": 1}}});
        let progress = json!({"revision": 1});
        Self { name: name.to_owned(), host: "up", instance, report: json!({}), progress, project }
    }

    pub(super) fn with_report(mut self, fields: &Value) -> Self {
        merge(&mut self.report, fields);
        self
    }

    pub(super) fn with_progress(mut self, fields: &Value) -> Self {
        merge(&mut self.progress, fields);
        self
    }

    fn with_instance(mut self, fields: &Value) -> Self {
        merge(&mut self.instance, fields);
        self
    }

    fn with_project(mut self, fields: &Value) -> Self {
        merge(&mut self.project, fields);
        self
    }

    pub(super) fn state(&self) -> State {
        let problem = (self.host == "hanging")
            .then_some("the Docker Engine doesn't answer: it takes too long");
        let mut records = vec![
            (keys::PROJECT, "p", self.project.clone()),
            (keys::PROGRESS, "p", self.progress.clone()),
            (keys::ASSIGN, "h1/p", json!({"instances": {"p-web-1": self.instance}})),
            (keys::STATUS, "h1/p", json!({"reports": {"p-web-1": self.report}})),
            (keys::HOST, "h1", json!({"is_away": self.host == "away", "problem": problem})),
        ];
        if matches!(self.host, "up" | "hanging") {
            records.push((keys::LIVE, "h1", json!({})));
        }

        let mut state = State::default();
        for (kind, name, record) in records {
            state.apply(&format!("{kind}{name}"), Some((&Raw::of(&record), 1)));
        }
        assert!(state.unreadable.is_empty() && !state.statuses.is_empty(), "{}", self.name);
        state
    }
}

fn merge(record: &mut Value, fields: &Value) {
    record.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
}

/// Each order with each report and each standing of the host, and then the reasons of the planner.
pub(super) fn all() -> Vec<Situation> {
    let mut all = Vec::new();
    for (order, instance) in orders() {
        // Only the alerts treat a host whose agent was stopped differently from one that is down.
        let hosts = if order == "run" { &["up", "down", "away"][..] } else { &["up", "down"] };
        for &host in hosts {
            for (reported, report) in reports() {
                let situation = Situation::new(&format!("{order}, host {host}, {reported}"));
                let situation = situation.with_instance(&instance).with_report(&report);
                all.push(Situation { host, ..situation });
            }
        }
    }
    all.extend(of_planner());
    all.extend(of_history());
    all.extend(of_hosts());
    all
}

fn orders() -> [(&'static str, Value); 7] {
    [
        ("run", json!({})),
        ("prepare", json!({"wanted": "prepare"})),
        ("stop", json!({"wanted": "stop"})),
        ("stop for a transfer", json!({"wanted": "stop", "resumes": true})),
        ("keep after a failure", json!({"wanted": "keep", "ended": 3})),
        ("retire", json!({"wanted": "retire"})),
        ("remove", json!({"wanted": "remove"})),
    ]
}

fn reports() -> [(&'static str, Value); 14] {
    let hold = "waits until the data of x-standby is ready on this host";
    [
        ("no report", json!({})),
        ("pulling", json!({"phase": "pulling"})),
        ("no image", json!({"error": "no such image", "lacks_image": true})),
        ("held", json!({"phase": "created", "hold": hold})),
        ("refused", json!({"phase": "created", "error": ERROR, "failed_order": 7})),
        ("refused earlier", json!({"phase": "created", "error": ERROR, "failed_order": 6})),
        ("running", json!({"order": 7, "phase": "running"})),
        ("starting", json!({"order": 7, "phase": "running", "health": "starting"})),
        ("unhealthy", json!({"order": 7, "phase": "running", "health": "unhealthy"})),
        ("crashing", json!({"order": 7, "phase": "running", "is_crashing": true, "restarts": 3})),
        ("killed", json!({"order": 7, "phase": "restarting", "is_out_of_memory": true})),
        ("paused", json!({"order": 7, "phase": "paused"})),
        ("exited", json!({"order": 7, "phase": "exited"})),
        ("failed", json!({"order": 7, "phase": "exited", "exit_code": 3})),
    ]
}

fn of_planner() -> Vec<Situation> {
    let refused = format!("p-web-2 on h2 can't start: {ERROR}");
    let stuck = json!({"p-web-1": "h1 is drained, but volume data is on h1"});
    let reasons = [
        ("waiting", json!({"waiting": {"web": "db to be healthy"}})),
        ("blocked", json!({"blocked": {"web": "p-db-1 is unhealthy"}})),
        (
            "blocked by an error",
            json!({"blocked": {"web": format!("{refused}, so the update is paused")}}),
        ),
        ("stuck", json!({"stuck": stuck, "waiting": {"web": "db to start"}})),
        ("held back", json!({"stuck": {"p-web-1": refused}, "held_back": ["p-web-1"]})),
        (
            "another unplaced",
            json!({"unplaced": {"p-web-2": "no host fits: h1 is drained"}, "unplaced_services": ["web"], "unplaced_count": 1}),
        ),
    ];

    let mut all = Vec::new();
    for (reason, progress) in reasons {
        for (host, (reported, report)) in [("up", 0), ("up", 3), ("up", 4), ("up", 8), ("down", 6)]
            .map(|(host, at)| (host, reports()[at].clone()))
        {
            let situation = Situation::new(&format!("{reason}, host {host}, {reported}"));
            let situation = situation.with_progress(&progress).with_report(&report);
            all.push(Situation { host, ..situation });
        }
    }
    all
}

/// The waits that only hosts after 0.6.0 report.
fn of_hosts() -> Vec<Situation> {
    let holds =
        [Hold::LeaseEnding, Hold::StrayContainer("p-web-2".to_owned()), Hold::Call(Call::Create)];
    let waiting = json!({"waiting": {"web": "db to be healthy"}});

    let stopped = Situation::new("stopped, Engine hangs")
        .with_instance(&json!({"wanted": "stop"}))
        .with_report(&json!({"order": 7}));
    let mut all = Vec::from(
        [Situation::new("Engine hangs"), stopped]
            .map(|situation| Situation { host: "hanging", ..situation }),
    );
    for hold in holds {
        let name = format!("{hold:?}");
        let report = json!({"hold": hold.to_string(), "hold_details": {"kind": hold}});
        all.push(Situation::new(&name).with_report(&report));
        let prepared = Situation::new(&format!("{name}, waiting to run"))
            .with_instance(&json!({"wanted": "prepare"}));
        all.push(prepared.with_report(&report).with_progress(&waiting));
        all.push(
            Situation::new(&format!("{name}, waiting"))
                .with_report(&report)
                .with_progress(&waiting),
        );
        all.push(Situation {
            host: "down",
            ..Situation::new(&format!("{name}, host down")).with_report(&report)
        });
    }
    all
}

/// The other records that quote the error of a host.
fn of_history() -> [Situation; 3] {
    let why = format!("p-web-1 on h1 can't start: {ERROR}");
    let service = json!({"goal": "running", "replicas": 1, "started": 1, "setback": {"revision": 1, "why": why}});
    let version = json!({"number": 2, "failure": format!("{why}, so it was rolled back")});
    let running = json!({"order": 7, "phase": "running"});
    [
        Situation::new("rolled back")
            .with_project(&json!({"services": {"web": service}, "history": [version]}))
            .with_report(&running),
        Situation::new("failed check")
            .with_instance(&json!({"trial": {"id": 1, "is_update": true}}))
            .with_report(&json!({"error": ERROR, "verdict": [1, {"failed": format!("can't start: {ERROR}")}]})),
        Situation::new("job given up")
            .with_instance(&json!({"wanted": "stop", "reason": format!("it has not started: {ERROR}")}))
            .with_report(&json!({"order": 7})),
    ]
}
