//! The reconciler with a simulated Engine. A comparison makes a new status, so the same allocation means there was none.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Consistency, Feature, Index, Query, Unavailable};
use base::time;
use client::{Backend, Client, Request, Response};
use engines::standby::Dataset;
use fleet_types::reasons::DataHold;
use fleet_types::{Assignment, Instance, Phase, Restart, Status, Wanted};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;

use super::link::{Desired, Observed, Statuses};
use super::reconcile::{PAUSE_MAX, Reconciler};
use crate::runtime::{Creation, Runtime as _};
use crate::simulated::{Engine, Program};
use crate::standby::Gates;

/// A store that never answers.
struct Silent;

impl Backend for Silent {
    fn send(&self, _: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        Box::pin(pending())
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::MAX
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(pending())
    }

    fn supports(&self, _: Feature) -> bool {
        true
    }
}

/// Starts a singleton whose project and program have its name, and returns its assignment.
async fn start(engine: &Engine, name: &str) -> (String, Option<Arc<Assignment>>) {
    let template = &Program { name: name.to_owned(), ..Program::default() }.definition().template;
    let creation = Creation {
        uses_standby: false,
        project: name,
        instance: name,
        number: 1,
        incarnation: "",
        is_singleton: true,
        template,
        predecessor: None,
        former_volumes: &[].into(),
        is_awaited: false,
        needed_volumes: &[].into(),
        luggage: None,
    };
    engine.pull(template, None).await.unwrap();
    engine.start(&engine.create(creation).await.unwrap(), template).await.unwrap();
    let instance = Instance { wanted: Wanted::Run, order: 1, ..Instance::default() };
    let instances = [(name.to_owned(), instance)].into();
    (name.to_owned(), Some(Arc::new(Assignment { instances, ..Assignment::default() })))
}

#[tokio::test(start_paused = true)]
async fn a_project_at_rest_is_compared_only_for_its_own_changes_and_at_intervals() {
    let engine = Engine::new("h1", Duration::ZERO);
    let assignments = Some(Arc::new([start(&engine, "a").await, start(&engine, "b").await].into()));
    let singletons_until = time::now() + PAUSE_MAX * 3 / 2;
    let desired = Desired { assignments, singletons_until, earlier_statuses: None };
    let desired = watch::Sender::new(desired);
    let observed = watch::Sender::new(Observed::default());
    let after = async |pause| {
        sleep(pause).await;
        observed.borrow().statuses.clone().unwrap()
    };
    let story = async {
        let moment = Duration::from_secs(1);
        let first = after(moment).await;
        engine.crash("a");
        assert_eq!(after(moment).await["a"].reports["a"].phase, Phase::Exited);
        desired.send_modify(|desired| {
            Arc::make_mut(desired.assignments.as_mut().unwrap()).remove("a");
        });
        let later = after(moment).await;
        assert_eq!((later.len(), engine.contents().len()), (1, 1));
        assert!(Arc::ptr_eq(&first["b"], &later["b"]));
        assert!(!Arc::ptr_eq(&first["b"], &after(PAUSE_MAX).await["b"]));
        let fenced = after(PAUSE_MAX / 2).await;
        assert_eq!(fenced["b"].reports["b"].phase, Phase::Exited, "the lease has ended");
    };
    let reconciler = Reconciler::new(Arc::new(engine.clone()), Client::local(Silent));
    tokio::select! {
        () = Box::pin(reconciler.run(desired.subscribe(), &observed)) => panic!("it never ends"),
        () = Box::pin(story) => {}
    }
}

/// An order to run the container `a`, for an agent whose predecessor has made the `earlier` reports.
fn desired(order: u64, restart: Restart, earlier: Option<&Statuses>) -> Desired {
    let mut instance = Instance { wanted: Wanted::Run, order, ..Instance::default() };
    instance.spec.restart = restart;
    let instances = [("a".to_owned(), instance)].into();
    let assignment = Arc::new(Assignment { instances, ..Assignment::default() });
    Desired {
        assignments: Some(Arc::new([("a".to_owned(), Some(assignment))].into())),
        singletons_until: time::now() + PAUSE_MAX,
        earlier_statuses: earlier.cloned().map(Arc::new),
    }
}

/// Runs a new agent for two seconds, and returns its last reports. `meanwhile` happens after the first second.
async fn run_agent(
    engine: &Engine,
    desired: Desired,
    meanwhile: impl Future<Output = ()>,
) -> Statuses {
    let desired = watch::Sender::new(desired);
    let observed = watch::Sender::new(Observed::default());
    let story = async {
        sleep(Duration::from_secs(1)).await;
        meanwhile.await;
        sleep(Duration::from_secs(1)).await;
    };
    let reconciler = Reconciler::new(Arc::new(engine.clone()), Client::local(Silent));
    tokio::select! {
        () = Box::pin(reconciler.run(desired.subscribe(), &observed)) => panic!("it never ends"),
        () = Box::pin(story) => {}
    }
    observed.borrow().statuses.clone().unwrap()
}

/// Removes all containers so fast that the host sees no exit.
async fn remove_all(engine: &Engine) {
    for (container, program) in engine.contents() {
        engine.crash(&program.name);
        engine.remove(&container.report.id, false).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_container_has_ended_unless_it_has_a_restart_policy_or_a_new_order() {
    let engine = Engine::new("h1", Duration::ZERO);
    start(&engine, "a").await;
    let running = run_agent(&engine, desired(1, Restart::Never, None), async {}).await;
    assert_eq!(outcome(&running), (1, Phase::Running, 0));
    let watched = run_agent(&engine, desired(1, Restart::Never, None), remove_all(&engine)).await;
    assert_eq!(outcome(&watched), (1, Phase::Exited, 137));

    // The container was removed while no agent ran. An order of 0 says that the host is about to create it.
    for (order, restart, expected) in [
        (1, Restart::Never, (1, Phase::Exited, 137)),
        (1, Restart::OnFailure, (0, Phase::Absent, 0)),
        (2, Restart::Never, (0, Phase::Absent, 0)),
    ] {
        let found = run_agent(&engine, desired(order, restart, Some(&running)), async {}).await;
        assert_eq!(outcome(&found), expected, "{order} {restart:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_volumes_of_a_removed_container_are_reported_only_while_the_host_creates_it_again() {
    let engine = Engine::new("h1", Duration::ZERO);
    let mut status = Status::default();
    let report = status.reports.entry("a".to_owned()).or_default();
    report.order = 1;
    report.started_at = "noon".to_owned();
    report.anonymous.entry("/data".to_owned()).or_default().name = "v".to_owned();
    let running = Statuses::from([("a".into(), Arc::new(status))]);

    for (wanted, restart, expected) in [
        (Wanted::Run, Restart::Always, Some("v")),
        (Wanted::Prepare, Restart::Never, Some("v")),
        (Wanted::Run, Restart::Never, None),
        (Wanted::Stop, Restart::Always, None),
        (Wanted::Keep, Restart::OnFailure, None),
        (Wanted::Remove, Restart::Always, None),
    ] {
        // No creation succeeds without the store, so the second agent has only what the first has passed on.
        let mut statuses = running.clone();
        for _ in 0..2 {
            let mut desired = desired(1, restart, Some(&statuses));
            let all = Arc::make_mut(desired.assignments.as_mut().unwrap());
            let assignment = Arc::make_mut(all.get_mut("a").unwrap().as_mut().unwrap());
            assignment.instances.get_mut("a").unwrap().wanted = wanted;
            statuses = run_agent(&engine, desired, async {}).await;
        }
        let volume = statuses["a"].reports["a"].unwatched_volumes.get("/data");
        assert_eq!(volume.map(String::as_str), expected, "{wanted:?} {restart:?}");
    }
}

fn outcome(statuses: &Statuses) -> (u64, Phase, i64) {
    let report = &statuses["a"].reports["a"];
    (report.order, report.phase, report.exit_code)
}

#[test]
fn closed_data_holds_its_users_and_a_fence_holds_the_whole_project() {
    let dataset = Dataset { project: "a".to_owned(), id: 1 };
    let lost = DataHold::Lost(["db".to_owned()].into());
    for (gate, of_user, of_other) in [
        (None, Some(DataHold::NotActive), None),
        (Some(Ok(())), None, None),
        (Some(Err(DataHold::Closed)), Some(DataHold::Closed), None),
        (Some(Err(DataHold::Fenced)), Some(DataHold::Fenced), Some(DataHold::Fenced)),
        (Some(Err(DataHold::Lost(["files".to_owned()].into()))), None, None),
        (Some(Err(lost.clone())), Some(lost), None),
    ] {
        let mut gates = Gates::default();
        gates.set(&dataset, gate);
        assert_eq!(
            (gates.hold("a", "db", true), gates.hold("a", "db", false)),
            (of_user, of_other)
        );
        assert_eq!(gates.hold("b", "db", false), None);
    }
}
