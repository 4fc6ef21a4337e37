//! Moves, restores and backups of volumes, with the leader's steps between the plans.

use std::time::Duration;

use fleet_types::api::Change;
use fleet_types::volumes::{Intent, Kind, Step, Update, VolumeChange};
use fleet_types::{Phase, Wanted};
use serde_json::{Value, json};

use crate::WorkError;
use crate::testing::{Fleet, on};
use crate::transfers::{Facts, advance, apply};

/// The volume is on h2. `setup` has ended, and `web` doesn't use it.
fn services() -> Value {
    json!({
        "setup": {"placement": {"volumes": ["data"]}},
        "db": {"placement": {"volumes": ["data"]}, "restart": "always",
               "depends_on": {"setup": {"condition": "completed"}}},
        "web": {"depends_on": {"db": {"condition": "healthy"}}},
    })
}

fn fleet(services: &Value) -> Fleet {
    let mut fleet = Fleet::new(3);
    fleet.list("h2", true);
    fleet.up(services);
    fleet.steps.clear();
    fleet
}

fn intent(kind: Kind, host: &str) -> Intent {
    Intent {
        kind,
        volumes: ["data".to_owned()].into(),
        host: Some(host.to_owned()),
        replaces: true,
    }
}

fn result(result: Result<(), &str>) -> Facts {
    Facts {
        results: [(7, result.map_err(|error| WorkError::Failed(error.to_owned())))].into(),
        ..Facts::default()
    }
}

impl Fleet {
    fn list(&mut self, host: &str, has_it: bool) {
        let volumes = &mut self.state.hosts.get_mut(host).unwrap().volumes;
        volumes.remove("data");
        volumes.extend(has_it.then(|| ("data".to_owned(), None)));
    }

    pub(super) fn write(&mut self, update: Update) {
        update.apply_to(&mut self.state);
    }

    pub(super) fn command(&mut self, change: &VolumeChange) -> Result<(), String> {
        let (update, _) =
            apply(&self.state, change, (7, 0)).map_err(|refusal| refusal.to_string())?;
        self.write(update);
        Ok(())
    }

    /// One step of the leader, and all plans that follow.
    fn lead(&mut self, facts: &Facts) -> Step {
        if let Some(update) = advance(&self.state, facts) {
            self.write(update);
        }
        self.settle();
        self.state.transfers.list.last().map_or_default(|transfer| transfer.step.clone())
    }

    /// Begins a move to h3, and takes it to where the copy has the volume's name.
    fn copy(&mut self) {
        self.command(&VolumeChange::Begin(intent(Kind::Move, "h3"))).unwrap();
        assert_eq!(self.lead(&Facts::default()), Step::Stopping, "the users have not reported");
        assert_eq!(self.lead(&Facts::default()), Step::Working);
        assert_eq!(self.lead(&result(Ok(()))), Step::Working, "h3 doesn't list it");
        self.list("h3", true);
    }

    fn runs(&mut self, host: &str) -> bool {
        self.hosts("db") == host && self.report("p-db-1").phase == Phase::Running
    }
}

#[test]
fn a_move_stops_the_users_and_starts_them_only_after_the_switch() {
    let mut fleet = fleet(&services());
    fleet.copy();
    assert_eq!(fleet.ordered(Wanted::Stop), ["db-1"]);
    assert!(fleet.report("p-db-1").id.is_empty() && fleet.report("p-setup-1").id.is_empty());
    assert_eq!(fleet.progress().waiting["db"], "the move of volume data");
    assert_eq!(
        fleet_types::Summary::of(&fleet.state).problems,
        ["the users of volume data are stopped for its move"]
    );
    fleet.change(&Change::Restart(["db".to_owned()].into()));
    assert_eq!((fleet.steps.len(), fleet.state.volumes["data"].host.as_str()), (0, "h2"));

    assert_eq!(fleet.lead(&result(Ok(()))), Step::Done);
    assert!(fleet.runs("h3") && !fleet.progress().is_busy);
    assert_eq!(fleet.ordered(Wanted::Run), ["db-1"], "the job doesn't run again");
    let back = VolumeChange::Begin(intent(Kind::Move, "h2"));
    assert!(fleet.command(&back).unwrap_err().contains("has not yet renamed"));
    let renamed = Facts { renamed: [("h2".into(), "data".into())].into(), ..Facts::default() };
    fleet.lead(&renamed);
    assert!(fleet.command(&back).is_err(), "h2 still lists it");
    fleet.list("h2", false);
    fleet.lead(&renamed);
    fleet.command(&back).unwrap();
}

#[test]
fn a_move_that_cannot_finish_starts_the_users_at_the_old_place() {
    type Fault = fn(&mut Fleet) -> Facts;
    let faults: [(Fault, &str); 4] = [
        (|_| result(Err("the disk is full")), "the disk is full"),
        (
            |fleet| fleet.command(&VolumeChange::Cancel(7)).map(|()| result(Ok(()))).unwrap(),
            "cancelled",
        ),
        (
            |fleet| {
                fleet.cut(&["h3"], 6);
                result(Ok(()))
            },
            "h3 is down",
        ),
        (
            |fleet| {
                fleet.drain("h3");
                result(Ok(()))
            },
            "h3 is drained",
        ),
    ];
    for (fault, why) in faults {
        let mut fleet = fleet(&services());
        fleet.copy();
        let facts = fault(&mut fleet);
        assert!(matches!(fleet.lead(&facts), Step::Failed(it) if it.contains(why)), "{why}");
        assert!(fleet.runs("h2") && fleet.state.transfers.is_leftover("h3", "data"), "{why}");
    }
}

#[test]
fn old_data_is_never_taken_for_the_volume() {
    let mut fleet = fleet(&services());
    fleet.copy();
    fleet.lead(&result(Ok(())));
    fleet.change(&Change::Down { volumes: true, only: None });
    fleet.list("h3", false);
    let mut pinned = services();
    pinned["db"]["placement"]["constraints"] = on("h2");
    fleet.up(&pinned);
    assert!(fleet.progress().unplaced["p-db-1"].contains("h2 has only old data"));
    fleet.up(&services());
    assert!(fleet.runs("h1") || fleet.runs("h3"));
}

#[test]
fn down_deletes_a_volume_only_after_its_move() {
    let mut fleet = fleet(&services());
    fleet.copy();
    fleet.change(&Change::Down { volumes: true, only: None });
    assert!(
        fleet.state.assignments["p"]
            .values()
            .all(|assignment| assignment.delete_volumes.is_empty())
    );
    assert_eq!(fleet.lead(&result(Ok(()))), Step::Done);
    assert!(fleet.state.projects.is_empty() && fleet.state.volumes.is_empty());
}

#[test]
fn a_move_is_refused_before_anything_stops() {
    for (placement, why) in [
        (json!({"constraints": on("h2")}), "h3 doesn't meet node.hostname == h2"),
        (json!({"stays": "has an anonymous volume"}), "other data on h2: has an anonymous volume"),
        (json!({"volumes": ["logs"]}), "volume move data logs h3"),
        (json!({"reserved": {"memory": 2_u64 << 30}}), "too little memory"),
    ] {
        let mut all = services();
        all["sidecar"] = json!({"placement": placement});
        all["sidecar"]["placement"]["with"] = json!({"db": "it shares the network"});
        let mut fleet = fleet(&all);
        fleet.state.hosts.get_mut("h3").unwrap().capacity.memory = 1 << 30;
        let error = fleet.command(&VolumeChange::Begin(intent(Kind::Move, "h3"))).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_backup_holds_the_users_only_while_its_command_lives() {
    let mut fleet = fleet(&services());
    fleet.command(&VolumeChange::Begin(intent(Kind::Backup, "h2"))).unwrap();
    fleet.settle();
    assert_eq!(fleet.lead(&Facts::default()), Step::Working);
    assert_eq!(fleet.report("p-db-1").phase, Phase::Exited);
    fleet.lead(&Facts { silent: [7].into(), ..Facts::default() });
    assert!(fleet.runs("h2"));
    assert!(fleet.command(&VolumeChange::Finish(7)).unwrap_err().contains("command is gone"));
}

#[test]
fn a_service_whose_host_is_gone_is_freed_by_a_restore_or_by_forget() {
    let forget = VolumeChange::Forget("data".to_owned());
    for restores in [true, false] {
        let mut fleet = fleet(&services());
        assert!(fleet.command(&forget).unwrap_err().contains("h2 is up"));
        fleet.cut(&["h2"], 100);
        if restores {
            let careful = Intent { replaces: false, ..intent(Kind::Restore, "h3") };
            assert!(fleet.command(&VolumeChange::Begin(careful)).unwrap_err().contains("-replace"));
            fleet.command(&VolumeChange::Begin(intent(Kind::Restore, "h3"))).unwrap();
            fleet.command(&VolumeChange::Install(7, 1)).unwrap();
            assert_eq!(fleet.lead(&Facts::default()), Step::Working);
            fleet.list("h3", true);
            assert_eq!(fleet.lead(&result(Ok(()))), Step::Done);
        } else {
            fleet.command(&forget).unwrap();
            fleet.settle();
        }
        let host = fleet.state.volumes["data"].host.clone();
        assert!(host != "h2" && (host == "h3" || !restores) && fleet.runs(&host));
        fleet.state.live.insert("h2".to_owned());
        fleet.state.down_for.insert("h2".to_owned(), Duration::ZERO);
        fleet.settle();
        assert!(fleet.runs(&host) && fleet.report("p-setup-1").id.is_empty());
    }
}

#[test]
fn the_users_start_again_although_a_dependency_has_failed_meanwhile() {
    for (kind, host) in [(Kind::Backup, "h2"), (Kind::Move, "h3")] {
        let needs = json!({"other": {"condition": "healthy"}});
        let mut fleet = fleet(
            &json!({"other": {"placement": {"constraints": on("h2")}}, "db": {"placement": {"volumes": ["data"]}, "depends_on": needs}}),
        );
        fleet.report("p-other-1").health = Some(fleet_types::Health::Unhealthy);
        if kind == Kind::Move {
            fleet.copy();
        } else {
            fleet.command(&VolumeChange::Begin(intent(kind, host))).unwrap();
            fleet.settle();
            assert_eq!((fleet.lead(&Facts::default()), fleet.runs(host)), (Step::Working, false));
            fleet.command(&VolumeChange::Finish(7)).unwrap();
        }
        fleet.lead(&result(Ok(())));
        assert!(fleet.runs(host), "{kind}");
    }
}

#[test]
fn a_restore_does_not_stop_a_run_that_has_begun_while_its_archive_arrived() {
    let cron = json!({"schedule": "* * * * *", "zone": "UTC"});
    let mut fleet = fleet(&json!({"job": {"cron": cron, "placement": {"volumes": ["data"]}}}));
    fleet.command(&VolumeChange::Begin(intent(Kind::Restore, "h2"))).unwrap();
    fleet.wait(60);
    assert!(fleet.command(&VolumeChange::Install(7, 1)).unwrap_err().contains("has not ended"));
}
