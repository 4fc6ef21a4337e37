//! No container runs on data that is missing or older than the store knows it, or beside a foreign writer. None is started or
//! stopped against what its user or its hook has said.

use std::sync::Arc;
use std::time::Duration;

use base::time;
use client::Client;
use fleet_types::reasons::{Hold, LostData};
use fleet_types::template::{NamedVolume, Template};
use fleet_types::{
    Assignment, Instance, Phase, Report, Restart, RolloutCheck, RolloutStatus, Trouble, Wanted,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::hold_tests::Store;
use super::link::{Desired, Observed};
use super::reconcile::Reconciler;
use crate::runtime::{Disk, Runtime};
use crate::simulated::{DiskImage, Engine, Program};

const HOUR: Duration = Duration::from_hours(1);

/// A host with the order to run the container `db` of the project `p`.
struct Host {
    engine: Engine,
    template: Template,
    instance: Instance,
    lease: Duration,
    takes_over: bool,
    /// The names of the instances. [`Self::run`] reports on the first.
    names: &'static [&'static str],
}

impl Host {
    fn new(program: &Program) -> Self {
        let mut instance = Instance {
            wanted: Wanted::Run,
            order: 1,
            incarnation: "a".into(),
            ..Instance::default()
        };
        instance.spec.restart = program.restart;
        let template = program.definition_with_mounts().template;
        Self {
            engine: Engine::new("h1", Duration::ZERO),
            template,
            instance,
            lease: HOUR,
            takes_over: false,
            names: &["db"],
        }
    }

    /// A host on which a container has run with the volume `data` and an anonymous one. The instance has what the leader records.
    async fn with_data() -> Self {
        let mut host = Self::new(&Program {
            restart: Restart::Always,
            volumes: ["data".to_owned()].into(),
            anonymous: ["/own".to_owned()].into(),
            ..Program::default()
        });
        let anonymous = host.run().await.anonymous["/own"].name.clone();
        host.instance.needed_volumes.insert("data".to_owned());
        host.instance.needed_anonymous.insert("/own".to_owned(), anonymous);
        host
    }

    /// Runs a new agent for a minute, and returns its last report.
    async fn run(&self) -> Report {
        let instances =
            self.names.iter().map(|name| ((*name).to_owned(), self.instance.clone())).collect();
        let assignment = Arc::new(Assignment {
            instances,
            takes_over: self.takes_over,
            ..Assignment::default()
        });
        let desired = watch::Sender::new(Desired {
            assignments: Some(Arc::new([("p".to_owned(), Some(assignment))].into())),
            singletons_until: time::now() + self.lease,
            earlier_statuses: None,
        });
        let observed = watch::Sender::new(Observed::default());
        let store = Client::local(Store(Some(self.template.clone())));
        let reconciler = Reconciler::new(Arc::new(self.engine.clone()), store);
        tokio::select! {
            () = Box::pin(reconciler.run(desired.subscribe(), &observed)) => panic!("it never ends"),
            () = sleep(Duration::from_mins(1)) => {}
        }
        observed.borrow().statuses.as_ref().unwrap()["p"].reports[self.names[0]].clone()
    }

    /// Removes the container, as `docker rm -f` does.
    async fn remove_container(&self) {
        for (container, _) in self.engine.contents() {
            self.engine.stop(&container.report.id, None).await.unwrap();
            self.engine.remove(&container.report.id, false).await.unwrap();
        }
    }

    fn boot_from(&self, disk: DiskImage) -> DiskImage {
        let before = self.engine.swap_disk(disk);
        self.engine.boot();
        before
    }
}

fn hold(report: &Report) -> Option<Hold> {
    report.hold.clone()?.kind
}

fn lost(volume: &str, path: Option<&str>, is_older: bool) -> Hold {
    Hold::LostData(LostData { volume: volume.to_owned(), path: path.map(str::to_owned), is_older })
}

#[tokio::test(start_paused = true)]
async fn no_volume_is_created_in_place_of_one_that_has_had_data() {
    let mut host = Host::with_data().await;
    let disk = host.boot_from(DiskImage::default());
    assert_eq!(hold(&host.run().await), Some(lost("data", None, false)));
    assert!(host.engine.volumes().is_empty() && host.engine.contents().is_empty());

    host.boot_from(disk);
    let report = host.run().await;
    assert_eq!((hold(&report), report.phase), (None, Phase::Running));

    host.remove_container().await;
    let anonymous = host.instance.needed_anonymous["/own"].clone();
    host.engine.delete_volumes(&[anonymous.clone()].into()).await.unwrap();
    assert_eq!(hold(&host.run().await), Some(lost(&anonymous, Some("/own"), false)));

    host.instance.needed_anonymous.clear();
    assert_eq!(host.run().await.phase, Phase::Running, "the user has given it up");
}

#[tokio::test(start_paused = true)]
async fn a_container_that_was_removed_while_no_agent_ran_gets_its_anonymous_volume_again() {
    let host = Host::with_data().await;
    host.remove_container().await;
    let report = host.run().await;
    assert_eq!(report.phase, Phase::Running);
    assert_eq!(report.anonymous["/own"].name, host.instance.needed_anonymous["/own"]);
}

#[tokio::test(start_paused = true)]
async fn a_container_on_an_older_disk_is_stopped_and_its_volumes_get_no_new_stamp() {
    let mut host = Host::with_data().await;
    let older = host.engine.disk_image();
    host.instance.stamps = host.run().await.stamps;
    assert_eq!(host.instance.stamps.len(), 2);
    host.instance.stamps.retain(|name, _| name == "data");

    let newer = host.boot_from(older);
    for _ in 0..2 {
        let report = host.run().await;
        assert_eq!((hold(&report), report.phase), (Some(lost("data", None, true)), Phase::Exited));
        assert_eq!(Runtime::volumes(&host.engine)["data"].stamp, Some(0));
    }

    host.boot_from(newer);
    let report = host.run().await;
    assert_eq!((hold(&report), report.phase), (None, Phase::Running));
}

const DATA: &str = "/mnt/data";

/// The disk with this number, mounted at `/mnt`.
fn disk(number: u64) -> Disk {
    Disk { mount_point: "/mnt".to_owned(), created: Some(number) }
}

/// A host whose container has run with [`DATA`] on one disk, and that has booted with another one.
async fn booted_with(before: Option<Disk>, after: Option<Disk>, is_on_overlay: bool) -> Host {
    let paths = [DATA.to_owned()].into();
    let host = Host::new(&Program {
        restart: Restart::Always,
        is_on_overlay,
        paths,
        ..Program::default()
    });
    host.engine.set_path(DATA, before);
    host.run().await;

    host.engine.cut_power();
    host.engine.set_path(DATA, after);
    host.engine.boot();
    host
}

#[tokio::test(start_paused = true)]
async fn no_container_runs_without_the_disk_of_its_path() {
    let root = Disk { mount_point: "/".to_owned(), ..disk(1) };
    for (before, after, refusal) in [
        (Some(disk(1)), Some(disk(1)), None),
        (Some(disk(1)), Some(Disk { created: None, ..disk(1) }), None),
        (Some(disk(1)), None, Some("no disk")),
        (Some(disk(1)), Some(root), Some("no disk")),
        (Some(disk(1)), Some(disk(2)), Some("another disk")),
        (None, Some(disk(1)), None),
    ] {
        for is_on_overlay in [true, false] {
            let what = format!("{before:?} to {after:?}, {is_on_overlay}");
            let host = booted_with(before.clone(), after.clone(), is_on_overlay).await;
            let runs = || host.engine.contents()[0].0.report.phase == Phase::Running;
            assert!(!(is_on_overlay && refusal.is_some() && runs()), "{what}");

            let error = host.run().await.error;
            assert_eq!(runs(), refusal.is_none(), "{what}");
            assert!(refusal.is_none_or(|text| error.unwrap().contains(text)), "{what}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_note_of_one_instance_holds_all_with_that_path_until_the_disk_is_back() {
    let mut host = booted_with(Some(disk(1)), None, true).await;
    host.names = &["new", "db"];
    assert_eq!(host.run().await.phase, Phase::Absent);

    host.engine.set_path(DATA, Some(disk(1)));
    assert_eq!(host.run().await.phase, Phase::Running);
}

#[tokio::test(start_paused = true)]
async fn the_note_of_a_disk_outlasts_its_container_and_ends_with_its_instance() {
    let mut host = booted_with(Some(disk(1)), None, true).await;
    host.remove_container().await;
    for (order, wanted, runs) in
        [(1, Wanted::Run, false), (2, Wanted::Remove, false), (3, Wanted::Run, true)]
    {
        (host.instance.order, host.instance.wanted) = (order, wanted);
        assert_eq!(host.run().await.phase == Phase::Running, runs, "{order}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_note_of_a_disk_ends_when_the_data_gets_a_standby() {
    let mut host = booted_with(Some(disk(1)), Some(disk(1)), true).await;
    assert!(!host.engine.remembered_guarded().disks.is_empty());
    host.instance.spec.uses_standby = true;
    host.run().await;
    assert!(host.engine.remembered_guarded().disks.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_job_that_a_reboot_has_cut_short_fails_its_rollout_check_and_is_a_trouble() {
    let mut host = Host::new(&Program::default());
    host.instance.may_be_job = true;
    host.run().await;
    host.engine.cut_power();
    host.engine.boot();

    let report = Report { exit_code: 0, ..host.run().await };
    assert_eq!(Trouble::of(&host.instance, &report), Some(Trouble::Exited(0)));
    host.instance.rollout.check = Some(RolloutCheck::default());
    assert_ne!(host.run().await.rollout_status.unwrap().1, RolloutStatus::Pending);
}

#[tokio::test(start_paused = true)]
async fn no_container_starts_beside_a_foreign_writer_unless_the_volume_is_meant_for_sharing() {
    for (is_external, project, waits) in [
        (false, None, true),
        (false, Some("other"), true),
        (true, Some("p"), true),
        (true, Some("other"), false),
        (true, None, false),
    ] {
        let mut host =
            Host::new(&Program { volumes: ["data".to_owned()].into(), ..Program::default() });
        host.template
            .volumes
            .insert("data".to_owned(), NamedVolume { is_external, ..NamedVolume::default() });
        host.engine.add_foreign_writer("data", "old-db", project);

        let report = host.run().await;
        let writer =
            Hold::ForeignWriter { container: "old-db".to_owned(), volume: "data".to_owned() };
        assert_eq!(hold(&report), waits.then_some(writer), "{is_external} {project:?}");
        assert_eq!(report.phase == Phase::Running, !waits);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_pre_stop_leaves_the_container_running_only_if_the_order_needs_the_hook() {
    for (needs_pre_stop, expected) in [(true, Phase::Running), (false, Phase::Exited)] {
        let mut host = Host::new(&Program { has_failing_hook: true, ..Program::default() });
        host.run().await;
        (host.instance.wanted, host.instance.order) = (Wanted::Stop, 2);
        host.instance.options.needs_pre_stop = needs_pre_stop;

        let report = host.run().await;
        assert_eq!((report.phase, report.failed_hook.is_some()), (expected, needs_pre_stop));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_fenced_replica_without_a_port_stops_when_the_lease_ends() {
    for (is_fenced, has_no_port, expected) in
        [(true, true, Phase::Exited), (true, false, Phase::Running), (false, true, Phase::Running)]
    {
        let mut host =
            Host::new(&Program { restart: Restart::Always, has_no_port, ..Program::default() });
        (host.instance.is_fenced, host.lease) = (is_fenced, Duration::from_secs(30));
        assert_eq!(host.run().await.phase, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_reaches_no_server_stops_the_worker_that_the_last_one_knew_as_fenced() {
    let mut host =
        Host::new(&Program { restart: Restart::Always, has_no_port: true, ..Program::default() });
    host.instance.is_fenced = true;
    assert_eq!(host.run().await.phase, Phase::Running);

    let singletons_until = time::now() + Duration::from_secs(10);
    let desired =
        watch::Sender::new(Desired { assignments: None, singletons_until, earlier_statuses: None });
    let observed = watch::Sender::new(Observed::default());
    let reconciler = Reconciler::new(Arc::new(host.engine.clone()), Client::local(Store(None)));
    let running = Box::pin(reconciler.run(desired.subscribe(), &observed));
    assert!(timeout(Duration::from_secs(15), running).await.is_err(), "it never ends");
    assert_eq!(host.engine.contents()[0].0.report.phase, Phase::Exited);
}

#[tokio::test(start_paused = true)]
async fn a_restart_stops_nothing_that_could_not_start_again() {
    let mut host = Host::with_data().await;
    let started_at = host.run().await.started_at;
    host.engine.add_foreign_writer("data", "tool", None);
    (host.instance.order, host.instance.options.restart_if_started_at) = (2, Some(started_at));

    let report = host.run().await;
    assert!(matches!(hold(&report), Some(Hold::ForeignWriter { .. })), "{report:?}");
    assert_eq!(report.phase, Phase::Running);
}

#[tokio::test(start_paused = true)]
async fn a_take_over_waits_for_each_writer_that_it_would_not_stop() {
    // The simulated take-over stops nothing. So the project's own writer is named if, and only if, it has happened.
    for (other, expected) in [(Some("tool"), "tool"), (None, "p-db-1")] {
        let mut host =
            Host::new(&Program { volumes: ["data".to_owned()].into(), ..Program::default() });
        host.takes_over = true;
        host.engine.add_foreign_writer("data", "p-db-1", Some("p"));
        if let Some(other) = other {
            host.engine.add_foreign_writer("data", other, None);
        }

        let writer =
            Hold::ForeignWriter { container: expected.to_owned(), volume: "data".to_owned() };
        assert_eq!(hold(&host.run().await), Some(writer));
    }
}
