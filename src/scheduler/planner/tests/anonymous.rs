//! Replicas with anonymous volumes: when these are data, and how they move.

use fleet_types::api::Change;
use fleet_types::volumes::{AnonymousVolume, Intent, Kind, Step, VolumeChange};
use fleet_types::{Instance, Phase, Problem, Summary, Wanted};
use serde_json::{Value, json};

use crate::WorkError;
use crate::check::check;
use crate::plan::plan;
use crate::snapshots::kept;
use crate::testing::Fleet;
use crate::transfers::{Facts, advance};

/// Changes a fleet for one case of a test.
type Edit = fn(&mut Fleet);

const CACHE: &str = "p-cache-1";

/// The service `cache`, with a volume from its image and these further rules.
fn cache(mut placement: Value) -> Value {
    placement["stays"] = json!("its image keeps data in /data");
    placement["stays_for"] = json!("anonymous");
    json!({"cache": {"restart": "always", "placement": placement}})
}

/// The services are on h1, which reports the volume of `cache`.
fn fleet(services: &Value, is_empty: bool) -> Fleet {
    let mut fleet = Fleet::new(3);
    for host in fleet.state.hosts.values_mut() {
        host.takes_anonymous_volumes = true;
    }
    fleet.up(services);
    assert_eq!(fleet.hosts("cache"), "h1");
    fleet.report_volume(CACHE, is_empty);
    fleet.steps.clear();
    fleet
}

fn intent(kind: Kind, name: &str) -> VolumeChange {
    let (volumes, host) = ([name.to_owned()].into(), Some("h3".to_owned()));
    VolumeChange::Begin(Intent { kind, volumes, host, replaces: true })
}

impl Fleet {
    pub(super) fn report_volume(&mut self, container: &str, is_empty: bool) {
        let volume = AnonymousVolume { name: format!("of-{container}"), is_empty };
        self.report(container).anonymous = [("/data".to_owned(), volume)].into();
    }

    fn cache_on(&self, host: &str) -> &Instance {
        &self.state.assignments["p"][host].instances[CACHE]
    }

    /// Plans until h1 is to remove the container. That host then finds content, and only stops it.
    fn write_at_stop(&mut self) {
        for _ in 0..10 {
            let before = self.state.statuses["p"]["h1"].reports[CACHE].clone();
            self.step();
            let instance = self.cache_on("h1").clone();
            if instance.wanted == Wanted::Remove || instance.options.vacates {
                assert!(instance.options.spares_content);
                let statuses = self.state.statuses.get_mut("p").unwrap();
                let report = statuses.get_mut("h1").unwrap().reports.get_mut(CACHE).unwrap();
                *report = before;
                (report.order, report.phase) = (instance.order, Phase::Exited);
                return self.report_volume(CACHE, false);
            }
        }
        panic!("it doesn't leave: {:?}", self.steps);
    }

    /// One step of the leader, in which the copy may end. Returns the step of the transfer.
    fn advance_transfer(&mut self, result: Option<Result<(), String>>) -> Step {
        let results =
            result.map(|result| (7, result.map_err(WorkError::Failed))).into_iter().collect();
        if let Some(update) = advance(&self.state, &Facts { results, ..Facts::default() }) {
            self.write(update);
        }
        self.state.transfers.list[0].step.clone()
    }

    /// Begins a move to h3, and takes it to where the data is copied.
    fn begin_move(&mut self, name: &str) {
        self.command(&intent(Kind::Move, name)).unwrap();
        self.settle();
        assert_eq!(self.advance_transfer(None), Step::Working);
    }
}

#[test]
fn only_a_volume_that_is_known_to_be_empty_fails_over() {
    let cases: [(&str, Edit, bool); 6] = [
        ("shut down", |fleet| fleet.state.hosts.get_mut("h1").unwrap().is_shut_down = true, true),
        ("empty", |_| {}, false),
        ("with content", |fleet| fleet.report_volume(CACHE, false), true),
        ("an older agent", |fleet| fleet.report(CACHE).anonymous.clear(), true),
        ("no report", |fleet| fleet.state.statuses.clear(), true),
        (
            "its agent was stopped",
            |fleet| fleet.state.hosts.get_mut("h1").unwrap().is_away = true,
            true,
        ),
    ];
    for (case, change, stays) in cases {
        let mut fleet = fleet(&cache(json!({})), true);
        change(&mut fleet);
        fleet.cut(&["h1"], 3600);
        assert_eq!(fleet.state.standing("h1"), fleet_types::Standing::Lost, "{case}");
        assert_eq!(fleet.hosts("cache") == "h1", stays, "{case}");
        assert_eq!(fleet.state.has_own_data("p", "h1", CACHE), stays, "{case}");
    }
}

#[test]
fn an_empty_volume_frees_no_replica_with_other_data() {
    for (backs_up_anonymous, stays) in [(false, true), (true, false)] {
        let placement = json!({"stays": "has data", "stays_for": "named", "backs_up_anonymous": backs_up_anonymous});
        let mut fleet = fleet(&json!({"cache": {"placement": placement}}), true);
        fleet.cut(&["h1"], 60);
        assert_eq!(fleet.hosts("cache") == "h1", stays);
    }
}

#[test]
fn in_a_drain_the_successor_starts_only_after_the_last_look() {
    let mut services = cache(json!({}));
    services["cache"]["shares_storage"] = json!(true);
    let mut fleet = fleet(&services, true);
    fleet.drain("h1");
    let orders = fleet.steps.concat();
    let kinds: Vec<_> = orders.iter().filter_map(|order| order.split(' ').next()).collect();
    assert_eq!(kinds, ["Retire", "Prepare", "Remove", "Run"]);
    assert_ne!(fleet.hosts("cache"), "h1");
}

#[test]
fn a_replica_that_writes_as_it_stops_stays_and_the_drain_names_both_ways() {
    let mut fleet = fleet(&cache(json!({})), true);
    fleet.state.settings.entry("h1".to_owned()).or_default().is_drained = true;
    fleet.write_at_stop();
    fleet.settle();
    assert_eq!((&*fleet.hosts("cache"), fleet.cache_on("h1").wanted), ("h1", Wanted::Run));
    assert_eq!(fleet.ordered(Wanted::Run), ["cache-1"], "the successor has never started");
    assert!(fleet.cache_on("h1").options.restart_if_started_at.is_some());

    fleet.report_volume(CACHE, false);
    fleet.settle();
    let why = &fleet.progress().stuck[CACHE];
    assert!(
        why.contains("volume move p-cache-1 HOST") && why.contains("--discard-anonymous"),
        "{why}"
    );
}

#[test]
fn a_drain_advises_no_loss_of_anonymous_data_that_would_not_free_the_replica() {
    for (placement, expected) in [
        (json!({"volumes": ["data"]}), "volume data is on h1"),
        (json!({"home": "mounts ./data"}), "needs the home host h1"),
    ] {
        let mut fleet = fleet(&cache(placement), false);
        fleet.drain("h1");
        let why = &fleet.progress().stuck[CACHE];
        assert!(why.contains(expected) && !why.contains("--discard-anonymous"), "{why}");
    }
}

#[test]
fn status_names_a_replica_whose_host_is_lost_during_its_move() {
    for is_stopped in [false, true] {
        let mut fleet = fleet(&cache(json!({})), false);
        fleet.begin_move(CACHE);
        if is_stopped {
            fleet.change(&Change::Stop(["cache".to_owned()].into()));
        }
        fleet.cut(&["h1"], 60);
        fleet.advance_transfer(Some(Err("h1 is down".to_owned())));
        fleet.settle();

        let (_, problems) = Summary::count(&fleet.state);
        let is_named = problems.iter().any(|problem| matches!(problem, Problem::HostDown { .. }));
        assert_eq!(is_named, !is_stopped, "{problems:?}");
    }
}

#[test]
fn down_removes_a_replica_that_has_written_as_it_left() {
    let mut fleet = fleet(&cache(json!({})), true);
    fleet.state.settings.entry("h1".to_owned()).or_default().is_drained = true;
    fleet.write_at_stop();
    fleet.state.projects.get_mut("p").unwrap().is_ending = true;
    fleet.step();
    assert!(!fleet.cache_on("h1").options.spares_content);
}

#[test]
fn the_checker_refuses_a_departure_without_the_last_look() {
    let mut fleet = fleet(&cache(json!({})), true);
    fleet.state.settings.entry("h1".to_owned()).or_default().is_drained = true;
    let mut plan = plan(&fleet.state, ["p"], 1).remove(0);
    let leaving = plan.assignments.get_mut("h1").unwrap().instances.get_mut(CACHE).unwrap();
    leaving.options.spares_content = false;
    assert_eq!(check(&fleet.state, &plan)[0].rule, "it would leave its data behind");
}

#[test]
fn an_unchanged_up_brings_no_replica_to_its_ports_at_home() {
    let services = cache(json!({"ports": [{"address": null, "number": 80, "protocol": "tcp"}]}));
    let mut fleet = Fleet::new(2);
    fleet.cut(&["h1"], 60);
    fleet.up(&services);
    fleet.bring_back("h1");
    fleet.report_volume(CACHE, true);
    fleet.up(&services);
    assert_eq!(fleet.hosts("cache"), "h2");
}

#[test]
fn up_brings_a_replica_back_to_its_ports_unless_an_earlier_release_has_placed_it() {
    let services = cache(json!({"ports": [{"address": null, "number": 80, "protocol": "tcp"}]}));
    for is_earlier in [false, true] {
        let mut fleet = fleet(&services, true);
        fleet.cut(&["h1"], 3600);
        fleet.bring_back("h1");
        fleet.state.statuses.get_mut("p").unwrap().remove("h1");
        let away = fleet.hosts("cache");
        if is_earlier {
            let assignment = fleet.state.assignments.get_mut("p").unwrap().get_mut(&away).unwrap();
            assignment.instances.get_mut(CACHE).unwrap().history.returns_if_empty = false;
        }

        fleet.report_volume(CACHE, true);
        fleet.up(&services);
        assert_eq!(fleet.hosts("cache") != "h1", is_earlier);
    }
}

#[test]
fn a_move_takes_the_volumes_along_or_gives_them_back() {
    for (name, volumes) in [(CACHE, json!([])), (CACHE, json!(["data"])), ("data", json!(["data"]))]
    {
        for (result, host, old) in [(Ok(()), "h3", "h1"), (Err("full".to_owned()), "h1", "h3")] {
            let mut fleet = fleet(&cache(json!({"volumes": volumes})), false);
            fleet.begin_move(name);
            let listed = &mut fleet.state.hosts.get_mut("h3").unwrap().volumes;
            listed.insert("data".to_owned(), None);
            fleet.advance_transfer(Some(result));
            assert!(fleet.state.transfers.is_leftover(old, "of-p-cache-1"));

            // The order to run names the volume, and the record forgets it when a container has it.
            let runs = (0..5).any(|_| {
                fleet.step()
                    && fleet.hosts("cache") == host
                    && fleet.cache_on(host).wanted == Wanted::Run
            });
            assert!(runs, "{name}: {:?}", fleet.steps);
            let luggage = fleet.cache_on(host).luggage.as_ref().unwrap();
            assert_eq!(luggage.volumes["/data"], "of-p-cache-1");
            fleet.settle();
            assert_eq!(fleet.cache_on(host).luggage, None);
            assert_eq!(fleet.cache_on(host).host_id.as_deref(), Some(host));
        }
    }
}

#[test]
fn a_move_stops_one_replica_but_all_services_that_stay_together() {
    let mut services = cache(json!({}));
    services["side"] = json!({"placement": {"with": {"cache": "shares its network"}}});
    let mut together = fleet(&services, false);
    together.begin_move(CACHE);
    together.advance_transfer(Some(Ok(())));
    together.settle();
    assert_eq!([together.hosts("cache"), together.hosts("side")], ["h3", "h3"]);

    let mut services = cache(json!({}));
    let mut spread = fleet(&services, false);
    services["cache"]["replicas"] = json!(2);
    spread.up(&services);
    spread.report_volume(CACHE, false);
    spread.begin_move(CACHE);
    assert_eq!(spread.ordered(Wanted::Stop), ["cache-1"]);
}

#[test]
fn a_replica_that_is_stopped_during_a_move_keeps_its_volumes_through_an_update() {
    let mut services = cache(json!({}));
    let mut fleet = fleet(&services, false);
    fleet.begin_move(CACHE);
    fleet.change(&Change::Stop(["cache".to_owned()].into()));
    fleet.advance_transfer(Some(Ok(())));
    fleet.settle();

    services["cache"]["version"] = json!(2);
    fleet.submit(&Fleet::deployment(&services));
    fleet.step();
    let instance = fleet.cache_on("h3");
    assert!(instance.wanted == Wanted::Run && instance.luggage.is_some(), "{instance:?}");
}

#[test]
fn a_move_is_refused_unless_the_volumes_can_follow() {
    let cases: [(&str, Edit); 5] = [
        ("start it first", |fleet| {
            fleet.change(&Change::Stop(["cache".to_owned()].into()));
            fleet.report_volume(CACHE, false);
        }),
        ("reports no volume", |fleet| fleet.report(CACHE).anonymous.clear()),
        ("h3 is too old", |fleet| {
            fleet.state.hosts.get_mut("h3").unwrap().takes_anonymous_volumes = false;
        }),
        ("which is down", |fleet| fleet.cut(&["h1"], 60)),
        ("is under way", |fleet| fleet.command(&intent(Kind::Move, CACHE)).unwrap()),
    ];
    for (expected, change) in cases {
        let mut fleet = fleet(&cache(json!({})), false);
        change(&mut fleet);
        let refusal = fleet.command(&intent(Kind::Move, CACHE)).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn a_restore_on_another_host_goes_on_only_if_the_volume_stays_empty() {
    for writes in [false, true] {
        let mut fleet = fleet(&cache(json!({"volumes": ["data"]})), true);
        fleet.command(&intent(Kind::Restore, "data")).unwrap();
        fleet.command(&VolumeChange::Install(7, 1)).unwrap();
        if writes {
            fleet.write_at_stop();
            assert!(
                matches!(fleet.advance_transfer(None), Step::Failed(why) if why.contains("other data"))
            );
            continue;
        }

        fleet.settle();
        assert_eq!(fleet.advance_transfer(None), Step::Working);
        fleet.state.hosts.get_mut("h3").unwrap().volumes.insert("data".to_owned(), None);
        assert_eq!(fleet.advance_transfer(Some(Ok(()))), Step::Done);
        fleet.settle();
        assert_eq!(fleet.hosts("cache"), "h3");
    }
}

#[test]
fn a_new_home_host_gets_the_volumes_that_have_content() {
    for (is_empty, moves) in [(true, vec![]), (false, vec![[CACHE.to_owned()].into()])] {
        let mut fleet = fleet(&cache(json!({"home": "mounts ./conf"})), is_empty);
        assert_eq!(fleet.relocation("h3").unwrap().moves, moves);
        fleet.change(&Change::Home("h3".to_owned()));
        if !is_empty {
            fleet.begin_move(CACHE);
            fleet.advance_transfer(Some(Ok(())));
            fleet.settle();
        }
        assert_eq!(fleet.hosts("cache"), "h3");
    }
}

#[test]
fn the_restore_of_a_snapshot_takes_no_move_back() {
    let mut fleet = fleet(&cache(json!({})), false);
    let before = fleet.state.clone();
    assert!(kept(&fleet.state, &before).projects.is_empty());

    fleet.begin_move(CACHE);
    let during = fleet.state.clone();
    assert!(kept(&fleet.state, &before).projects.contains("p"));

    fleet.advance_transfer(Some(Ok(())));
    fleet.settle();
    fleet.report_volume(CACHE, false);
    for (saved, stays) in [(&before, true), (&during, true), (&fleet.state, false)] {
        assert_eq!(kept(&fleet.state, saved).projects.contains("p"), stays);
    }
}

#[test]
fn after_a_failover_a_snapshot_takes_a_replica_back_only_while_it_is_empty() {
    for is_empty in [true, false] {
        let mut fleet = fleet(&cache(json!({})), true);
        let before = fleet.state.clone();
        fleet.cut(&["h1"], 3600);
        fleet.bring_back("h1");
        fleet.state.statuses.get_mut("p").unwrap().remove("h1");
        fleet.report_volume(CACHE, is_empty);
        assert_eq!(kept(&fleet.state, &before).projects.is_empty(), is_empty);
    }
}

#[test]
fn only_an_anonymous_volume_with_content_lacks_a_backup() {
    for is_empty in [true, false] {
        let notes = fleet_types::backups::notes(&fleet(&cache(json!({})), is_empty).state);
        assert_eq!(notes.concat().contains("no backup: p/cache"), !is_empty, "{notes:?}");
    }
}

#[test]
fn a_parked_volume_is_listed_with_the_service_that_waits_for_it() {
    let mut fleet = fleet(&cache(json!({})), false);
    fleet.begin_move(CACHE);
    let listed = &mut fleet.state.hosts.get_mut("h1").unwrap().volumes;
    listed.insert("of-p-cache-1.parked".to_owned(), None);
    let views = fleet_types::volumes::volumes(&fleet.state);
    assert_eq!(Vec::from_iter(&views[0].users), ["p/cache"]);
}
