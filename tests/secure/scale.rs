//! Many containers on many hosts: how soon they are placed and run, and what an idle fleet writes.
//!
//! The three servers are real processes of a secure cluster. The hosts are tasks of this process
//! (`simulated_host`). The test prints times, and asserts only what happens.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_SCHEDULE_HOSTS` | the number of hosts (20) |
//! | `PORTOLAN_SCHEDULE_CONTAINERS` | the number of containers of each project (100) |
//! | `PORTOLAN_SCHEDULE_PROJECTS` | the number of projects, which come one after another (2) |
//! | `PORTOLAN_SCHEDULE_IDLE_SECONDS` | for how long the idle fleet is watched (2) |
//! | `PORTOLAN_SCHEDULE_BACK` | if set, the test of autoscaling also waits until the copies are removed |
//!
//! `make long NAME=schedule` runs it at full size.

use std::collections::BTreeSet;
use std::time::Duration;

use base::lifecycle::Tasks;
use fleet_types::api::{Change, Deployment, FleetView, ProjectView};
use fleet_types::{Attribute, Autoscale, Constraint, ContainerUse, Phase, Restart};
use futures::{StreamExt as _, stream};
use host::simulated::{Engine, Program};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::fleet::{Member, SERVER};
use super::pages;
use super::simulated_host::{Hosts, Traffic};
use crate::harness::{is_consul, setting, until};

const LIMIT: Duration = Duration::from_mins(3);
/// How long the read of a project waits for a change.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The number of services of each project.
const SERVICES: usize = 5;
/// The number of hosts that join at the same time.
const JOINS_MAX: usize = 8;

fn number(name: &str, usual: usize) -> usize {
    setting(&format!("PORTOLAN_SCHEDULE_{name}")).map_or(usual, |text| text.parse().unwrap())
}

/// The admin socket of a server.
struct Api(reqwest::Client);

impl Api {
    const URL: &str = "http://localhost/v1/internal/compose";

    async fn get<T: DeserializeOwned>(&self, path: &str) -> T {
        serde_json::from_str(&Self::send(self.0.get(format!("{}/{path}", Self::URL))).await)
            .unwrap()
    }

    async fn project(&self, name: &str) -> ProjectView {
        self.get(&format!("project/{name}")).await
    }

    async fn up(&self, name: &str, deployment: Deployment) {
        let body = serde_json::to_vec(&Change::Up(Box::new(deployment))).unwrap();
        Self::send(self.0.put(format!("{}/project/{name}", Self::URL)).body(body)).await;
    }

    async fn send(request: reqwest::RequestBuilder) -> String {
        let response = request.send().await.unwrap();
        let (status, text) = (response.status(), response.text().await.unwrap());
        assert!(status.is_success(), "{status}: {text}");
        text
    }
}

fn deployment(containers: usize, services: usize) -> Deployment {
    let service = |at: usize| {
        let name = format!("s{at}");
        let program =
            Program { name: name.clone(), restart: Restart::Always, ..Program::default() };
        let mut definition = program.definition();
        definition.service.replicas = u32::try_from((containers + at) / services).unwrap();
        // The servers may have a real Docker Engine.
        let (attribute, value) = (Attribute::Role, "worker".to_owned());
        definition.service.placement.constraints.push(Constraint {
            attribute,
            is_equal: true,
            value,
        });
        (name, definition)
    };
    Deployment { services: (0..services).map(service).collect(), ..Deployment::default() }
}

/// Three servers, and the simulated hosts.
struct Fleet {
    servers: [Member; 3],
    api: Api,
    hosts: Hosts,
    engines: Vec<Engine>,
    tasks: Tasks,
}

impl Fleet {
    async fn start() -> Self {
        let most = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most }).unwrap();
        let first = Member::create("c1").await;
        let (line, count) = (first.line().await, number("HOSTS", 20));
        let with_pages = [SERVER, "ui = true"];
        let (second, third) = tokio::join!(
            Member::join("c2", &line, &with_pages),
            Member::join("c3", &line, &[SERVER])
        );
        let api = Api(base::http_client::builder().unix_socket(first.socket()).build().unwrap());
        first.wait_for_hosts(&["c1 server voter", "c2 server voter", "c3 server voter"]).await;

        let (began, tasks, servers) = (Instant::now(), Tasks::new(), [first, second, third]);
        let hosts = Hosts::new(&servers.each_ref(), &line, &tasks);
        let joins = stream::iter(1..=count).map(|number| hosts.start(number));
        let engines = joins.buffer_unordered(JOINS_MAX).collect().await;
        let are_up = || async {
            let all = api.get::<FleetView>("hosts").await.hosts.into_values();
            (all.filter(|host| host.is_up && !host.is_server).count() == count).then_some(())
        };
        until("all hosts are up", LIMIT, are_up).await;
        println!("{count} hosts have joined in {:.1?}", began.elapsed());
        Self { servers, api, hosts, engines, tasks }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_containers_run_once_each_and_an_idle_fleet_only_renews_leases() {
    if is_consul() {
        return;
    }
    let Fleet { servers, api, hosts, engines, tasks } = Box::pin(Fleet::start()).await;
    let (projects, containers) = (number("PROJECTS", 2), number("CONTAINERS", 100));
    let of_servers = || servers.iter().map(|it| processor_time(it.agent.pid())).sum::<Duration>();
    let page_time = Duration::from_millis(100 * number("IDLE_SECONDS", 2) as u64);
    let mut costs = Vec::new();
    for at in 1..=projects {
        let servers_before = of_servers();
        let hosts_before = processor_time("self");
        deploy(&api, &hosts.traffic, &format!("p{at}"), containers).await;
        let cost = of_servers().saturating_sub(servers_before);
        costs.push(cost);
        println!(
            "    the three servers have used a processor for {cost:?}, and the hosts for {:?}; \
             the slowest renewal took {:.1?}, and {} leases have ended",
            processor_time("self").saturating_sub(hosts_before),
            hosts.traffic.take_slowest_renewal(),
            hosts.traffic.leases() - engines.len()
        );
    }
    let ratio = costs[projects - 1].div_duration_f64(costs[0]);
    println!("the last project has cost the servers {ratio:.2} times as much as the first");

    // A server that has shown a page follows all records for some minutes, which would add to later projects.
    pages::measure(&servers[1], page_time).await;
    stays_idle(&api, &hosts.traffic, "p1").await;
    each_has_run_once(&engines, projects * containers);
    assert_eq!(hosts.traffic.leases(), engines.len(), "a living host has lost its lease");
    tasks.stop(Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_on_many_hosts_follows_its_load() {
    if is_consul() {
        return;
    }
    let Fleet { servers: _servers, api, hosts, engines, tasks } = Box::pin(Fleet::start()).await;
    let max = number("CONTAINERS", 100);
    let (min, traffic) = (max * 2 / 5, &hosts.traffic);
    let mut deployment = deployment(min, 1);
    let [least, most] = [min, max].map(|it| u32::try_from(it).unwrap());
    let rule = Autoscale { min: least, max: most, millicpus: Some(100), ..Autoscale::default() };
    deployment.services.get_mut("s0").unwrap().service.upkeep.autoscale = Some(rule);
    api.up("p", deployment).await;
    let reach = async |millicpus, count: usize| {
        let began = Instant::now();
        for engine in &engines {
            engine.set_use("s0", ContainerUse { millicpus, ..ContainerUse::default() });
        }
        let limit = LIMIT * 2;
        let (told, _) = until("the hosts have their orders", limit, || async {
            (traffic.assigned("p") == count).then(|| began.elapsed())
        })
        .await;
        until("so many copies run", limit, || async {
            (traffic.running("p") == count).then_some(())
        })
        .await;
        println!(
            "{count} copies: known to the hosts {told:.1?} after the change of the load, running after {:.1?}",
            began.elapsed()
        );
    };
    reach(100, min).await;
    stays_idle(&api, traffic, "p").await;
    reach(250, max).await;
    each_has_run_once(&engines, max);
    if setting("PORTOLAN_SCHEDULE_BACK").is_some() {
        reach(40, min).await;
    }
    let journal = api.project("p").await.journal;
    assert!(journal.iter().all(|it| it.action.starts_with("scale_")), "{journal:?}");
    for entry in journal {
        println!("    {} {}", entry.at % 1000, entry.reason);
    }
    tasks.stop(Duration::ZERO).await;
}

/// The time that a process has run so far. Linux counts it in hundredths of a second.
fn processor_time(process: impl std::fmt::Display) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    let ticks = fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap());
    Duration::from_millis(ticks.sum::<u64>() * 10)
}

/// Returns when all containers run.
async fn deploy(api: &Api, traffic: &Traffic, name: &str, containers: usize) {
    let (began, writes) = (Instant::now(), traffic.writes());
    api.up(name, deployment(containers, SERVICES)).await;
    let accepted = began.elapsed();
    let are_told = || async { (traffic.assigned(name) >= containers).then(|| began.elapsed()) };
    let (told, _) = until("all hosts have their orders", LIMIT, are_told).await;
    let placed = traffic.stored_at(name) - began;
    let do_run = || async { (traffic.running(name) >= containers).then(|| began.elapsed()) };
    let (running, _) = until("all containers run", LIMIT, do_run).await;
    println!(
        "{name}, {containers} containers: accepted after {accepted:.2?}, placed after {placed:.2?}, \
         known to the hosts after {told:.2?}, running after {running:.2?}; {} writes of hosts",
        traffic.writes() - writes
    );
    let is_done = || async { Some(api.project(name).await).filter(|it| !it.progress.is_busy) };
    let (view, _) = until("the leader has nothing to do", LIMIT, is_done).await;
    let shown = view.containers.iter().filter(|it| it.report.phase == Phase::Running);
    assert_eq!((view.containers.len(), shown.count()), (containers, containers));
}

async fn stays_idle(api: &Api, traffic: &Traffic, project: &str) {
    let span = Duration::from_secs(number("IDLE_SECONDS", 2) as u64);
    // The outcome is the last write of a deployment. It follows the last report of a host.
    let is_done = || async {
        let view = api.project(project).await;
        let has_outcome = view.project.outcome_of(view.project.revision).is_some();
        (has_outcome && !view.progress.is_busy).then_some(())
    };
    until("the leader has nothing to do", LIMIT, is_done).await;
    // A view may be newer than its index, so only a later one surely has the index of the outcome.
    let first = api.project(project).await.index;
    let (began, writes, renewals) = (Instant::now(), traffic.writes(), traffic.renewals());
    let mut index = first;
    while began.elapsed() < span {
        // The read ends early only if some record of the scheduler changes, so it shows the leader's writes.
        let asked = Instant::now();
        index = api.get::<ProjectView>(&format!("project/{project}?index={first}")).await.index;
        assert!(asked.elapsed() >= READ_WAIT, "a record of an idle fleet has changed");
    }
    let renewals = traffic.renewals() - renewals;
    assert_eq!(traffic.writes(), writes, "an idle host has written");
    assert!(renewals > 0, "no lease was renewed");
    println!(
        "idle for {:.0?}: no record was written; {renewals} renewals of leases; the store's index grew by {}",
        began.elapsed(),
        index - first
    );
}

fn each_has_run_once(engines: &[Engine], containers: usize) {
    let runs: Vec<_> = engines.iter().map(Engine::runs).collect();
    let going_on = runs.iter().flatten().filter(|run| run.ended.is_none());
    let names: BTreeSet<_> = going_on.map(|run| &run.instance).collect();
    let counts = || runs.iter().map(Vec::len);
    assert_eq!((counts().sum::<usize>(), names.len()), (containers, containers));
    let (least, most) = (counts().min().unwrap(), counts().max().unwrap());
    assert!(most - least <= 1, "hosts have from {least} to {most} containers");
}
