//! A fleet whose hosts do at once what they are asked. Each plan passes the checker.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use crate::admin::{Given, apply};
use crate::api::{Change, Definition, Deployment};
use crate::plan::rehearse::carry_out;
use crate::plan::{judge_hosts, plan};
use crate::records::{Host, Progress, Project, Report, Resources, Service, Wanted};
use crate::{State, Template, check};

/// The time at which a fleet begins: 2026-01-01 in UTC.
pub(super) const MIDNIGHT: u64 = 1_767_225_600;

/// The project `p` on the hosts h1 to hN. h1 is its home.
pub(crate) struct Fleet {
    pub state: State,
    pub seed: u64,
    /// For each plan that changed orders: `WANTED NAME@HOST` of each.
    pub steps: Vec<Vec<String>>,
    pub blobs: BTreeMap<String, client::Raw>,
}

impl Fleet {
    pub(crate) fn new(count: usize) -> Self {
        let mut state = State { now: MIDNIGHT, ..State::default() };
        for name in (1..=count).map(|number| format!("h{number}")) {
            let capacity = Resources { millicpus: 4000, memory: 8 << 30 };
            state
                .hosts
                .insert(name.clone(), Host { id: name.clone(), capacity, ..Host::default() });
            state.host_versions.insert(name.clone(), 1);
            state.live.insert(name);
        }
        Self { state, seed: 0, steps: Vec::new(), blobs: BTreeMap::new() }
    }

    /// `services` has the records as JSON. `version` stands for all that is in a template.
    pub(crate) fn deployment(services: &Value) -> Change {
        let mut deployment = Deployment::default();
        for (name, record) in services.as_object().unwrap() {
            let mut service: Service = serde_json::from_value(record.clone()).unwrap();
            service.replicas = service.replicas.max(service.cron.is_none().into());
            let mut template = Template::default();
            template.image.id = record["version"].to_string();
            deployment.volumes.extend(
                service.placement.volumes.iter().map(|it| (it.clone(), crate::Volume::default())),
            );
            deployment
                .services
                .insert(name.clone(), Definition { service, template, credentials: None });
        }
        Change::Up(Box::new(deployment))
    }

    pub(crate) fn submit(&mut self, change: &Change) {
        let first = Project { home: "h1".to_owned(), ..Project::default() };
        let given = Given { first, now: 0, blob: &|id| self.blobs.get(id).cloned() };
        let changed = apply(&self.state, "p", change, &given).unwrap();
        self.state.projects.insert("p".to_owned(), changed.project);
        self.blobs.extend(changed.blobs);
        self.steps.clear();
    }

    pub(super) fn change(&mut self, change: &Change) {
        self.submit(change);
        self.settle();
    }

    pub(crate) fn up(&mut self, services: &Value) {
        self.change(&Self::deployment(services));
    }

    /// One plan. Returns whether anything has changed.
    pub(crate) fn step(&mut self) -> bool {
        self.seed += 1;
        let Some(plan) = plan(&self.state, ["p"], self.seed).pop() else { return false };
        assert_eq!(check(&self.state, &plan), []);
        let mut orders = Vec::new();
        for (host, assignment) in &plan.assignments {
            let before = self.state.assignments.get("p").and_then(|all| all.get(host));
            let order = |name| before.and_then(|it| it.instances.get(name)).map(|it| it.order);
            let new =
                assignment.instances.iter().filter(|(name, it)| order(*name) != Some(it.order));
            orders.extend(new.map(|(name, it)| format!("{:?} {name}@{host}", it.wanted)));
        }
        self.steps.extend((!orders.is_empty()).then_some(orders));
        let has_changed = !plan.assignments.is_empty()
            || plan.record.is_some()
            || plan.journal.is_some()
            || self.state.progress.get("p") != Some(&plan.progress);
        plan.apply_to(&mut self.state);
        for (name, volume) in &self.state.volumes {
            if let Some(host) =
                self.state.hosts.get_mut(&volume.host).filter(|it| it.id == volume.id)
            {
                host.volumes.insert(name.clone(), None);
            }
        }
        carry_out(&mut self.state, &plan) || has_changed
    }

    pub(crate) fn settle(&mut self) {
        assert!((0..200).any(|_| !self.step()), "the plans never end: {:?}", self.steps.last());
    }

    /// The hosts go down, and the leader looks so many seconds later.
    pub(crate) fn cut(&mut self, hosts: &[&str], seconds: u64) {
        for host in hosts {
            self.state.live.remove(*host);
            self.state.down_for.insert((*host).to_owned(), Duration::from_secs(seconds));
        }
        for (host, loss) in judge_hosts(&self.state) {
            self.state.losses.extend(loss.map(|loss| (host, loss)));
        }
        self.steps.clear();
        self.settle();
    }

    pub(super) fn bring_back(&mut self, host: &str) {
        self.state.live.insert(host.to_owned());
        self.state.down_for.remove(host);
        self.state.losses.remove(host);
        self.settle();
    }

    pub(crate) fn wait(&mut self, seconds: u64) {
        self.state.now += seconds;
        self.settle();
    }

    /// `SECOND ACTION NAME` for each entry of the journal.
    pub(super) fn journal(&self) -> Vec<String> {
        let entries = self.state.journals.get("p").into_iter().flat_map(|it| &it.entries);
        entries.map(|it| format!("{} {} {}", it.at - MIDNIGHT, it.action, it.name)).collect()
    }

    pub(crate) fn drain(&mut self, host: &str) {
        self.state.settings.entry(host.to_owned()).or_default().is_drained = true;
        self.cut(&[], 0);
    }

    pub(super) fn label(&mut self, host: &str, zone: &str) {
        self.state
            .settings
            .entry(host.to_owned())
            .or_default()
            .labels
            .insert("zone".into(), zone.into());
    }

    /// The hosts of a service's containers, sorted.
    pub(crate) fn hosts(&self, service: &str) -> String {
        let all = self.state.assignments.get("p").into_iter().flatten();
        let of = |(host, it): (&String, &crate::Assignment)| {
            vec![host.clone(); it.instances.values().filter(|it| it.service == service).count()]
        };
        all.flat_map(of).collect::<Vec<_>>().join(" ")
    }

    /// For each step, the containers that got this order, without project and host.
    pub(super) fn ordered(&self, wanted: Wanted) -> Vec<String> {
        let prefix = format!("{wanted:?} p-");
        let names = |step: &Vec<String>| {
            let names = step.iter().filter_map(|it| it.strip_prefix(&prefix)?.split('@').next());
            let mut names: Vec<_> = names.collect();
            names.sort_unstable();
            names.join(" ")
        };
        self.steps.iter().map(names).filter(|names| !names.is_empty()).collect()
    }

    pub(super) fn progress(&self) -> &Progress {
        &self.state.progress["p"]
    }

    pub(crate) fn report(&mut self, name: &str) -> &mut Report {
        let mut statuses = self.state.statuses.get_mut("p").unwrap().values_mut();
        statuses.find_map(|status| status.reports.get_mut(name)).unwrap()
    }
}

pub(crate) fn shop() -> Value {
    json!({
        "db": {"placement": {"volumes": ["data"]}},
        "migrate": {"depends_on": {"db": {"condition": "healthy"}}},
        "web": {"replicas": 3, "depends_on": {"migrate": {"condition": "completed"}}},
    })
}

pub(super) fn on(host: &str) -> Value {
    json!([{"attribute": "hostname", "is_equal": true, "value": host}])
}
