//! A fleet whose hosts do at once what they are asked. Each plan passes the checker.

#![expect(clippy::missing_panics_doc, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::api::{Change, Definition, Deployment};
use fleet_types::standby::{Machine, Part, Rule, Standby, StandbyReport};
use fleet_types::template::Template;
use fleet_types::{Host, Progress, Project, Report, Resources, Service, State, Wanted};
use serde_json::{Value, json};

use crate::check::check;
use crate::plan::{carry_out, find_losses, plan};
use fleet_commands::{Given, apply};

/// The time at which a fleet begins: 2026-01-01 in UTC.
pub const MIDNIGHT: u64 = 1_767_225_600;

/// The project `p` on the hosts h1 to hN. h1 is its home.
pub struct Fleet {
    /// The records.
    pub state: State,
    /// The seed of the last plan.
    pub seed: u64,
    /// For each plan that changed orders: `WANTED NAME@HOST` of each.
    pub steps: Vec<Vec<String>>,
    /// The templates and versions, by id.
    pub blobs: BTreeMap<String, record::Raw>,
}

impl Fleet {
    /// A fleet with so many hosts, all of them up.
    pub fn new(count: usize) -> Self {
        let mut state = State { now: MIDNIGHT, ..State::default() };
        for name in (1..=count).map(|number| format!("h{number}")) {
            let capacity = Resources { millicpus: 4000, memory: 8 << 30 };
            state.hosts.insert(
                name.clone(),
                Host {
                    id: name.clone(),
                    capacity,
                    knows_replication: true,
                    knows_pre_start: true,
                    ..Host::default()
                },
            );
            state.host_versions.insert(name.clone(), 1);
            state.live.insert(name);
        }
        Self { state, seed: 0, steps: Vec::new(), blobs: BTreeMap::new() }
    }

    /// `services` has the records as JSON. `version` stands for all that is in a template.
    pub fn deployment(services: &Value) -> Change {
        let mut deployment = Deployment::default();
        for (name, record) in services.as_object().expect("the scenario is valid") {
            let mut service: Service =
                serde_json::from_value(record.clone()).expect("the scenario is valid");
            service.replicas = service.replicas.max(service.cron.is_none().into());
            let mut template = Template::default();
            template.image.id = record["version"].to_string();
            deployment.volumes.extend(
                service
                    .placement
                    .volumes
                    .iter()
                    .map(|volume| (volume.clone(), fleet_types::Volume::default())),
            );
            deployment
                .services
                .insert(name.clone(), Definition { service, template, credentials: None });
        }
        Change::Up(Box::new(deployment))
    }

    /// Stores a command, and plans nothing.
    pub fn submit(&mut self, change: &Change) {
        let first =
            Project { home: "h1".to_owned(), home_id: Some("h1".to_owned()), ..Project::default() };
        let given = Given { first, now: 0, blob: &|id| self.blobs.get(id).cloned() };
        let changed = apply(&self.state, "p", change, &given).expect("the scenario is valid");
        self.state.projects.insert("p".to_owned(), changed.project);
        self.blobs.extend(changed.blobs);
        self.steps.clear();
    }

    /// Why a command is refused. It must be.
    pub fn refusal(&self, change: &Change) -> String {
        let blob = |id: &str| self.blobs.get(id).cloned();
        let given = Given { first: Project::default(), now: 0, blob: &blob };
        apply(&self.state, "p", change, &given).err().expect("it is refused").to_string()
    }

    /// Stores a command, and plans until nothing changes.
    pub fn change(&mut self, change: &Change) {
        self.submit(change);
        self.settle();
    }

    /// Deploys these services, and plans until nothing changes.
    pub fn up(&mut self, services: &Value) {
        self.change(&Self::deployment(services));
    }

    /// One plan. Returns whether anything has changed.
    pub fn step(&mut self) -> bool {
        self.seed += 1;
        let Some(plan) = plan(&self.state, ["p"], self.seed).pop() else { return false };
        assert_eq!(check(&self.state, &plan), []);
        let mut orders = Vec::new();
        for (host, assignment) in &plan.assignments {
            let before = self.state.assignments.get("p").and_then(|all| all.get(host));
            let order = |name| {
                before
                    .and_then(|assignment| assignment.instances.get(name))
                    .map(|instance| instance.order)
            };
            let new = assignment
                .instances
                .iter()
                .filter(|(name, instance)| order(*name) != Some(instance.order));
            orders
                .extend(new.map(|(name, instance)| format!("{:?} {name}@{host}", instance.wanted)));
        }
        self.steps.extend((!orders.is_empty()).then_some(orders));
        let has_changed = !plan.assignments.is_empty()
            || plan.record.is_some()
            || plan.journal.is_some()
            || self.state.progress.get("p") != Some(&plan.progress);
        plan.apply_to(&mut self.state);
        for (name, volume) in &self.state.volumes {
            if let Some(host) =
                self.state.hosts.get_mut(&volume.host).filter(|host| host.id == volume.id)
            {
                host.volumes.insert(name.clone(), None);
            }
        }
        carry_out(&mut self.state, &plan) || has_changed
    }

    /// Plans until nothing changes.
    pub fn settle(&mut self) {
        assert!((0..200).any(|_| !self.step()), "the plans never end: {:?}", self.steps.last());
    }

    /// The hosts go down, and the leader looks so many seconds later.
    pub fn cut(&mut self, hosts: &[&str], seconds: u64) {
        for host in hosts {
            self.state.live.remove(*host);
            self.state.down_for.insert((*host).to_owned(), Duration::from_secs(seconds));
        }
        for (host, loss) in find_losses(&self.state) {
            self.state.losses.extend(loss.map(|loss| (host, loss)));
        }
        self.steps.clear();
        self.settle();
    }

    /// A host comes back.
    pub fn bring_back(&mut self, host: &str) {
        self.state.live.insert(host.to_owned());
        self.state.down_for.remove(host);
        self.state.losses.remove(host);
        self.settle();
    }

    /// Lets time pass.
    pub fn wait(&mut self, seconds: u64) {
        self.state.now += seconds;
        self.settle();
    }

    /// `SECOND ACTION NAME` for each entry of the journal.
    pub fn journal(&self) -> Vec<String> {
        let entries = self.state.journals.get("p").into_iter().flat_map(|journal| &journal.entries);
        entries
            .map(|entry| format!("{} {} {}", entry.at - MIDNIGHT, entry.action, entry.name))
            .collect()
    }

    /// An administrator drains a host.
    pub fn drain(&mut self, host: &str) {
        self.state.settings.entry(host.to_owned()).or_default().is_drained = true;
        self.cut(&[], 0);
    }

    /// Deploys `db` with the volume `data` on h1 unless it is there, and writes the records of a standby on h2 that is ready.
    pub fn up_with_ready_standby(&mut self, max_loss_ms: Option<u64>) {
        if self.hosts("db").is_empty() {
            self.up(&json!({"db": {"placement": {"volumes": ["data"]}}}));
        }
        assert_eq!(self.hosts("db"), "h1");

        let [active, standby] =
            ["h1", "h2"].map(|name| Machine { name: name.into(), id: name.into() });
        let parts = [Part::Volume("data".to_owned())];
        let record = Standby {
            rule: Rule { max_loss_ms, ..Rule::default() },
            active,
            standby: Some(standby),
            users: [("db".to_owned(), parts.clone().into())].into(),
            parts: parts.into(),
            ..Standby::default()
        };
        self.state.standbys.insert("p".to_owned(), record);

        self.standby_report("h1").is_open = true;
        *self.standby_report("h2") =
            StandbyReport { has_snapshot: true, armed: Some(1), ..StandbyReport::default() };
    }

    /// What a host reports of the standby, to change it.
    pub fn standby_report(&mut self, host: &str) -> &mut StandbyReport {
        let reports = self.state.standby_reports.entry("p".to_owned()).or_default();
        reports.entry(host.to_owned()).or_default()
    }

    /// Gives a host the label `zone`.
    pub fn label(&mut self, host: &str, zone: &str) {
        self.state
            .settings
            .entry(host.to_owned())
            .or_default()
            .labels
            .insert("zone".into(), zone.into());
    }

    /// The hosts of a service's containers, sorted.
    pub fn hosts(&self, service: &str) -> String {
        let all = self.state.assignments.get("p").into_iter().flatten();
        let of = |(host, assignment): (&String, &fleet_types::Assignment)| {
            vec![
                host.clone();
                assignment.instances.values().filter(|instance| instance.service == service).count()
            ]
        };
        all.flat_map(of).collect::<Vec<_>>().join(" ")
    }

    /// For each step, the containers that got this order, without project and host.
    pub fn ordered(&self, wanted: Wanted) -> Vec<String> {
        let prefix = format!("{wanted:?} p-");
        let names = |step: &Vec<String>| {
            let names =
                step.iter().filter_map(|order| order.strip_prefix(&prefix)?.split('@').next());
            let mut names: Vec<_> = names.collect();
            names.sort_unstable();
            names.join(" ")
        };
        self.steps.iter().map(names).filter(|names| !names.is_empty()).collect()
    }

    /// What the last plan has said of the project.
    pub fn progress(&self) -> &Progress {
        &self.state.progress["p"]
    }

    /// A container's report, to change it.
    pub fn report(&mut self, name: &str) -> &mut Report {
        let mut statuses =
            self.state.statuses.get_mut("p").expect("the scenario is valid").values_mut();
        statuses.find_map(|status| status.reports.get_mut(name)).expect("the scenario is valid")
    }
}

/// A database, a migration that waits for it, and three web servers that wait for that.
pub fn shop() -> Value {
    json!({
        "db": {"placement": {"volumes": ["data"]}},
        "migrate": {"depends_on": {"db": {"condition": "healthy"}}},
        "web": {"replicas": 3, "depends_on": {"migrate": {"condition": "completed"}}},
    })
}

/// The constraints for exactly this host.
pub fn on(host: &str) -> Value {
    json!([{"attribute": "hostname", "is_equal": true, "value": host}])
}

/// The service `db`, whose copies have volumes of their own.
pub fn database(replicas: u32) -> Value {
    json!({"db": {"replicas": replicas, "restart": "always", "placement": {"copy_volumes": {"data-{{.Task.Slot}}": {}}}}})
}

/// The host of each copy of `db`, by its number.
pub fn places(fleet: &Fleet) -> BTreeMap<u32, String> {
    let all = fleet.state.assignments["p"].iter().flat_map(|(host, assignment)| {
        let copies = assignment.instances.values().filter(|copy| copy.service == "db");
        copies.map(|copy| (copy.number, host.clone()))
    });
    all.collect()
}
