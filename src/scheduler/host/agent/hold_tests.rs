//! Each wait of the reconciler has a reason in the report.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Answer, Consistency, Feature, Index, KvEntry, Query, Read, Unavailable};
use base::time;
use client::{Backend, Client, Raw, Request, Response};
use fleet_types::reasons::{Call, DataHold, Hold};
use fleet_types::template::Template;
use fleet_types::{Assignment, Instance, Phase, Report, RolloutCheck, Wanted};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;

use super::holds::HOLD_GRACE;
use super::link::{Desired, Observed};
use super::reconcile::Reconciler;
use crate::runtime::{Creation, Runtime as _};
use crate::simulated::{Engine, Program};

const MOMENT: Duration = Duration::from_millis(250);
const SLOW: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_hours(1);

/// The id of a template for which the store never answers.
const UNANSWERED: &str = "unanswered";

/// A store whose only record is a template. Without one, it never answers.
pub(super) struct Store(pub Option<Template>);

impl Backend for Store {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        let (Request::Read(Query::Kv(key), _), Some(template)) = (request, &self.0) else {
            return Box::pin(pending());
        };
        if key.ends_with(UNANSWERED) {
            return Box::pin(pending());
        }

        let index = Index(1);
        let value = Raw::of(template).0;
        let entry = KvEntry {
            key: key.into(),
            value,
            flags: 0,
            session: None,
            lock_index: 0,
            create: index,
            modify: index,
        };
        let answer = Arc::new(Answer::Kv(vec![Arc::new(entry)]));
        let read = Read { answer, index, known_leader: true, last_contact: Duration::ZERO };
        Box::pin(async { Ok(Response::Read(read)) })
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        Duration::ZERO
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(pending())
    }

    fn supports(&self, _: Feature) -> bool {
        true
    }
}

/// A host with the order to run the container `db` of the project `p`.
struct Scene {
    engine: Engine,
    template: Option<Template>,
    instance: Instance,
    /// A second container of the project.
    other: Option<Instance>,
    takes_over: bool,
    lease: Duration,
}

impl Scene {
    fn new(latency: Duration) -> Self {
        Self {
            engine: Engine::new("h1", latency),
            template: Some(Program::default().definition().template),
            instance: Instance {
                wanted: Wanted::Run,
                order: 1,
                incarnation: "new".into(),
                ..Instance::default()
            },
            other: None,
            takes_over: false,
            lease: HOUR,
        }
    }

    /// Starts a container of an earlier order, which takes long to stop.
    async fn start_earlier(&self, name: &str) {
        let template = &Program { stops_after: SLOW, ..Program::default() }.definition().template;
        let creation = Creation {
            uses_standby: false,
            project: "p",
            instance: name,
            number: 1,
            incarnation: "old",
            is_singleton: false,
            template,
            predecessor: None,
            former_volumes: &[].into(),
            is_awaited: false,
            needed_volumes: &[].into(),
            luggage: None,
        };
        self.engine.pull(template, None).await.unwrap();
        self.engine.start(&self.engine.create(creation).await.unwrap(), template).await.unwrap();
    }

    /// Runs the reconciler for two minutes. Returns the holds that it has reported, and its last report.
    async fn run(self) -> (Vec<Hold>, Report) {
        let other = self.other.map(|other| ("web".to_owned(), other));
        let instances = [("db".to_owned(), self.instance)].into_iter().chain(other).collect();
        let assignment =
            Assignment { instances, takes_over: self.takes_over, ..Assignment::default() };
        let assignments = Some(Arc::new([("p".to_owned(), Some(Arc::new(assignment)))].into()));
        let singletons_until = time::now() + self.lease;
        let desired =
            watch::Sender::new(Desired { assignments, singletons_until, earlier_statuses: None });
        let observed = watch::Sender::new(Observed::default());

        let reconciler =
            Reconciler::new(Arc::new(self.engine), Client::local(Store(self.template)));
        tokio::select! {
            () = Box::pin(reconciler.run(desired.subscribe(), &observed)) => panic!("it never ends"),
            seen = Box::pin(follow(&observed)) => seen,
        }
    }
}

/// Collects the holds, and checks that no open order is without a reason for longer than the grace period.
async fn follow(observed: &watch::Sender<Observed>) -> (Vec<Hold>, Report) {
    let (mut holds, mut report) = (Vec::new(), Report::default());
    let began = time::now();
    let mut explained_at = began;
    while began.elapsed() < Duration::from_mins(2) {
        sleep(MOMENT).await;
        report = observed.borrow().statuses.as_ref().unwrap()["p"].reports["db"].clone();
        if report.order == 1 || report.hold.is_some() || report.error.is_some() {
            explained_at = time::now();
        }
        assert!(explained_at.elapsed() <= HOLD_GRACE + 2 * MOMENT, "after {holds:?}: {report:?}");
        holds.extend(report.hold.clone().and_then(|reason| reason.kind));
    }
    holds.dedup();
    (holds, report)
}

#[tokio::test(start_paused = true)]
async fn a_quick_start_reports_no_wait() {
    let (holds, report) = Scene::new(MOMENT).run().await;
    assert_eq!((holds, report.order, report.phase), (Vec::new(), 1, Phase::Running));
}

#[tokio::test(start_paused = true)]
async fn each_slow_step_of_a_replacement_is_named() {
    let scene = Scene::new(SLOW);
    scene.start_earlier("db").await;
    let (holds, report) = scene.run().await;
    let calls = [Call::Create, Call::Stop, Call::Remove, Call::Rename, Call::Start];
    assert_eq!(holds, calls.map(Hold::Call));
    assert_eq!((report.order, report.hold), (1, None));
}

#[tokio::test(start_paused = true)]
async fn a_pull_and_the_hooks_of_a_start_are_named() {
    let mut scene = Scene::new(SLOW);
    scene.engine = scene.engine.with_hooks(SLOW);
    scene.template.as_mut().unwrap().post_start.push(serde_json::Map::new());
    let (holds, _) = scene.run().await;
    assert_eq!(holds, [Hold::Image, Hold::Call(Call::Create), Hold::Call(Call::PostStart)]);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_waits_for_the_lease_and_says_so() {
    let mut scene = Scene { lease: Duration::from_secs(1), ..Scene::new(Duration::ZERO) };
    scene.instance.spec.is_singleton = true;
    let (holds, report) = scene.run().await;
    assert_eq!((holds, report.phase), (vec![Hold::LeaseEnding], Phase::Created));
}

#[tokio::test(start_paused = true)]
async fn only_a_container_with_data_waits_for_a_stray_one_and_names_it() {
    for (host_id, expected) in
        [(Some("id"), vec![Hold::StrayContainer("old-db".to_owned())]), (None, Vec::new())]
    {
        let mut scene = Scene::new(Duration::ZERO);
        scene.instance.host_id = host_id.map(str::to_owned);
        scene.start_earlier("old-db").await;
        let (holds, report) = scene.run().await;
        assert_eq!((holds, report.phase), (expected, Phase::Running));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_the_store_or_for_the_data_of_a_standby_is_named() {
    let scene = Scene { template: None, ..Scene::new(Duration::ZERO) };
    assert_eq!(scene.run().await.0, [Hold::Template]);

    let mut scene = Scene::new(Duration::ZERO);
    scene.instance.spec.uses_standby = true;
    assert_eq!(scene.run().await.0, [Hold::Data(DataHold::NotActive)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_container_that_starts_first_says_that_it_is_checked() {
    let mut scene = Scene::new(Duration::ZERO);
    scene.start_earlier("db").await;
    scene.template =
        Some(Program { healthy_after: Some(SLOW), ..Program::default() }.definition().template);
    scene.instance.rollout.predecessor = Some("old".to_owned());
    scene.instance.rollout.check = Some(RolloutCheck { id: 1, ..RolloutCheck::default() });
    assert_eq!(scene.run().await.0, [Hold::RolloutCheck, Hold::Call(Call::Stop)]);
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_a_take_over_is_named() {
    // The simulated Engine takes over at once, so another container has to hold that up.
    let mut scene = Scene { takes_over: true, ..Scene::new(SLOW) };
    scene.engine.pull(scene.template.as_ref().unwrap(), None).await.unwrap();
    let mut other = scene.instance.clone();
    other.spec.template = UNANSWERED.to_owned();
    scene.other = Some(other);
    assert_eq!(scene.run().await.0, [Hold::TakeOver]);
}
